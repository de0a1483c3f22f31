//! Describes how each wait has ended: in a sentence when it happens, and in the closing table.

use std::process::ExitCode;

use super::arguments::WaitLimits;
use super::{Target, WaitResult};
use crate::commands::action::EXIT_TIMEOUT;
use crate::output::{align_columns, sanitize_line};

pub(super) const EXIT_FAILED: u8 = 1;
/// Exit code when another revision replaced the awaited one. Code 2 is an error.
const EXIT_SUPERSEDED: u8 = 4;
/// Exit code when the revision needs a user.
pub(super) const EXIT_HELD: u8 = 5;

/// How the wait for one rollout has ended.
pub(super) struct WaitReport {
    pub name: String,
    pub code: u8,
    revision: String,
    /// A few words for the table.
    result: String,
    /// The waiting reason behind the result, if any.
    reason: String,
    /// What a success does not cover.
    unmeasured: String,
    message: String,
}

impl WaitReport {
    /// Returns the outcome of a rollout that is left in progress, because another one has failed or needs a user.
    pub(super) fn abandoned(name: String, revision: String) -> Self {
        let result = "Unfinished".to_owned();
        Self {
            name,
            code: EXIT_HELD,
            revision,
            result,
            reason: String::new(),
            unmeasured: String::new(),
            message: String::new(),
        }
    }

    pub(super) fn print(&self) {
        let message = sanitize_line(&self.message);
        if self.code == 0 { println!("{}: {message}", self.name) } else { eprintln!("error: {message}") }
    }
}

pub(super) fn describe_outcome(name: &str, target: &Target<'_>, result: WaitResult, limits: &WaitLimits) -> WaitReport {
    let revision = target.label.as_deref().or(target.requested).unwrap_or_default().to_owned();
    let subject = format!("revision {revision}");
    let stage = target.stage.unwrap_or_default();
    let hold = target.hold.as_ref().filter(|_| result == WaitResult::Unfinished);
    let waiting =
        hold.or(target.waiting.as_ref()).filter(|_| matches!(result, WaitResult::Failed | WaitResult::Unfinished));
    let cause = waiting.map(|waiting| format!(" ({}): {}", waiting.reason, waiting.message_with_steps()));
    let cause = cause.unwrap_or_else(|| {
        format!(". For details, run: {}", crds::command!("kubectl clusterrollout explain {name}", name))
    });
    let failed = |message: String| (EXIT_FAILED, "Failed".to_owned(), message);
    let (code, summary, message) = match result {
        WaitResult::Succeeded if stage.is_empty() => {
            let suffix = if target.is_unmeasured { " (not measured)" } else { "" };
            let deferred = target.waiting.as_ref().filter(|waiting| waiting.reason == crds::Reason::Deferred);
            let deferred = deferred.map(|waiting| format!(". {}", waiting.message)).unwrap_or_default();
            (0, format!("Succeeded{suffix}"), format!("{subject} succeeded{suffix}{deferred}"))
        }
        WaitResult::Succeeded => (0, format!("Passed stage {stage}"), format!("{subject} passed stage {stage}")),
        WaitResult::Unfinished if hold.is_some() && !limits.wait_on_hold => {
            (EXIT_HELD, "Needs a user".to_owned(), format!("{subject} of rollout {name} needs a user{cause}"))
        }
        WaitResult::Unfinished => {
            let message = format!("timed out waiting for rollout {name}, which is still in progress{cause}");
            (EXIT_TIMEOUT, "Timed out".to_owned(), message)
        }
        WaitResult::Superseded => {
            let message = format!("{subject} was superseded, or has not been applied to rollout {name}");
            (EXIT_SUPERSEDED, "Superseded".to_owned(), message)
        }
        WaitResult::Failed => failed(format!("rollout {name} failed{cause}")),
        WaitResult::Deleted => failed(format!("rollout {name} was deleted")),
        WaitResult::Quarantined => failed(format!("{subject} of rollout {name} was rolled back and is quarantined")),
        WaitResult::StageUnknown => failed(format!("rollout {name} has no stage \"{stage}\"")),
        WaitResult::StageSkipped => {
            failed(format!("stage {stage} of rollout {name} was skipped because it had no clusters"))
        }
        WaitResult::StageUnconfirmed => failed(format!(
            "{subject} succeeded, but the status does not show that stage {stage} ran. To find the run, use: {}",
            crds::command!("kubectl clusterrollout history {name}", name)
        )),
    };
    let reason = waiting.map(|waiting| waiting.reason.to_string()).unwrap_or_default();
    let unmeasured = if code == 0 { target.unmeasured.join("; ") } else { String::new() };
    WaitReport { name: name.to_owned(), code, revision, result: summary, reason, unmeasured, message }
}

/// Prints the closing table, and returns the exit code.
pub(super) fn print_table(outcomes: &[WaitReport]) -> ExitCode {
    let code = select_code(outcomes);
    if code == EXIT_HELD {
        eprintln!("To keep waiting while a revision needs a user, add --wait-on-hold.");
    }
    print!("\n{}", format_table(outcomes));
    ExitCode::from(code)
}

fn select_code(outcomes: &[WaitReport]) -> u8 {
    let most_severe_first = [EXIT_FAILED, EXIT_TIMEOUT, EXIT_HELD, EXIT_SUPERSEDED];
    most_severe_first.into_iter().find(|code| outcomes.iter().any(|outcome| outcome.code == *code)).unwrap_or(0)
}

fn format_table(outcomes: &[WaitReport]) -> String {
    let rows = outcomes
        .iter()
        .map(|one| [&one.name, &one.revision, &one.result, &one.reason, &one.unmeasured].map(String::clone));
    let mut lines = vec![["NAME", "REVISION", "RESULT", "REASON", "NOT MEASURED"].map(str::to_owned)];
    lines.extend(rows);
    lines[1..].sort();
    align_columns(&lines, &["REVISION", "REASON", "NOT MEASURED"])
}

#[cfg(test)]
mod tests {
    use crds::{Reason, Seconds, WaitingOnStatus};

    use super::*;

    fn outcome(name: &str, result: WaitResult, reason: Reason) -> WaitReport {
        let waiting = Some(WaitingOnStatus::new(reason, "the evidence".to_owned()));
        let hold = waiting.clone().filter(|waiting| waiting.reason.needs_user());
        let target = Target { label: Some("v2".to_owned()), hold, waiting, ..Target::default() };
        describe_outcome(name, &target, result, &WaitLimits { stage: None, timeout: Seconds(0), wait_on_hold: false })
    }

    #[test]
    fn table_has_every_rollout_and_the_worst_result_is_the_exit_code() {
        let outcomes = [
            outcome("web", WaitResult::Succeeded, Reason::Deferred),
            outcome("cart", WaitResult::Unfinished, Reason::Approval),
            outcome("pay", WaitResult::Unfinished, Reason::Soak),
            outcome("auth", WaitResult::Failed, Reason::Quarantined),
            WaitReport::abandoned("ui".to_owned(), "v3".to_owned()),
        ];
        assert_eq!(
            format_table(&outcomes),
            "NAME   REVISION   RESULT         REASON\n\
             auth   v2         Failed         Quarantined\n\
             cart   v2         Needs a user   Approval\n\
             pay    v2         Timed out      Soak\n\
             ui     v3         Unfinished     -\n\
             web    v2         Succeeded      -\n"
        );
        assert_eq!([1, 2, 3, 5].map(|count| select_code(&outcomes[..count])), [0, 5, 3, 1]);
        assert_eq!(outcomes[0].message, "revision v2 succeeded. the evidence");
        assert_eq!(outcomes[3].message, "rollout auth failed (Quarantined): the evidence");
    }

    #[test]
    fn last_line_says_what_was_not_measured() {
        let unmeasured = vec!["requests to Deployment shop/worker".to_owned(), "alerts".to_owned()];
        let target = Target { label: Some("v2".to_owned()), unmeasured, ..Target::default() };
        let limits = WaitLimits { stage: None, timeout: Seconds(0), wait_on_hold: false };
        assert_eq!(
            format_table(&[describe_outcome("worker", &target, WaitResult::Succeeded, &limits)]),
            "NAME     REVISION   RESULT      NOT MEASURED\n\
             worker   v2         Succeeded   requests to Deployment shop/worker; alerts\n"
        );
    }
}
