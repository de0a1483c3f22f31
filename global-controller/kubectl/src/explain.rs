//! The explanation of what a rollout waits for and what can be done, in words: a pure function of the object.

use std::fmt::Write as _;

use crds::{ClusterScopeRollout, ClusterScopeRolloutStatus, Phase};
use kube::ResourceExt as _;

/// Reasons for waiting in which a retry helps. `RollbackIncomplete` is none: a retry would bring what members could not
/// leave to the others again.
const RETRIABLE: [&str; 7] =
    ["Quarantined", "TooManyFailed", "CatchUpHeld", "DeadlinePassed", "MemberFailed", "GateFailed", "OwnedByGit"];
/// Members of the status that are listed.
const MAX_MEMBERS: usize = 10;

/// The explanation, several lines.
pub(crate) fn text(rollout: &ClusterScopeRollout) -> String {
    let name = rollout.name_any();
    let unknown = ClusterScopeRolloutStatus::default();
    let status = rollout.status.as_ref().unwrap_or(&unknown);
    let mut text = format!("{name}: {}\n", standing(status));
    let mut line = |title: &str, words: &str| {
        // Writing to a String cannot fail.
        let _ = writeln!(text, "{title:<10} {words}");
    };
    if Some(status.observed_generation) != rollout.metadata.generation {
        line("note", "the controller has not looked at the latest change of the specification yet");
    }
    match &status.waiting_on {
        Some(waiting) => line("waits for", &format!("{}: {}", waiting.reason, waiting.message)),
        None if status.phase == Some(Phase::Succeeded) => line("waits for", "nothing: it is done"),
        None => {}
    }
    if let Some(gate) = &status.gate {
        line("gate", &gate.message);
    }
    for member in status.clusters.iter().take(MAX_MEMBERS) {
        line("member", &format!("{}: {}: {}", member.name, member.state, member.message));
    }
    let more = status.clusters.len().saturating_sub(MAX_MEMBERS);
    if more > 0 {
        line("", &format!("and {more} more: see kubectl describe csro {name}"));
    }
    for (what, command) in possible(rollout, status) {
        line("to", &format!("{what}: {command}"));
    }
    if let Some(uid) = rollout.metadata.uid.as_ref().filter(|_| status.run > 0) {
        line("trace", &crds::trace_id(uid, status.run));
    }
    text
}

fn standing(status: &ClusterScopeRolloutStatus) -> String {
    let phase = status.phase.map_or("not looked at yet", Phase::as_str);
    if status.run == 0 {
        return format!("{phase}, no run has started");
    }
    let counts = &status.counts;
    let partial = if counts.partial == 0 { String::new() } else { format!(", {} of them partial", counts.partial) };
    format!(
        "{phase}, run {}, step {} ({}%), {} of {} members healthy{partial}",
        status.run, status.step_summary, status.weight, counts.healthy, counts.total
    )
}

/// The things that a person may do now, each with its command.
fn possible(rollout: &ClusterScopeRollout, status: &ClusterScopeRolloutStatus) -> Vec<(&'static str, String)> {
    let name = rollout.name_any();
    let retry = || format!("kubectl clusterrollout retry {name} --why REASON");
    let waits = |reason: &str| status.waiting_on.as_ref().is_some_and(|waiting| waiting.reason == reason);
    let under_way = matches!(
        status.phase,
        Some(Phase::Progressing | Phase::Verifying | Phase::Paused | Phase::Holding) if status.run > 0
    );
    let failed = status.phase == Some(Phase::Succeeded) && status.counts.failed > 0;
    let mut possible = Vec::new();
    if waits("Approval") {
        possible.push(("let the step go on", format!("kubectl clusterrollout approve {name} --step {}", status.step)));
    }
    if RETRIABLE.iter().any(|reason| waits(reason)) || failed {
        possible.push(("try the same again, once the cause is repaired", retry()));
    }
    if waits("HubRewound") {
        possible.push(("take the hub as it is", format!("kubectl clusterrollout accept-hub {name} --why REASON")));
        return possible;
    }
    if waits("StoreRebuilt") {
        possible.push(("go on where it was", format!("kubectl clusterrollout resume {name} --why REASON")));
        possible.push(("go on from its first step", retry()));
    }
    if rollout.spec.paused {
        possible.push(("go on", format!("kubectl clusterrollout resume {name}")));
    } else if under_way {
        possible.push(("stop for a while", format!("kubectl clusterrollout pause {name}")));
    }
    if under_way {
        let untouched = status.counts.assigned == 0 && status.counts.returned == 0;
        let what = if untouched { "give it up: nobody was told to change yet" } else { "take the whole fleet back" };
        possible.push((what, format!("kubectl clusterrollout abort {name} --why REASON")));
    }
    possible
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn explained(phase: &str, reason: &str, paused: bool) -> String {
        let object = json!({
            "apiVersion": "rollout.example.com/v1alpha1",
            "kind": "ClusterScopeRollout",
            "metadata": {"name": "checkout", "generation": 3},
            "spec": {"targetClusters": ["east"], "paused": paused,
                     "rolloutStrategy": {"canary": {"steps": [{"setWeight": 10, "approval": "Required"}]}}},
            "status": {"observedGeneration": 3, "phase": phase, "run": 2, "step": 1, "stepSummary": "1/2", "weight": 10,
                       "counts": {"assigned": 1, "healthy": 1, "total": 4}, "waitingOn": {"reason": reason, "message": "why, in words"}},
        });
        text(&serde_json::from_value(object).unwrap())
    }

    #[test]
    fn a_step_that_waits_for_approval_can_be_approved_paused_and_aborted() {
        assert_eq!(
            explained("Holding", "Approval", false),
            "checkout: Holding, run 2, step 1/2 (10%), 1 of 4 members healthy\n\
             waits for  Approval: why, in words\n\
             to         let the step go on: kubectl clusterrollout approve checkout --step 1\n\
             to         stop for a while: kubectl clusterrollout pause checkout\n\
             to         take the whole fleet back: kubectl clusterrollout abort checkout --why REASON\n"
        );
    }

    #[test]
    fn semantics_18_members_that_are_partial_are_counted() {
        let counts = crds::Counts { healthy: 3, partial: 2, total: 4, ..crds::Counts::default() };
        let status = ClusterScopeRolloutStatus {
            phase: Some(Phase::Succeeded),
            run: 2,
            counts,
            ..ClusterScopeRolloutStatus::default()
        };
        assert!(standing(&status).ends_with("3 of 4 members healthy, 2 of them partial"), "{}", standing(&status));
    }

    #[test]
    fn what_was_rolled_back_can_be_retried_and_nothing_else() {
        assert_eq!(
            explained("RolledBack", "Quarantined", false),
            "checkout: RolledBack, run 2, step 1/2 (10%), 1 of 4 members healthy\n\
             waits for  Quarantined: why, in words\n\
             to         try the same again, once the cause is repaired: kubectl clusterrollout retry checkout --why REASON\n"
        );
    }

    #[test]
    fn where_members_could_not_be_taken_back_nothing_offers_to_roll_the_same_out_again() {
        let text = explained("Failed", "RollbackIncomplete", false);
        assert!(text.contains("waits for  RollbackIncomplete: why, in words"), "{text}");
        assert!(!text.contains("kubectl"), "{text}");
    }

    #[test]
    fn a_gate_that_failed_under_mode_manual_can_be_retried_or_the_run_aborted() {
        let text = explained("Holding", "GateFailed", false);
        for command in ["retry checkout --why REASON", "abort checkout --why REASON"] {
            assert!(text.contains(command), "no {command} in {text}");
        }
    }

    #[test]
    fn what_is_paused_can_be_resumed() {
        let text = explained("Paused", "Paused", true);
        assert!(text.contains("go on: kubectl clusterrollout resume checkout"), "{text}");
        assert!(!text.contains("pause checkout"), "{text}");
    }
}
