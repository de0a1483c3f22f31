//! Replaces the printing macros of the standard library, which panic if the reader has left, as in `get -o yaml | head`.
//!
//! A failed write unwinds instead of exiting, so that a port-forward is stopped and temporary files are removed.
//!
//! All output passes through here, so no text of a user or a cluster can control the terminal (rule 99), and no error or
//! warning has the credentials of a URL (rule 98). Only the tree of `watch` draws by itself.

use std::fmt::{Arguments, Write as _};
use std::io::{self, Write};
use std::panic::{AssertUnwindSafe, resume_unwind};

use futures::FutureExt as _;

macro_rules! print {
    ($($argument:tt)*) => { $crate::stdio::write(std::io::stdout(), &$crate::stdio::escape(&format!($($argument)*))) };
}

macro_rules! println {
    () => { print!("\n") };
    ($($argument:tt)*) => { print!("{}\n", format_args!($($argument)*)) };
}

macro_rules! eprint {
    ($($argument:tt)*) => { $crate::stdio::write(std::io::stderr(), &$crate::stdio::format_message(format_args!($($argument)*))) };
}

macro_rules! eprintln {
    ($($argument:tt)*) => { eprint!("{}\n", format_args!($($argument)*)) };
}

/// What a shell reports for a command that SIGPIPE has ended. It must not be 0, because `wait` may have no outcome yet.
pub(crate) const EXIT_CLOSED_PIPE: u8 = 141;

/// Replaces the unprintable characters, except for line breaks and tabs, as in `\u001b`. JSON and YAML keep their meaning,
/// because they have such characters only in double quotes.
pub(crate) fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if crds::is_unprintable(character) && !matches!(character, '\n' | '\t') {
            let _ = write!(escaped, "\\u{:04x}", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// Formats text for the standard error.
pub(crate) fn format_message(text: Arguments<'_>) -> String {
    escape(&crds::credentials::redact(&text.to_string()))
}

/// Writes the text, or unwinds to [`catch_write_error`] without calling the panic hook.
pub(crate) fn write(mut stream: impl Write, text: &str) {
    if let Err(error) = stream.write_all(text.as_bytes()) {
        resume_unwind(Box::new(error));
    }
}

/// Runs a command until it ends, or until it fails to print.
pub(crate) async fn catch_write_error<T>(command: impl Future<Output = T>) -> io::Result<T> {
    AssertUnwindSafe(command).catch_unwind().await.map_err(|payload| match payload.downcast::<io::Error>() {
        Ok(error) => *error,
        Err(panic) => resume_unwind(panic),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn rule_99_text_cannot_control_the_terminal_and_data_keeps_its_meaning() {
        let text = "a\u{1b}[2J\r\u{9b}\u{7f}\u{202e}\tü\n";
        assert_eq!(escape(text), "a\\u001b[2J\\u000d\\u009b\\u007f\\u202e\tü\n");
        let value = json!({text: [text, "lines\n\u{202e}\n"]});
        assert_eq!(serde_json::from_str::<Value>(&escape(&value.to_string())).unwrap(), value);
        assert_eq!(crds::yaml::from_str::<Value>(&escape(&crds::yaml::to_string(&value).unwrap())).unwrap(), value);
    }
}
