//! Estimates the memory that JSON takes once parsed, so that a caller can refuse it before parsing.
//!
//! A limit on bytes is not enough: `{"":{"":…}}` takes 125 times its length as a `serde_json::Value`.

/// A `BTreeMap` leaf node with 11 slots of a 24-byte key and a 32-byte value, its header, and allocator overhead. Every
/// non-empty object has one.
const OBJECT: usize = 640;
/// Each further entry of an object. A node holds at least 5 entries, and 5 nodes share a parent of 736 bytes.
const ENTRY: usize = 160;
/// The first allocation of a `Vec`, for 4 values, and allocator overhead.
const ARRAY: usize = 144;
/// Each further element of an array: 32 bytes, twice, because a `Vec` grows by doubling.
const ELEMENT: usize = 64;
/// Allocator overhead of a string, beyond its length.
const STRING: usize = 32;

/// `serde_json` parses the string under this key as JSON, with a new recursion limit.
const RAW_VALUE_KEY: &[u8] = b"$serde_json::private::RawValue";

/// Returns an upper estimate, in bytes, of the heap memory that `json` takes as a `serde_json::Value`.
///
/// Takes linear time and does not allocate. Kubernetes objects come to 5 to 30 times their length, and no input exceeds
/// 140 times its length, with one exception: the result is `usize::MAX` if an object has the key
/// `$serde_json::private::RawValue`, because such a document can overflow the parser's stack. Add results with
/// `saturating_add`. For malformed JSON, the estimate covers what the parser builds before it fails.
pub fn parsed_size(json: &[u8]) -> usize {
    let mut size = 0_usize;
    let mut rest = json;
    while let Some((&byte, after)) = rest.split_first() {
        rest = after;
        let cost = match byte {
            b'"' => {
                let (text, after) = split_string(rest);
                rest = after;
                if rest.trim_ascii_start().starts_with(b":") && decodes_to(text, RAW_VALUE_KEY) {
                    return usize::MAX;
                }
                STRING + text.len()
            }
            // An entry has a colon and, unless it is the first, a comma. So the scan needs no stack.
            b'{' if !rest.starts_with(b"}") => OBJECT - (ENTRY - ELEMENT),
            b':' => ENTRY - ELEMENT,
            b'[' if !rest.starts_with(b"]") => ARRAY,
            b',' => ELEMENT,
            _ => 0,
        };
        size = size.saturating_add(cost);
    }
    size
}

/// Splits the input after an opening quote into the string's text and what follows the closing quote.
fn split_string(input: &[u8]) -> (&[u8], &[u8]) {
    let mut at = 0;
    while at < input.len() {
        match input[at] {
            b'"' => return (&input[..at], &input[at + 1..]),
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
    (input, &[])
}

/// Returns whether the text of a JSON string is `ascii`, with or without `\u00XX` escapes.
fn decodes_to(mut text: &[u8], ascii: &[u8]) -> bool {
    for &expected in ascii {
        let mut decoded = [0];
        text = match text {
            [b'\\', b'u', b'0', b'0', high, low, rest @ ..]
                if hex::decode_to_slice([*high, *low], &mut decoded).is_ok() && decoded == [expected] =>
            {
                rest
            }
            [byte, rest @ ..] if *byte == expected => rest,
            _ => return false,
        };
    }
    text.is_empty()
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    /// The heap memory of `value`, assuming the emptiest B-tree nodes.
    fn heap(value: &Value) -> usize {
        match value {
            Value::String(text) => text.capacity(),
            Value::Array(items) => items.capacity() * size_of::<Value>() + items.iter().map(heap).sum::<usize>(),
            Value::Object(entries) => {
                let nodes = if entries.len() <= 11 { entries.len().min(1) } else { 1 + entries.len() / 5 };
                let node = 11 * (size_of::<String>() + size_of::<Value>()) + 16;
                nodes * node + entries.iter().map(|(key, value)| key.capacity() + heap(value)).sum::<usize>()
            }
            _ => 0,
        }
    }

    #[test]
    fn estimate_covers_the_parsed_value() {
        let entries: Vec<_> = (0..100).map(|key| format!("\"{key}\":0")).collect();
        for json in [
            format!("{}0{}", r#"{"":"#.repeat(50), "}".repeat(50)),
            format!("{}0{}", "[".repeat(50), "]".repeat(50)),
            format!("[{}0]", "0,".repeat(1024)),
            format!("{{{}}}", entries.join(",")),
            r#"["\\",{"a":["\"",{"b":{}}]}]"#.to_owned(),
        ] {
            let estimate = parsed_size(json.as_bytes());
            assert!(estimate >= heap(&serde_json::from_str(&json).unwrap()), "{json}");
            assert!(estimate <= 140 * json.len(), "{json}");
        }
    }

    #[test]
    fn json_inside_a_string_costs_only_its_length() {
        assert_eq!(parsed_size(br#""{\"a\":[1,2]}""#), STRING + 13);
    }

    #[test]
    fn key_that_makes_the_parser_read_a_string_as_json_exceeds_every_limit() {
        assert_eq!(parsed_size(br#"{"$serde_json::private::RawValue":"[]"}"#), usize::MAX);
        assert_eq!(parsed_size(br#"{"\u0024serde_json::private::RawValue" : "[]"}"#), usize::MAX);
        assert!(parsed_size(br#"["$serde_json::private::RawValue"]"#) < 1000);
    }
}
