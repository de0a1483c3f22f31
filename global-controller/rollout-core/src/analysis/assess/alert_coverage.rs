//! Decides whether the absence of alerts is evidence: Alertmanager was read in time, and its watchdog fires (rule 27).

use std::collections::BTreeMap;

use crds::Verdict;

use crate::analysis::series::run::AnalysisRun;
use crate::common::{MemberName, Timestamp};
use crate::gate::{AlertRule, AlertmanagerProblem, WatchdogRule};
use crate::model::{Inputs, RolloutState, Run};

/// Why an alert could fire unseen.
#[derive(Clone)]
pub(crate) enum AlertGap<'a> {
    /// The read that counts has not ended yet.
    Unread,
    Unconfigured,
    Alertmanager {
        address: &'a str,
        problem: &'a AlertmanagerProblem,
    },
    MissingWatchdog {
        rule: WatchdogRule,
        members: Vec<MemberName>,
    },
}

impl AlertGap<'_> {
    /// Returns `None` if the gap is about to close by itself.
    pub fn verdict(&self) -> Option<Verdict> {
        (!matches!(self, Self::Unread)).then_some(Verdict::NoData)
    }
}

/// What the readings for the rules of a gate cover. Checking a member does not read the alerts again.
pub(crate) struct AlertCoverage<'a> {
    /// The time at which the oldest reading began, or the gap that concerns all members.
    read_at: Result<Timestamp, AlertGap<'a>>,
    watchdogs: Vec<Watchdog<'a>>,
}

struct Watchdog<'a> {
    rule: WatchdogRule,
    /// Whether the watchdog fires, by the value of its member label.
    is_firing: BTreeMap<Option<&'a str>, bool>,
}

impl<'a> AlertCoverage<'a> {
    pub fn of(rules: &[AlertRule], inputs: &'a Inputs) -> Self {
        let watchdogs = rules.iter().filter_map(|rule| Watchdog::of(rule, inputs)).collect();
        Self { read_at: find_read_time(rules, inputs), watchdogs }
    }

    /// Returns why an alert about one of `members` could have been firing unseen at the time `since`.
    pub fn find_gap(&self, members: &[&MemberName], since: Timestamp) -> Option<AlertGap<'a>> {
        match &self.read_at {
            Err(gap) => Some(gap.clone()),
            Ok(at) if *at < since => Some(AlertGap::Unread),
            Ok(_) => self.watchdogs.iter().find_map(|watchdog| watchdog.find_gap(members)),
        }
    }
}

impl<'a> Watchdog<'a> {
    fn of(rule: &AlertRule, inputs: &'a Inputs) -> Option<Self> {
        let watchdog = rule.watchdog.clone()?;
        let mut is_firing = BTreeMap::new();
        for alert in inputs.alerts_of(&watchdog.query()).iter().filter(|alert| alert.name() == watchdog.alertname) {
            let member = alert.labels.get(&rule.cluster_label).map(String::as_str);
            *is_firing.entry(member).or_default() |= watchdog.expires_at(alert) > inputs.now;
        }
        Some(Self { rule: watchdog, is_firing })
    }

    /// Checks the watchdog of each member. A member without its own uses the one that has no member label.
    fn find_gap(&self, members: &[&MemberName]) -> Option<AlertGap<'a>> {
        let is_overdue = |member: &&MemberName| {
            let own = self.is_firing.get(&Some(member.as_str()));
            own.or(self.is_firing.get(&None)) != Some(&true)
        };
        let members: Vec<MemberName> = members.iter().copied().filter(is_overdue).cloned().collect();
        (!members.is_empty()).then(|| AlertGap::MissingWatchdog { rule: self.rule.clone(), members })
    }
}

/// Returns the time at which the oldest reading for the rules began, if all of them are complete.
fn find_read_time<'a>(rules: &[AlertRule], inputs: &'a Inputs) -> Result<Timestamp, AlertGap<'a>> {
    let mut oldest = Timestamp::MAX;
    for query in rules.iter().flat_map(AlertRule::queries) {
        if !inputs.gates.has_alertmanager {
            return Err(AlertGap::Unconfigured);
        }
        let reading = inputs.alerts.get(&query).ok_or(AlertGap::Unread)?;
        if let Some((address, problem)) = &reading.problem {
            return Err(AlertGap::Alertmanager { address, problem });
        }
        oldest = oldest.min(reading.at);
    }
    Ok(oldest)
}

/// Returns whether a newer reading can change a decision, even if it has the same alerts as the one in `inputs`.
pub fn awaits_alert_read(state: &RolloutState, inputs: &Inputs) -> bool {
    let Some(read_at) = inputs.alerts.values().map(|reading| reading.at).min() else { return true };
    let has_pause_ended = |run: &Run| {
        let ends_at = AnalysisRun::of_pause(run).and_then(|pause| pause.ends_at);
        ends_at.is_some_and(|ends_at| read_at < ends_at && ends_at <= inputs.now)
    };
    state.measured_runs().any(|run| run.gating.has_catch_up || has_pause_ended(run))
}

/// Returns the earliest time at which a watchdog becomes overdue unless it is received again.
pub(super) fn next_watchdog_expiry(active: &AnalysisRun<'_>, inputs: &Inputs) -> Option<Timestamp> {
    let watchdogs = active.gate.alerts.iter().flat_map(|rule| &rule.watchdog);
    let expiries =
        watchdogs.flat_map(|rule| inputs.alerts_of(&rule.query()).iter().map(|alert| rule.expires_at(alert)));
    expiries.filter(|at| *at > inputs.now).min()
}
