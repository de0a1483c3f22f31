//! Keeps content that no member has passed from bypassing the steps of a stage (rule 80).

use std::collections::BTreeSet;

use crds::StagePhase;

use crate::{ContentId, Inputs, MemberName, RolloutState, Run};

impl Inputs {
    /// Returns whether a step could update and measure a member now.
    pub(crate) fn is_available(&self, name: &MemberName) -> bool {
        self.is_reachable(name) && self.has_uploaded(name) && !self.is_cordoned(name)
    }
}

impl Run {
    /// Returns the content that a member was assigned or would be assigned now, unless that has passed.
    pub(crate) fn untested_content(
        &self,
        name: &MemberName,
        state: &RolloutState,
        inputs: &Inputs,
    ) -> Option<ContentId> {
        if self.payload.is_uniform() {
            return None;
        }
        let record = state.members.get(name);
        if let Some(record) = record.filter(|record| self.phase_of(record).is_assigned()) {
            return self.untested_update(record);
        }
        let content = ContentId::of(&self.payload, name, inputs.labels_of(name))?;
        let is_tested = self.contents.passed.contains(&content)
            || record.is_some_and(|one| inputs.has_run_content(self, name, one));
        (!is_tested).then_some(content)
    }

    /// Returns whether a member needs the steps of its stage, which has this index, for untested content.
    pub(crate) fn needs_steps(&self, name: &MemberName, index: usize, state: &RolloutState, inputs: &Inputs) -> bool {
        if self.untested_content(name, state, inputs).is_none() || state.is_ahead(self, name) {
            return false;
        }
        // If v2 has passed staging and v3 has started, v2 does not repeat staging for new content. That is left to v3.
        let has_succeeded = self.stage_at(index).has_succeeded();
        if self.number < state.header.runs_started && (has_succeeded || !self.is_progressing()) {
            return false;
        }
        let is_retried = self.is_accepted() && self.retry_requested_at.is_some();
        if !is_retried && state.members.get(name).is_some_and(|record| record.failed_in == Some(self.id)) {
            // `maxFailures` covers such a member, but a repeat of the accepted revision fails with its canaries.
            return self.admitted.contains(name) && self.is_accepted() && self.stage_at(index).is_repeated;
        }
        !has_succeeded || inputs.is_available(name)
    }

    /// Returns whether the current stage runs again for untested content, so that only some members are evidence.
    pub(crate) fn is_retesting(&self) -> bool {
        self.stage().is_repeated || !self.contents.late.is_empty()
    }

    /// Returns whether a member of the current stage has the content that the steps run for.
    pub(crate) fn is_evidence(&self, name: &MemberName, state: &RolloutState, inputs: &Inputs) -> bool {
        !self.is_retesting() || self.retested_content(name, state, inputs).is_some()
    }

    /// Returns the content for which the current stage runs again.
    pub(crate) fn retested_contents(&self) -> &BTreeSet<ContentId> {
        if self.stage().is_repeated { &self.contents.planned } else { &self.contents.late }
    }

    /// Returns the content of a member of the current stage, if the stage runs again for that content.
    pub(crate) fn retested_content(
        &self,
        name: &MemberName,
        state: &RolloutState,
        inputs: &Inputs,
    ) -> Option<ContentId> {
        let content =
            self.untested_content(name, state, inputs).filter(|one| self.retested_contents().contains(one))?;
        self.needs_steps(name, self.stage_index, state, inputs).then_some(content)
    }

    /// Returns the first available member in `names` for each retested content that has no admitted member left.
    pub(crate) fn find_missing_canaries<'a>(
        &self,
        names: impl Iterator<Item = &'a MemberName>,
        state: &RolloutState,
        inputs: &Inputs,
    ) -> Vec<&'a MemberName> {
        if !self.is_retesting() {
            return Vec::new();
        }
        let admitted = self
            .admitted
            .iter()
            .filter(|name| state.members.get(*name).is_none_or(|one| one.failed_in != Some(self.id)));
        let mut covered: BTreeSet<_> = admitted.filter_map(|name| self.retested_content(name, state, inputs)).collect();
        // Each distinct content gets a canary. With one override per cluster, every cluster would be a canary and
        // bypass the approval of a required strategy, so protected members wait for that approval (rule 75).
        let is_approved = self.pending_approvals(self.stage_index).is_empty();
        names
            .filter(|name| !self.admitted.contains(*name) && inputs.is_available(name))
            .filter(|name| is_approved || !inputs.is_protected(self, name))
            .filter(|name| self.retested_content(name, state, inputs).is_some_and(|one| covered.insert(one)))
            .collect()
    }

    /// Returns the members that [need the steps](Self::needs_steps) of a stage, each with its content.
    fn untested_members<'a>(
        &self,
        index: usize,
        state: &'a RolloutState,
        inputs: &Inputs,
    ) -> Vec<(&'a MemberName, ContentId)> {
        let members = state.plan.iter().filter(|name| {
            self.needs_steps(name, index, state, inputs)
                && inputs.stage_of(self, name, state.members.get(*name)) == index
        });
        members.filter_map(|name| Some((name, self.untested_content(name, state, inputs)?))).collect()
    }

    /// Records the untested content of the current stage. Returns whether its steps must restart, because they have not covered it.
    pub(crate) fn plan_contents(&mut self, state: &RolloutState, inputs: &Inputs) -> bool {
        let mut members = self.untested_members(self.stage_index, state, inputs);
        let has_begun = self.step > 0 || !self.admitted.is_empty();
        if has_begun || self.is_retesting() {
            members.retain(|(name, content)| self.contents.planned.contains(content) || inputs.is_available(name));
        }
        let contents = &mut self.contents;
        let before = std::mem::replace(&mut contents.planned, members.iter().map(|(_, content)| *content).collect());
        let late = if has_begun { &contents.planned - &before } else { BTreeSet::new() };
        contents.late.retain(|one| contents.planned.contains(one));
        contents.late.extend(&late);
        let has_evidence = self.admitted.iter().any(|name| self.is_evidence(name, state, inputs));
        let missing = self.find_missing_canaries(members.iter().map(|(name, _)| *name), state, inputs);
        let is_covered = members.is_empty() || self.admitted.is_empty() || (has_evidence && missing.is_empty());
        !late.is_empty() || !is_covered
    }

    /// Makes the stage restart if a relabeled member of its steps gets content that none of them runs.
    pub(crate) fn unplan_content(&mut self, name: &MemberName, state: &RolloutState, inputs: &Inputs) {
        let Some(content) = self.untested_content(name, state, inputs) else { return };
        let mut records = self.admitted.iter().filter_map(|name| state.members.get(name));
        if self.contents.planned.contains(&content)
            && records.all(|record| self.untested_update(record) != Some(content))
        {
            self.contents.planned.remove(&content);
        }
    }

    /// Marks the current stage as succeeded, and the content that its members run as passed.
    pub(crate) fn pass_stage(&mut self, state: &RolloutState, inputs: &Inputs) {
        for (name, content) in self.untested_members(self.stage_index, state, inputs) {
            if state.phase_in(self, name).is_assigned() && inputs.is_reachable(name) {
                self.contents.passed.insert(content);
            }
        }
        self.contents.planned.clear();
        self.contents.late.clear();
        if let Some(stage) = self.stages.get_mut(self.stage_index) {
            stage.phase = StagePhase::Succeeded;
            stage.is_repeated = false;
        }
        self.count_members(&state.plan, state, inputs);
    }

    /// Explains why the stage with this index runs again.
    pub(crate) fn describe_untested(&self, index: usize, state: &RolloutState, inputs: &Inputs) -> Option<String> {
        let members = self.untested_members(index, state, inputs);
        let (name, content) = members.into_iter().find(|(name, _)| self.is_evidence(name, state, inputs))?;
        Some(format!("cluster {name} now gets {}, which no cluster has passed", content.describe(&self.payload)))
    }
}
