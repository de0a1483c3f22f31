//! Keeps the confidential values of a chart out of the rollout and out of messages (rule 98).

use std::sync::LazyLock;

use anyhow::{Error, Result, anyhow, ensure};
use crds::Manifest;
use crds::credentials::{self, REDACTED};
use k8s_openapi::ByteString;
use regex::Regex;
use serde::Deserialize as _;
use serde_json::{Map, Value};

use super::arguments::RenderSource;
use super::{tool_flags, values};

/// A value with fewer letters and digits, such as `1` or `tcp`, is often part of a Secret's data by chance.
const MIN_WORD_BYTES: usize = 4;
/// The longest escape of one byte, such as `\u0026`.
const MAX_ESCAPE_BYTES: usize = 6;
/// A reference to a variable or a file, as Kubernetes, a shell, the OpenTelemetry Collector and Grafana write it, or a template.
const REFERENCE: &str = r"\$\([-.A-Za-z0-9_]+\)|\$\{(env:|file:)?[./A-Za-z0-9_]+\}|\$__[a-z]+\{[^}]*\}|\{\{[^}]*\}\}";
/// Stands for a reference.
const REFERENCE_MARK: &str = "\0";
/// The ends of the names of fields that refer to a Secret, or to the source of an `ExternalSecret`.
const SECRET_REFERENCES: [&str; 4] = ["existingsecret", "remoteref", "secretname", "secretref"];
/// What a Secret may have a key for, as in `passwordSecretKey`.
const SECRET_ENTRIES: [&str; 5] = ["apikey", "password", "token", "user", "username"];
/// The names of values that hold the secret itself. Other names that end with `secret` refer to a Secret.
const OWN_SECRETS: [&str; 6] = ["apisecret", "appsecret", "clientsecret", "cookiesecret", "jwtsecret", "signingsecret"];
const PUBLIC_HINT: &str = "For a placeholder or another value that is not confidential, add --public-values PATH";

/// A scalar in the values.
struct Leaf<'a> {
    /// The path, such as `users[0].password`.
    path: String,
    /// The last key of the path, or the name of the environment variable that has this value. Empty for a reference.
    name: &'a str,
    value: &'a Value,
}

impl Leaf<'_> {
    /// Returns the literal parts of the value that are confidential, because of its name or as the credentials of a URL.
    fn list_credentials(&self) -> Vec<String> {
        let text = mark_references(&to_text(self.value));
        if self.value.is_null() || ["true", "false"].contains(&text.as_str()) {
            return Vec::new();
        }
        if is_credential_name(self.name) {
            let parts = text.split(REFERENCE_MARK).map(str::trim);
            let is_literal = |part: &&str| !["", ":", "Basic", "Bearer"].contains(part);
            return parts.filter(is_literal).map(str::to_owned).collect();
        }
        let urls = text.split_whitespace().filter(|word| has_literal_credentials(word));
        let parts = urls.flat_map(|url| url.split(REFERENCE_MARK));
        parts.filter(|part| part.contains(['@', '='])).map(str::to_owned).collect()
    }
}

/// Replaces each reference with [`REFERENCE_MARK`].
fn mark_references(text: &str) -> String {
    static PATTERN: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(REFERENCE).ok());
    PATTERN.as_ref().map_or_else(|| text.to_owned(), |pattern| pattern.replace_all(text, REFERENCE_MARK).into_owned())
}

/// Returns true if a word has a URL with credentials, other than a password or a parameter that is only a reference.
fn has_literal_credentials(word: &str) -> bool {
    let parts = word.split("://").map(|part| match part.split_once('@') {
        Some((user, host)) if user.rsplit(':').next() == Some(REFERENCE_MARK) => host,
        _ => part,
    });
    let url = parts.collect::<Vec<_>>().join("://").replace(REFERENCE_MARK, "");
    credentials::redact(&url) != url
}

/// Returns true if the fields name a Secret, so that their `secretKey` is the name of one of its keys.
fn refers_to_secret(fields: &Map<String, Value>) -> bool {
    let is_reference = |name: String| SECRET_REFERENCES.iter().any(|suffix| name.ends_with(suffix));
    let mut set_fields = fields.iter().filter(|(_, field)| field.is_object() || field.as_str() > Some(""));
    !fields.contains_key("accessKey") && set_fields.any(|(key, _)| is_reference(credentials::normalize_name(key)))
}

/// Unlike in a URL, a bare `key` or `auth` in a chart is usually that of a toleration or a mode.
fn is_credential_name(name: &str) -> bool {
    let name = credentials::normalize_name(name);
    if name.ends_with("secret") {
        return !name.contains("existing") && OWN_SECRETS.iter().any(|suffix| name.ends_with(suffix));
    }
    let entry = name.strip_suffix("secretkey").unwrap_or_default();
    if SECRET_ENTRIES.iter().any(|suffix| entry.ends_with(suffix)) {
        return false;
    }
    let is_reference = name.contains("existing") || ["key", "auth"].contains(&name.as_str());
    credentials::is_secret_name(&name) && !is_reference
}

/// Fails if a `HelmRelease` would have a credential, or a value that the chart writes into a Secret.
pub(super) fn check_helm_release(values: &Value, preview: &[Manifest], public: &[String]) -> Result<()> {
    let mut found = Vec::new();
    for leaf in list_leaves(values, "", "").iter().filter(|leaf| !public.contains(&leaf.path)) {
        if let Some(secret) = preview.iter().find(|manifest| is_in_secret(leaf.value, manifest)) {
            found.push(format!("{} ends up in {}", leaf.path, secret.object()));
        } else if !leaf.list_credentials().is_empty() {
            found.push(format!("{} looks like a credential", leaf.path));
        }
    }
    ensure!(
        found.is_empty(),
        "anyone who can read the rollout could read these values:\n  {}\n\
         Remove a confidential value, and keep it in a Secret in each cluster. Then add `valuesFrom: [{{kind: Secret, name: \
         NAME}}]` to the spec of the HelmRelease in the output, which --update keeps.\n\
         If the chart requires the value, pass a placeholder, and override it with valuesKey and targetPath in that entry.\n\
         {PUBLIC_HINT}",
        found.join("\n  ")
    );
    Ok(())
}

/// Fails if the chart has written a credential from the user's values into one of its objects.
pub(super) fn check_objects(values: &Value, manifests: &[Manifest], public: &[String]) -> Result<()> {
    let mut found = Vec::new();
    for leaf in list_leaves(values, "", "").iter().filter(|leaf| !public.contains(&leaf.path)) {
        // A chart may expand the references in a value, so the literal parts are searched one by one.
        let mut parts: Vec<Value> = leaf.list_credentials().into_iter().map(Value::from).collect();
        if parts.is_empty() {
            continue;
        }
        parts.push(leaf.value.clone());
        let has_value = |manifest: &&Manifest| {
            let fields = list_leaves(&manifest.0, "", "");
            fields.iter().any(|field| parts.iter().any(|part| is_in_field(part, field.value)))
        };
        if let Some(manifest) = manifests.iter().find(has_value) {
            found.push(format!("{} ends up in {}", leaf.path, manifest.object()));
        }
    }
    ensure!(
        found.is_empty(),
        "anyone who can read the rollout could read these values, which look like credentials:\n  {}\n\
         Keep a confidential value in a Secret in each cluster, and refer to it with a value such as existingSecret. If the \
         chart has none, add --helm-release, and use valuesFrom.\n\
         {PUBLIC_HINT}",
        found.join("\n  ")
    );
    Ok(())
}

/// Removes the credentials of `source` from an error of Helm, which quotes the values that it rejects.
pub(super) async fn redact_error(error: Error, source: &RenderSource) -> Error {
    // The values may be what Helm has failed to parse.
    let merged = values::merge(source).await.unwrap_or_default();
    let leaves = list_leaves(&merged, "", "");
    let mut secrets: Vec<_> = leaves.iter().flat_map(Leaf::list_credentials).collect();
    secrets.extend(tool_flags::list_secrets(&source.set, &source.args, is_credential_name));
    secrets.retain(|secret| secret.len() >= MIN_WORD_BYTES);
    secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
    anyhow!(secrets.iter().fold(format!("{error:#}"), |message, secret| message.replace(secret, REDACTED)))
}

fn list_leaves<'a>(value: &'a Value, path: &str, name: &'a str) -> Vec<Leaf<'a>> {
    let mut leaves = Vec::new();
    match value {
        Value::Object(fields) => {
            let dot = if path.is_empty() { "" } else { "." };
            for (key, field) in fields {
                let name = match key.as_str() {
                    "value" => value["name"].as_str().unwrap_or("value"),
                    "secretKey" if refers_to_secret(fields) => "",
                    other => other,
                };
                leaves.extend(list_leaves(field, &format!("{path}{dot}{key}"), name));
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                leaves.extend(list_leaves(item, &format!("{path}[{index}]"), name));
            }
        }
        _ => leaves.push(Leaf { path: path.to_owned(), name, value }),
    }
    leaves
}

fn is_in_secret(value: &Value, manifest: &Manifest) -> bool {
    let mut entries = ["data", "stringData"].into_iter().filter_map(|field| manifest.0[field].as_object()).flatten();
    manifest.object().is_secret() && entries.any(|(_, entry)| is_in_field(value, entry))
}

/// Returns true if a scalar of an object has the value, as text or in Base64.
fn is_in_field(value: &Value, field: &Value) -> bool {
    let text = to_text(value);
    if value.is_boolean() || value.is_null() || text.is_empty() {
        return false;
    }
    // Helm prints a large number from a values file as `1.2345678e+07`.
    let with_exponent = value.as_f64().map(|number| format!("{number:e}").replace('e', "e+0"));
    // Some charts expect a value that is already encoded.
    list_readings(&to_text(field)).iter().any(|content| {
        content.trim() == text
            || contains_escaped(content, &text)
            || with_exponent.as_ref().is_some_and(|number| content.contains(number))
    })
}

/// Returns a text, and the decoded form of each of its words that is Base64, as in `Basic dXNlcjpwYXNz`.
fn list_readings(text: &str) -> Vec<String> {
    let mut readings = vec![text.to_owned()];
    for word in text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '+' && letter != '/') {
        // Many short words are valid Base64 by chance.
        if word.len() <= MIN_WORD_BYTES && word != text.trim_end_matches('=') {
            continue;
        }
        let padded = format!("{word}{}", "=".repeat(word.len().next_multiple_of(4) - word.len()));
        if let Ok(ByteString(bytes)) = ByteString::deserialize(&Value::from(padded)) {
            readings.push(String::from_utf8_lossy(&bytes).into_owned());
        }
    }
    readings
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
        let check = |public: [&str; 3]| check_helm_release(&values, &preview, &public.map(str::to_owned));
        let error = check(["b", "b[0]", "replicas"]).unwrap_err().to_string();
        let paths: Vec<_> = error.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next()).collect();
        assert_eq!(paths, ["a", "b[0].c", "d"]);
        assert!(error.contains("valuesFrom") && !error.contains("hunter"), "{error}");
        check(["a", "b[0].c", "d"]).unwrap();
    }

    #[test]
    fn rule_98_credentials_are_told_from_references() {
        let is_refused = |text: &str| check_helm_release(&crds::yaml::from_str(text).unwrap(), &[], &[]).is_err();
        for text in [
            "auth: {adminPassword: 1234}",
            "oidc: {client_secret: a}",
            "env: [{name: GITHUB_TOKEN, value: a}]",
            "database: postgres://app:a@db",
            "config: 'webhook: https://example.com?token=a'",
            "url: 'postgres://app:hunter2@$(DB_HOST)/app'",
            "url: 'postgres://$(USER):hunter2@db'",
            r#"config: "name: {{ .Release.Name }}\nhook: https://${HOST}/a?token=a""#,
            "password: 'a${b}c'",
            "password: '${PASSWORD:-hunter2}'",
            "{accessKey: '${ID}', secretKey: a, existingSecret: b}",
            "{secretKey: a, existingSecret: ''}",
            "jwtSecretKey: a",
        ] {
            assert!(is_refused(text), "{text}");
        }
        assert!(!is_refused(
            "{existingSecret: a, tlsSecret: a, existingSecretKey: a, passwordKey: a, tolerations: [{key: a}], token: '',
              usePassword: true, password: null, apiKey: '${KEY}', url: 'db://app:$(PASSWORD)@db', b: 'db://app@db'}"
        ));
        for text in [
            "extraObjects: [{spec: {data: [{secretKey: password, remoteRef: {key: shop/db}}]}}]",
            "{passwordSecretKey: password, secretName: db, secretKey: password}",
            "{authorization: 'Bearer $(TOKEN)', token: '{{ .Values.a }}', password: '$__file{/etc/a}'}",
            "{a: 'https://$(TOKEN)@b?token=${env:TOKEN}', b: 'https://{{ .user }}:{{ .password }}@c'}",
        ] {
            assert!(!is_refused(text), "{text}");
        }
    }

    #[test]
    fn rule_98_credential_is_found_after_the_chart_has_expanded_its_value() {
        let values = json!({"url": "postgres://app:hunter2@{{ .Release.Name }}-db/app"});
        let check = |url: &str| {
            let config_map = json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"url": url}});
            check_objects(&values, &[Manifest(config_map)], &[])
        };
        assert!(check("postgres://app:hunter2@web-db/app").is_err());
        check("postgres://web-db/app").unwrap();
    }

    #[test]
    fn escaped_value_is_found_in_a_secret() {
        for (value, content, expected) in [
            (json!(12_345_678), "1.2345678e+07", true),
            (json!("Tr0ub4dor&3"), r#"{"key":"Tr0ub4dor\u00263"}"#, true),
            (json!("p@ss/wörd"), "db://app:p%40ss%2Fw%C3%B6rd@db", true),
            (json!("-----KEY-----\nab\ncd\n"), "key: |\n        -----KEY-----\n        ab\n        cd", true),
            (json!("abcd"), "db://app:abcd@db", true),
            (json!("pass"), "header: Basic dXNlcjpwYXNz", true),
            (json!("shop.example.com"), "shop is one example of a service", false),
            (json!(3), "db://app3", false),
        ] {
            let secret = Manifest(json!({"apiVersion": "v1", "kind": "Secret", "stringData": {"a": content}}));
            assert_eq!(is_in_secret(&value, &secret), expected, "{value}");
        }
    }
}
