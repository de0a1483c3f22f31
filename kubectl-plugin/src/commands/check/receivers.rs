//! Judges whether holds and tests reach anyone. No I/O.

use crds::{HoldCoverage, TestDelivery};

use super::findings::{Finding, Verdict};
use crate::output::format_names;

const CHECK: &str = "notifications";
const ADD_RECEIVER: &str = "Set alerts.alertmanagers in the rollout-hub chart, or add a receiver with the event OnHold and all namespaces of the rollout to notifications.receivers. See docs/guides/notifications.md.";

pub(super) fn judge_coverage(HoldCoverage { alertmanagers, receivers, uncovered }: &HoldCoverage) -> Finding {
    let message = if alertmanagers + receivers == 0 {
        "a hold would reach no receiver".to_owned()
    } else if uncovered.is_empty() {
        let counts = format!("Alertmanagers: {alertmanagers}, receivers: {receivers}");
        return Verdict::Passed
            .of(CHECK, format!("every rollout's holds are sent ({counts}). To test that, add --notify"));
    } else {
        format!("a hold of {} would reach no receiver", format_names(uncovered))
    };
    // The controller cannot tell whether a Prometheus has loaded the rules.
    Verdict::Warning
        .of(CHECK, format!("{message}, unless Prometheus evaluates the chart's alerting rules"))
        .with_fix(ADD_RECEIVER)
}

/// Returns a finding for each test. A test that went nowhere has failed.
pub(super) fn judge_deliveries(deliveries: &[TestDelivery], rollout: Option<&str>) -> Vec<Finding> {
    if deliveries.is_empty() {
        let subject = rollout.map(|name| format!(" of {name}")).unwrap_or_default();
        let message = format!("no test was sent, because a hold{subject} would reach no receiver");
        return vec![Verdict::Failed.of(CHECK, message).with_fix(ADD_RECEIVER)];
    }
    let judge = |TestDelivery { receiver, error }: &TestDelivery| match error {
        None => Verdict::Passed.of(CHECK, format!("{receiver} accepted the test")),
        Some(error) => Verdict::Failed
            .of(CHECK, format!("{receiver} did not accept the test: {error}"))
            .with_fix("Check its address and credentials, and that the controller's pods can reach it."),
    };
    deliveries.iter().map(judge).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hold_or_test_that_reaches_no_receiver_does_not_pass() {
        let judge =
            |receivers, uncovered| judge_coverage(&HoldCoverage { alertmanagers: 0, receivers, uncovered }).verdict;
        assert_eq!(judge(0, Vec::new()), Verdict::Warning, "also before the first rollout");
        assert_eq!(judge(1, vec!["pay".to_owned()]), Verdict::Warning);
        assert_eq!(judge(1, Vec::new()), Verdict::Passed);
        assert_eq!(judge_deliveries(&[], None)[0].verdict, Verdict::Failed);
    }
}
