//! Checks of queries: if they are PromQL at all, and how far back they look.

use std::panic::catch_unwind;
use std::str::Chars;
use std::time::Duration;

use promql_parser::parser::{self, Expr, Offset};
use promql_parser::util::unquote_string;
use regex::RegexBuilder;
use rollout_core::{Concern, Problem, RateRule, Rollout, Rule, Template};

/// Characters that a query may have outside of strings and comments. Each takes the parser's tree one level deeper at
/// most, and that is walked and dropped by recursion: a stack that overflows ends the process, and can't be caught.
const MAX_CODE_CHARS: usize = 4096;
/// Bytes that one regular expression may take when it is compiled. Two characters of one can mean thousands.
const MAX_REGEX_BYTES: usize = 256 * 1024;

/// The problems with the queries of a rollout that core, which knows no PromQL, has found valid.
pub(crate) fn problems(rollout: &Rollout) -> Vec<Problem> {
    let Some(analysis) = &rollout.analysis else { return Vec::new() };
    let metrics = analysis.metrics.iter().enumerate().filter_map(|(index, metric)| match &metric.rule {
        Rule::Values { query, .. } => Some((format!("metrics[{index}].query"), query)),
        Rule::SuccessRate { .. } | Rule::Drop { .. } => None,
    });
    let rate = match &analysis.success_rate {
        Some(RateRule { queries: Some((good, total)), .. }) => vec![("good", good), ("total", total)],
        _ => Vec::new(),
    };
    let rate = rate.into_iter().map(|(name, query)| (format!("successRate.{name}"), query));
    rate.chain(metrics).filter_map(|(field, query)| problem(&format!("spec.analysis.{field}"), query)).collect()
}

/// The problem with one query, asked of a member that doesn't exist.
pub(crate) fn problem(field: &str, query: &Template) -> Option<Problem> {
    let error = lookback(&query.sample()).err()?;
    let message = format!("must be PromQL: {error}");
    Some(Problem { field: field.to_owned(), value: query.as_str().to_owned(), message, concern: Concern::Field })
}

/// The time that a query looks back from the moment that it is asked about; its ranges, offsets and subqueries add up.
/// A plain selector looks back at nothing: it means the present value. A range that is moved to a fixed moment (`@`) is
/// as far back as one can be. The error says what is wrong with the query.
pub(crate) fn lookback(query: &str) -> Result<Duration, String> {
    let chars = code_chars(query);
    if chars > MAX_CODE_CHARS {
        return Err(format!("it has {chars} characters outside of strings, at most {MAX_CODE_CHARS}"));
    }
    let query = without_regexes(query)?;
    // Of a number of seconds that is no duration the parser makes a panic.
    let parsed = catch_unwind(|| parser::parse(&query).map(|expression| of_expression(&expression)));
    parsed.unwrap_or_else(|_| Err("the parser breaks off: look for an offset or a range that is no time".to_owned()))
}

/// The query with a plain string in the place of each regular expression: the parser would compile all of them, and keep
/// them, whatever memory they take. Each is tried here by itself, within a bound.
fn without_regexes(query: &str) -> Result<String, String> {
    let (mut plain, mut rest) = (String::with_capacity(query.len()), query);
    while let Some(at) = rest.find(['#', '"', '\'', '`']) {
        let (code, quoted) = rest.split_at(at);
        plain.push_str(code);
        let mut chars = quoted.chars();
        match chars.next() {
            Some(quote) if quote != '#' => skip_string(&mut chars, quote),
            _ => drop(chars.find(|char| matches!(char, '\r' | '\n'))),
        }
        let (quoted, after) = quoted.split_at(quoted.len() - chars.as_str().len());
        let is_regex = plain.trim_end().ends_with("=~") || plain.trim_end().ends_with("!~");
        match quoted {
            comment if comment.starts_with('#') => plain.push(' '),
            // A selector must not be for empty values alone.
            regex if is_regex => plain.push_str(if may_be_empty(regex)? { "\"\"" } else { "\"x\"" }),
            string => plain.push_str(string),
        }
        rest = after;
    }
    Ok(plain + rest)
}

/// True if a regular expression, with its quotes, matches the empty string.
fn may_be_empty(quoted: &str) -> Result<bool, String> {
    let regex = unquote_string(quoted)?;
    let compiled = |regex: &str| RegexBuilder::new(&format!("^(?:{regex})$")).size_limit(MAX_REGEX_BYTES).build();
    match compiled(&regex).or_else(|_| compiled(&with_plain_braces(&regex))) {
        Ok(compiled) => Ok(compiled.is_match("")),
        Err(regex::Error::CompiledTooBig(_)) => {
            Err(format!("the regular expression {quoted} is too large: name fewer characters or repetitions"))
        }
        Err(_) => Err(format!("the regular expression {quoted} can't be read")),
    }
}

/// A regular expression as Prometheus reads it, for which a brace that begins no repetition stands for itself.
fn with_plain_braces(regex: &str) -> String {
    let mut plain = String::with_capacity(regex.len());
    let mut chars = regex.chars();
    while let Some(char) = chars.next() {
        match char {
            '\\' => {
                plain.push(char);
                plain.extend(chars.next());
            }
            '{' if !begins_with_repetition(chars.as_str()) => plain.push_str("\\{"),
            _ => plain.push(char),
        }
    }
    plain
}

/// True for `3}`, `3,}` and `3,5}`, with anything behind it.
fn begins_with_repetition(rest: &str) -> bool {
    let Some((inside, _)) = rest.split_once('}') else { return false };
    let (least, most) = inside.split_once(',').unwrap_or((inside, ""));
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    !least.is_empty() && is_number(least) && is_number(most)
}

/// Counts what is neither in a string nor in a comment, as the parser tells them.
fn code_chars(query: &str) -> usize {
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

fn of_expression(expression: &Expr) -> Duration {
    match expression {
        Expr::Aggregate(aggregate) => {
            let parameter = aggregate.param.as_ref().map_or(Duration::ZERO, |parameter| of_expression(parameter));
            of_expression(&aggregate.expr).max(parameter)
        }
        Expr::Unary(unary) => of_expression(&unary.expr),
        Expr::Binary(binary) => of_expression(&binary.lhs).max(of_expression(&binary.rhs)),
        Expr::Paren(paren) => of_expression(&paren.expr),
        Expr::Subquery(subquery) => {
            let fixed = subquery.at.is_some();
            moved(of_expression(&subquery.expr).saturating_add(subquery.range), subquery.offset.as_ref(), fixed)
        }
        Expr::VectorSelector(selector) => moved(Duration::ZERO, selector.offset.as_ref(), selector.at.is_some()),
        Expr::MatrixSelector(matrix) => moved(matrix.range, matrix.vs.offset.as_ref(), matrix.vs.at.is_some()),
        Expr::Call(call) => call.args.args.iter().map(|argument| of_expression(argument)).max().unwrap_or_default(),
        Expr::NumberLiteral(_) | Expr::StringLiteral(_) | Expr::Extension(_) => Duration::ZERO,
    }
}

fn moved(back: Duration, offset: Option<&Offset>, fixed: bool) -> Duration {
    match offset {
        _ if fixed => Duration::MAX,
        Some(Offset::Pos(offset)) => back.saturating_add(*offset),
        Some(Offset::Neg(offset)) => back.saturating_sub(*offset),
        None => back,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn semantics_25_ranges_offsets_and_subqueries_add_up() {
        let cases = [
            ("up", 0),
            ("sum(increase(http_requests_total{cluster=\"m1\",code!~\"5..\"}[90s])) or vector(0)", 90),
            ("rate(a[5m]) / rate(b[1h])", 3600),
            ("a offset 10m", 600),
            ("rate(a[5m] offset 1m)", 360),
            ("max_over_time(rate(a[1m])[10m:30s])", 660),
            ("histogram_quantile(0.99, sum by (le) (rate(b_bucket[2m])))", 120),
            ("-(rate(a[5m] offset -1m))", 240),
            ("quantile(scalar(rate(q[7m])), a)", 420),
        ];
        for (query, seconds) in cases {
            assert_eq!(lookback(query).unwrap(), Duration::from_secs(seconds), "{query}");
        }
        assert_eq!(lookback("rate(a[1m] @ 1609746000)").unwrap(), Duration::MAX);
    }

    #[test]
    fn what_is_no_query_is_refused() {
        for query in ["", "sum(", "rate(a)", "a[5m", "foo(bar)", "1 +"] {
            assert!(lookback(query).is_err(), "{query} was accepted");
        }
    }

    #[test]
    fn regular_expressions_are_bounded_and_read_as_prometheus_does() {
        for query in ["up{a=~`\\w{190}`}", "up{a=~'\\\\w{190}', b=\"c\"}", "up{a!~\"\\\\pL{400}{b}\"}"] {
            let refused = lookback(query).unwrap_err();
            assert!(refused.contains("too large"), "{query}: {refused}");
        }
        let fine = [
            r#"up{a=~"5..|4[0-9]{2}", b!~'a{b}c'}"#,
            "up{a=~ # of whom\n\"prod-.*\"}",
            r#"label_replace(up{code=~"[^5].."}, "a", "$1", "b", "(.*)")"#,
            r#"up{a=~"(prod|stage)-(eu|us)-[a-z0-9-]{1,40}"}"#,
        ];
        for query in fine {
            assert_eq!(lookback(query), Ok(Duration::ZERO), "{query}");
        }
        assert!(lookback("up{a=~\"(\"}").unwrap_err().contains("can't be read"));
        assert!(lookback("{a=~\".*\"}").is_err(), "every series there is");
        assert_eq!(lookback("{a=~\".+\"}"), Ok(Duration::ZERO));
    }

    #[test]
    fn a_time_that_is_none_is_refused_wherever_it_stands() {
        for time in ["1e30", "1e400", "inf", "nan", "99999999999999999999"] {
            for query in ["up offset T", "up offset -T", "rate(up[5m] offset T)", "up[5m:1m] offset T"] {
                let query = query.replace('T', time);
                assert!(lookback(&query).is_err(), "{query} was accepted");
            }
        }
        for query in ["rate(up[1e30])", "up[1e30:1m]", "up[5m:1e30]", "sum(up offset 1e30) / sum(up)"] {
            assert!(lookback(query).is_err(), "{query} was accepted");
        }
    }

    #[test]
    fn whatever_is_written_is_answered() {
        let odd = [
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
        for (first, second) in odd.iter().flat_map(|first| odd.iter().map(move |second| (first, second))) {
            for query in [format!("{first}{second}"), format!("up offset {first}"), format!("up[{first}:{second}]")] {
                let _ = lookback(&query);
            }
        }
    }

    /// On half of the stack that the runtime's threads have.
    #[test]
    fn nesting_that_would_use_up_the_stack_is_refused_and_what_is_allowed_does_not() {
        let thread = std::thread::Builder::new().stack_size(1024 * 1024);
        thread.spawn(nest).unwrap().join().unwrap();
    }

    fn nest() {
        let nested = |(open, close): (&str, &str), chars: usize| {
            let levels = (chars - 1) / (open.len() + close.len());
            format!("{}a{}", open.repeat(levels), close.repeat(levels))
        };
        for level in [("-", ""), ("(", ")"), ("a+", ""), ("max_over_time(", "[1m:])"), ("sum(", ")"), ("", "^a")] {
            lookback(&nested(level, MAX_CODE_CHARS)).unwrap();
            assert!(lookback(&nested(level, 1_000_000)).is_err(), "{level:?}");
        }
    }

    #[test]
    fn strings_and_comments_count_for_nothing() {
        assert_eq!(code_chars(r#"a{b="c\"d",e='f"',g=`h`} # it's i"#), "a{b=,e=,g=} ".len());
        assert_eq!(code_chars("a # b\n+ c"), "a + c".len());
        let long = format!("up{{a=\"{}\"}}", "x".repeat(10_000));
        assert_eq!(lookback(&long), Ok(Duration::ZERO));
    }
}
