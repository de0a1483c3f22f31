//! One line for each stored fact, for logs.

use crds::Verdict;

use super::reading::describe_old_data;
use crate::common::format;
use crate::gate::{Fact, LiveImages, PreflightOutcome};

/// Formats a fact as "success-rate on staging: Pass 100%, minimum 99.5%, 998 requests".
pub fn describe_fact(fact: &Fact) -> String {
    let (verdict, detail) = match fact {
        Fact::Series(_, sample) => (sample.verdict, sample.detail.clone()),
        Fact::Preflight(_, result) => (to_verdict(result.outcome), result.detail.clone()),
        Fact::DataEnd(_, data) => (Verdict::Inconclusive, describe_old_data(data.lag())),
        Fact::Images(_, LiveImages { images }) => {
            (Verdict::Pass, images.as_ref().map(format::images).unwrap_or_default())
        }
    };
    format!("{}: {} {detail}", fact.key(), verdict.as_str())
}

fn to_verdict(outcome: PreflightOutcome) -> Verdict {
    match outcome {
        PreflightOutcome::Passed => Verdict::Pass,
        PreflightOutcome::NoSeries => Verdict::NoData,
        PreflightOutcome::Unreachable => Verdict::Inconclusive,
        PreflightOutcome::Rejected => Verdict::Fail,
    }
}
