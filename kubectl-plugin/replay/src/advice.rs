//! Looks for the smallest change of `analysis` with which the gate fits a workload, by replaying with each candidate.

use crds::Percentage;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use prometheus_query::QueryFailure;
use rollout_core::{Loosening, PastGate, TimeDelta};
use serde_json::Value;

use crate::judge::{Extras, Judge, Outcome};
use crate::releases::FoundRelease;
use crate::report::{Advice, Verdict, count_releases};

/// The most settings in one advice.
const MAX_SETTINGS: usize = 2;
/// The number of stopped releases on which a setting must first show that it helps at all.
const TRIAL_RELEASES: usize = 3;

/// A release that the gate rolls back counts as bad if one that passes replaces it within this time.
const QUICK_FIX: TimeDelta = TimeDelta::from_hours(2);

/// Returns the values of each setting, from the strictest. A setting that leaves more of the gate intact comes first.
fn list_candidates(usual_rate: Option<f64>) -> [Vec<Loosening>; 4] {
    let minimums =
        ["99%", "98.5%", "98%", "97%", "96%", "95%", "92%", "90%"].into_iter().filter_map(|text| text.parse().ok());
    // Chance alone crosses a minimum that is just below the usual rate. One that is far below it only lets bad releases through.
    let is_near = |minimum: f64, usual: f64| {
        let errors = 1.0 - usual;
        (1.25 * errors..=(3.0 * errors).max(0.0101)).contains(&(1.0 - minimum))
    };
    let reachable =
        minimums.filter(|minimum: &Percentage| usual_rate.is_some_and(|usual| is_near(minimum.ratio(), usual)));
    [
        [50, 20, 10].map(Loosening::MinRequests).into(),
        [60, 120, 300].map(Loosening::InitialDelay).into(),
        [2, 3, 5].map(Loosening::MaxSlowdown).into(),
        reachable.map(Loosening::Minimum).collect(),
    ]
}

/// The releases of one workload, with what the user's gate does to them.
pub(crate) struct Advisor<'a> {
    pub judge: &'a Judge<'a>,
    pub judged: Vec<(&'a FoundRelease, &'a Outcome)>,
    pub extras: Extras<'a>,
    pub usual_rate: Option<f64>,
    /// What an advice calls the gate if it fits.
    pub fits: &'static str,
    pub concurrency: usize,
}

/// A looser gate, and the releases that it still stops although the team kept them.
#[derive(Clone)]
struct Attempt<'a> {
    gate: PastGate,
    settings: Vec<Loosening>,
    stopped: Vec<&'a FoundRelease>,
}

impl<'a> Advisor<'a> {
    pub async fn advise(&self, gate: &PastGate) -> Result<Advice, QueryFailure> {
        let plain = |summary: String| Ok(Advice { summary, analysis: None });
        let stopped = self.list(false, |outcome| matches!(outcome.decision.verdict, Verdict::Hold | Verdict::RollBack));
        let missed = self.list(true, |outcome| outcome.decision.verdict == Verdict::Pass).len();
        let lacking = self.judged.iter().filter(|(_, outcome)| outcome.lacks_metrics).count();
        let judged = self.judged.iter().filter(|(_, outcome)| outcome.decision.verdict != Verdict::NotJudged).count();
        if judged == 0 {
            return plain(if self.judged.is_empty() { "no release" } else { "too little data" }.to_owned());
        }
        if 2 * lacking > judged {
            return plain("no request metrics found".to_owned());
        }
        if missed > 0 {
            return plain(format!("add a metric: the gate passes {} that you reverted", count_releases(missed)));
        }
        if stopped.is_empty() {
            let fixed = self.list(true, |_| true).iter().filter(|found| found.reverted_at.is_none()).count();
            let suffix =
                if fixed > 0 { format!(" (you fixed {} forward)", count_releases(fixed)) } else { String::new() };
            return plain(format!("{}{suffix}", self.fits));
        }
        // One release that the team kept may have been bad. A service that is always below the minimum shows in its baselines.
        let is_usual = stopped.len() > 1 || !self.list(false, |outcome| outcome.has_failing_baseline).is_empty();
        if !is_usual || self.is_fit(stopped.len()) {
            return plain(format!("review {} that you did not revert", count_releases(stopped.len())));
        }
        let mut best = Attempt { gate: gate.clone(), settings: Vec::new(), stopped };
        let mut is_unsafe = false;
        while best.settings.len() < MAX_SETTINGS && !self.is_fit(best.stopped.len()) {
            let Some(better) = self.find_best_setting(&best, &mut is_unsafe).await? else { break };
            best = better;
        }
        if !self.is_fit(best.stopped.len()) {
            let reason =
                if is_unsafe { "a looser gate may pass a release that you reverted" } else { "no setting helps" };
            return plain(format!("review the releases: {reason}"));
        }
        let kept = self.list(false, |outcome| outcome.decision.verdict != Verdict::NotJudged);
        let passed = kept.len() - self.list_stopped(&kept, &best.gate).await?.len();
        Ok(describe(&best.settings, passed, kept.len(), kept.len() < self.judged.len()))
    }

    /// Returns the releases that the team has withdrawn, or those that it kept, if their outcome `is_wanted`.
    fn list(&self, is_withdrawn: bool, is_wanted: impl Fn(&Outcome) -> bool) -> Vec<&'a FoundRelease> {
        let all = self.judged.iter().enumerate();
        let wanted =
            all.filter(|(index, (_, outcome))| self.is_withdrawn(*index) == is_withdrawn && is_wanted(outcome));
        wanted.map(|(_, (found, _))| *found).collect()
    }

    /// Returns whether the release with this index was reverted, or soon fixed by the next.
    fn is_withdrawn(&self, index: usize) -> bool {
        let (found, outcome) = self.judged[index];
        let is_fix = |(next, outcome): &(&FoundRelease, &Outcome)| {
            outcome.decision.verdict == Verdict::Pass && next.started_at() <= found.started_at() + QUICK_FIX
        };
        found.reverted_at.is_some()
            || (outcome.decision.verdict == Verdict::RollBack && self.judged.get(index + 1).is_some_and(is_fix))
    }

    /// Returns whether a gate stops every withdrawn release that the user's gate could judge, and passes none of the others.
    async fn is_safe(&self, gate: &PastGate) -> Result<bool, QueryFailure> {
        let judged = self.list(true, |outcome| outcome.decision.verdict != Verdict::NotJudged);
        let others = self.list(true, |outcome| outcome.decision.verdict == Verdict::NotJudged);
        let stops = self
            .judge_all(&judged, gate)
            .await?
            .iter()
            .all(|verdict| matches!(verdict, Verdict::Hold | Verdict::RollBack));
        Ok(stops && !self.judge_all(&others, gate).await?.contains(&Verdict::Pass))
    }

    /// Returns whether a gate fits that stops this many of the releases that the team kept.
    fn is_fit(&self, stopped: usize) -> bool {
        3 * stopped < self.list(false, |outcome| outcome.decision.verdict != Verdict::NotJudged).len()
    }

    /// Returns the attempt with the one further setting that passes the most releases, if any passes more.
    async fn find_best_setting(
        &self,
        base: &Attempt<'a>,
        is_unsafe: &mut bool,
    ) -> Result<Option<Attempt<'a>>, QueryFailure> {
        let mut best: Option<Attempt<'a>> = None;
        for values in list_candidates(self.usual_rate) {
            let Some(loosest) = values.last().and_then(|value| base.gate.loosen(*value)) else { continue };
            let trial: Vec<_> =
                base.stopped.iter().copied().step_by(base.stopped.len().div_ceil(TRIAL_RELEASES)).collect();
            if self.list_stopped(&trial, &loosest).await?.len() == trial.len() {
                continue;
            }
            let attempt = self.find_best_value(base, &values, is_unsafe).await?;
            if attempt.stopped.len() < best.as_ref().unwrap_or(base).stopped.len() {
                best = Some(attempt);
            }
            if best.as_ref().is_some_and(|best| best.stopped.is_empty()) {
                break;
            }
        }
        Ok(best)
    }

    /// Loosens one setting until the gate fits and the next value gains nothing, or until a reverted release would pass.
    async fn find_best_value(
        &self,
        base: &Attempt<'a>,
        values: &[Loosening],
        is_unsafe: &mut bool,
    ) -> Result<Attempt<'a>, QueryFailure> {
        let mut best = base.clone();
        for (value, gate) in values.iter().filter_map(|value| Some((*value, base.gate.loosen(*value)?))) {
            let stopped = self.list_stopped(&best.stopped, &gate).await?;
            if stopped.len() == best.stopped.len() {
                if self.is_fit(stopped.len()) {
                    break;
                }
                continue;
            }
            if !self.is_safe(&gate).await? {
                *is_unsafe = true;
                break;
            }
            best = Attempt { gate, settings: [&base.settings[..], &[value]].concat(), stopped };
        }
        Ok(best)
    }

    /// Returns those of the `releases` that a gate does not pass.
    async fn list_stopped(
        &self,
        releases: &[&'a FoundRelease],
        gate: &PastGate,
    ) -> Result<Vec<&'a FoundRelease>, QueryFailure> {
        let verdicts = releases.iter().zip(self.judge_all(releases, gate).await?);
        Ok(verdicts.filter(|(_, verdict)| *verdict != Verdict::Pass).map(|(found, _)| *found).collect())
    }

    async fn judge_all(&self, releases: &[&FoundRelease], gate: &PastGate) -> Result<Vec<Verdict>, QueryFailure> {
        let judgments: Vec<_> = releases.iter().map(|found| self.judge.judge(found, gate, self.extras)).collect();
        stream::iter(judgments)
            .buffered(self.concurrency)
            .map_ok(|outcome| outcome.decision.verdict)
            .try_collect()
            .await
    }
}

fn describe(settings: &[Loosening], passed: usize, kept: usize, has_others: bool) -> Advice {
    let mut analysis = Value::Null;
    let mut phrases = Vec::new();
    for (path, value) in settings.iter().map(|setting| setting.field()) {
        phrases.push(format!("{}: {value}", path.last().unwrap_or(&"")));
        *path.iter().fold(&mut analysis, |object, key| &mut object[*key]) = value;
    }
    let which = if has_others { format!("the {kept} that you kept") } else { kept.to_string() };
    Advice { summary: format!("set {} (then {passed} of {which} pass)", phrases.join(", ")), analysis: Some(analysis) }
}
