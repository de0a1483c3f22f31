//! The sentences about a run that has succeeded: its rollback window and its catch-ups.

use super::alerts::{NO_ALERT_FIRES, describe_doubt, describe_gap};
use super::hold::describe_hold;
use super::report::describe_failure;
use super::series::{describe_latest, describe_series};
use crate::analysis::assess::catch_up::CatchUpHold;
use crate::analysis::assess::failure::Failure;
use crate::analysis::assess::window::{OnlyReported, WindowProblem, WindowResult};
use crate::analysis::series::state::Series;

pub(crate) fn describe_window_problem(problem: &WindowProblem<'_>) -> String {
    match problem {
        WindowProblem::CrashLoop(crash) => crash.clone(),
        // The location of a series already names the window.
        WindowProblem::Failure(alerts @ Failure::Alerts(_)) => {
            format!("{} during the rollback window", describe_failure(alerts))
        }
        WindowProblem::Failure(failure) => describe_failure(failure),
        WindowProblem::Hold(hold) => describe_hold(hold),
    }
}

pub(crate) fn describe_only_reported(reason: OnlyReported) -> &'static str {
    match reason {
        OnlyReported::ManualMode => "rollback.mode is Manual",
        OnlyReported::WouldUninstall => "a rollback would uninstall the first revision of the manifests",
        OnlyReported::EarlierStage => "only an earlier stage fails",
        OnlyReported::MayHaveOtherCause => "the revision may not be the cause",
    }
}

pub(crate) fn describe_window_result(result: &WindowResult<'_>) -> String {
    match result {
        WindowResult::NotMeasured => {
            "nothing is measured during the rollback window: it needs an analysis or a default metric \
             source, and a reachable cluster with pods"
                .to_owned()
        }
        WindowResult::NoAlertFires => NO_ALERT_FIRES.to_owned(),
        WindowResult::Alerts(doubt) => describe_doubt(doubt),
        WindowResult::Series(series) => describe_series(series),
        WindowResult::Failed(problem) => describe_window_problem(problem),
    }
}

/// Describes a catch-up that needs more measurements, such as those of this series.
pub(crate) fn describe_pending_catch_up(series: Option<&Series<'_>>) -> String {
    series.map_or_else(|| "no failure so far".to_owned(), describe_series)
}

pub(crate) fn describe_catch_up_hold(hold: &CatchUpHold<'_>) -> String {
    match hold {
        CatchUpHold::Failed(failure) => describe_failure(failure),
        CatchUpHold::Finding(series) => describe_latest(series),
        CatchUpHold::Overdue(series) => describe_series(series),
        CatchUpHold::AlertGap(gap) => describe_gap(gap).text_with_remedy(),
    }
}
