//! The sentences about members that have fallen behind their wave (rules 91 to 93).

use crds::Reason;

use crate::analysis::assess::delayed::{BaselineFault, DelayState, MemberDelay, Obstacle};
use crate::analysis::series::timing::HEALTHY_SECONDS;
use crate::common::{Timestamp, format};
use crate::gate::FactKey;

/// What a delayed member waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delay {
    /// Whether it waits because it is failing without the revision, which `resume` accepts.
    pub is_baseline_failing: bool,
    /// Whether it has failed with the revision.
    pub is_retry: bool,
    /// The state and its evidence, as a phrase that follows the name of the member.
    pub text: String,
    /// The earliest time at which the wait can end, if that is known.
    pub until: Option<Timestamp>,
    /// The time from which the wait is too long for a burst, and needs a user.
    pub hold_at: Option<Timestamp>,
}

impl Delay {
    /// Returns the machine-readable reason.
    pub fn reason(&self) -> Reason {
        match (self.is_baseline_failing, self.is_retry) {
            (true, _) => Reason::BaselineFailing,
            (false, true) => Reason::MemberRetry,
            (false, false) => Reason::Measurement,
        }
    }
}

pub(crate) fn describe_baseline_fault(fault: BaselineFault<'_>) -> String {
    match fault {
        BaselineFault::Found(series, text) => format!("{series} {text}"),
        BaselineFault::Unread => "no new evidence, because its queries fail".to_owned(),
    }
}

pub(crate) fn describe_delay(MemberDelay { state, is_retry, until, hold_at }: MemberDelay<'_>) -> Delay {
    let is_baseline_failing = matches!(state, DelayState::AwaitingBaseline { fault: Some(_), .. });
    let text = match state {
        DelayState::Policy => "has fallen behind its wave, and a policy delays its update".to_owned(),
        DelayState::RollingBack => "failed the analysis, and has not finished its rollback".to_owned(),
        DelayState::AwaitingBaseline { fault, is_accepted } if is_retry => describe_wait_for_retry(fault, is_accepted),
        DelayState::AwaitingBaseline { fault: Some(fault), .. } => {
            format!("is not updated, because it is already failing ({})", describe_baseline_fault(fault))
        }
        DelayState::AwaitingBaseline { .. } => {
            "was already failing, and is measured again before its update".to_owned()
        }
        DelayState::OwnPause(obstacle) => {
            let update = if is_retry { "gets its second update after a failed analysis" } else { "is updated late" };
            let cause = obstacle.map(|obstacle| format!(" ({})", describe_obstacle(&obstacle))).unwrap_or_default();
            format!("{update}, and has yet to pass a pause{cause}")
        }
    };
    Delay { is_baseline_failing, is_retry, text, until, hold_at }
}

fn describe_wait_for_retry(fault: Option<BaselineFault<'_>>, is_accepted: bool) -> String {
    let healthy_for = format::duration(HEALTHY_SECONDS);
    let next = if is_accepted {
        format!("it is updated again {healthy_for} after its rollback")
    } else {
        format!("it is updated again after {healthy_for} of meeting the minimum")
    };
    match fault.map(describe_baseline_fault) {
        Some(fault) => format!("was rolled back, and has been failing without the revision too ({fault}); {next}"),
        None => format!("failed the analysis and was rolled back; {next}"),
    }
}

fn describe_obstacle(obstacle: &Obstacle<'_>) -> String {
    match *obstacle {
        Obstacle::Unreachable => "its agent is unreachable".to_owned(),
        Obstacle::NoPods => "it has no pods".to_owned(),
        Obstacle::Series(key, sample) => format!("{}: {}", FactKey::Series(key.clone()).encode(), sample.detail),
    }
}
