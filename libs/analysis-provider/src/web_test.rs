use crds::Verdict::{Fail, Inconclusive, NoData, Pass};

use super::*;

fn run(condition: &str, status: u16, body: &str) -> (Verdict, String) {
    let references = parse_condition(condition).unwrap();
    match evaluate(condition, &references, StatusCode::from_u16(status).unwrap(), body.as_bytes()) {
        QueryResult::Finished(verdict, detail) => (verdict, detail),
        other => unreachable!("{other:?}"),
    }
}

#[test]
fn rule_69_status_is_evidence_only_if_the_condition_uses_it() {
    for (condition, status, body, expected) in [
        ("result.ok", 200, r#"{"ok": true}"#, Pass),
        ("result.ok", 201, r#"{"ok": false}"#, Fail),
        ("result.ok", 503, r#"{"ok": false}"#, Inconclusive),
        ("result.ok", 404, r#"{"ok": true}"#, Inconclusive),
        ("result['statusCode'] == 200", 500, r#"{"statusCode": 500}"#, Inconclusive),
        ("result.ok", 200, r#"{"ok": true"#, Inconclusive),
        ("statusCode == 200", 200, "OK", Pass),
        ("statusCode < 400", 302, "", Inconclusive),
        ("result.ok && statusCode == 200", 503, "<html>", Fail),
        ("result.ok && statusCode == 200", 200, "<html>", Inconclusive),
        ("result != 'error'", 204, "", NoData),
        ("result != 'error'", 200, "null", NoData),
        ("!has(result.error)", 200, "{ }", NoData),
        ("size(result) == 0", 200, "[]", Pass),
    ] {
        let (verdict, detail) = run(condition, status, body);
        assert_eq!(verdict, expected, "{condition} on {body}: {detail}");
    }
}

#[test]
fn rule_69_missing_and_empty_values_are_not_evidence() {
    let body = r#"{"none": [], "points": [[1, 0], [2, 0.5]], "errors": 5, "total": 100, "text": "0.5", "gap": null}"#;
    let cases = [
        ("result.missing == 1", Inconclusive),
        ("result.gap < 1", Inconclusive),
        ("result.gap != 'failed'", Inconclusive),
        ("result.gap == result.gap", Inconclusive),
        ("result.text == 0.5", Inconclusive),
        ("double('NaN') != result.errors", Inconclusive),
        ("result.gap == null && result.text != null && result.errors != 4.5 && result.none == []", Pass),
        ("result.none[0] < 1", Inconclusive),
        ("result.errors", Inconclusive),
        ("result.errors / size(result.none) < 1", Inconclusive),
        ("result.none.all(x, x < 1)", NoData),
        ("result.none.exists(x, x < 1)", NoData),
        ("result.errors == 5 && !result.none.exists(x, x > 1) && true", NoData),
        ("size(result.none.filter(x, x > 1)) == 0", NoData),
        ("result.points.all(p, p.filter(x, x > 9).all(x, x < 1))", NoData),
        ("result.none.all(x, x < 1) && result.errors == 0", Fail),
        ("size(result.none) == 0 || result.none.all(x, x < 1)", Pass),
        ("result.?missing.optMap(x, x > 1).orValue(true)", Pass),
        ("result.points.all(p, p[1] < 1 && p[1] <= 0.5 && p[1] * 100 - 1 < 50)", Pass),
        ("result.points.map(p, p[0] + 1).exists_one(x, x == 3.0)", Pass),
        ("result.points[size(result.points) - 1][1] == double(result.text)", Pass),
        ("result.text + 's' == '0.5s' && type(result.text) == string", Pass),
        ("result.errors / result.total < 0.01", Fail),
    ];
    let results = cases.iter().map(|(condition, expected)| (condition, expected, run(condition, 200, body)));
    let wrong: Vec<_> = results.filter(|(_, expected, (verdict, _))| verdict != *expected).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn detail_has_only_the_values_that_the_condition_reads() {
    let (_, detail) = run("result.a[0]['b/c'] < 1", 200, r#"{"a": [{"b/c": 2}], "other": 3}"#);
    assert_eq!(detail, r#"HTTP 200; result.a[0]["b/c"] = 2; expected result.a[0]['b/c'] < 1"#);
}

#[test]
fn costly_condition_is_inconclusive() {
    let body = json!(vec![1; 2000]).to_string();
    let (verdict, detail) = run("result.all(a, result.all(b, a * b == 1))", 200, &body);
    assert!(verdict == Inconclusive && detail.contains("cost limit"), "{detail}");
}

#[test]
fn condition_must_read_the_response() {
    for (condition, expected) in [
        ("'result' != ''", "must use result"),
        ("[1].all(result, result == 1)", "must use result"),
        ("result.status == ok", "unknown variable 'ok'"),
        ("asFloat(result) < 1", "unknown function"),
        ("result ==", "line 1"),
    ] {
        let message = parse_condition(condition).unwrap_err();
        assert!(message.contains(expected), "{condition}: {message}");
    }
}
