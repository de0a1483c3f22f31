use super::*;
use crate::gate::Template;

fn rate() -> Rule {
    let query: Template = "n".parse().unwrap();
    Rule::SuccessRate { good: query.clone(), total: query, minimum: "99.5%".parse().unwrap(), min_requests: 100 }
}

fn metric(condition: &str) -> Rule {
    Rule::Values { query: "n".parse().unwrap(), condition: condition.parse().unwrap() }
}

fn single(value: f64) -> QueryResult {
    QueryResult::Values(vec![value])
}

fn describe(metric: &Rule, results: &[QueryResult]) -> String {
    let (verdict, detail) = measure_once(metric.clone(), results);
    format!("{}: {detail}", verdict.as_str())
}

#[test]
fn rule_26_success_rate_requires_enough_requests() {
    let cases = [
        (single(1000.0), single(1000.0), "Pass: 100%, minimum 99.5%, 1000 requests"),
        (single(995.0), single(1000.0), "Pass: 99.5%, minimum 99.5%, 1000 requests"),
        (
            single(994.999),
            single(1000.0),
            "Inconclusive: 99.49%, minimum 99.5%, 1000 requests; this may be chance or a short burst",
        ),
        (single(1000.5), single(1000.0), "Pass: 100%, minimum 99.5%, 1000 requests"),
        (single(0.0), single(100.0), "Fail: 0%, minimum 99.5%, 100 requests"),
        (single(99.9), single(99.9), "NoData: 0 of 99 requests failed, minRequests is 100"),
        (single(0.0), single(4.0), "NoData: 4 of 4 requests failed, minRequests is 100"),
        (single(0.0), single(5.0), "Fail: 0%, minimum 99.5%, 5 requests"),
        (single(0.0), single(0.0), "NoData: no recent requests"),
        (QueryResult::Values(vec![]), single(200.0), "Fail: 0%, minimum 99.5%, 200 requests"),
        (single(200.0), QueryResult::Values(vec![]), "NoData: total: no series"),
        (single(f64::NAN), single(200.0), "NoData: good: not a number (NaN)"),
        (single(1.0), single(f64::INFINITY), "Inconclusive: total: infinite value"),
        (
            single(1.0),
            QueryResult::Values(vec![1.0, 2.0]),
            "Inconclusive: total: 2 series, expected 1; aggregate the query",
        ),
        (QueryResult::Failed("timeout after 10s".to_owned()), single(200.0), "Inconclusive: good: timeout after 10s"),
    ];
    for (good, total, expected) in cases {
        assert_eq!(describe(&rate(), &[good, total]), expected);
    }
}

#[test]
fn formatted_rate_never_crosses_the_minimum() {
    let describe = |good: f64, total: f64, minimum: &str| {
        let mut metric = rate();
        if let Rule::SuccessRate { minimum: threshold, .. } = &mut metric {
            *threshold = minimum.parse().unwrap();
        }
        describe(&metric, &[single(good), single(total)])
    };
    assert_eq!(describe(248.3672, 255.8662, "99.5%"), "Fail: 97.06%, minimum 99.5%, 256 requests");
    assert_eq!(describe(9_707.0, 10_000.0, "99.5%"), "Fail: 97.07%, minimum 99.5%, 10000 requests");
    assert_eq!(
        describe(99_499.9, 100_000.0, "99.5%"),
        "Inconclusive: 99.49%, minimum 99.5%, 100000 requests; this may be chance or a short burst"
    );
    assert_eq!(describe(99_996.0, 100_000.0, "99.995%"), "Pass: 99.996%, minimum 99.995%, 100000 requests");
}

#[test]
fn rule_23_one_error_in_few_requests_does_not_fail() {
    assert_eq!(measure_once(rate(), &[single(149.0), single(150.0)]).0, Verdict::Inconclusive);
    assert_eq!(measure_once(rate(), &[single(135.0), single(150.0)]).0, Verdict::Fail);
}

#[test]
fn rule_27_fallback_is_removed_if_it_alone_could_produce_the_result() {
    for (written, sent) in [
        ("sum(errors) or vector(0)", "sum(errors)"),
        ("100 * sum(errors OR on() vector(0))", "100 * sum(errors )"),
        ("sum(errors) default 0", "sum(errors)"),
        ("(errors or vector(0)) / total", "(errors or vector(0)) / total"),
        ("(errors or vector(0)) / total or vector(0)", "(errors or vector(0)) / total"),
        ("(errors or vector(0)) / (total or vector(1))", "(errors or vector(0)) / (total )"),
        ("errors or 0 * total", "errors or 0 * total"),
    ] {
        assert_eq!(Template::builtin(written).requiring_series().as_str(), sent);
    }
}

#[test]
fn rule_27_only_finite_values_pass_or_fail() {
    let value = metric("value < 0.25");
    let cases = [
        (single(0.1), "Pass: 0.1, expected value < 0.25"),
        (single(0.25), "Fail: 0.25, expected value < 0.25"),
        (single(1e-9), "Pass: 1e-9, expected value < 0.25"),
        (single(f64::NAN), "NoData: not a number (NaN)"),
        (single(f64::NEG_INFINITY), "Inconclusive: infinite value"),
        (QueryResult::Values(vec![]), "NoData: no series"),
        (QueryResult::Values(vec![0.1, 0.1]), "Inconclusive: 2 series, expected 1; aggregate the query"),
        (QueryResult::Failed("HTTP 503".to_owned()), "Inconclusive: HTTP 503"),
    ];
    for (result, expected) in cases {
        assert_eq!(describe(&value, &[result]), expected);
    }
}

#[test]
fn aggregate_conditions_use_all_series() {
    let metric = metric("max < 3 && count >= 2");
    assert_eq!(describe(&metric, &[QueryResult::Values(vec![1.0, 2.0])]), "Pass: 1, 2, expected max < 3 && count >= 2");
    assert_eq!(
        describe(&metric, &[QueryResult::Values(vec![1.0, 2.0, 2.5, 3.0])]),
        "Fail: 3, 1, 2 and 1 more, expected max < 3 && count >= 2"
    );
    assert_eq!(
        describe(&metric, &[QueryResult::Values(vec![f64::NAN, 4.0])]),
        "Fail: 4 and 1 idle (NaN), expected max < 3 && count >= 2"
    );
}

#[test]
fn rule_27_failing_series_outweighs_nan_and_infinity() {
    use Verdict::{Fail, Inconclusive, NoData, Pass};
    const NAN: f64 = f64::NAN;
    const INF: f64 = f64::INFINITY;
    let verdict =
        |condition: &str, values: &[f64]| measure_once(metric(condition), &[QueryResult::Values(values.to_vec())]).0;
    for subject in ["value", "min", "max", "sum", "avg"] {
        for condition in ["< 1", "<= 0.5", "== 0.5", "!= 5"].map(|comparison| format!("{subject} {comparison}")) {
            let verdicts = [[NAN, 5.0], [0.5, NAN], [NAN, NAN], [NAN, INF]].map(|values| verdict(&condition, &values));
            assert_eq!(verdicts, [Fail, Pass, NoData, Inconclusive], "{condition}");
        }
    }
    for (condition, values, expected) in [
        ("max < 1", [INF, 5.0, NAN], Fail),
        ("min > 1", [-INF, 0.0, 2.0], Fail),
        ("max < 1", [INF, 0.5, NAN], Inconclusive),
        ("max > 9", [INF, 0.5, NAN], Inconclusive),
        ("value < 1", [0.5, 0.5, NAN], Inconclusive),
        ("count >= 2", [1.0, 1.0, NAN], Pass),
        ("count >= 3", [1.0, 1.0, NAN], NoData),
        ("count >= 4", [1.0, 1.0, NAN], Fail),
        ("count >= 1", [NAN, NAN, NAN], NoData),
    ] {
        assert_eq!(verdict(condition, &values), expected, "{condition} of {values:?}");
    }
}

#[test]
fn untrusted_error_text_is_truncated() {
    let (_, detail) = measure_once(metric("value < 1"), &[QueryResult::Failed("x".repeat(10_000))]);
    assert!(detail.chars().count() <= 200, "{detail}");
}

#[test]
fn rule_27_good_count_outside_total_is_inconclusive() {
    for (good, verdict) in [(1000.0, Verdict::Pass), (1050.0, Verdict::Pass), (6000.0, Verdict::Inconclusive)] {
        let (measured, detail) =
            measure_once(rate(), &[QueryResult::Values(vec![good]), QueryResult::Values(vec![1000.0])]);
        assert_eq!(measured, verdict, "{good}: {detail}");
    }
    let (_, detail) = measure_once(rate(), &[QueryResult::Values(vec![-5.0]), QueryResult::Values(vec![1000.0])]);
    assert!(detail.contains("must count the same requests"), "{detail}");
}
