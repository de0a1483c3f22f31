//! Builds the commands that messages suggest. Users paste them into a shell, often with more permissions than the author of a name.

use std::fmt::{self, Display};

/// Formats a suggested command, and quotes each value for a POSIX shell if it needs that.
///
/// Values are named, as in `command!("kubectl logs {pod} -c {name}", pod, name = container.name)`. Unlike `format!`, this
/// captures no variable, so a placeholder that is not quoted does not compile. `..pods` is a list with one word per item.
/// Never put quotes around a placeholder.
#[macro_export]
macro_rules! command {
    (@word $name:ident) => { $crate::ShellWords::new([&$name]) };
    (@word $name:ident $value:expr) => { $crate::ShellWords::new([&$value]) };
    ($template:literal $(, $name:ident $(= $value:expr)?)* $(, ..$list:ident)? $(,)?) => {
        format!(
            concat!($template)
            $(, $name = $crate::command!(@word $name $($value)?))*
            $(, $list = $crate::ShellWords::new($list))?
        )
    };
}

/// Values that are displayed as one shell word each. Only [`command!`] needs this type.
#[doc(hidden)]
pub struct ShellWords(Vec<String>);

impl ShellWords {
    /// Quotes each value.
    pub fn new(values: impl IntoIterator<Item: Display>) -> Self {
        Self(values.into_iter().map(|value| quote(value.to_string())).collect())
    }
}

impl Display for ShellWords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join(" "))
    }
}

fn quote(word: String) -> String {
    let is_plain = word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./=,:%@+".contains(&byte));
    // zsh replaces `=NAME` with the path of that program.
    if is_plain && !word.is_empty() && !word.starts_with('=') {
        return word;
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn rule_99_each_value_of_a_command_is_one_word() {
        for key in ["a; echo MARK", "$(a) `b` $C", "it's", "a\nb", "\"", "\\", "*", "~", "#", "{a,b}", "ü", "=a", ""] {
            let line = command!("get {key} {key}=VALUE", key);
            assert!(line.starts_with("get '"), "{line}");
            assert_eq!(shlex::split(&line).unwrap(), ["get", key, &format!("{key}=VALUE")]);
        }
        let pods = ["web-1", "a b"];
        assert_eq!(command!("logs -c {name} {pods}", name = 1 + 1, ..pods), "logs -c 2 web-1 'a b'");
    }
}
