//! Converts the records of earlier formats when they are read. The store keeps a record as it is until its next write.
//!
//! A store has records of several formats, and during an upgrade its replicas write different ones. A migration therefore
//! recognizes an old record by its content, and leaves a current one unchanged. A field that is new with a default, or that
//! was removed without changing the meaning of the others, needs none.
//!
//! A required field of the header or the plan keeps its name. During a rolling upgrade, a replica of format 2 skips a record
//! that it cannot read, and would go on with an outdated one.

mod facts;

use std::borrow::Cow;

use rollout_core::FactKey;
use serde_json::{Value, json};

use crate::common::keys::{self, Key};

struct Migration {
    applies_to: fn(&Key<'_>) -> bool,
    /// Text that every record in need of the migration contains. It saves parsing the others twice.
    marker: &'static str,
    apply: fn(&mut Value),
}

/// The migrations, oldest format first.
const MIGRATIONS: [Migration; 7] = [
    Migration {
        applies_to: |key| matches!(key, Key::Header { .. } | Key::Plan { .. }),
        marker: r#""maxDrop":""#,
        apply: remove_comparisons,
    },
    Migration {
        applies_to: |key| matches!(key, Key::Fact { key: FactKey::Series(_), .. }),
        marker: r#""isBelowMinimum":true"#,
        apply: set_suspect_finding,
    },
    Migration {
        applies_to: |key| matches!(key, Key::Fact { key: FactKey::Preflight(_), .. }),
        marker: facts::SAMPLE_MARKER,
        apply: facts::convert_preflight,
    },
    Migration {
        applies_to: |key| matches!(key, Key::Fact { key: FactKey::DataEnd(_), .. }),
        marker: facts::SAMPLE_MARKER,
        apply: facts::convert_data_end,
    },
    Migration {
        applies_to: |key| matches!(key, Key::Fact { key: FactKey::Images(_), .. }),
        marker: facts::SAMPLE_MARKER,
        apply: facts::convert_images,
    },
    Migration {
        applies_to: |key| matches!(key, Key::Header { .. } | Key::Plan { .. }),
        marker: r#""survey":""#,
        apply: rename_no_op_check,
    },
    Migration {
        applies_to: |key| matches!(key, Key::Member { .. }),
        marker: r#""awaitsPodDeletion":true"#,
        apply: |member| rename_field(member, "awaitsPodDeletion", "isDeadlineSuspended"),
    },
];

/// The key prefixes of records that only earlier formats have. Nothing reads them, and a new leader deletes them.
pub(crate) const OBSOLETE_PREFIXES: [&str; 1] = [keys::OBSOLETE_ALERTS];

/// Returns the JSON of a record in the current format. Invalid JSON is returned unchanged, so that parsing it fails.
pub(crate) fn migrate<'a>(key: &str, json: &'a str) -> Cow<'a, str> {
    let mut json = Cow::Borrowed(json);
    for Migration { applies_to, marker, apply } in MIGRATIONS {
        if json.contains(marker)
            && Key::parse(key).as_ref().is_some_and(applies_to)
            && let Ok(mut record) = serde_json::from_str(&json)
        {
            apply(&mut record);
            json = Cow::Owned(record.to_string());
        }
    }
    json
}

/// Format 1 could compare the success rate with a control group. A run keeps the success rate that this implied.
fn remove_comparisons(record: &mut Value) {
    record.get_mut("run").into_iter().for_each(remove_comparison_from_run);
    items(record, "/earlier").for_each(remove_comparison_from_run);
}

fn remove_comparison_from_run(run: &mut Value) {
    run.pointer_mut("/pipeline/analysis").into_iter().for_each(remove_comparison_from_analysis);
    for stage in items(run, "/pipeline/stages") {
        stage.get_mut("analysis").into_iter().for_each(remove_comparison_from_analysis);
    }
    if let Some(Value::Array(metrics)) = run.pointer_mut("/gating/gate/metrics") {
        metrics.retain(|metric| metric["rule"]["kind"] != "drop");
    }
}

fn remove_comparison_from_analysis(analysis: &mut Value) {
    let Value::Object(fields) = analysis else { return };
    let has_comparison = fields.remove("maxDrop").is_some_and(|limit| !limit.is_null());
    if has_comparison && fields.get("successRate").is_none_or(Value::is_null) {
        fields.insert("successRate".to_owned(), json!({}));
    }
    if let Some(Value::Object(templates)) = fields.get_mut("templates") {
        templates.values_mut().for_each(remove_comparison_from_analysis);
    }
}

/// Format 1 had a flag for a success rate that is too low, but has not failed yet.
fn set_suspect_finding(sample: &mut Value) {
    if let Some(Value::Object(history)) = sample.get_mut("history")
        && history.remove("isBelowMinimum") == Some(Value::Bool(true))
    {
        history.insert("finding".to_owned(), json!("Suspect"));
    }
}

/// Formats 1 and 2 had another name for a run's check whether it changes anything.
fn rename_no_op_check(record: &mut Value) {
    let rename = |run: &mut Value| rename_field(run, "survey", "noOpCheck");
    record.get_mut("run").into_iter().for_each(rename);
    items(record, "/earlier").for_each(rename);
}

/// Renames a field of this object only. Nested objects can have keys that users have chosen.
fn rename_field(object: &mut Value, from: &str, to: &str) {
    if let Value::Object(fields) = object
        && let Some(value) = fields.remove(from)
    {
        fields.insert(to.to_owned(), value);
    }
}

/// Returns the items of the list at a JSON pointer, if there is one.
fn items<'a>(value: &'a mut Value, pointer: &str) -> impl Iterator<Item = &'a mut Value> + use<'a> {
    value.pointer_mut(pointer).and_then(Value::as_array_mut).into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use rollout_core::{Analysis, MemberRecord, RateRule, Run};

    use super::*;
    use crate::common::records::{HeaderRecord, PlanRecord, parse};
    use crate::testing::objects::pipeline_state;

    /// Returns the header of a run in format 1, with a comparison in its analysis, a template, its stage and its gate.
    fn header_with_comparisons() -> Value {
        let mut header = json!(HeaderRecord::of(&pipeline_state(&[json!({})])));
        let mut analysis = json!(Analysis::default());
        analysis["maxDrop"] = json!("0.3%");
        analysis["templates"] = json!({"shared": analysis});
        let run = &mut header["run"];
        run["pipeline"]["analysis"] = analysis.clone();
        analysis["successRate"] = json!({"minRequests": 7});
        run["pipeline"]["stages"][0]["analysis"] = analysis.clone();
        let metric = |name: &str, kind: &str| {
            let rule =
                json!({"kind": kind, "good": "a", "total": "b", "minimum": "99%", "minRequests": 1, "maxDrop": "0.3%"});
            json!({"name": name, "rule": rule, "source": {}, "schedule": analysis["schedule"]})
        };
        let metrics = [metric("success-rate", "successRate"), metric("success-rate-drop", "drop")];
        run["gating"]["gate"] = json!({"metrics": metrics, "maxPauseSeconds": 0});
        header
    }

    fn assert_measures_success_rate(run: &Run) {
        let analyses = run.pipeline.analyses();
        let rules: Vec<_> = analyses.map(|(_, analysis)| analysis.success_rate.clone().unwrap()).collect();
        let own = RateRule { min_requests: Some(7), ..RateRule::default() };
        assert_eq!(rules, [RateRule::default(), RateRule::default(), own, RateRule::default()]);
        let metrics = &run.gating.gate.as_ref().unwrap().metrics;
        assert_eq!(metrics.iter().map(|metric| metric.name.as_str()).collect::<Vec<_>>(), ["success-rate"]);
    }

    #[test]
    fn runs_with_a_comparison_keep_their_success_rate() {
        let header = header_with_comparisons();
        let record: HeaderRecord = parse(&keys::header("u"), header.to_string().as_bytes()).unwrap();
        assert_measures_success_rate(&record.run.unwrap());
        let plan = json!({"members": [], "earlier": [header["run"]]});
        let record: PlanRecord = parse(&keys::plan("u"), plan.to_string().as_bytes()).unwrap();
        assert_measures_success_rate(&record.earlier[0]);
    }

    #[test]
    fn sample_below_the_minimum_stays_suspect() {
        let migrated = migrate("samples/u/success-rate/m", r#"{"history":{"isBelowMinimum":true}}"#);
        assert_eq!(migrated, r#"{"history":{"finding":"Suspect"}}"#);
    }

    #[test]
    fn runs_keep_their_no_op_check() {
        let mut header = json!(HeaderRecord::of(&pipeline_state(&[json!({})])));
        header["run"].as_object_mut().unwrap().remove("noOpCheck");
        header["run"]["survey"] = json!("AllMembers");
        let record: HeaderRecord = parse(&keys::header("u"), header.to_string().as_bytes()).unwrap();
        assert_eq!(json!(record)["run"]["noOpCheck"], "AllMembers");
        let plan = json!({"members": [], "earlier": [header["run"]]});
        let record: PlanRecord = parse(&keys::plan("u"), plan.to_string().as_bytes()).unwrap();
        assert_eq!(json!(record)["earlier"][0]["noOpCheck"], "AllMembers");
    }

    #[test]
    fn suspended_deadline_stays_suspended() {
        let mut member = json!(MemberRecord::default());
        member["awaitsPodDeletion"] = json!(true);
        let record: MemberRecord = parse(&keys::member("u", "m"), member.to_string().as_bytes()).unwrap();
        assert_eq!(record, MemberRecord { is_deadline_suspended: true, ..MemberRecord::default() });
    }

    #[test]
    fn user_content_with_the_name_of_a_renamed_field_is_unchanged() {
        let content = json!({"survey": "survey:v1", "awaitsPodDeletion": true});
        let run = json!({"payload": {"workload": {"images": content}}, "noOpCheck": "FirstMember"});
        for (key, record) in [
            (keys::header("u"), json!({"name": "survey", "run": run})),
            (keys::plan("u"), json!({"members": ["survey"], "earlier": [run]})),
            (keys::member("u", "survey"), json!({"restorePoint": content})),
            (keys::assignment("m", "survey"), content.clone()),
        ] {
            let migrated: Value = serde_json::from_str(&migrate(&key, &record.to_string())).unwrap();
            assert_eq!(migrated, record, "{key}");
        }
    }

    #[test]
    fn manifests_with_the_same_field_names_are_unchanged() {
        let payload = header_with_comparisons().to_string();
        assert_eq!(migrate("rollouts/u/payloads/7a", &payload), payload);
    }
}
