//! Formats 1 and 2 stored every fact of a gate in the record of a series' sample. Its key tells what it really is.

use serde_json::{Map, Value, json};

/// A field that every sample has.
pub(super) const SAMPLE_MARKER: &str = r#""verdict":""#;

/// Returns the fields of a record if it has the form of a sample. A current one may have the marker only in a nested object.
fn as_sample(record: &mut Value) -> Option<&mut Map<String, Value>> {
    record.as_object_mut().filter(|fields| fields.get("verdict").is_some_and(Value::is_string))
}

pub(super) fn convert_preflight(record: &mut Value) {
    let Some(fields) = as_sample(record) else { return };
    let outcome = match fields.remove("verdict").as_ref().and_then(Value::as_str) {
        Some("Pass") => "Passed",
        Some("NoData") => "NoSeries",
        Some("Fail") => "Rejected",
        _ => "Unreachable",
    };
    fields.insert("outcome".to_owned(), json!(outcome));
    // Only consecutive preflights with one verdict were counted, so one of these is the number of attempts.
    let counts = ["passed", "failed", "unknown"].map(|count| fields.remove(count).as_ref().and_then(Value::as_u64));
    fields.insert("attempts".to_owned(), json!(counts.into_iter().flatten().max().unwrap_or(1)));
    for (old, new) in [("totalIsEmpty", "lacksSeries"), ("preflightHash", "hash")] {
        if let Some(value) = fields.remove(old) {
            fields.insert(new.to_owned(), value);
        }
    }
    // These never had a value in a preflight.
    fields.retain(|name, _| !["undecided", "history"].contains(&name.as_str()));
}

pub(super) fn convert_data_end(record: &mut Value) {
    let Some(sample) = as_sample(record) else { return };
    let lag_seconds = sample.remove("lagSeconds").unwrap_or(json!(0));
    // Only the sample of data that was too old had a history.
    let stand_in = sample.contains_key("history").then_some(&sample);
    *record = json!({"at": sample.get("at"), "lagSeconds": lag_seconds, "standIn": stand_in});
}

pub(super) fn convert_images(record: &mut Value) {
    let Some(sample) = as_sample(record).filter(|fields| fields.contains_key("gate")) else { return };
    let text = sample.get("detail").and_then(Value::as_str).unwrap_or_default();
    *record = json!({"images": serde_json::from_str::<Value>(text).ok()});
}

#[cfg(test)]
mod tests {
    use rollout_core::{Fact, PreflightOutcome};

    use super::*;
    use crate::common::keys::Key;
    use crate::common::records::parse_fact;

    /// Reads a sample of format 2 with these fields, and checks that its current form is read as the same fact.
    fn read(name: &str, fields: Value) -> Fact {
        let mut sample = json!({
            "gate": {"run": 1, "step": 0, "startedAt": 0}, "revision": "7a", "at": 9000, "verdict": "Pass", "detail": "",
            "passed": 0, "failed": 0, "unknown": 0, "undecided": 0,
        });
        sample.as_object_mut().unwrap().extend(serde_json::from_value::<Map<String, Value>>(fields).unwrap());
        let key = format!("samples/u/{name}/m1");
        let Some(Key::Fact { key: fact_key, .. }) = Key::parse(&key) else { panic!("{key} is no fact") };
        let fact = parse_fact(&key, &fact_key, sample.to_string().as_bytes()).unwrap();
        assert_eq!(parse_fact(&key, &fact_key, json!(fact).to_string().as_bytes()).unwrap(), fact);
        fact
    }

    #[test]
    fn preflight_keeps_its_outcome_attempts_hash_and_baselines() {
        let baselines = json!({"success-rate:Deployment:shop:web": {"fault": "at 97%"}});
        for (verdict, count, outcome) in [
            ("Pass", "passed", PreflightOutcome::Passed),
            ("NoData", "unknown", PreflightOutcome::NoSeries),
            ("Inconclusive", "unknown", PreflightOutcome::Unreachable),
            ("Fail", "failed", PreflightOutcome::Rejected),
        ] {
            for name in ["_preflight", "_baselines:(unchanged-1)"] {
                let fields = json!({"verdict": verdict, count: 3, "totalIsEmpty": true, "preflightHash": "ab", "baselines": baselines});
                let Fact::Preflight(_, result) = read(name, fields) else { panic!("{name} is no preflight") };
                assert_eq!((result.outcome, result.attempts, result.lacks_series), (outcome, 3, true));
                assert_eq!(result.hash.as_deref(), Some("ab"));
                assert_eq!(json!(result.baselines)["success-rate:Deployment:shop:web"]["fault"], "at 97%");
            }
        }
    }

    #[test]
    fn only_data_that_is_too_old_stands_in_for_its_series() {
        let Fact::DataEnd(_, late) = read("_data:success-rate", json!({"lagSeconds": 45})) else {
            panic!("no data end")
        };
        assert_eq!((late.at.as_secs(), late.lag_seconds, late.stand_in), (9, 45, None));
        let mut history = json!(rollout_core::SeriesHistory::default());
        history["finding"] = json!("NoData");
        let fields = json!({"lagSeconds": 301, "verdict": "Inconclusive", "detail": "5m1s old", "history": history});
        let Fact::DataEnd(_, old) = read("_data:success-rate", fields) else { panic!("no data end") };
        let stand_in = json!(old.stand_in);
        assert_eq!((&stand_in["detail"], &stand_in["history"]["finding"]), (&json!("5m1s old"), &json!("NoData")));
    }

    #[test]
    fn images_leave_the_message() {
        // A container may have the name of a sample's field.
        for images in [json!({"app": "shop:v1", "verdict": "judge:v1"}), Value::Null] {
            let fact = read("_images", json!({"detail": images.to_string()}));
            assert_eq!(json!(fact), json!({"images": images}));
        }
    }
}
