//! Reads YAML and JSON files as kubectl and Helm do.

mod converter;

use std::borrow::Cow;

use crds::{ManifestBundle, parsed_size};
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;

use self::converter::Documents;
use crate::error::Error;

pub(crate) type Stream<'a, T> = Box<dyn Iterator<Item = Result<T, Error>> + 'a>;

/// Converts the bytes of a file to text. They are UTF-8, unless a byte order mark says that they are UTF-16.
pub fn decode(bytes: &[u8]) -> Result<String, Error> {
    match encoding_rs::UTF_8.decode(bytes) {
        (text, _, false) => Ok(text.into_owned()),
        (_, _, true) => {
            Err(Error::invalid("the file is not UTF-8, or UTF-16 with a byte order mark; save it as UTF-8"))
        }
    }
}

/// Parses the documents of a stream, and skips empty ones.
pub fn documents(text: &str) -> Result<Vec<Value>, Error> {
    let values = split_documents(text).map(|document| {
        let (line, json) = document?;
        parse_value(&json).map_err(|error| error.on_line(line))
    });
    values.filter(|value| !matches!(value, Ok(Value::Null))).collect()
}

/// Parses a stream that has at most one document. Without one, the value is null.
///
/// Unlike the other errors of this crate, the error for a value that does not fit `T` can quote that value.
pub fn from_str<T: DeserializeOwned>(text: &str) -> Result<T, Error> {
    let mut documents = documents(text)?;
    if documents.len() > 1 {
        return Err(Error::Invalid(format!("expected one YAML document, found {}", documents.len())));
    }
    serde_json::from_value(documents.pop().unwrap_or_default()).map_err(|error| Error::Invalid(error.to_string()))
}

/// Returns the first line and the JSON of each document.
pub(crate) fn split_documents(text: &str) -> Stream<'_, (usize, Cow<'_, str>)> {
    let text = text.trim_start_matches('\u{feff}');
    let values = || serde_json::Deserializer::from_str(text).into_iter::<&RawValue>();
    if !text.trim_start().starts_with('{') || values().any(|value| value.is_err()) {
        return Box::new(Documents::new(text).map(|document| document.map(|(line, json)| (line, json.into()))));
    }
    let mut values = values();
    let mut line = 1;
    let mut counted = 0;
    Box::new(std::iter::from_fn(move || {
        let json = values.next()?.ok()?.get();
        let start = values.byte_offset() - json.len();
        line += text[std::mem::replace(&mut counted, start)..start].matches('\n').count();
        Some(Ok((line, json.into())))
    }))
}

pub(crate) fn parse_value(json: &str) -> Result<Value, Error> {
    if parsed_size(json.as_bytes()) > ManifestBundle::MAX_PARSED_OBJECT_BYTES {
        return Err(Error::TooLarge("the object exceeds 24 MiB of memory when parsed"));
    }
    serde_json::from_str(json)
        .map_err(|_| Error::invalid("the object is nested too deeply, or has an invalid number or escape"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn encoding_and_line_ends_do_not_change_the_content() {
        let text = "\u{feff}# Values\r\n---\r\na: é\r\nb: |\r\n  c\r\n  d\r\ne: [yes, 'yes', 0644]\r\n---\r\n";
        let utf16 = |to_bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(to_bytes).collect::<Vec<_>>();
        for bytes in [text.as_bytes(), &text.as_bytes()[3..], &utf16(u16::to_le_bytes), &utf16(u16::to_be_bytes)] {
            let value: Value = from_str(&decode(bytes).unwrap()).unwrap();
            assert_eq!(value, json!({"a": "é", "b": "c\nd\n", "e": [true, "yes", 420]}));
        }
    }

    #[test]
    fn other_encodings_and_further_documents_are_refused() {
        assert!(decode(b"a: caf\xe9").is_err());
        assert!(from_str::<Value>("a: 1\n---\na: 2").is_err());
        assert_eq!(from_str::<Value>("# Empty").unwrap(), Value::Null);
    }

    #[test]
    fn syntax_error_names_what_a_copy_from_a_page_has_left() {
        let error = |text| documents(text).unwrap_err().to_string();
        assert!(error("```yaml\na: 1\n```").ends_with("remove the Markdown code fence on line 1"));
        assert!(error("a:\u{a0} 1\nb: 2").ends_with("replace the non-breaking space on line 1 with a space"));
        assert!(!error("a: b\u{a0}c\nd: e: f").contains("non-breaking"));
    }

    #[test]
    fn objects_without_a_separator_are_refused() {
        let error = documents("kind: Deployment\nmetadata: {name: a}\nkind: Service\nmetadata: {name: a}").unwrap_err();
        assert_eq!(error.to_string(), "line 4: kind and metadata appear twice; separate objects with a --- line");
        let repeated_key = documents("kind: Service\nkind: Service\nmetadata: {name: a}").unwrap();
        assert_eq!(repeated_key, [json!({"kind": "Service", "metadata": {"name": "a"}})]);
    }

    #[test]
    fn concatenated_files_may_each_start_with_a_byte_order_mark() {
        let files = ["a: 1\n", "# Comment\nb: \"\u{feff}\"\n", "", "---\nc: 3\n"].map(|file| format!("\u{feff}{file}"));
        for separator in ["---\n", "--- # Next\r\n"] {
            let text = files.join(separator);
            assert_eq!(documents(&text).unwrap(), [json!({"a": 1}), json!({"b": "\u{feff}"}), json!({"c": 3})]);
            assert!(documents(&(text + "d: *e")).unwrap_err().to_string().starts_with("line 9: "));
        }
        assert!(documents("a: 1\n\u{feff}b: 2").is_err());
    }

    #[test]
    fn different_keys_that_resolve_to_one_are_refused() {
        for text in ["on: a\nx: b\ny: c", "1.1: a\nx: b\n1.10: c"] {
            assert!(documents(text).unwrap_err().to_string().starts_with("line 3: "), "{text}");
        }
        let value: Value = from_str("{on: a, on: b, 'y': c, n: {y: d}}").unwrap();
        assert_eq!(value, json!({"true": "b", "y": "c", "false": {"true": "d"}}));
    }

    #[test]
    fn written_values_are_read_back_unchanged() {
        let strings = ["yes", "N", "0644", "1e3", "~", "", "a\nb", "a\r\n", " a\nb", "<<", "\u{feff}a"];
        let map: Value = strings.into_iter().map(|text| (text, text)).collect();
        for value in [json!([map, [true, 420, 0.5, null, {}, []]]), json!("a\n---\nb")] {
            assert_eq!(from_str::<Value>(&crds::yaml::to_string(&value).unwrap()).unwrap(), value);
        }
    }
}
