//! The evidence of a run, sorted and judged once. All answers of a report are derived from it, so they cannot disagree.
//!
//! Listing a stage's series is work in proportion to its members, so each part is computed when it is first needed.

use std::cell::OnceCell;
use std::rc::Rc;

use crds::{OnNoData, Verdict};

use super::findings::collect_findings;
use super::sort::{SortedSeries, sort_series};
use super::spreading::{Spreading, assess_unchanged};
use super::table::{Action, StageFindings, UnchangedClusters, decide};
use super::unreachable::find_unreachable_failure;
use crate::analysis::series::list::{list_unreachable_series, list_updating_series};
use crate::analysis::series::run::AnalysisRun;
use crate::analysis::series::state::Series;
use crate::analysis::series::unchanged::UnchangedSample;
use crate::gate::finding::Finding;
use crate::gate::{DataEnd, Sample, SeriesKey, View};
use crate::model::run::subject::Subject;
use crate::model::{Inputs, RolloutState, Run};

/// The most that a run's samples can cause, whichever series they belong to.
///
/// This is the gate's only shortcut. Every decision asks the gate, and most are made while all samples are fine. The simulation
/// checks each report against one without it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Concern {
    None,
    /// The end of a step may have to wait.
    Delay,
    /// A row of the table may roll back or hold.
    Verdict,
}

/// What is known about the gates of one run.
pub(super) struct Assessment<'a> {
    pub run: &'a Run,
    pub state: &'a RolloutState,
    pub inputs: &'a Inputs,
    concern: OnceCell<Concern>,
    pause: Option<Rc<Stage<'a>>>,
    stages: OnceCell<Vec<Rc<Stage<'a>>>>,
    unchanged: OnceCell<(UnchangedClusters, Spreading<'a>)>,
}

/// What is known about one gate that is being measured.
pub(super) struct Stage<'a> {
    pub active: AnalysisRun<'a>,
    state: &'a RolloutState,
    inputs: &'a Inputs,
    sorted: OnceCell<SortedSeries<'a>>,
    unreachable: OnceCell<Vec<Series<'a>>>,
    unreachable_failure: OnceCell<Option<Series<'a>>>,
    failed_updates: OnceCell<Vec<Series<'a>>>,
    ruling: OnceCell<Ruling>,
}

/// The input of the table for one stage, and its result.
pub(super) struct Ruling {
    pub findings: StageFindings,
    pub action: Action,
}

impl<'a> Assessment<'a> {
    pub fn of(run: &'a Run, state: &'a RolloutState, inputs: &'a Inputs) -> Self {
        let pause = AnalysisRun::of_pause(run).map(|pause| Stage::of(pause, state, inputs));
        Self {
            run,
            state,
            inputs,
            concern: OnceCell::new(),
            pause,
            stages: OnceCell::new(),
            unchanged: OnceCell::new(),
        }
    }

    /// Like [`Self::of`], but examines every stage whatever the samples are.
    pub fn without_shortcut(run: &'a Run, state: &'a RolloutState, inputs: &'a Inputs) -> Self {
        Self { concern: Concern::Verdict.into(), ..Self::of(run, state, inputs) }
    }

    pub fn concern(&self) -> Concern {
        *self.concern.get_or_init(|| {
            let evidence = &self.inputs.evidence;
            if evidence.data_ends.values().any(DataEnd::is_too_old) {
                return Concern::Verdict;
            }
            let own = evidence.series.iter().filter(|(_, sample)| sample.gate.run == self.run.number);
            let has_retry = OnceCell::new();
            let has_retry =
                || *has_retry.get_or_init(|| self.state.members.values().any(|one| one.attempt.is_being_retried()));
            own.map(|(key, sample)| find_concern(key, sample, has_retry)).max().unwrap_or(Concern::None)
        })
    }

    /// Returns the stage that is in a pause or soak.
    pub fn pause(&self) -> Option<&Stage<'a>> {
        self.pause.as_deref()
    }

    /// Returns that stage, unless neither a sample nor the lack of one could fail it.
    pub fn pause_at_risk(&self) -> Option<&Stage<'a>> {
        let pause = self.pause()?;
        let needs_data =
            pause.active.gate.metrics.iter().any(|metric| metric.schedule.on_no_data == OnNoData::Rollback);
        (needs_data || self.concern() == Concern::Verdict).then_some(pause)
    }

    /// Returns each stage that is measured, once for each subject that it can reject.
    pub fn stages(&self) -> impl DoubleEndedIterator<Item = &Stage<'a>> {
        let stages = self.stages.get_or_init(|| {
            let to_stage = |active: AnalysisRun<'a>| match &self.pause {
                Some(pause) if !active.is_outside_pause => Rc::clone(pause),
                _ => Stage::of(active, self.state, self.inputs),
            };
            AnalysisRun::of_stages(self.run).into_iter().map(to_stage).collect()
        });
        stages.iter().map(Rc::as_ref)
    }

    /// Returns the stages of a subject, or none if no sample could make one of them roll back or hold.
    pub fn stages_at_risk(&self, subject: Subject) -> impl DoubleEndedIterator<Item = &Stage<'a>> {
        let stages = (self.concern() == Concern::Verdict).then(|| self.stages());
        stages.into_iter().flatten().filter(move |stage| stage.active.subject == subject)
    }

    /// Returns the findings of the clusters without the revision, and what to quote if they are bad.
    pub fn unchanged(&self) -> &(UnchangedClusters, Spreading<'a>) {
        self.unchanged.get_or_init(|| match self.concern() {
            Concern::None => Default::default(),
            Concern::Delay | Concern::Verdict => {
                assess_unchanged(&UnchangedSample::of(self.run, self.state, self.inputs))
            }
        })
    }

    /// Returns the series whose findings the table gets. Updating and unreachable members can fail, but do nothing else
    /// (rules 23 and 37).
    pub fn ruled_series<'s>(&self, stage: &'s Stage<'a>) -> Vec<&'s Series<'a>> {
        let can_reject = self.concern() == Concern::Verdict && !stage.active.is_outweighed();
        let unjudged = can_reject.then(|| stage.unjudged_failures());
        stage.judged().iter().chain(unjudged.into_iter().flatten()).collect()
    }

    /// Returns what the table says about a stage. Other stages are no evidence for it: staging may pass what fails in all of prod.
    pub fn ruling<'s>(&self, stage: &'s Stage<'a>) -> &'s Ruling {
        stage.ruling.get_or_init(|| {
            let (unchanged, _) = self.unchanged();
            let all_series = self.ruled_series(stage);
            let findings = collect_findings(&stage.active, &all_series, unchanged.clone(), self.state, self.inputs);
            Ruling { action: decide(&findings), findings }
        })
    }
}

/// Returns the most that one sample can cause. `has_retry` says whether a member has failed once, and has yet to pass.
fn find_concern(key: &SeriesKey, sample: &Sample, has_retry: impl Fn() -> bool) -> Concern {
    let history = &sample.history;
    if key.view == View::Updating && !history.has_failed {
        return Concern::None;
    }
    let lacks_canary_requests = history.pod_limit.is_some() && sample.verdict == Verdict::NoData;
    let is_spreading = || history.finding.is_verdict() || (history.finding >= Finding::Suspect && has_retry());
    if history.has_failed || history.finding.holds() || lacks_canary_requests || (key.is_unchanged() && is_spreading())
    {
        return Concern::Verdict;
    }
    if sample.verdict == Verdict::Fail || history.finding.lacks_requests() { Concern::Delay } else { Concern::None }
}

impl<'a> Stage<'a> {
    fn of(active: AnalysisRun<'a>, state: &'a RolloutState, inputs: &'a Inputs) -> Rc<Self> {
        Rc::new(Self {
            active,
            state,
            inputs,
            sorted: OnceCell::new(),
            unreachable: OnceCell::new(),
            unreachable_failure: OnceCell::new(),
            failed_updates: OnceCell::new(),
            ruling: OnceCell::new(),
        })
    }

    pub fn sorted(&self) -> &SortedSeries<'a> {
        self.sorted.get_or_init(|| sort_series(&self.active, self.state, self.inputs))
    }

    /// Returns the series that the gate waits for.
    pub fn judged(&self) -> &[Series<'a>] {
        &self.sorted().judged
    }

    /// Returns the series of the unreachable members.
    pub fn unreachable(&self) -> &[Series<'a>] {
        self.unreachable.get_or_init(|| list_unreachable_series(&self.active, self.state, self.inputs))
    }

    /// Returns the failed series of the members that are still updating, and one of an unreachable member that an outage of its
    /// cluster does not explain.
    pub fn unjudged_failures(&self) -> impl Iterator<Item = &Series<'a>> {
        let Self { active, state, inputs, .. } = self;
        let updating = self.failed_updates.get_or_init(|| {
            list_updating_series(active, state, inputs).into_iter().filter(Series::exceeds_failure_limit).collect()
        });
        let find = || find_unreachable_failure(active, self.unreachable(), state, inputs).cloned();
        updating.iter().chain(self.unreachable_failure.get_or_init(find))
    }

    /// Returns whether a user has accepted the failures of this stage, which a later one outweighs (rule 83).
    pub fn is_ignored(&self) -> bool {
        self.active.run.ignores_failures_in(self.active.stage)
    }
}
