//! Rewrites a per-member query into one query for several members.
//!
//! `sum(increase(requests{cluster="{{member}}"}[60s]))` becomes `sum by (cluster)
//! (increase(requests{cluster=~"a|b"}[60s]))`, and the result is split by that label. A query is only rewritten if each
//! member gets exactly the result of its own query: every selector identifies the member by the same label, and no
//! operation drops that label or treats it specially. Any other query runs once per member.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use prometheus_query::Labels;
use promql_parser::label::{Labels as Names, MatchOp, Matcher};
use promql_parser::parser::token::{T_EQL_REGEX, T_LOR};
use promql_parser::parser::{
    self, AggregateExpr, BinModifier, BinaryExpr, Call, Expr, LabelModifier, ParenExpr, SubqueryExpr, UnaryExpr,
    VectorMatchCardinality, VectorMatchFillValues, VectorSelector,
};
use rollout_core::MEMBER_MARK;

use crate::syntax;

/// Maximum length of a query, with room for the `by` clauses of a batch. VictoriaMetrics rejects more than 16 KiB by default.
pub const MAX_QUERY_BYTES: usize = 15_000;
/// Maximum number of members per batched query. Larger batches make the query long for little gain.
const MAX_BATCH_SIZE: usize = 100;

/// Functions that map each input series to one output series with the same labels, independently of other series.
/// `histogram_quantile` does so per histogram.
const LABEL_PRESERVING_FUNCTIONS: [&str; 38] = [
    "abs",
    "avg_over_time",
    "ceil",
    "changes",
    "clamp",
    "clamp_max",
    "clamp_min",
    "count_over_time",
    "delta",
    "deriv",
    "exp",
    "floor",
    "histogram_avg",
    "histogram_count",
    "histogram_quantile",
    "histogram_sum",
    "idelta",
    "increase",
    "irate",
    "last_over_time",
    "ln",
    "log10",
    "log2",
    "max_over_time",
    "min_over_time",
    "predict_linear",
    "present_over_time",
    "quantile_over_time",
    "rate",
    "resets",
    "round",
    "sgn",
    "sqrt",
    "stddev_over_time",
    "stdvar_over_time",
    "sum_over_time",
    "timestamp",
    "histogram_fraction",
];
/// Aggregations whose result depends only on the values within a group.
const AGGREGATES: [&str; 9] = ["avg", "count", "group", "max", "min", "quantile", "stddev", "stdvar", "sum"];

/// A query for several members.
#[derive(Debug, PartialEq)]
pub struct BatchQuery {
    /// The rewritten query.
    pub query: String,
    /// The label that identifies the member of a series.
    label: String,
    /// The members' values of that label.
    members: BTreeSet<String>,
    /// The value for a member without series, from `or vector(…)`.
    fallback: Option<f64>,
}

impl BatchQuery {
    /// Rewrites `query_template`, which contains [`MEMBER_MARK`] in place of the member, to cover all the given label
    /// values. Returns `None` if the query must run once per member.
    pub fn build(query_template: &str, values: &[&str]) -> Option<Self> {
        let mut regexes = Regexes(vec![format!("\"{}\"", values_regex(values)?)]);
        let template = regexes.extract(query_template)?;
        // A source's language can change during a run, so validation may not have bounded this query.
        syntax::check_syntax(&template).ok()?;
        let (expression, fallback) = split_fallback(parser::parse(&template).ok()?);
        let mut rewriter = Rewriter { member_label: None };
        let (rewritten, shape) = rewriter.rewrite_expression(expression)?;
        let label = rewriter.member_label?;
        // Next to a labeled series, the `or vector(…)` fallback would be an additional series.
        let is_single = matches!(shape, Shape::Series { is_single: true, .. });
        if shape == Shape::Scalar || (fallback.is_some() && !is_single) {
            return None;
        }
        let query = rewritten.to_string();
        // Only use a query that survives a round trip through the parser unchanged.
        let round_trips =
            !query.contains(MEMBER_MARK) && parser::parse(&query).is_ok_and(|reparsed| reparsed == rewritten);
        let members = values.iter().map(ToString::to_string).collect();
        round_trips.then_some(Self { query: regexes.restore(&query)?, label, members, fallback })
    }

    /// Splits the result by the member label and removes that label. Members without series have no entry.
    pub fn split_by_member<T>(&self, series: Vec<(Labels, T)>) -> BTreeMap<String, Vec<(Labels, T)>> {
        let mut parts: BTreeMap<String, Vec<(Labels, T)>> = BTreeMap::new();
        for (mut labels, value) in series {
            if let Some(member) = self.take_member(&mut labels) {
                parts.entry(member).or_default().push((labels, value));
            }
        }
        // Without the member label, the series can have another order.
        for part in parts.values_mut() {
            part.sort_by(|left, right| left.0.cmp(&right.0));
        }
        parts
    }

    /// Removes the member label of a series, and returns the member that it names.
    ///
    /// Azure's managed Prometheus ignores case, and returns the names and values of labels in an unpredictable one.
    fn take_member(&self, labels: &mut Labels) -> Option<String> {
        let value = labels.remove(&self.label).or_else(|| {
            let name = find_ignoring_case(labels.keys(), &self.label)?;
            labels.remove(&name)
        })?;
        if self.members.contains(&value) {
            return Some(value);
        }
        find_ignoring_case(self.members.iter(), &value)
    }

    /// Returns the result for a member without series.
    pub fn empty_result(&self) -> Vec<(Labels, f64)> {
        self.fallback.map(|number| (Labels::new(), number)).into_iter().collect()
    }
}

/// Returns how many members fit in one batch, if they have these label values. Each selector of the template lists all of them.
pub fn batch_size<'v>(query_template: &str, values: impl Iterator<Item = &'v str>) -> usize {
    let longest_value = values.map(str::len).max().unwrap_or(0);
    let bytes_per_member = query_template.matches(MEMBER_MARK).count().max(1) * (longest_value + 1);
    (MAX_QUERY_BYTES.saturating_sub(query_template.len()) / bytes_per_member).clamp(1, MAX_BATCH_SIZE)
}

/// Returns the one of `names` that equals `wanted` in any case, or `None` if several do.
fn find_ignoring_case<'a>(names: impl Iterator<Item = &'a String>, wanted: &str) -> Option<String> {
    let mut found = names.filter(|name| name.eq_ignore_ascii_case(wanted));
    let first = found.next()?;
    found.next().is_none().then(|| first.clone())
}

/// The quoted regular expressions of a query, in which their indices stand for them. The parser compiles every one that it
/// reads, which for 100 members takes far longer than the rest of a round.
struct Regexes(Vec<String>);

impl Regexes {
    /// The index of the regular expression that matches the members.
    const MEMBERS: &str = "0";

    /// Returns the query with indices. `None` if a regular expression selects the member, which cannot be batched.
    fn extract(&mut self, query: &str) -> Option<String> {
        let to_index = |regex: &str| {
            if regex.contains(MEMBER_MARK) {
                return Err(());
            }
            self.0.push(regex.to_owned());
            Ok(format!("\"{}\"", self.0.len() - 1))
        };
        syntax::replace_regexes(query, to_index).ok()
    }

    fn restore(&self, query: &str) -> Option<String> {
        let find = |index: &str| self.0.get(index.trim_matches('"').parse::<usize>().ok()?).cloned();
        syntax::replace_regexes(query, |index| find(index).ok_or(())).ok()
    }
}

/// Returns a regular expression that matches the values. Only characters valid in Kubernetes names and labels are
/// supported, because nothing else is escaped.
fn values_regex(values: &[&str]) -> Option<String> {
    let mut pattern = String::new();
    for (index, value) in values.iter().enumerate() {
        if value.is_empty() || !value.chars().all(|char| char.is_ascii_alphanumeric() || "-_.".contains(char)) {
            return None;
        }
        let separator = if index == 0 { "" } else { "|" };
        let _ = write!(pattern, "{separator}{}", value.replace('.', "[.]"));
    }
    (!pattern.is_empty()).then_some(pattern)
}

/// Splits off a top-level `or vector(…)`, returning the remaining expression and the constant.
fn split_fallback(expression: Expr) -> (Expr, Option<f64>) {
    match expression {
        Expr::Paren(paren) => split_fallback(*paren.expr),
        Expr::Binary(BinaryExpr { op, lhs, rhs, modifier })
            if op.id() == T_LOR && has_no_matching(modifier.as_ref()) =>
        {
            match constant_vector(&rhs) {
                Some(number) => (*lhs, Some(number)),
                None => (Expr::Binary(BinaryExpr { op, lhs, rhs, modifier }), None),
            }
        }
        other => (other, None),
    }
}

fn has_no_matching(modifier: Option<&BinModifier>) -> bool {
    modifier.is_none_or(|modifier| modifier.matching.is_none())
}

fn constant_vector(expression: &Expr) -> Option<f64> {
    match expression {
        Expr::Paren(paren) => constant_vector(&paren.expr),
        Expr::Call(call) if call.func.name == "vector" => match call.args.args.as_slice() {
            [argument] => match argument.as_ref() {
                Expr::NumberLiteral(number) => Some(number.val),
                _ => None,
            },
            _ => None,
        },
        _ => None,
    }
}

/// The shape of an expression's result for one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    /// A scalar that is the same for all members.
    Scalar,
    /// A vector.
    Series {
        /// True if there is at most one series, with no labels other than the member label.
        is_single: bool,
        /// True if the per-member query keeps the member label. The batched query always keeps it, so two operands that
        /// differ in this would only match when batched.
        has_member_label: bool,
    },
}

/// The shape of a selector's result.
const SELECTOR_SHAPE: Shape = Shape::Series { is_single: false, has_member_label: true };

struct Rewriter {
    /// The member label, once a selector has identified it.
    member_label: Option<String>,
}

/// Every method returns `None` if the batched query would not be equivalent to the per-member queries.
impl Rewriter {
    fn rewrite_expression(&mut self, expression: Expr) -> Option<(Expr, Shape)> {
        match expression {
            Expr::NumberLiteral(_) => Some((expression, Shape::Scalar)),
            Expr::VectorSelector(selector) => {
                Some((Expr::VectorSelector(self.rewrite_selector(selector)?), SELECTOR_SHAPE))
            }
            Expr::MatrixSelector(mut matrix) => {
                matrix.vs = self.rewrite_selector(matrix.vs)?;
                Some((Expr::MatrixSelector(matrix), SELECTOR_SHAPE))
            }
            Expr::Paren(ParenExpr { expr }) => {
                let (expr, shape) = self.rewrite_boxed(*expr)?;
                Some((Expr::Paren(ParenExpr { expr }), shape))
            }
            Expr::Unary(UnaryExpr { expr }) => {
                let (expr, shape) = self.rewrite_boxed(*expr)?;
                Some((Expr::Unary(UnaryExpr { expr }), shape))
            }
            Expr::Subquery(SubqueryExpr { expr, offset, at, range, step }) => {
                let (expr, shape) = self.rewrite_boxed(*expr)?;
                Some((Expr::Subquery(SubqueryExpr { expr, offset, at, range, step }), shape))
            }
            Expr::Call(call) => self.rewrite_call(call),
            Expr::Aggregate(aggregate) => self.rewrite_aggregate(aggregate),
            Expr::Binary(binary) => self.rewrite_binary(binary),
            Expr::StringLiteral(_) | Expr::Extension(_) => None,
        }
    }

    fn rewrite_boxed(&mut self, expression: Expr) -> Option<(Box<Expr>, Shape)> {
        self.rewrite_expression(expression).map(|(expression, shape)| (Box::new(expression), shape))
    }

    /// Rewrites a selector. It must identify the member by exactly one label, the same as in all other selectors.
    fn rewrite_selector(&mut self, mut selector: VectorSelector) -> Option<VectorSelector> {
        if !selector.matchers.or_matchers.is_empty() {
            return None;
        }
        let mut member_matchers =
            selector.matchers.matchers.iter_mut().filter(|matcher| matcher.value.contains(MEMBER_MARK));
        let member_matcher = member_matchers.next()?;
        let duplicate = member_matchers.next();
        let is_member_matcher = member_matcher.op == MatchOp::Equal
            && member_matcher.value == MEMBER_MARK
            && !member_matcher.name.starts_with("__");
        if !is_member_matcher
            || duplicate.is_some()
            || self.member_label.as_ref().is_some_and(|label| *label != member_matcher.name)
        {
            return None;
        }
        *member_matcher =
            Matcher::new_matcher(T_EQL_REGEX, member_matcher.name.clone(), Regexes::MEMBERS.to_owned()).ok()?;
        self.member_label = Some(member_matcher.name.clone());
        // Sort as the printer does, so that the round-trip comparison succeeds.
        selector.matchers.matchers.sort_by_cached_key(ToString::to_string);
        Some(selector)
    }

    fn rewrite_call(&mut self, mut call: Call) -> Option<(Expr, Shape)> {
        if matches!(call.func.name, "time" | "pi") {
            return Some((Expr::Call(call), Shape::Scalar));
        }
        if call.func.name == "label_replace" {
            return self.rewrite_label_replace(call);
        }
        if !LABEL_PRESERVING_FUNCTIONS.contains(&call.func.name) {
            return None;
        }
        let mut vector_shape = None;
        for argument in &mut call.args.args {
            let (expression, shape) = self.rewrite_boxed((**argument).clone())?;
            if shape != Shape::Scalar && vector_shape.replace(shape).is_some() {
                return None;
            }
            *argument = expression;
        }
        Some((Expr::Call(call), vector_shape?))
    }

    /// Rewrites a `label_replace` that neither writes nor reads the member label.
    fn rewrite_label_replace(&mut self, mut call: Call) -> Option<(Expr, Shape)> {
        let [vector, destination, _, source, _] = call.args.args.as_mut_slice() else { return None };
        let (rewritten, Shape::Series { has_member_label, .. }) = self.rewrite_boxed((**vector).clone())? else {
            return None;
        };
        let label = self.member_label.as_ref()?;
        let is_other_label = |name: &Expr| matches!(name, Expr::StringLiteral(name) if name.val != *label);
        if !is_other_label(destination) || !is_other_label(source) {
            return None;
        }
        *vector = rewritten;
        Some((Expr::Call(call), Shape::Series { is_single: false, has_member_label }))
    }

    fn rewrite_aggregate(&mut self, aggregate: AggregateExpr) -> Option<(Expr, Shape)> {
        let AggregateExpr { op, expr, param, modifier } = aggregate;
        if !AGGREGATES.contains(&op.to_string().as_str()) {
            return None;
        }
        let param = match param {
            Some(param) => match self.rewrite_boxed(*param)? {
                (param, Shape::Scalar) => Some(param),
                _ => return None,
            },
            None => None,
        };
        let (expr, Shape::Series { has_member_label, .. }) = self.rewrite_boxed(*expr)? else { return None };
        let label = self.member_label.clone()?;
        let (modifier, shape) = match modifier {
            None => (
                LabelModifier::Include(Names { labels: vec![label] }),
                Shape::Series { is_single: true, has_member_label: false },
            ),
            Some(LabelModifier::Include(names)) => {
                let has_member_label = has_member_label && names.labels.contains(&label);
                let is_single = names.labels.iter().all(|name| *name == label);
                (LabelModifier::Include(with_label(names, label)), Shape::Series { is_single, has_member_label })
            }
            Some(LabelModifier::Exclude(names)) if !names.labels.contains(&label) => {
                (LabelModifier::Exclude(names), Shape::Series { is_single: false, has_member_label })
            }
            Some(LabelModifier::Exclude(_)) => return None,
        };
        Some((Expr::Aggregate(AggregateExpr { op, expr, param, modifier: Some(modifier) }), shape))
    }

    fn rewrite_binary(&mut self, binary: BinaryExpr) -> Option<(Expr, Shape)> {
        let BinaryExpr { op, lhs, rhs, modifier } = binary;
        let (lhs, left) = self.rewrite_boxed(*lhs)?;
        let (rhs, right) = self.rewrite_boxed(*rhs)?;
        let build_expr = |modifier| Expr::Binary(BinaryExpr { op, lhs, rhs, modifier });
        let (left, right) = match (left, right) {
            (Shape::Scalar, other) | (other, Shape::Scalar) => return Some((build_expr(modifier), other)),
            (
                Shape::Series { is_single: left_is_single, has_member_label },
                Shape::Series { is_single: other, has_member_label: right_has_label },
            ) => ((left_is_single, has_member_label), (other, right_has_label)),
        };
        let is_single = left.0 && right.0;
        let has_member_label = left.1;
        let label = self.member_label.clone()?;
        let matching = modifier.as_ref().and_then(|modifier| modifier.matching.as_ref());
        // Series that are matched only on other labels match with or without the member label.
        let matches_on_member =
            !matches!(matching, Some(LabelModifier::Include(names)) if !names.labels.contains(&label));
        if (matches_on_member || op.is_set_operator()) && left.1 != right.1 {
            return None;
        }
        let Some(mut modifier) = modifier else {
            return Some((build_expr(None), Shape::Series { is_single, has_member_label }));
        };
        let copies_member_label = modifier.card.labels().is_some_and(|names| names.labels.contains(&label));
        if copies_member_label || modifier.fill_values != VectorMatchFillValues::default() {
            return None;
        }
        let one_to_one = modifier.card == VectorMatchCardinality::OneToOne;
        // The "many" side keeps its labels. One-to-one matching keeps only the matched labels.
        let has_member_label = match modifier.card {
            VectorMatchCardinality::OneToMany(_) => right.1,
            VectorMatchCardinality::OneToOne => has_member_label && matches_on_member,
            _ => has_member_label,
        };
        let is_single = match &modifier.matching {
            Some(LabelModifier::Exclude(names)) if names.labels.contains(&label) => return None,
            Some(LabelModifier::Include(names)) if names.is_empty() && one_to_one => true,
            Some(_) => false,
            None => is_single,
        };
        if let Some(LabelModifier::Include(names)) = modifier.matching {
            modifier.matching = Some(LabelModifier::Include(with_label(names, label)));
        }
        Some((build_expr(Some(modifier)), Shape::Series { is_single, has_member_label }))
    }
}

/// Returns the label names with `label` added.
fn with_label(mut names: Names, label: String) -> Names {
    if !names.labels.contains(&label) {
        names.labels.push(label);
    }
    names
}

#[cfg(test)]
mod tests {
    use crds::MeasuredFrom;
    use rollout_core::{BuiltInQueries, Instrumentation, PodLabels, Search, Template};

    use super::*;

    fn query(marked: &str) -> Option<String> {
        BatchQuery::build(&marked.replace('$', MEMBER_MARK), &["a", "b.c"]).map(|batch| batch.query)
    }

    fn assert_batched(template: &Template) {
        let template = template.count().map_or(template, |count| &count.by_outcome);
        let text = template.as_str().replace("{{cluster}}", MEMBER_MARK).replace("{{namespace}}", "shop");
        let text = text.replace("{{pods}}", "shop-[0-9]+").replace("{{window}}", "120s");
        assert!(query(&text).is_some(), "{text}: syntax check returned {:?}", syntax::check_syntax(&text));
    }

    #[test]
    fn built_in_queries_are_batched() {
        for search in [Search::Common, Search::Wide(PodLabels::Configured), Search::Wide(PodLabels::Dotted)] {
            search.queries(None, MeasuredFrom::Hub).into_iter().map(|(_, query)| query).for_each(assert_batched);
        }
        let dotted = Instrumentation::all().step_by(7).map(|one| one.with_labels(PodLabels::Dotted));
        for instrumentation in Instrumentation::all().chain(dotted) {
            let BuiltInQueries {
                total, current_rate, duration, timed, restarts, data_end, worst_pod, usual_fall, ..
            } = instrumentation.queries(MeasuredFrom::Hub);
            let slowdown = instrumentation.slowdown_query(MeasuredFrom::Hub, 600, 300);
            for template in [total, current_rate, duration, timed, restarts, data_end, worst_pod, usual_fall, &slowdown]
            {
                assert_batched(template);
            }
            assert_batched(&instrumentation.earlier_queries(MeasuredFrom::Hub, 600, 300)[0]);
        }
    }

    #[test]
    fn regular_expressions_are_copied_without_being_compiled() {
        // The first would exceed the parser's memory limit, and the others look like indices.
        for regex in [r#""\\pL{900}""#, r#""0""#, "'1'", r#"`a\.b"`"#] {
            let batched = query(&format!(r#"sum(n{{c="$",d="0",e=~ {regex}}}) # e=~"x""#));
            assert_eq!(batched, Some(format!(r#"sum by (c) (n{{c=~"a|b[.]c",d="0",e=~{regex}}})"#)));
        }
    }

    #[test]
    fn label_order_does_not_matter() {
        for (window, code) in [("5s", ""), ("88s", r#",code!~"5..""#), ("10m", r#",a="b""#)] {
            let query =
                format!(r#"sum(increase(n{{cluster="{{{{member}}}}",workload="w",namespace="s"{code}}}[{window}]))"#);
            assert!(BatchQuery::build(&query, &["a", "b"]).is_some(), "{query}");
        }
    }

    #[test]
    fn member_label_is_preserved_through_aggregation_and_matching() {
        for (marked, expected) in [
            (
                r#"sum(increase(n{c="$",code!~"5.."}[60s]))"#,
                r#"sum by (c) (increase(n{c=~"a|b[.]c",code!~"5.."}[1m]))"#,
            ),
            (r#"sum(n{c="$"}) / sum(m{c="$"})"#, r#"sum by (c) (n{c=~"a|b[.]c"}) / sum by (c) (m{c=~"a|b[.]c"})"#),
            (
                r#"histogram_quantile(0.99, sum by (le) (rate(b_bucket{c="$"}[5m])))"#,
                r#"histogram_quantile(0.99, sum by (le, c) (rate(b_bucket{c=~"a|b[.]c"}[5m])))"#,
            ),
            (r#"n{c="$"} / on (x) m{c="$"}"#, r#"n{c=~"a|b[.]c"} / on (x, c) m{c=~"a|b[.]c"}"#),
            (r#"1 - avg without (pod) (n{c="$"})"#, r#"1 - avg without (pod) (n{c=~"a|b[.]c"})"#),
            (
                r#"n{c="$"} / on (x) group_left () sum by (x) (m{c="$"})"#,
                r#"n{c=~"a|b[.]c"} / on (x, c) group_left () sum by (x, c) (m{c=~"a|b[.]c"})"#,
            ),
            (r#"time() - max(n{c="$"})"#, r#"time() - max by (c) (n{c=~"a|b[.]c"})"#),
            (r#"n{c="$"}"#, r#"n{c=~"a|b[.]c"}"#),
        ] {
            assert_eq!(query(marked).as_deref(), Some(expected), "{marked}");
        }
    }

    #[test]
    fn non_equivalent_queries_are_not_batched() {
        for marked in [
            r#"sum(n{c="$"}) / sum(m)"#,
            r#"sum(n{c=~"$"})"#,
            r#"sum(n{c="x-$"})"#,
            r#"sum(n{c="$"}) + sum(n{d="$"})"#,
            r#"sum(n{c="$",d="$"})"#,
            r#"{__name__="$"}"#,
            r#"topk(3, n{c="$"})"#,
            r#"count_values("c", n{c="$"})"#,
            r#"absent(n{c="$"})"#,
            r#"scalar(n{c="$"})"#,
            r#"sum without (c) (n{c="$"})"#,
            r#"n{c="$"} / ignoring (c) m{c="$"}"#,
            r#"label_replace(n{c="$"}, "c", "z", "", "")"#,
            r#"label_replace(sum(n{c="$"}), "d", "z", "c", ".+")"#,
            r#"label_replace(n{c="$"}, "d", "$", "", "")"#,
            r#"label_replace(sum(n{c="$"}), "d", "z", "", "") or vector(0)"#,
            // Next to labeled series the fallback is an extra series. Nested, it applies to some members but not
            // others.
            r#"n{c="$"} or vector(0)"#,
            r#"(sum(n{c="$"}) or vector(0)) / sum(m{c="$"})"#,
            // Per member, only one side has the label, so nothing matches. Batched, both sides have it.
            r#"sum by (c) (n{c="$"}) / sum(m{c="$"})"#,
            r#"n{c="$"} unless sum by (code) (n{c="$"})"#,
            r#"n{c="$"} and on (code) sum by (code) (n{c="$"})"#,
            r#"sum by (c) (n{c="$"}) / on (c) sum(m{c="$"})"#,
            "vector(1)",
            "sum(n",
        ] {
            assert_eq!(query(marked), None, "{marked}");
        }
        assert_eq!(BatchQuery::build(r#"n{c="{{member}}"}"#, &["a", ""]), None, "an empty label value");
        assert_eq!(BatchQuery::build(r#"n{c="{{member}}"}"#, &["a|b"]), None, "a value with regex syntax");
    }

    #[test]
    fn member_label_in_another_case_counts_unless_it_is_ambiguous() {
        let batch = BatchQuery::build(r#"sum(n{c="{{member}}"})"#, &["east", "east", "North", "west", "West"]).unwrap();
        let series =
            [("c", "EAST", 1.0), ("C", "north", 2.0), ("c", "west", 3.0), ("c", "West", 4.0), ("c", "WEST", 5.0)];
        let series = series.map(|(name, member, value)| (Labels::from([(name.to_owned(), member.to_owned())]), value));
        let expected = [("east", 1.0), ("North", 2.0), ("west", 3.0), ("West", 4.0)];
        let expected = expected.map(|(member, value)| (member.to_owned(), vec![(Labels::new(), value)]));
        assert_eq!(batch.split_by_member(series.into()), BTreeMap::from(expected));
    }

    #[test]
    fn member_without_series_gets_fallback_value() {
        let batch = BatchQuery::build(r#"sum(n{c="{{member}}"}) or vector(0)"#, &["a", "b"]).unwrap();
        assert_eq!(batch.query, r#"sum by (c) (n{c=~"a|b"})"#);
        let member_labels = |name: &str| Labels::from([("c".to_owned(), name.to_owned())]);
        let parts = batch.split_by_member(vec![(member_labels("a"), 1.0), (member_labels("b"), 2.0)]);
        let single = |value: f64| vec![(Labels::new(), value)];
        assert_eq!(parts, BTreeMap::from([("a".to_owned(), single(1.0)), ("b".to_owned(), single(2.0))]));
        assert_eq!(batch.empty_result(), single(0.0));
    }
}
