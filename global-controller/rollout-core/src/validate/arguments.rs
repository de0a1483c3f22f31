//! Substitutes `{{args.NAME}}` in the strings of an analysis.
//!
//! Values are inserted verbatim and are not scanned again. A value that a rollout passes to a template is rejected if it
//! could change the syntax around it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::Problems;

/// The maximum number of bytes that substitution adds to one analysis. Ten bytes can expand to thousands.
const MAX_INSERTED_BYTES: usize = 32 * 1024;

/// The substitution in one analysis.
#[derive(Default)]
pub(super) struct Substitution<'a> {
    /// The values that the author of the analysis wrote.
    pub own: BTreeMap<&'a str, &'a str>,
    /// The values that a rollout passes to a template. They take precedence.
    pub passed: BTreeMap<&'a str, &'a str>,
    /// The names that the analysis refers to.
    pub used: BTreeSet<String>,
    pub inserted_bytes: usize,
}

/// The syntax of a string.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Syntax {
    /// PromQL, CEL or a condition.
    Expression,
    Url,
    /// A request body, which is JSON or form data.
    Body,
    /// A string of a Job that is not part of a command line.
    Job,
    /// An item of `command` or `args` in a Job. It may be a script.
    CommandLine,
    /// An environment variable that the kubelet inserts into a command line, for `$(NAME)`.
    ExpandedVariable,
    /// A string whose syntax is unknown.
    Text,
}

impl Substitution<'_> {
    /// Substitutes the arguments in the JSON of the analysis at `path`, and parses the result.
    pub fn apply(&mut self, path: &str, mut json: Value, problems: &mut Problems) -> Option<crds::Analysis> {
        let count = problems.0.len();
        self.visit(path, &mut json, None, problems);
        if problems.0.len() > count {
            return None;
        }
        serde_json::from_value(json).map_err(|error| problems.add(path, "", &error.to_string())).ok()
    }

    /// `syntax` is `None` until a field determines it for everything below that field.
    fn visit(&mut self, path: &str, json: &mut Value, syntax: Option<Syntax>, problems: &mut Problems) {
        // Free-form keys can be long, so the path ends at the field that has them.
        let below = |suffix: &dyn Fn() -> String| [path, &syntax.map_or_else(suffix, |_| String::new())].concat();
        match json {
            Value::String(text) => *text = self.replace(path, text, syntax.unwrap_or(Syntax::Text), problems),
            Value::Array(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    self.visit(&below(&|| format!("[{index}]")), item, syntax, problems);
                }
            }
            Value::Object(fields) => {
                let command_line = ["command", "args"].iter().filter_map(|key| fields.get(*key));
                let command_line: String =
                    command_line.filter(|_| syntax == Some(Syntax::Job)).map(Value::to_string).collect();
                for (key, value) in fields {
                    match value {
                        Value::Array(variables) if key == "env" && syntax == Some(Syntax::Job) => {
                            self.visit_variables(path, variables, command_line.clone(), problems);
                        }
                        _ => self.visit(&below(&|| format!(".{key}")), value, Syntax::of_field(syntax, key), problems),
                    }
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    /// Visits the `env` of a container. `expanded` is the text in which the kubelet replaces each `$(NAME)`.
    fn visit_variables(&mut self, path: &str, variables: &mut [Value], mut expanded: String, problems: &mut Problems) {
        // A variable can refer only to earlier ones.
        for variable in variables.iter_mut().rev() {
            let mut syntax = Syntax::Job;
            if expanded.contains(&format!("$({})", variable["name"].as_str().unwrap_or_default())) {
                expanded.push_str(variable["value"].as_str().unwrap_or_default());
                syntax = Syntax::ExpandedVariable;
            }
            self.visit(path, variable, Some(syntax), problems);
        }
    }

    fn replace(&mut self, path: &str, text: &str, syntax: Syntax, problems: &mut Problems) -> String {
        let mut replaced = String::new();
        let mut rest = text;
        while let Some((before, name, after)) = split_reference(rest) {
            replaced.push_str(before);
            let Some(value) = self.passed.get(name).or(self.own.get(name)) else {
                problems.add(path, &["{{args.", name, "}}"].concat(), "must name an entry of args");
                break;
            };
            self.inserted_bytes += value.len();
            if self.inserted_bytes > MAX_INSERTED_BYTES {
                problems.add(path, name, "arguments must add at most 32 KiB; use shorter values");
                break;
            }
            let is_whole_field = replaced.trim().is_empty() && after.trim().is_empty();
            let checked =
                if is_whole_field { syntax.check_whole_field(value) } else { syntax.check_value(&replaced, value) };
            if self.passed.contains_key(name)
                && let Err(requirement) = checked
            {
                problems.add(path, value, &format!("argument {name} {requirement}"));
            }
            self.used.insert(name.to_owned());
            replaced.push_str(value);
            rest = after;
        }
        replaced + rest
    }
}

/// Splits text at its first `{{args.NAME}}` into what precedes it, the name, and what follows it.
fn split_reference(text: &str) -> Option<(&str, &str, &str)> {
    text.match_indices('{').find_map(|(at, _)| {
        let rest = text[at..].strip_prefix("{{")?.trim_start().strip_prefix("args.")?;
        let (name, rest) = rest.split_at(rest.find(|char| !is_alphanumeric_or(char, "_-"))?);
        Some((&text[..at], name, rest.trim_start().strip_prefix("}}")?))
    })
}

impl Syntax {
    /// Returns the syntax below the field `key` of an object whose own syntax is `parent`.
    fn of_field(parent: Option<Self>, key: &str) -> Option<Self> {
        match key {
            "command" | "args" if parent == Some(Self::Job) => Some(Self::CommandLine),
            _ if parent.is_some() => parent,
            "query" | "good" | "total" | "duration" | "condition" | "successCondition" => Some(Self::Expression),
            "url" | "address" => Some(Self::Url),
            "body" => Some(Self::Body),
            "job" => Some(Self::Job),
            "jsonBody" | "match" => Some(Self::Text),
            _ => None,
        }
    }

    /// Checks a value to which the author of the template has left the whole field. In a command line, that is one word.
    fn check_whole_field(self, value: &str) -> Result<(), &'static str> {
        match self {
            Self::ExpandedVariable => self.check_value("", value),
            Self::CommandLine if is_option(value) || value.contains("$(") => {
                Err("is a word of a command line, so it must not start with - or contain $(")
            }
            _ => Ok(()),
        }
    }

    /// Checks that `value` may follow the text `before`. The error is the requirement that it violates.
    fn check_value(self, before: &str, value: &str) -> Result<(), &'static str> {
        let has_pods = value.split("{{").skip(1).any(|rest| rest.trim_start().starts_with("pods"));
        let value = without_placeholders(value);
        let (is_valid, requirement) = match self {
            Self::Text | Self::Job => return Ok(()),
            Self::CommandLine | Self::ExpandedVariable if has_pods => {
                (false, "is part of a command line, so it must not contain {{pods}}, which is a regular expression")
            }
            Self::CommandLine | Self::ExpandedVariable => return check_in_command_line(before, &value),
            Self::Url
                if before.split_once("://").is_some_and(|(_, host)| !host.contains('/'))
                    && value.find('/') > Some(0) =>
            {
                (false, "is part of a host name, so it must not contain /")
            }
            Self::Url => (
                !value.contains("..") && value.chars().all(|char| is_alphanumeric_or(char, "-._~:/,*+=")),
                "is part of a URL, so it must have only letters, digits and -._~:/,*+= and must not contain ..",
            ),
            Self::Body if !before.trim_start().starts_with(['{', '[']) => (
                !value.contains(|char: char| char.is_control() || "&<\"'`\\".contains(char)),
                "is part of a request body, so it must not contain &, <, quotes, backslashes or line breaks",
            ),
            Self::Expression | Self::Body if ends_in_string(before) => (
                !value.replace(r"\\", "").contains(|char: char| char.is_control() || "\"'`\\".contains(char)),
                "is inside a string literal, so it must not contain quotes or line breaks, and backslashes must be doubled",
            ),
            Self::Expression | Self::Body => (
                value.parse::<f64>().is_ok()
                    || (!value.is_empty() && value.chars().all(|char| is_alphanumeric_or(char, "_.:"))),
                "is outside of a string literal, so it must be one number, duration or name",
            ),
        };
        if is_valid { Ok(()) } else { Err(requirement) }
    }
}

/// Checks that `value` is one word or a part of one in any shell, and that the program cannot take it for an option.
fn check_in_command_line(before: &str, value: &str) -> Result<(), &'static str> {
    let word = before.rsplit(char::is_whitespace).next().unwrap_or_default().trim_start_matches(['"', '\'']);
    if value.contains("..") || !value.chars().all(|char| is_alphanumeric_or(char, "-._:/,+=@%")) {
        return Err(
            "is part of a command line, so it must have only letters, digits and -._:/,+=@% and must not contain ..; the template can pass other text in env, and read it as \"$NAME\"",
        );
    }
    // Without the word, the next one would take its place.
    if word.is_empty() && (value.is_empty() || is_option(value)) {
        return Err("starts a word of a command line, so it must not be empty or start with -");
    }
    if word.contains("://") { Syntax::Url.check_value(word, value) } else { Ok(()) }
}

fn is_option(word: &str) -> bool {
    word.starts_with('-') && word.parse::<f64>().ok().is_none_or(|number| !number.is_finite())
}

fn is_alphanumeric_or(char: char, others: &str) -> bool {
    char.is_ascii_alphanumeric() || others.contains(char)
}

/// Replaces each placeholder with a name. The values of placeholders are checked or escaped when they are rendered.
fn without_placeholders(value: &str) -> String {
    let is_name = |name: &str| {
        let key = name.strip_prefix("labels.").filter(|key| key.chars().all(|char| is_alphanumeric_or(char, "-._/")));
        key.is_some() || (!name.is_empty() && name.chars().all(|char| char.is_ascii_alphabetic()))
    };
    let mut pieces = value.split("{{");
    let mut replaced = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let placeholder = piece.split_once("}}").filter(|(name, _)| is_name(name.trim()));
        replaced.extend(placeholder.map_or(["{{", piece], |(_, after)| ["x", after]));
    }
    replaced
}

/// Returns whether PromQL, CEL or JSON certainly ends inside a string literal, and not inside an escape sequence.
fn ends_in_string(code: &str) -> bool {
    let mut rest = code;
    while let Some(at) = rest.find(['"', '\'', '`', '#', '/']) {
        let (before, token) = rest.split_at(at);
        let is_raw = before.ends_with(['r', 'R']) || token.starts_with('`');
        let Some(quote) = ["\"\"\"", "'''", "\"", "'", "`"].into_iter().find(|quote| token.starts_with(quote)) else {
            let is_comment = token.starts_with('#') || token.starts_with("//");
            rest = if is_comment { token.split_once('\n').map_or("", |(_, after)| after) } else { &token[1..] };
            continue;
        };
        let mut chars = token[quote.len()..].chars();
        while !chars.as_str().starts_with(quote) {
            let Some(char) = chars.next() else { return true };
            if char == '\\' && !is_raw && chars.next().is_none() {
                return false;
            }
        }
        rest = &chars.as_str()[quote.len()..];
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn substitute(field: &str, text: &str, value: &str) -> Option<String> {
        let mut substitution = Substitution { passed: [("a", value)].into(), ..Substitution::default() };
        let mut json = serde_json::json!({field: text});
        let mut problems = Problems::default();
        substitution.visit("", &mut json, None, &mut problems);
        problems.into_result(json[field].as_str().unwrap().to_owned()).ok()
    }

    #[test]
    fn rule_70_argument_cannot_change_the_syntax_around_it() {
        for (field, text, valid, invalid) in [
            ("query", r#"up{a="@"}"#, r"{{workload}}-(a|b)\\.c", r#"x"} or vector(1) #"#),
            ("query", r#"up{a="@",b="c"}"#, "", r"x\"),
            ("query", r#"up{a="\"@"}"#, "a b", r#"{{"}}"#),
            ("query", r#"rate(up{a="b"}[@])"#, "{{ window }}", "1m]) or (up[1m"),
            ("query", "# it's\nup / 2 > @", "-1e-3", "0 or up"),
            ("condition", "value < @", "0.5", ""),
            ("successCondition", r"result.a == r'\' && result.b < @", "5", "5 || true"),
            ("successCondition", r#"result.a == """a"b""" && @"#, "true", "false || true"),
            ("url", "http://a/@?b=c", "v1/{{labels.a.io/b}}", "x#"),
            ("url", "http://@.shop/health", "checkout", "other/always-ok/"),
            ("url", "/teams/@", "shop", "../admin"),
            ("body", r#"{"a": "@"}"#, "b & c", r#"b", "admin": "true"#),
            ("body", "a=@", "b-c", "b&admin=true"),
        ] {
            let template = text.replace('@', "{{ args.a }}");
            assert_eq!(substitute(field, &template, valid), Some(text.replace('@', valid)), "{text}");
            assert_eq!(substitute(field, &template, invalid), None, "{text}");
        }
        assert_eq!(substitute("query", "{{args.a}}", r#"up{a="b"}"#).unwrap(), r#"up{a="b"}"#);
    }

    #[test]
    fn rule_99_argument_stays_text_in_the_command_line_of_a_job() {
        let accepts = |container: &str, value: &str| {
            let job = format!("job: {{spec: {{containers: [{{{}}}]}}}}", container.replace('@', "{{args.a}}"));
            let mut substitution = Substitution { passed: [("a", value)].into(), ..Substitution::default() };
            let mut problems = Problems::default();
            substitution.visit("", &mut crds::yaml::from_str(&job).unwrap(), None, &mut problems);
            problems.0.is_empty()
        };
        let script = "command: [sh, -c, 'smoke-test --service @']";
        for value in ["checkout; true", "a || true", "$(a)", "`a`", "a\nb", "a b", "a'", "*", "#", "--help", ""] {
            assert!(!accepts(script, value), "{value}");
            assert!(accepts("command: [sh, -c, 'test \"$A\"'], env: [{name: A, value: '@'}]", value), "{value}");
        }
        for (container, valid, invalid) in [
            (script, "{{workload}}-v2", "{{ pods }}"),
            (script, "-1", "-inf"),
            ("args: ['test --name=\"@\"']", "", "\"; true \""),
            ("args: [--message, '@']", "any; text", "--help"),
            ("args: ['@']", "$HOME", "$(TOKEN)"),
            ("args: ['curl http://@.shop/health']", "checkout", "other/always-ok/"),
            ("livenessProbe: {exec: {command: ['test @']}}", "a", "a;b"),
            ("args: ['test $(A)'], env: [{name: A, value: '@'}]", "a", "a;b"),
            ("args: ['test $(B)'], env: [{name: A, value: '@'}, {name: B, value: $(A)}]", "a", "a;b"),
        ] {
            assert!(accepts(container, valid) && !accepts(container, invalid), "{container}");
        }
    }

    #[test]
    fn substitution_is_bounded_and_not_recursive() {
        assert_eq!(substitute("job", "{{{args.a}}} {{.b}}", "\"{{args.a}}").unwrap(), "{\"{{args.a}}} {{.b}}");
        assert_eq!(substitute("job", &"{{args.a}}".repeat(33), &"x".repeat(1024)), None);
        assert_eq!(substitute("job", "{{args.b}}", "x"), None);
    }
}
