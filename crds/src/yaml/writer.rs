//! Writes YAML that means the same in versions 1.1 and 1.2.
//!
//! kubectl reads YAML 1.1, in which `on` is a boolean and `1_000` is a number. `serde_yaml` leaves such strings unquoted.

use std::fmt::Write as _;

use serde_json::Value;

/// The words that YAML 1.1 reads as a boolean or null. Every other non-string starts with a digit or a symbol.
const KEYWORDS: [&str; 9] = ["y", "n", "yes", "no", "on", "off", "true", "false", "null"];

/// Formats the entries of a map or list in block style, indented by `indent` spaces.
pub fn format_block(value: &Value, indent: usize) -> String {
    let mut text = " ".repeat(indent);
    write_value(&mut text, value, indent);
    text
}

/// Writes a value at the current position. Its further lines are indented by `indent`.
fn write_value(text: &mut String, value: &Value, indent: usize) {
    let margin = |index: usize| " ".repeat(if index == 0 { 0 } else { indent });
    // Writing to a string cannot fail.
    match value {
        Value::Object(fields) if !fields.is_empty() => {
            for (index, (key, value)) in fields.iter().enumerate() {
                let _ = write!(text, "{}{}:", margin(index), format_string(key));
                let indent = if value.is_array() { indent } else { indent + 2 };
                let is_block = value.get(0).is_some() || value.as_object().is_some_and(|fields| !fields.is_empty());
                let _ = if is_block { write!(text, "\n{:indent$}", "") } else { write!(text, " ") };
                write_value(text, value, indent);
            }
        }
        Value::Array(items) if !items.is_empty() => {
            for (index, item) in items.iter().enumerate() {
                let _ = write!(text, "{}- ", margin(index));
                write_value(text, item, indent + 2);
            }
        }
        Value::String(string) if fits_literal_block(string) => {
            text.push_str(if string.ends_with('\n') { "|\n" } else { "|-\n" });
            // A document that is only a string has no indentation yet.
            let indent = indent.max(2);
            for line in string.lines() {
                let _ = if line.is_empty() { writeln!(text) } else { writeln!(text, "{:indent$}{line}", "") };
            }
        }
        scalar => {
            let _ = writeln!(text, "{}", scalar.as_str().map_or_else(|| scalar.to_string(), format_string));
        }
    }
}

/// Returns true for multiline text that needs no indentation indicator, escape or trailing whitespace.
fn fits_literal_block(string: &str) -> bool {
    string.contains('\n')
        && !string.starts_with(char::is_whitespace)
        && !string.ends_with("\n\n")
        && string.split('\n').all(|line| !line.ends_with(char::is_whitespace) && !line.contains(needs_escape))
}

/// Returns true for the characters that YAML forbids or treats as a line break, or that a terminal would not show.
fn needs_escape(character: char) -> bool {
    (crate::is_unprintable(character) && character != '\t') || matches!(character, '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

fn format_string(string: &str) -> String {
    let is_plain = string.starts_with(|first: char| first.is_ascii_alphabetic() || first == '/')
        && string.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./:@=".contains(&byte))
        && !string.ends_with(':')
        && !KEYWORDS.iter().any(|keyword| keyword.eq_ignore_ascii_case(string));
    if is_plain {
        return string.to_owned();
    }
    let mut quoted = String::new();
    for character in Value::from(string).to_string().chars() {
        if needs_escape(character) {
            let _ = write!(quoted, "\\u{:04x}", u32::from(character));
        } else {
            quoted.push(character);
        }
    }
    quoted
}
