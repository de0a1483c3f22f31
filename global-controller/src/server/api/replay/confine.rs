//! Finds the namespaces that a query reads, and refuses a query that may read others (rule 46).
//!
//! Like `admission-queries.yaml` in the hub chart, it accepts a sequence of tokens among which a metric name occurs only in a selector
//! with a namespace matcher, and it accepts the same namespace labels. The nesting is left to the server, so the scan takes linear time
//! and also covers MetricsQL.
//!
//! Unlike a gate, a forwarded query returns whole series. A selector whose label may match another team's series is therefore narrowed.

use std::collections::BTreeSet;

use rollout_core::quote_label;

/// The labels that name the namespace which a series is about, even if a shared Collector or exporter reports it.
const SUBJECT_LABELS: [&str; 3] = ["k8s_namespace_name", "k8s.namespace.name", "exported_namespace"];
/// The labels that name the namespace of the scraped pod, which can be an exporter.
const TARGET_LABELS: [&str; 2] = ["namespace", "kubernetes_namespace"];
/// Words that follow an operand. Elsewhere, they are metric names.
const OPERATORS: [&str; 8] = ["and", "or", "unless", "atan2", "offset", "default", "if", "ifnot"];
/// Words that are followed by a list of labels.
const LABEL_LISTS: [&str; 6] = ["by", "without", "on", "ignoring", "group_left", "group_right"];
/// Comparisons, each before its prefix.
const COMPARISONS: [&str; 6] = ["==", "!=", "<=", ">=", "<", ">"];
/// The operators of matchers, each before its prefix.
const MATCH_OPERATORS: [&str; 4] = ["=~", "!~", "!=", "="];

/// A query that reads only the series of some namespaces.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ConfinedQuery {
    /// The query to send.
    pub query: String,
    pub namespaces: BTreeSet<String>,
}

/// The error for a query that may read any namespace.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this query may read other namespaces, which requires the deploy verb on all of them; remove comments, and add a \
     matcher with = to every selector, on namespace, k8s_namespace_name, another label with \"namespace\" in its name, or the \
     label that the source sets in labels.namespace"
)]
pub(super) struct Unconfined;

/// What a namespace label says about the owner of a series. A selector relies on the first kind that it has.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum LabelKind {
    /// One of [`SUBJECT_LABELS`].
    Subject,
    /// The namespace label of the source.
    Source,
    /// One of [`TARGET_LABELS`]. The label of the source must be absent or agree.
    Target,
    /// Any other, such as `source_workload_namespace`, which can name a peer. The label of the source must agree.
    Unknown,
}

impl LabelKind {
    /// Returns `None` unless `label` is a namespace label.
    fn of(label: &str, source_label: &str) -> Option<Self> {
        if SUBJECT_LABELS.contains(&label) {
            Some(Self::Subject)
        } else if label == source_label {
            Some(Self::Source)
        } else if TARGET_LABELS.contains(&label) {
            Some(Self::Target)
        } else {
            (label.contains("namespace") && label.chars().all(is_label_part)).then_some(Self::Unknown)
        }
    }
}

/// Confines a query to the namespaces that its selectors name. `namespace_label` is that of the source.
///
/// Depending on its [`LabelKind`], a selector gets a further matcher on `namespace_label`.
pub(super) fn confine_query(query: &str, namespace_label: &str) -> Result<ConfinedQuery, Unconfined> {
    let mut scanner = Scanner { rest: query, namespace_label, confined: ConfinedQuery::default() };
    let mut follows_operand = false;
    while !scanner.rest.trim_ascii_start().is_empty() {
        follows_operand = scanner.scan_token(follows_operand)?;
    }
    Ok(scanner.confined)
}

/// Copies a query to `confined`, token by token.
struct Scanner<'a> {
    rest: &'a str,
    namespace_label: &'a str,
    confined: ConfinedQuery,
}

impl<'a> Scanner<'a> {
    fn take(&mut self, length: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(length);
        self.confined.query.push_str(taken);
        self.rest = rest;
        taken
    }

    fn take_while(&mut self, is_part: impl Fn(char) -> bool) -> &'a str {
        self.take(self.rest.len() - self.rest.trim_start_matches(is_part).len())
    }

    /// Skips whitespace, and returns the next character.
    fn peek(&mut self) -> Option<char> {
        self.take_while(|letter| letter.is_ascii_whitespace());
        self.rest.chars().next()
    }

    fn accept(&mut self, token: &str) -> bool {
        self.peek();
        self.rest.starts_with(token) && !self.take(token.len()).is_empty()
    }

    /// Takes the next word if it is one of `words`, in any case.
    fn accept_word(&mut self, words: &[&str]) -> bool {
        self.peek();
        let next = self.rest.split(|letter| !is_word_part(letter)).next().unwrap_or_default();
        words.iter().any(|word| next.eq_ignore_ascii_case(word)) && !self.take(next.len()).is_empty()
    }

    /// Scans one token, and returns whether it ends an operand.
    fn scan_token(&mut self, follows_operand: bool) -> Result<bool, Unconfined> {
        if COMPARISONS.iter().any(|comparison| self.accept(comparison)) {
            self.accept_word(&["bool"]);
            return Ok(false);
        }
        if follows_operand && self.accept_word(&OPERATORS) {
            return Ok(false);
        }
        match self.peek().ok_or(Unconfined)? {
            symbol @ ('+' | '-' | '*' | '/' | '%' | '^' | '@' | ',' | '(' | ')') => {
                self.take(1);
                Ok(symbol == ')')
            }
            '"' | '\'' | '`' => self.scan_string().map(|_| true),
            '[' => self.scan_range().map(|()| true),
            '0'..='9' => Ok(!self.take_while(is_label_part).is_empty()),
            _ => self.scan_name(follows_operand),
        }
    }

    /// Scans a selector, the name of a function, a modifier or a named number. Returns whether it ends an operand.
    fn scan_name(&mut self, follows_operand: bool) -> Result<bool, Unconfined> {
        let word = self.take_while(is_word_part).to_ascii_lowercase();
        let next = self.peek();
        if next == Some('{') {
            return self.scan_matchers().map(|()| true);
        }
        if LABEL_LISTS.contains(&word.as_str()) && next == Some('(') {
            self.scan_labels()?;
            return Ok(follows_operand);
        }
        if matches!(word.as_str(), "inf" | "nan") {
            return Ok(true);
        }
        if matches!(word.as_str(), "group_left" | "group_right") && !follows_operand {
            return Ok(false);
        }
        if self.accept_word(&["by", "without"]) {
            self.scan_labels()?;
        }
        // `info` reads `target_info` without a selector.
        let is_call = !matches!(word.as_str(), "" | "info" | "with") && self.accept("(");
        if is_call { Ok(false) } else { Err(Unconfined) }
    }

    /// Scans a string and returns its content, with escapes.
    fn scan_string(&mut self) -> Result<&'a str, Unconfined> {
        let mut letters = self.rest.char_indices();
        let (_, quote) = letters.next().ok_or(Unconfined)?;
        while let Some((at, letter)) = letters.next() {
            match letter {
                // Servers disagree on whether a backslash escapes a backtick.
                '\\' if letters.next().is_none_or(|(_, escaped)| matches!(escaped, '`' | '\n')) => break,
                '\n' => break,
                _ if letter == quote => return Ok(&self.take(at + 1)[1..at]),
                _ => {}
            }
        }
        Err(Unconfined)
    }

    /// Scans the durations of a range or a subquery.
    fn scan_range(&mut self) -> Result<(), Unconfined> {
        self.take(1);
        while !self.accept("]") {
            if self.peek().is_some_and(|next| next.is_ascii_digit()) {
                self.take_while(is_label_part);
            } else if !self.accept(":") {
                return Err(Unconfined);
            }
        }
        Ok(())
    }

    /// Scans a label name, or the value of a matcher.
    fn scan_label(&mut self) -> Result<&'a str, Unconfined> {
        match self.peek() {
            Some('"' | '\'' | '`') => self.scan_string(),
            Some(first) if is_label_part(first) => Ok(self.take_while(is_label_part)),
            _ => Err(Unconfined),
        }
    }

    /// Scans the comma-separated items between two tokens.
    fn scan_list(
        &mut self,
        [open, close]: [&str; 2],
        mut scan_item: impl FnMut(&mut Self) -> Result<(), Unconfined>,
    ) -> Result<(), Unconfined> {
        if !self.accept(open) {
            return Err(Unconfined);
        }
        while !self.accept(close) {
            scan_item(self)?;
            if !self.accept(",") {
                return if self.accept(close) { Ok(()) } else { Err(Unconfined) };
            }
        }
        Ok(())
    }

    fn scan_labels(&mut self) -> Result<(), Unconfined> {
        self.scan_list(["(", ")"], |scanner| scanner.scan_label().map(drop))
    }

    /// Scans the braces of a selector, and records its namespace.
    fn scan_matchers(&mut self) -> Result<(), Unconfined> {
        let inside = self.confined.query.len() + 1;
        let mut equalities = Vec::new();
        self.scan_list(["{", "}"], |scanner| {
            let label = scanner.scan_label()?;
            // A quoted metric name has no operator.
            let Some(operator) = MATCH_OPERATORS.into_iter().find(|operator| scanner.accept(operator)) else {
                return Ok(());
            };
            if !matches!(scanner.peek(), Some('"' | '\'' | '`')) {
                return Err(Unconfined);
            }
            let value = scanner.scan_string()?;
            if operator == "=" && crds::is_dns_label(value) {
                equalities.push((label, value));
            }
            Ok(())
        })?;
        let source_label = self.namespace_label;
        let namespaces =
            equalities.into_iter().filter_map(|(label, value)| Some((LabelKind::of(label, source_label)?, value)));
        let (kind, namespace) = namespaces.min_by_key(|(kind, _)| *kind).ok_or(Unconfined)?;
        let guard = match kind {
            LabelKind::Subject | LabelKind::Source => String::new(),
            LabelKind::Target => format!("{}=~\"|{namespace}\",", quote_label(source_label)),
            // A series without the source's label may still belong to another team, by a label of any other kind.
            LabelKind::Unknown => format!("{}=\"{namespace}\",", quote_label(source_label)),
        };
        self.confined.query.insert_str(inside, &guard);
        self.confined.namespaces.insert(namespace.to_owned());
        Ok(())
    }
}

fn is_label_part(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '_' | '.')
}

fn is_word_part(letter: char) -> bool {
    is_label_part(letter) || letter == ':'
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_46_query_with_a_namespace_in_every_selector_is_unchanged() {
        for query in [
            r#"max(lag{cluster="a", namespace = 'shop', group!~"a\\.b|c",})"#,
            "histogram_quantile(0.99, sum by (le) (\n  rate(seconds_bucket{namespace=\"shop\",pod=~`a\\d+`}[60s])\n))",
            r#"(sum(rate(a{namespace="shop"}[5m] offset 1d)) or vector(0)) / sum(a:b{namespace="shop"}) > bool 1e-3"#,
            r#"a{namespace="shop"} * on (pod) group_left (node) b{namespace="shop"} unless ignoring () c{namespace="shop"}"#,
            r#"a{namespace="shop"} * on (pod) group_left b{namespace="shop"} < +Inf"#,
            r#"sum({"http.requests", namespace="shop"}) without ("k8s.pod.name") or (a{namespace="shop"} offset -5m)"#,
            r#"a{k8s_namespace_name="shop"} + b{"k8s.namespace.name"="shop"} + c{exported_namespace="shop"}"#,
            r#"a{namespace="monitoring",k8s_namespace_name="shop"}"#,
            r#"max_over_time(label_replace(a{namespace="shop"}, "b", "$1", "c", "é(.*)")[10m:30s] @ end())"#,
        ] {
            let expected = ConfinedQuery { query: query.to_owned(), namespaces: ["shop".to_owned()].into() };
            assert_eq!(confine_query(query, "namespace"), Ok(expected));
        }
    }

    #[test]
    fn rule_46_query_that_may_read_any_namespace_is_refused() {
        for query in [
            "sum(up)",
            "sum by (a) (up)",
            r#"up{namespace=""}"#,
            r#"up{namespace!="shop"}"#,
            r#"up{namespace=~"shop|pay"}"#,
            r#"up{team="shop"}"#,
            r#"up{pod="namespace=\"shop\""}"#,
            r#"up{pod='a",namespace="shop'}"#,
            r#"up{namespace="shop"} + up"#,
            r#"up{namespace="shop"} or {job="a"}"#,
            r#"up{namespace="shop"} or offset"#,
            r#"up{namespace="shop"} * on () offset"#,
            r#"up{namespace="shop"} or order:total"#,
            r#"up{namespace="shop" or namespace="pay"}"#,
            r#"up{namespace="shop" + "ping"}"#,
            r#"topk(scalar(up), up{namespace="shop"})"#,
            r#"up{namespace="shop",a=`\`} or up or b{namespace="shop",a=`}"#,
            r#"up # {namespace="shop"}"#,
            r#"WITH (f(x) = up{namespace="shop"}) f(1)"#,
            r#"info(up{namespace="shop"})"#,
            r#"up{namespace="shop"}[up]"#,
            r#"up{namespace="shop""#,
            "é",
        ] {
            assert_eq!(confine_query(query, "namespace"), Err(Unconfined), "{query}");
        }
    }

    #[test]
    fn rule_46_label_that_may_name_a_peer_or_an_exporter_opens_no_other_series() {
        for (query, source_label, expected) in [
            (
                r#"a{source_workload_namespace="shop"}"#,
                "namespace",
                r#"a{namespace="shop",source_workload_namespace="shop"}"#,
            ),
            (r#"a{namespace="shop"}"#, "exported_namespace", r#"a{exported_namespace=~"|shop",namespace="shop"}"#),
            (r#"a{peer_namespace="pay",namespace="shop"}"#, "namespace", r#"a{peer_namespace="pay",namespace="shop"}"#),
        ] {
            let expected = ConfinedQuery { query: expected.to_owned(), namespaces: ["shop".to_owned()].into() };
            assert_eq!(confine_query(query, source_label), Ok(expected));
        }
    }

    #[test]
    fn rule_46_other_namespace_label_yields_to_that_of_the_source() {
        let confined =
            confine_query(r#"a{kubernetes_namespace="shop"} + b{namespace="shop","k8s.ns"="pay"}"#, "k8s.ns");
        let query = r#"a{"k8s.ns"=~"|shop",kubernetes_namespace="shop"} + b{namespace="shop","k8s.ns"="pay"}"#;
        let namespaces = ["pay", "shop"].map(str::to_owned).into();
        assert_eq!(confined, Ok(ConfinedQuery { query: query.to_owned(), namespaces }));
    }
}
