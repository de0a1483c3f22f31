use bytes::Bytes;
use serde_json::{Value, json};

use super::*;

/// Returns a consistent store in which rollout `r` (UID `u`) has an `Apply` assignment for member `m`.
fn consistent_store() -> Vec<(&'static str, Value)> {
    let assignment = json!({
        "member": "m", "rollout": {"name": "r", "uid": "u", "run": 1}, "revision": "abc", "intent": "Apply",
        "fence": {"epoch": 5, "generation": 0}, "deadlineSeconds": 600,
        "workload": {"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "app:2"}},
    });
    let report = json!({
        "member": "m", "rollout": "r", "rolloutUid": "u", "run": 1, "status": {"fence": {"epoch": 5, "generation": 17}},
    });
    let decision = json!({
        "number": 1, "at": 1, "by": "c", "term": 1, "rollout": "r", "run": 1, "commands": [], "events": [],
    });
    let sample = json!({
        "gate": {"run": 1, "step": 0, "startedAt": 1}, "revision": "abc", "at": 1, "verdict": "Pass", "detail": "100%",
        "passed": 1, "failed": 0, "unknown": 0,
    });
    let payload = json!({"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "shop:v2"}});
    vec![
        ("assignments/m/r", assignment),
        ("claims/u", json!({"uid": "u", "rollout": "r", "groups": [[["Deployment.apps/shop/checkout"], ["m"]]]})),
        ("decisions/u/000000000001", decision),
        ("meta/epoch", json!(5)),
        ("of/a/newer/release", json!({})),
        ("reports/m/r", report),
        ("rollouts/u/header", json!({"version": 1, "name": "r", "uid": "u", "runsStarted": 1, "decisions": 1})),
        (
            "rollouts/u/history",
            json!([{"number": 1, "revision": "2821cde69523ab29d4b59de088be65f8", "generation": 1, "startedAt": 1}]),
        ),
        ("rollouts/u/members/m", json!({"run": 1, "phase": {"name": "applying", "since": 1}, "content": "untouched"})),
        ("rollouts/u/payloads/2821cde69523ab29d4b59de088be65f8", payload),
        ("rollouts/u/plan", json!({"members": ["m"], "waveEnd": 1})),
        ("samples/u/success-rate/m", sample),
    ]
}

fn build_index(items: &[(&str, Value)]) -> StoreIndex {
    let mut index = StoreIndex { revision: 20, ..StoreIndex::default() };
    for (key, value) in items {
        let value = Bytes::from(serde_json::to_vec(value).unwrap());
        index.add(&KeyValue { key: (*key).to_owned(), value, revision: 17 });
    }
    index
}

/// Applies `edit` to the consistent store and returns the violations as "key: message".
fn violations_after(edit: impl FnOnce(&mut Vec<(&'static str, Value)>)) -> Vec<String> {
    let mut items = consistent_store();
    edit(&mut items);
    let line = |Violation { subject, message }: Violation| format!("{subject}: {message}");
    build_index(&items).violations().into_iter().map(line).collect()
}

fn violations_without(key: &'static str) -> Vec<String> {
    violations_after(|items| items.retain(|(item_key, _)| *item_key != key))
}

fn violations_with(key: &'static str, pointer: &str, value: Value) -> Vec<String> {
    violations_after(|items| {
        let item = items.iter_mut().find(|(item_key, _)| *item_key == key).unwrap();
        *item.1.pointer_mut(pointer).unwrap() = value;
    })
}

#[test]
fn consistent_store_has_no_violations_and_unknown_keys_are_counted() {
    let index = build_index(&consistent_store());
    assert_eq!(index.violations(), []);
    assert_eq!((index.keys, index.unknown_keys), (12, 1));
}

#[test]
fn records_without_a_header_are_orphans() {
    assert_eq!(
        violations_without("rollouts/u/header"),
        [
            "rollouts/u/plan: orphaned: the rollout has no header",
            "samples/u/: orphaned: the rollout has no header",
            "rollouts/u/history: orphaned: the rollout has no header",
            "rollouts/u/members/m: orphaned: the rollout has no header",
            "assignments/m/r: rollout 'r' with UID u not found",
            "claims/u: orphaned: rollout 'r' with UID u not found",
            "decisions/u/000000000001: orphaned: the rollout has no header",
        ]
    );
    assert_eq!(violations_without("rollouts/u/plan"), ["rollouts/u/header: the rollout has no plan"]);
}

#[test]
fn rule_02_payload_is_keyed_by_hash_and_referenced() {
    let payload = "rollouts/u/payloads/2821cde69523ab29d4b59de088be65f8";
    let orphan = format!("{payload}: orphaned: not referenced by the run history or the header");
    assert_eq!(violations_without("rollouts/u/history"), [orphan]);
    let other = violations_with(payload, "/images/app", json!("shop:v3"));
    assert!(other[0].starts_with(&format!("{payload}: key does not match the payload hash ")), "{other:?}");
}

#[test]
fn assignment_and_member_record_require_each_other() {
    assert_eq!(
        violations_without("rollouts/u/members/m"),
        ["assignments/m/r: rollout u has no record for this cluster"]
    );
    assert_eq!(
        violations_without("assignments/m/r"),
        [
            "rollouts/u/members/m: the cluster is in phase Applying { since: Timestamp(1) } but has no assignment",
            "reports/m/r: orphaned: no matching assignment",
        ]
    );
    assert_eq!(
        violations_with("assignments/m/r", "/member", json!("n")),
        ["assignments/m/r: the value names cluster 'n' and rollout 'r'"]
    );
}

#[test]
fn rule_07_apply_assignment_requires_a_claim() {
    let claim = "claims/u";
    let unclaimed =
        "assignments/m/r: intent is Apply but the claim on Deployment.apps/shop/checkout is held by no rollout";
    assert_eq!(violations_without(claim), [unclaimed]);
    assert_eq!(violations_with(claim, "/uid", json!("v")).len(), 2, "the claim belongs to an unknown rollout");
    let rolling_back = |items: &mut Vec<(&'static str, Value)>| {
        items.retain(|(key, _)| *key != claim);
        items[0].1["intent"] = json!("Rollback");
    };
    assert_eq!(violations_after(rolling_back), [""; 0], "a rollback needs no claim");
}

#[test]
fn rule_41_no_epoch_exceeds_the_store_epoch() {
    assert_eq!(
        violations_with("assignments/m/r", "/fence/epoch", json!(6)),
        ["assignments/m/r: epoch 6 is greater than the store epoch Some(5)"]
    );
    assert_eq!(
        violations_with("reports/m/r", "/status/fence/generation", json!(21)),
        ["reports/m/r: fence 5/21 is greater than the highest issued fence 5/20"]
    );
    assert_eq!(violations_with("reports/m/r", "/status/fence", json!({"epoch": 4, "generation": 99})), [""; 0]);
    assert_eq!(violations_without("meta/epoch").len(), 2);
}

#[test]
fn decision_records_are_present_and_bounded() {
    let missing_record = "rollouts/u/header: the header counts 1 decisions but the last record is missing";
    assert_eq!(violations_without("decisions/u/000000000001"), [missing_record]);
    let uncounted_record = violations_with("rollouts/u/header", "/decisions", json!(0));
    assert_eq!(uncounted_record, ["decisions/u/000000000001: the header counts only 0 decisions"]);
    let violations = violations_after(|items| {
        let record = items[2].1.clone();
        items.push(("decisions/u/000000000400", record));
        items.iter_mut().find(|(key, _)| *key == "rollouts/u/header").unwrap().1["decisions"] = json!(400);
    });
    let untrimmed_record = "decisions/u/000000000001: older than the last 250 decisions and will never be removed";
    assert_eq!(violations, [untrimmed_record]);
}

#[test]
fn store_is_consistent_at_each_step_of_rollout_removal() {
    let mut removed = vec!["assignments/", "claims/", "reports/", "rollouts/u/members/"];
    let violations_after_removing = |removed: &[&str]| {
        violations_after(|items| {
            items.retain(|(key, _)| !removed.iter().any(|prefix| key.starts_with(prefix)));
            for (_, header) in items.iter_mut().filter(|(key, _)| *key == "rollouts/u/header") {
                (header["deleting"], header["finalizerReleased"]) = (json!(true), json!(true));
            }
        })
    };
    // Same order as the leader's transactions.
    for prefix in ["decisions/u/", "samples/u/", "rollouts/u/payloads/", "rollouts/u/"] {
        removed.push(prefix);
        assert_eq!(violations_after_removing(&removed), [""; 0], "without {prefix}");
    }
    assert_eq!(violations_after_removing(&["decisions/u/"]).len(), 1, "a member record still exists");
}

#[test]
fn undecodable_value_is_reported() {
    let violations = violations_with("rollouts/u/plan", "/members", json!(7));
    assert!(violations[0].starts_with("rollouts/u/plan: failed to decode value: invalid type"), "{violations:?}");
}
