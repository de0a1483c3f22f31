//! Shortens long messages from other components so that they are readable in a status.

/// The text that precedes the `kubectl logs` command in a message about a terminated container. Everything from this
/// text on is obsolete once the pod is deleted.
pub const LOG_HINT: &str = "; to view the logs, run in that cluster: ";

/// Values in a message up to this length are not shortened.
const MAX_VALUE_LEN: usize = 60;
/// The maximum number of diff lines that are kept in a message.
const MAX_DIFF_LINES: usize = 4;

/// Returns true for a character that controls a terminal, breaks a line or reverses the direction of the text after it.
pub fn is_unprintable(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Shortens a message to at most `max_chars` characters, and removes the credentials from its URLs (rule 98).
///
/// An API server often echoes the entire rejected value before it gives the reason. Long values in braces are therefore
/// always elided, and any remaining excess is cut from the middle, never from the end.
pub fn shorten_message(message: &str, max_chars: usize) -> String {
    truncate_middle(&elide_long_values(&crate::credentials::redact(message)), max_chars)
}

/// Truncates text to at most `max_chars` characters by cutting the middle, because the end usually gives the next step.
/// A message about a terminated container loses its [`LOG_HINT`] first, and keeps the exit code.
pub fn truncate_middle(text: &str, max_chars: usize) -> String {
    if text.chars().count() <= max_chars {
        return text.to_owned();
    }
    let text = strip_log_hints(text);
    let (context, cause) = text.split_at(text.find(" exit code ").unwrap_or(0));
    let cause = cut_middle(cause, max_chars - context.chars().count().min(max_chars / 3));
    cut_middle(context, max_chars - cause.chars().count()) + &cause
}

/// Removes each [`LOG_HINT`] and its command from a message.
pub fn strip_log_hints(message: &str) -> String {
    let mut parts = message.split(LOG_HINT);
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = [";", ",", ")", " (", ". "].iter().filter_map(|end| part.find(end)).min();
        text.push_str(&part[end.unwrap_or(part.len())..]);
    }
    text
}

fn cut_middle(text: &str, max_chars: usize) -> String {
    let count = text.chars().count();
    if count <= max_chars {
        return text.to_owned();
    }
    let budget = max_chars.saturating_sub(3);
    let head = budget - budget * 2 / 3;
    let tail = budget * 2 / 3;
    let head: String = text.chars().take(head).collect();
    let tail: String = text.chars().skip(count - tail).collect();
    format!("{} … {}", head.trim_end(), tail.trim_start()).chars().take(max_chars).collect()
}

/// Joins an API server message into one line. If an object diff follows the reason, only its changed lines are kept.
pub fn one_line(message: &str) -> String {
    let is_dump = |line: &&str| line.starts_with("@@ ") || line.trim_end().ends_with('{');
    let lines: Vec<&str> = message.lines().collect();
    let dump = lines.iter().skip(1).position(is_dump).map_or(lines.len(), |at| at + 1);
    let (reason, dump) = lines.split_at(dump);
    let reason: Vec<&str> = reason.iter().map(|line| line.trim()).filter(|line| !line.is_empty()).collect();
    let reason = reason.join(" ");
    let is_changed = |line: &&&str| line.starts_with(['-', '+']);
    let changed_lines: Vec<String> =
        dump.iter().filter(is_changed).take(MAX_DIFF_LINES).map(|line| compact_diff_line(line)).collect();
    if changed_lines.is_empty() { reason } else { format!("{reason} ({})", changed_lines.join(", ")) }
}

/// Collapses the whitespace in a diff line and truncates it.
fn compact_diff_line(line: &str) -> String {
    let words: Vec<&str> = line.trim_end_matches(',').split_whitespace().collect();
    truncate_middle(&words.join(" "), MAX_VALUE_LEN)
}

/// Replaces each long value in braces with "{…}".
fn elide_long_values(message: &str) -> String {
    let mut text = String::new();
    let mut rest = message;
    while let Some(start) = rest.find('{') {
        let (before, value) = rest.split_at(start);
        text.push_str(before);
        let Some(end) = end_of_value(value) else {
            // The value is already truncated and has no closing brace.
            rest = value;
            break;
        };
        text.push_str(if end > MAX_VALUE_LEN { "{…}" } else { &value[..end] });
        rest = &value[end..];
    }
    text + rest
}

/// Returns the end offset of a value that starts with a brace. Braces within quoted strings are ignored.
fn end_of_value(value: &str) -> Option<usize> {
    let mut depth = 0_u32;
    let mut is_quoted = false;
    let mut is_escaped = false;
    for (index, character) in value.char_indices() {
        match character {
            _ if is_escaped => is_escaped = false,
            '\\' if is_quoted => is_escaped = true,
            '"' => is_quoted = !is_quoted,
            '{' if !is_quoted => depth += 1,
            '}' if !is_quoted => {
                depth -= 1;
                if depth == 0 {
                    return Some(index + 1);
                }
            }
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_code_survives_repeated_shortening() {
        let long = "x".repeat(250);
        let mut text =
            format!("pod '{long}' terminated with exit code 137 (OOMKilled){LOG_HINT}kubectl logs {long}; {long}");
        for max_chars in [700, 400, 200, 128] {
            text = truncate_middle(&format!("Cluster east failed ({text})"), max_chars);
            assert!(text.contains("exit code 137 (OOMKilled)") && text.chars().count() <= max_chars, "{text}");
        }
    }

    #[test]
    fn long_value_is_elided_and_reason_is_kept() {
        let template = format!(r#"{{"metadata":{{"labels":{{"a":"}}"}}}},"spec":"{}"}}"#, "x".repeat(2_000));
        let message =
            format!(r#"Job.batch "migrate" is invalid: spec.template: Invalid value: {template}: field is immutable"#);
        let expected = r#"Job.batch "migrate" is invalid: spec.template: Invalid value: {…}: field is immutable"#;
        assert_eq!(shorten_message(&message, 500), expected);
        let short = r#"Invalid value: {"a":"b"}: no"#;
        assert_eq!(shorten_message(short, 500), short);
    }

    #[test]
    fn rule_98_message_of_another_component_loses_credentials() {
        assert_eq!(
            shorten_message("failed to fetch https://ci:MARK@a/b: 401", 500),
            "failed to fetch https://a/b: 401"
        );
    }

    #[test]
    fn one_line_keeps_reason_and_changed_diff_lines() {
        let reason = "spec: Forbidden: spec is immutable after creation except resources.requests and \
                      volumeAttributesClassName for bound claims";
        let patch = "@@ -10,7 +10,7 @@\n   }\n  },\n- \"StorageClassName\": \"a\",\n+ \"StorageClassName\": \"b\",\n";
        let older =
            "  core.PersistentVolumeClaimSpec{\n  \t... // 2 identical fields\n- \tStorageClassName: &\"a\",\n  }\n";
        for (diff, suffix) in [
            ("", ""),
            (patch, " (- \"StorageClassName\": \"a\", + \"StorageClassName\": \"b\")"),
            (older, " (- StorageClassName: &\"a\")"),
        ] {
            assert_eq!(one_line(&format!("{reason}\n{diff}")), format!("{reason}{suffix}"));
        }
        // A multi-line policy message is not a diff, so all of it is kept.
        let policy = "blocked due to the following policies\n\nrequire-team:\n  - label 'team' is required\n";
        let expected = "blocked due to the following policies require-team: - label 'team' is required";
        assert_eq!(one_line(policy), expected);
    }

    #[test]
    fn long_text_is_cut_in_the_middle() {
        let message = format!("begin {} end", "ü".repeat(2_000));
        let short = shorten_message(&message, 100);
        assert!(short.starts_with("begin ü") && short.contains(" … ") && short.ends_with("ü end"), "{short}");
        assert_eq!(short.chars().count(), 100);
        // An unterminated value, and very small limits.
        assert!(shorten_message(&format!("a {{{} end", "b".repeat(500)), 60).ends_with("b end"));
        for max_chars in 0..8 {
            assert!(shorten_message(&message, max_chars).chars().count() <= max_chars, "{max_chars}");
        }
    }
}
