//! Reads `--set` flags and the arguments after `--`, and finds the parts of them that are safe to record.

use std::collections::BTreeMap;

use serde_json::Value;

/// The flags that set values by key.
const SET_FLAGS: [&str; 5] = ["--set", "--set-file", "--set-json", "--set-literal", "--set-string"];
/// Flags whose confidential value may start with `-`, and must not be taken for the name of a flag.
pub(super) const CREDENTIAL_FLAGS: [&str; 3] = ["--kube-token", "--password", "--username"];

/// What an argument after `--` supplies, without its value.
#[derive(Debug, PartialEq)]
pub(super) enum ToolFlag<'a> {
    /// The path or URL of a values file.
    File(&'a str),
    /// A key that a flag such as `--set-string` sets.
    Key { flag: &'a str, key: String },
    /// The name of any other flag.
    Other(&'a str),
}

/// Returns one entry for each values file, each key and each other flag.
pub(super) fn parse(args: &[String]) -> Vec<ToolFlag<'_>> {
    let mut flags = Vec::new();
    let mut words = args.iter();
    while let Some(word) = words.next() {
        let Some((flag, attached)) = split_word(word) else { continue };
        let mut take_value = || attached.or_else(|| words.next().map(String::as_str)).unwrap_or_default();
        if flag == "-f" || flag == "--values" {
            flags.extend(take_value().split(',').map(ToolFlag::File));
        } else if SET_FLAGS.contains(&flag) {
            flags.extend(list_keys(flag, take_value()).into_iter().map(|key| ToolFlag::Key { flag, key }));
        } else {
            if CREDENTIAL_FLAGS.contains(&flag) {
                take_value();
            }
            flags.push(ToolFlag::Other(flag));
        }
    }
    flags
}

/// Returns the values of credential flags, and the parts between the commas of each value whose key is confidential.
pub(super) fn list_secrets(set: &[String], args: &[String], is_secret: fn(&str) -> bool) -> Vec<String> {
    let mut secrets = Vec::new();
    let mut assignments: Vec<&str> = set.iter().map(String::as_str).collect();
    for (index, word) in args.iter().enumerate() {
        let Some((flag, attached)) = split_word(word) else { continue };
        let value = attached.or(args.get(index + 1).map(String::as_str)).unwrap_or_default();
        if SET_FLAGS.contains(&flag) {
            assignments.push(value);
        } else if CREDENTIAL_FLAGS.contains(&flag) && flag != "--username" {
            secrets.push(value.to_owned());
        }
    }
    for text in assignments {
        let mut key = "";
        // Helm takes what follows a comma in a password for a key, and quotes it.
        for part in text.split(',') {
            let value;
            (key, value) = part.split_once('=').unwrap_or((key, part));
            if is_secret(key.rsplit('.').next().unwrap_or(key)) {
                secrets.push(value.to_owned());
            }
        }
    }
    secrets
}

/// Returns the key in an entry of `requiredFlags` such as `--set a` or `-- --set-string a`.
pub(super) fn find_required_key(entry: &str) -> Option<&str> {
    let (flag, key) = entry.trim_start_matches("-- ").split_once(' ')?;
    SET_FLAGS.contains(&flag).then_some(key)
}

/// Splits `--name=value`, `-f=value` or `-fvalue`. Returns `None` for a word that is not a flag.
pub(super) fn split_word(word: &str) -> Option<(&str, Option<&str>)> {
    if word.starts_with("--") {
        return Some(word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value))));
    }
    let (name, rest) = word.split_at_checked(2).filter(|_| word.starts_with('-'))?;
    Some((name, (!rest.is_empty()).then(|| rest.trim_start_matches('='))))
}

fn list_keys(flag: &str, text: &str) -> Vec<String> {
    match flag {
        "--set-json" => list_json_keys(text),
        // The value may contain commas.
        "--set-literal" => text.split_once('=').map(|(key, _)| key.to_owned()).into_iter().collect(),
        _ => list_pairs(text).into_iter().map(|(key, _)| key.to_owned()).collect(),
    }
}

/// Returns the keys in `a=[1,2],b={"c":3}` or `{"a":[1,2],"b":{"c":3}}`, which are `a` and `b.c`.
fn list_json_keys(mut text: &str) -> Vec<String> {
    if text.trim_start().starts_with('{') {
        let fields: BTreeMap<String, Value> = serde_json::from_str(text).unwrap_or_default();
        return fields.iter().flat_map(|(key, value)| list_paths(key, value)).collect();
    }
    let mut keys = Vec::new();
    while let Some((key, rest)) = text.split_once('=') {
        let mut values = serde_json::Deserializer::from_str(rest).into_iter::<Value>();
        let Some(Ok(value)) = values.next() else {
            keys.push(key.to_owned());
            break;
        };
        keys.extend(list_paths(key, &value));
        text = rest[values.byte_offset()..].trim_start_matches([',', ' ']);
    }
    keys
}

fn list_paths(path: &str, value: &Value) -> Vec<String> {
    match value.as_object().filter(|fields| !fields.is_empty()) {
        Some(fields) => fields.iter().flat_map(|(key, field)| list_paths(&format!("{path}.{key}"), field)).collect(),
        None => vec![path.to_owned()],
    }
}

/// Returns the last value of each key in these `--set` flags.
pub(super) fn parse_set(flags: &[String]) -> BTreeMap<&str, &str> {
    flags.iter().flat_map(|text| list_pairs(text)).collect()
}

/// Returns the keys and values of a `--set` flag, such as `a=1,b={2,3},c=4\,5`.
fn list_pairs(text: &str) -> Vec<(&str, &str)> {
    let mut is_escaped = false;
    let mut is_in_list = false;
    let pairs = text.split(|character| {
        if std::mem::take(&mut is_escaped) {
            return false;
        }
        is_escaped = character == '\\';
        is_in_list = character == '{' || (is_in_list && character != '}');
        character == ',' && !is_in_list
    });
    pairs.filter_map(|pair| pair.split_once('=')).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_is_read_and_no_value_is_kept() {
        let key = |flag: &'static str, key: &str| ToolFlag::Key { flag, key: key.to_owned() };
        for (text, expected) in [
            ("-f a,b -fc -f=d --values=e", Vec::from(["a", "b", "c", "d", "e"].map(ToolFlag::File))),
            ("--set-string a=1,b=2", vec![key("--set-string", "a"), key("--set-string", "b")]),
            ("--set-literal=a=1,hunter=2", vec![key("--set-literal", "a")]),
            (r#"--set-json a=["1,hunter=2"],b={"c":3}"#, vec![key("--set-json", "a"), key("--set-json", "b.c")]),
            (r#"--set-json {"a":{"b":"hunter="}}"#, vec![key("--set-json", "a.b")]),
            ("--password --hunter -s hunter", vec![ToolFlag::Other("--password"), ToolFlag::Other("-s")]),
        ] {
            let words: Vec<String> = text.split(' ').map(str::to_owned).collect();
            assert_eq!(parse(&words), expected, "{text}");
        }
    }
}
