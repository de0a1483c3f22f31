//! Computes the values of a `HelmRelease`. No message contains a value.

use anyhow::{Context as _, Result, ensure};
use crds::Manifest;
use k8s_openapi::ByteString;
use serde::Deserialize as _;
use serde_json::Value;

use super::arguments::RenderSource;
use super::source::{render_chart, select_flags};

/// The flags of Helm that supply values.
pub(super) const FLAGS: [&str; 7] =
    ["-f", "--values", "--set", "--set-file", "--set-json", "--set-literal", "--set-string"];
const TEMPLATE: &str =
    "apiVersion: v1\nkind: Values\nmetadata: {name: values}\njson: {{ toJson .Values | b64enc | quote }}";
/// A value with fewer letters and digits, such as `1` or `tcp`, is often part of a Secret's data by chance.
const MIN_WORD_BYTES: usize = 4;
/// The longest escape of one byte, such as `\u0026`.
const MAX_ESCAPE_BYTES: usize = 6;

/// Returns the user's values as Helm merges them. Renders a chart without defaults, so that nulls remain.
pub(super) async fn merge(source: &RenderSource) -> Result<Value> {
    let dir = tempfile::tempdir()?;
    std::fs::create_dir(dir.path().join("templates"))?;
    std::fs::write(dir.path().join("Chart.yaml"), "{apiVersion: v2, name: values, version: 1.0.0}")?;
    std::fs::write(dir.path().join("templates/values.yaml"), TEMPLATE)?;
    let chart = Some(dir.path().display().to_string());
    let args = select_flags(&source.args, &FLAGS);
    let printed =
        render_chart(&RenderSource { chart, args, repo: None, version: None, ..source.clone() }, "values").await?;
    let json = printed.first().and_then(|manifest| decode_base64(&manifest.0["json"]));
    serde_json::from_str(&json.unwrap_or_default()).context("failed to parse the values that helm printed")
}

/// Fails if the chart writes a value into a Secret, unless `public` has the value's path.
pub(super) fn check_not_confidential(values: &Value, preview: &[Manifest], public: &[String]) -> Result<()> {
    let mut found = Vec::new();
    for (path, value) in list_leaves(values, "").into_iter().filter(|(path, _)| !public.contains(path)) {
        if let Some(secret) = preview.iter().find(|manifest| is_in_secret(value, manifest)) {
            found.push(format!("{path} ends up in {}", secret.object()));
        }
    }
    ensure!(
        found.is_empty(),
        "anyone who can read the rollout could read these values:\n  {}\n\
         Remove a confidential value, and keep it in a Secret in each cluster. Then add `valuesFrom: [{{kind: Secret, name: \
         NAME}}]` to the spec of the HelmRelease in the output, which --update keeps.\n\
         If the chart requires the value, pass a placeholder, and override it with valuesKey and targetPath in that entry.\n\
         For a placeholder or another value that is not confidential, add --public-values PATH",
        found.join("\n  ")
    );
    Ok(())
}

/// Returns each scalar with its path, such as `users[0].password`.
fn list_leaves<'a>(value: &'a Value, path: &str) -> Vec<(String, &'a Value)> {
    match value {
        Value::Object(fields) => {
            let dot = if path.is_empty() { "" } else { "." };
            fields.iter().flat_map(|(key, field)| list_leaves(field, &format!("{path}{dot}{key}"))).collect()
        }
        Value::Array(items) => {
            items.iter().enumerate().flat_map(|(index, item)| list_leaves(item, &format!("{path}[{index}]"))).collect()
        }
        _ => vec![(path.to_owned(), value)],
    }
}

fn is_in_secret(value: &Value, manifest: &Manifest) -> bool {
    let text = to_text(value);
    if !manifest.object().is_secret() || value.is_boolean() || value.is_null() || text.is_empty() {
        return false;
    }
    let entries = ["data", "stringData"].into_iter().filter_map(|field| manifest.0[field].as_object()).flatten();
    // Some charts expect a value that is already encoded.
    let mut contents = entries.flat_map(|(_, entry)| decode_base64(entry).into_iter().chain([to_text(entry)]));
    // Helm prints a large number from a values file as `1.2345678e+07`.
    let with_exponent = value.as_f64().map(|number| format!("{number:e}").replace('e', "e+0"));
    contents.any(|content| {
        content.trim() == text
            || contains_escaped(&content, &text)
            || with_exponent.as_ref().is_some_and(|number| content.contains(number))
    })
}

/// Returns true if `content` has the words of `text` in a row. JSON, YAML and URLs escape or indent only what is between them.
fn contains_escaped(content: &str, text: &str) -> bool {
    let content: Vec<u8> = content.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
    let words: Vec<&[u8]> = text.as_bytes().split(|byte| !byte.is_ascii_alphanumeric()).collect();
    let is_at = |start: usize| {
        let mut rest = &content[start..];
        let mut gap = 0;
        for word in &words {
            if !word.is_empty() {
                let Some(skipped) = (0..=gap.min(rest.len())).find(|skipped| rest[*skipped..].starts_with(word)) else {
                    return false;
                };
                rest = &rest[skipped + word.len()..];
                gap = 0;
            }
            gap += MAX_ESCAPE_BYTES;
        }
        true
    };
    words.iter().map(|word| word.len()).sum::<usize>() >= MIN_WORD_BYTES && (0..content.len()).any(is_at)
}

fn to_text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), |text| text.trim().to_owned())
}

fn decode_base64(value: &Value) -> Option<String> {
    Some(String::from_utf8_lossy(&ByteString::deserialize(value).ok()?.0).into_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn values_in_secrets_are_refused_unless_each_is_named_as_public() {
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "data": {"a": "eA==", "b": ""},
            "stringData": {"url": "db://app:hunter@db1"}});
        let values = json!({"a": "x", "b": [{"c": "hunter"}], "d": "eA==", "e": null, "replicas": 1, "empty": ""});
        let preview = [Manifest(secret)];
        let check = |public: [&str; 3]| check_not_confidential(&values, &preview, &public.map(str::to_owned));
        let error = check(["b", "b[0]", "replicas"]).unwrap_err().to_string();
        let paths: Vec<_> = error.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next()).collect();
        assert_eq!(paths, ["a", "b[0].c", "d"]);
        assert!(error.contains("valuesFrom") && !error.contains("hunter"), "{error}");
        check(["a", "b[0].c", "d"]).unwrap();
    }

    #[test]
    fn escaped_value_is_found_in_a_secret() {
        for (value, content, expected) in [
            (json!(12_345_678), "1.2345678e+07", true),
            (json!("Tr0ub4dor&3"), r#"{"key":"Tr0ub4dor\u00263"}"#, true),
            (json!("p@ss/wörd"), "db://app:p%40ss%2Fw%C3%B6rd@db", true),
            (json!("-----KEY-----\nab\ncd\n"), "key: |\n        -----KEY-----\n        ab\n        cd", true),
            (json!("abcd"), "db://app:abcd@db", true),
            (json!("shop.example.com"), "shop is one example of a service", false),
            (json!(3), "db://app3", false),
        ] {
            let secret = Manifest(json!({"apiVersion": "v1", "kind": "Secret", "stringData": {"a": content}}));
            assert_eq!(is_in_secret(&value, &secret), expected, "{value}");
        }
    }
}
