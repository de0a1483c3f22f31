//! Checks the syntax of PromQL queries.

use std::panic::catch_unwind;
use std::str::Chars;

use promql_parser::parser;
use promql_parser::util::unquote_string;
use regex::RegexBuilder;
use rollout_core::{Analysis, Problem, ProblemScope, Template};

/// Maximum number of characters outside strings and comments. Each adds at most one level to the syntax tree, which is
/// walked and dropped recursively. A stack overflow aborts the process and cannot be caught.
const MAX_CODE_CHARS: usize = 4096;
/// Maximum compiled size of one regular expression. Two characters can expand to thousands of bytes.
const MAX_REGEX_BYTES: usize = 256 * 1024;
/// Maximum length of a quoted query, which leaves room for the advice in a status message.
const MAX_QUOTED_CHARS: usize = 200;

/// Returns the problems that the analysis at `field` has if its queries are PromQL. The core crate does not parse PromQL.
pub fn validate_queries(field: &str, analysis: &Analysis) -> Vec<Problem> {
    analysis.queries(field).into_iter().filter_map(|(field, query)| validate_query(&field, query)).collect()
}

/// Returns the problem with one query, rendered for a sample member.
pub fn validate_query(field: &str, query: &Template) -> Option<Problem> {
    let error = check_syntax(&query.render_example()).err()?;
    let message = format!(
        "must be PromQL: {error}; for MetricsQL or newer syntax, set queryLanguage in the analysis or the source"
    );
    let value = crds::shorten_message(query.as_str(), MAX_QUOTED_CHARS);
    Some(Problem { field: field.to_owned(), value, message, scope: ProblemScope::Field })
}

/// Parses a query with bounded memory and stack. The error describes why the query is invalid.
pub fn check_syntax(query: &str) -> Result<(), String> {
    let chars = count_code_chars(query);
    if chars > MAX_CODE_CHARS {
        return Err(format!("the query has {chars} characters outside of strings, maximum {MAX_CODE_CHARS}"));
    }
    // `promql_parser` panics on a number of seconds that is not a valid duration, and on a backslash before a multibyte
    // character. Every call into it must happen inside this closure.
    let parsed = catch_unwind(|| parser::parse(&without_regexes(query)?).map(drop));
    parsed.unwrap_or_else(|_| {
        Err("failed to parse the query; check for an invalid escape, or an offset or range that is not a valid duration".to_owned())
    })
}

/// Replaces each regular expression with a trivial string. The parser would compile and retain all of them without a
/// memory limit, so each is compiled here separately, with a limit.
fn without_regexes(query: &str) -> Result<String, String> {
    // A selector needs at least one matcher that does not match the empty string.
    replace_matcher_values(query, |value| match value {
        MatcherValue::Regex(regex) => Ok(if matches_empty(regex)? { "\"\"" } else { "\"x\"" }.to_owned()),
        MatcherValue::Text(text) => Ok(text.to_owned()),
    })
}

/// What a label is matched with, including its quotes.
#[derive(Clone, Copy)]
pub(crate) enum MatcherValue<'a> {
    Regex(&'a str),
    Text(&'a str),
}

/// Removes the comments of a query, and replaces the value of each matcher.
pub(crate) fn replace_matcher_values<E>(
    query: &str,
    mut replace: impl FnMut(MatcherValue<'_>) -> Result<String, E>,
) -> Result<String, E> {
    let mut rewritten = String::with_capacity(query.len());
    let mut rest = query;
    while let Some(at) = rest.find(['#', '"', '\'', '`']) {
        let (code, quoted) = rest.split_at(at);
        rewritten.push_str(code);
        let mut chars = quoted.chars();
        match chars.next() {
            Some(quote) if quote != '#' => skip_string(&mut chars, quote),
            _ => drop(chars.find(|char| matches!(char, '\r' | '\n'))),
        }
        let (quoted, after) = quoted.split_at(quoted.len() - chars.as_str().len());
        let is_regex = rewritten.trim_end().ends_with("=~") || rewritten.trim_end().ends_with("!~");
        match quoted {
            comment if comment.starts_with('#') => rewritten.push(' '),
            regex if is_regex => rewritten.push_str(&replace(MatcherValue::Regex(regex))?),
            text if rewritten.trim_end().ends_with('=') => rewritten.push_str(&replace(MatcherValue::Text(text))?),
            string => rewritten.push_str(string),
        }
        rest = after;
    }
    Ok(rewritten + rest)
}

/// Returns true if the quoted regular expression matches the empty string.
fn matches_empty(quoted: &str) -> Result<bool, String> {
    let regex = unquote_string(quoted)?;
    let compiled = |regex: &str| RegexBuilder::new(&format!("^(?:{regex})$")).size_limit(MAX_REGEX_BYTES).build();
    match compiled(&regex).or_else(|_| compiled(&escape_literal_braces(&regex))) {
        Ok(compiled) => Ok(compiled.is_match("")),
        Err(regex::Error::CompiledTooBig(_)) => {
            Err(format!("the regular expression {quoted} is too large; use fewer characters or repetitions"))
        }
        Err(_) => Err(format!("the regular expression {quoted} is invalid")),
    }
}

/// Escapes each brace that does not start a repetition, because Prometheus treats it as a literal.
fn escape_literal_braces(regex: &str) -> String {
    let mut escaped = String::with_capacity(regex.len());
    let mut chars = regex.chars();
    while let Some(char) = chars.next() {
        match char {
            '\\' => {
                escaped.push(char);
                escaped.extend(chars.next());
            }
            '{' if !starts_with_repetition(chars.as_str()) => escaped.push_str("\\{"),
            _ => escaped.push(char),
        }
    }
    escaped
}

/// Returns true if the text starts with the rest of a repetition, such as `3}`, `3,}` or `3,5}`.
fn starts_with_repetition(rest: &str) -> bool {
    let Some((inside, _)) = rest.split_once('}') else { return false };
    let (min, max) = inside.split_once(',').unwrap_or((inside, ""));
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    !min.is_empty() && is_number(min) && is_number(max)
}

/// Counts the characters outside strings and comments, using the parser's rules.
fn count_code_chars(query: &str) -> usize {
    let mut chars = query.chars();
    let mut count = 0;
    while let Some(char) = chars.next() {
        match char {
            '#' => drop(chars.find(|char| matches!(char, '\r' | '\n'))),
            '"' | '\'' | '`' => skip_string(&mut chars, char),
            _ => count += 1,
        }
    }
    count
}

fn skip_string(chars: &mut Chars<'_>, quote: char) {
    while let Some(char) = chars.next() {
        if char == quote {
            return;
        }
        if char == '\\' {
            chars.next();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backslash_before_multibyte_character_is_an_error() {
        for query in [r#"up{a=~"\é"}"#, r#"up{a="\é"}"#] {
            assert!(check_syntax(query).is_err(), "{query}");
        }
    }

    #[test]
    fn prometheus_3_syntax_is_accepted_or_names_the_setting() {
        let problem = |query: &str| validate_query("query", &query.parse().unwrap());
        for query in [r#"sum by ("a.b") (rate({"c.d", "e.f"="g"}[60]))"#, "limitk(1, a) # any", "mad_over_time(a[1m])"]
        {
            assert_eq!(problem(query), None);
        }
        for query in
            ["rate(a[5m * 2])", "rate(a[1m] anchored)", "a default 0", "WITH (b = a) b", "histogram_share(1, a)"]
        {
            assert!(problem(query).is_none_or(|problem| problem.message.contains("set queryLanguage")), "{query}");
        }
    }

    #[test]
    fn invalid_queries_are_rejected() {
        for query in ["", "sum(", "rate(a)", "a[5m", "foo(bar)", "1 +"] {
            assert!(check_syntax(query).is_err(), "{query} was accepted");
        }
    }

    #[test]
    fn regular_expressions_are_size_limited_and_follow_prometheus_syntax() {
        for query in ["up{a=~`\\w{190}`}", "up{a=~'\\\\w{190}', b=\"c\"}", "up{a!~\"\\\\pL{400}{b}\"}"] {
            let error = check_syntax(query).unwrap_err();
            assert!(error.contains("too large"), "{query}: {error}");
        }
        let valid = [
            r#"up{a=~"5..|4[0-9]{2}", b!~'a{b}c'}"#,
            "up{a=~ # of whom\n\"prod-.*\"}",
            r#"label_replace(up{code=~"[^5].."}, "a", "$1", "b", "(.*)")"#,
            r#"up{a=~"(prod|stage)-(eu|us)-[a-z0-9-]{1,40}"}"#,
        ];
        for query in valid {
            assert_eq!(check_syntax(query), Ok(()), "{query}");
        }
        assert!(check_syntax("up{a=~\"(\"}").unwrap_err().contains("is invalid"));
        assert!(check_syntax("{a=~\".*\"}").is_err(), "the selector matches every series");
        assert_eq!(check_syntax("{a=~\".+\"}"), Ok(()));
    }

    #[test]
    fn invalid_durations_are_rejected_in_any_position() {
        for time in ["1e30", "1e400", "inf", "nan", "99999999999999999999"] {
            for query in ["up offset T", "up offset -T", "rate(up[5m] offset T)", "up[5m:1m] offset T"] {
                let query = query.replace('T', time);
                assert!(check_syntax(&query).is_err(), "{query} was accepted");
            }
        }
        for query in ["rate(up[1e30])", "up[1e30:1m]", "up[5m:1e30]", "sum(up offset 1e30) / sum(up)"] {
            assert!(check_syntax(query).is_err(), "{query} was accepted");
        }
    }

    #[test]
    fn malformed_input_does_not_panic() {
        let malformed_fragments = [
            "\"\\",
            "\"\\x\"",
            "'\\U00110000'",
            "up{a=~\"(\"}",
            "{",
            "[",
            "\u{0}",
            "é",
            "0x",
            "0x8000000000000000",
            "99y",
            "#",
        ];
        for (first, second) in
            malformed_fragments.iter().flat_map(|first| malformed_fragments.iter().map(move |second| (first, second)))
        {
            for query in [format!("{first}{second}"), format!("up offset {first}"), format!("up[{first}:{second}]")] {
                let _ = check_syntax(&query);
            }
        }
    }

    /// Runs with half the stack size of a runtime thread.
    #[test]
    fn nesting_limit_prevents_stack_overflow() {
        let thread = std::thread::Builder::new().stack_size(1024 * 1024);
        thread.spawn(check_nesting).unwrap().join().unwrap();
    }

    fn check_nesting() {
        let nested = |(open, close): (&str, &str), chars: usize| {
            let levels = (chars - 1) / (open.len() + close.len());
            format!("{}a{}", open.repeat(levels), close.repeat(levels))
        };
        for level in [("-", ""), ("(", ")"), ("a+", ""), ("max_over_time(", "[1m:])"), ("sum(", ")"), ("", "^a")] {
            check_syntax(&nested(level, MAX_CODE_CHARS)).unwrap();
            assert!(check_syntax(&nested(level, 1_000_000)).is_err(), "{level:?}");
        }
    }

    #[test]
    fn strings_and_comments_are_not_counted() {
        assert_eq!(count_code_chars(r#"a{b="c\"d",e='f"',g=`h`} # it's i"#), "a{b=,e=,g=} ".len());
        assert_eq!(count_code_chars("a # b\n+ c"), "a + c".len());
        let long = format!("up{{a=\"{}\"}}", "x".repeat(10_000));
        assert_eq!(check_syntax(&long), Ok(()));
    }
}
