//! Reads the state of a Job or a web check (rule 67).

use crds::{Check, Diagnosis, QueryResult, Verdict};

use super::reading::{CheckReading, Reading, Unusable};
use crate::gate::CheckProgress;
use crate::gate::evidence::check::CheckPhase;

/// The maximum length of the evidence of a check, which can include the command that shows the logs.
pub(crate) const MAX_CHECK_DETAIL_CHARS: usize = 400;

/// Reads the result of a check, given the `last` known problem of its pod.
pub(super) fn read_check(result: Option<&QueryResult>, last: Option<&Diagnosis>) -> Reading {
    let (verdict, text) = match result {
        Some(QueryResult::Finished(verdict, text)) => (*verdict, text),
        Some(QueryResult::Diagnosed(found)) => (found.verdict.unwrap_or(Verdict::Inconclusive), &found.message),
        Some(QueryResult::Running(text) | QueryResult::Failed(text) | QueryResult::Unavailable(text)) => {
            (Verdict::Inconclusive, text)
        }
        Some(QueryResult::Values(_) | QueryResult::Labels(_)) | None => return Reading::Unusable(Unusable::NoResult),
    };
    // A Job deletes its pods at its deadline, so the final result no longer says why they did not start.
    let is_unexplained = matches!(result, Some(QueryResult::Finished(Verdict::Inconclusive | Verdict::NoData, _)));
    let last_cause = last.filter(|_| is_unexplained).map(|last| last.message.clone());
    Reading::Check(CheckReading { verdict, text: text.clone(), last_cause })
}

/// Returns the state of a check after a call. It keeps the `last` known problem unless the check has recovered.
pub(super) fn track_check(call: &Check, result: Option<&QueryResult>, last: Option<&Diagnosis>) -> CheckProgress {
    let diagnosis = match result {
        Some(QueryResult::Diagnosed(found)) => Some(Diagnosis {
            verdict: found.verdict,
            message: crds::shorten_message(&found.message, MAX_CHECK_DETAIL_CHARS),
            evidence: found.evidence.clone().filter(|evidence| evidence.is_within_limit()),
        }),
        Some(QueryResult::Running(_) | QueryResult::Finished(Verdict::Pass | Verdict::Fail, _)) => None,
        _ => last.cloned(),
    };
    let handle = Check { spec: call.spec.to_handle(), ..call.clone() };
    CheckProgress { handle, phase: CheckPhase::after(call.operation, result), diagnosis }
}
