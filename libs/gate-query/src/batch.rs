//! Turns a per-member query into one query for several members, and splits its result.
//!
//! `sum(increase(requests{cluster="{{member}}"}[60s]))` becomes `sum by (cluster)
//! (increase(requests{cluster=~"a|b"}[60s]))`, and the result is split by that label. A query that cannot be
//! [rewritten](crate::rewrite) runs once per member.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt::Write as _;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_query::Labels;
use rollout_core::MEMBER_MARK;

use crate::literals::Literals;
use crate::rewrite::{Rewritten, rewrite};

/// Maximum length of a query, with room for the `by` clauses of a batch. VictoriaMetrics rejects more than 16 KiB by default.
pub const MAX_QUERY_BYTES: usize = 15_000;
/// Maximum number of members per batched query. Larger batches make the query long for little gain.
const MAX_BATCH_SIZE: usize = 100;
/// The size at which a [`Batcher`] forgets its forms. The default gate has about 30 kB for each instrumentation.
const MAX_FORM_BYTES: usize = 2 * 1024 * 1024;

/// Builds batched queries. It rewrites each form of a query only once, because that takes milliseconds.
#[derive(Default)]
pub struct Batcher(Mutex<Forms>);

#[derive(Default)]
struct Forms {
    rewritten: HashMap<String, Option<Arc<Rewritten>>>,
    bytes: usize,
}

impl Batcher {
    /// Rewrites `query_template`, which contains [`MEMBER_MARK`] in place of the member, to cover all the given label
    /// values. Returns `None` if the query must run once per member.
    pub fn build(&self, query_template: &str, values: &[&str]) -> Option<BatchQuery> {
        let regex = values_regex(values)?;
        let (form, literals) = Literals::extract(query_template)?;
        let rewritten = self.rewrite_once(form)?;
        Some(BatchQuery {
            query: literals.restore(&rewritten.form, &regex)?,
            label: rewritten.label.clone(),
            members: values.iter().map(ToString::to_string).collect(),
            fallback: rewritten.fallback,
        })
    }

    fn rewrite_once(&self, form: String) -> Option<Arc<Rewritten>> {
        if let Some(known) = self.0.lock().rewritten.get(&form) {
            return known.clone();
        }
        // The lock is free meanwhile, so that one tenant's long query delays no other.
        let rewritten = rewrite(&form).map(Arc::new);
        let mut forms = self.0.lock();
        if forms.bytes >= MAX_FORM_BYTES {
            *forms = Forms::default();
        }
        forms.bytes += form.len();
        forms.rewritten.insert(form, rewritten.clone());
        rewritten
    }
}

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

#[cfg(test)]
mod tests {
    use crds::MeasuredFrom;
    use rollout_core::{BuiltInQueries, Instrumentation, PodLabels, Search, Template};

    use super::*;

    fn query(marked: &str) -> Option<String> {
        Batcher::default().build(&marked.replace('$', MEMBER_MARK), &["a", "b.c"]).map(|batch| batch.query)
    }

    fn assert_batched(template: &Template) {
        let template = template.count().map_or(template, |count| &count.by_outcome);
        let text = template.as_str().replace("{{cluster}}", MEMBER_MARK).replace("{{namespace}}", "shop");
        let text = text.replace("{{pods}}", "shop-[0-9]+").replace("{{window}}", "120s");
        assert!(query(&text).is_some(), "{text}: syntax check returned {:?}", crate::check_syntax(&text));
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
    fn queries_that_differ_only_in_literals_are_parsed_once() {
        let batcher = Batcher::default();
        for (namespace, pods, seconds) in [("shop", "a-.+", 30), ("1", "[5s", 61), ("offset 2y", "", 600)] {
            let rest = format!(r#"ns="{namespace}",pod=~"{pods}"}}[{seconds}s] offset {seconds}s))"#);
            let batch = batcher.build(&format!(r#"sum(increase(n{{c="{MEMBER_MARK}",{rest}"#), &["a", "b"]).unwrap();
            assert_eq!(batch.query, format!(r#"sum by (c) (increase(n{{c=~"a|b",{rest}"#));
        }
        assert_eq!(batcher.0.lock().rewritten.len(), 1);
        batcher.0.lock().bytes = MAX_FORM_BYTES;
        batcher.build(r#"n{c="{{member}}"}"#, &["a"]).unwrap();
        assert_eq!(batcher.0.lock().rewritten.len(), 1, "the forms are bounded");
    }

    #[test]
    fn text_that_looks_like_an_index_is_kept_or_not_batched() {
        let kept = r#"label_replace(rate(n{c="$"}[1y]), "a", "[7s", "b", "[0-9] offset 1y")"#;
        assert_eq!(query(kept), Some(kept.replace(r#"c="$""#, r#"c=~"a|b[.]c""#)));
        assert_eq!(query(r#"n{c="$"} offset 1e+2"#).as_deref(), Some(r#"n{c=~"a|b[.]c"} offset 1e+2"#));
        for marked in [r#"rate(n{c="$"}[5m] offset +1y)"#, r#"rate(n{c="$"}[ 2y] offset 5m)"#] {
            assert_eq!(query(marked), None, "{marked}");
        }
    }

    #[test]
    fn label_order_does_not_matter() {
        for (window, code) in [("5s", ""), ("88s", r#",code!~"5..""#), ("10m", r#",a="b""#)] {
            let query =
                format!(r#"sum(increase(n{{cluster="{{{{member}}}}",workload="w",namespace="s"{code}}}[{window}]))"#);
            assert!(Batcher::default().build(&query, &["a", "b"]).is_some(), "{query}");
        }
    }

    #[test]
    fn member_label_is_preserved_through_aggregation_and_matching() {
        for (marked, expected) in [
            (
                r#"sum(increase(n{c="$",code!~"5.."}[60s]))"#,
                r#"sum by (c) (increase(n{c=~"a|b[.]c",code!~"5.."}[60s]))"#,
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
        assert_eq!(Batcher::default().build(r#"n{c="{{member}}"}"#, &["a", ""]), None, "an empty label value");
        assert_eq!(Batcher::default().build(r#"n{c="{{member}}"}"#, &["a|b"]), None, "a value with regex syntax");
    }

    #[test]
    fn member_label_in_another_case_counts_unless_it_is_ambiguous() {
        let batch =
            Batcher::default().build(r#"sum(n{c="{{member}}"})"#, &["east", "east", "North", "west", "West"]).unwrap();
        let series =
            [("c", "EAST", 1.0), ("C", "north", 2.0), ("c", "west", 3.0), ("c", "West", 4.0), ("c", "WEST", 5.0)];
        let series = series.map(|(name, member, value)| (Labels::from([(name.to_owned(), member.to_owned())]), value));
        let expected = [("east", 1.0), ("North", 2.0), ("west", 3.0), ("West", 4.0)];
        let expected = expected.map(|(member, value)| (member.to_owned(), vec![(Labels::new(), value)]));
        assert_eq!(batch.split_by_member(series.into()), BTreeMap::from(expected));
    }

    #[test]
    fn member_without_series_gets_fallback_value() {
        let batch = Batcher::default().build(r#"sum(n{c="{{member}}"}) or vector(0)"#, &["a", "b"]).unwrap();
        assert_eq!(batch.query, r#"sum by (c) (n{c=~"a|b"})"#);
        let member_labels = |name: &str| Labels::from([("c".to_owned(), name.to_owned())]);
        let parts = batch.split_by_member(vec![(member_labels("a"), 1.0), (member_labels("b"), 2.0)]);
        let single = |value: f64| vec![(Labels::new(), value)];
        assert_eq!(parts, BTreeMap::from([("a".to_owned(), single(1.0)), ("b".to_owned(), single(2.0))]));
        assert_eq!(batch.empty_result(), single(0.0));
    }
}
