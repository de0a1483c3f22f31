//! Judges a scenario by the public status and by what all members really run. It never reads the controller's state.

use std::collections::{BTreeMap, BTreeSet};

use crds::{ClusterScopeRolloutStatus, IntOrPercent, Phase, Revision};

use super::event::{UNREADY, Version};

/// What a user can see of one member, selected or not.
#[derive(Clone, Debug)]
pub struct Member {
    pub name: String,
    pub cluster: String,
    /// The version of the workload, or `None` if it is absent.
    pub version: Option<Version>,
    /// The version of the second container, if a release has changed it.
    pub sidecar: Option<Version>,
    /// The variant of the manifests. Empty without variants.
    pub variant: &'static str,
    /// Set while the update is held, so that only the canary pods run `version`.
    pub canary: Option<Canary>,
    pub is_selected: bool,
    /// Whether the hub has an assignment for the member.
    pub is_assigned: bool,
    /// Whether the member has caught up, and has not passed the gate since.
    pub is_catching_up: bool,
    pub stage: String,
}

/// An update that is held at a pod limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Canary {
    pub limit: IntOrPercent,
    /// The version of the old pods.
    pub old_version: Option<Version>,
}

impl Member {
    /// Returns the versions of the new and the old pods.
    fn running_versions(&self) -> impl Iterator<Item = Version> {
        self.version.into_iter().chain(self.canary.and_then(|canary| canary.old_version))
    }
}

/// What restricts the updates of prod members.
#[derive(Clone, Copy, Debug, Default)]
pub struct Restrictions {
    pub is_frozen: bool,
    /// Whether every plan so far has had an approval before prod, and no member has changed its stage.
    pub needs_approval: bool,
}

#[derive(Default)]
pub struct Oracle {
    pub versions: BTreeMap<Revision, Version>,
    pub approved: BTreeSet<Version>,
    /// The versions that fail their metrics.
    pub degraded: BTreeSet<Version>,
    /// The clusters that were disconnected, and have not reported without a pod canary since.
    pub cut_off: BTreeSet<String>,
    /// The versions that each cluster was released with, until the hub delivers them itself. The hub does not know them (rule 36).
    released_with: BTreeSet<(String, Version)>,
    /// The versions that each cluster ran while they were accepted, since its workload was last absent.
    served: BTreeSet<(String, Version)>,
    /// The versions that were rejected with no accepted one to return to.
    uninstalled: BTreeSet<Version>,
    ever_accepted: BTreeSet<Version>,
    /// The number of the latest run that each version had while it was not accepted.
    submitted_in: BTreeMap<Option<Version>, i64>,
    /// The versions that a member ran while they were neither accepted nor in progress.
    ever_rejected: BTreeSet<Version>,
    /// The versions and variants that each cluster has run.
    history: BTreeSet<(String, Version, &'static str)>,
}

impl Oracle {
    pub fn version_of(&self, revision: Option<&Revision>) -> Option<Version> {
        self.versions.get(revision?).copied()
    }

    /// Remembers the accepted revision and the later ones. In a pipeline, the next decision may already accept another one.
    pub fn record_acceptance(&mut self, status: &ClusterScopeRolloutStatus) {
        self.ever_accepted.extend(self.version_of(status.accepted_revision.as_ref()));
        for run in status.runs.iter().filter(|run| Some(&run.revision) != status.accepted_revision.as_ref()) {
            self.submitted_in.insert(self.version_of(Some(&run.revision)), run.run);
        }
    }

    /// Remembers what a cluster runs when the hub stops managing it.
    pub fn record_release(&mut self, member: &Member) {
        let versions = member.running_versions().chain(member.sidecar);
        self.released_with.extend(versions.map(|version| (member.cluster.clone(), version)));
    }

    /// Remembers that an update has replaced the version `before`. If that had served, it is the member's previous state, so no
    /// rollback restores what the cluster was released with.
    pub fn record_delivery(&mut self, before: Option<Version>, member: &Member) {
        if before.is_some_and(|version| self.served.contains(&(member.cluster.clone(), version))) {
            self.released_with.remove(&(member.cluster.clone(), member.version.unwrap_or_default()));
        }
    }

    /// Checks the claims of a status.
    pub fn check_status(&mut self, status: &ClusterScopeRolloutStatus, members: &[Member]) {
        let accepted = self.version_of(status.accepted_revision.as_ref());
        assert!(!self.is_quarantined(status, accepted), "the accepted revision is quarantined");
        let revision = self.version_of(status.revision.as_ref());
        if accepted.is_none() {
            self.uninstalled.extend(&self.ever_accepted);
        }
        for member in members {
            let key = (member.cluster.clone(), member.version.unwrap_or_default());
            for version in member.running_versions().map(Some) {
                if version != accepted && status.runs.iter().all(|run| self.version_of(Some(&run.revision)) != version)
                {
                    self.ever_rejected.extend(version);
                }
            }
            if member.is_selected {
                let is_on_trial = member.is_catching_up
                    || status.runs.iter().any(|run| {
                        Some(&run.revision) == status.accepted_revision.as_ref() && run.stage == member.stage
                    });
                if accepted.is_some() && member.version == accepted && !is_named(status, member) && !is_on_trial {
                    self.served.insert(key.clone());
                }
            } else if !member.is_assigned {
                self.record_release(member);
            }
            let delivered: Vec<Version> =
                member.running_versions().filter(|version| !self.was_released_with(member, Some(*version))).collect();
            match status.phase {
                Some(Phase::RolledBack) => {
                    let has_revision = revision.is_some_and(|version| delivered.contains(&version));
                    assert!(!has_revision, "RolledBack, but a member has the revision: {member:?}");
                }
                Some(Phase::Succeeded) => {
                    assert!(status.runs.is_empty(), "Succeeded, but a run is in progress");
                    let is_behind = member.is_selected && member.version != revision;
                    assert!(!is_behind || is_named(status, member), "a member is behind and not named: {member:?}");
                }
                _ => continue,
            }
            self.check_canary_after_run(status, member);
            let sidecar = member.sidecar.filter(|version| !self.was_released_with(member, Some(*version)));
            for version in delivered.iter().copied().chain(sidecar) {
                let was_accepted = version == 1 || self.ever_accepted.contains(&version);
                let is_in_progress = !status.runs.is_empty() && !self.is_quarantined(status, Some(version));
                assert!(
                    was_accepted || is_in_progress,
                    "a member keeps a revision that was never accepted: {member:?}"
                );
            }
            let is_quarantined = delivered.iter().any(|version| self.is_quarantined(status, Some(*version)));
            let is_rejected = member.is_selected && !is_named(status, member) && is_quarantined;
            assert!(!is_rejected, "a member keeps a quarantined revision: {member:?}");
        }
    }

    /// Checks a member's pod canary while the phase is `Succeeded` or `RolledBack`.
    fn check_canary_after_run(&self, status: &ClusterScopeRolloutStatus, member: &Member) {
        if member.canary.is_none() || self.was_released_with(member, member.version) {
            return;
        }
        let is_out_of_reach = self.cut_off.contains(&member.cluster) && is_named(status, member);
        // An earlier run of a pipeline may still promote the canary, or wait for its removal.
        assert!(!status.runs.is_empty() || is_out_of_reach, "a pod canary outlasts its run: {member:?}");
    }

    /// Checks a change that gives the version of a pod canary to more pods.
    pub fn check_promotion(
        &self,
        status: &ClusterScopeRolloutStatus,
        before: &Member,
        member: &Member,
        restrictions: Restrictions,
    ) {
        if before.canary.is_none() || before.canary == member.canary || before.version != member.version {
            return;
        }
        assert!(!(restrictions.is_frozen && member.stage == "prod"), "a frozen pod canary was promoted: {member:?}");
        assert!(!self.is_quarantined(status, member.version), "a quarantined pod canary was promoted: {member:?}");
    }

    /// Checks a change that an agent has made.
    pub fn check_change(
        &mut self,
        status: &ClusterScopeRolloutStatus,
        before: Option<Version>,
        member: &Member,
        restrictions: Restrictions,
    ) {
        let Some(version) = member.version else {
            // A first installation on a member may be undone, unless it has succeeded and has a predecessor.
            let has_served = before.is_some_and(|version| self.served.contains(&(member.cluster.clone(), version)));
            let has_predecessor = status.accepted_revision.is_some()
                && self.is_quarantined(status, before)
                && before.is_none_or(|version| !self.uninstalled.contains(&version));
            assert!(!(has_served && has_predecessor), "a rollback removed the workload: {member:?}");
            let served: Vec<_> = self.served.extract_if(.., |(cluster, _)| *cluster == member.cluster).collect();
            let is_good = |key: &(String, Version)| Some(key.1) != before && !self.is_quarantined(status, Some(key.1));
            assert!(!served.iter().any(is_good), "a rollback removed a workload that had a good revision: {member:?}");
            return;
        };
        let was_tested = self.history.iter().any(|(cluster, one, _)| *one == version && cluster.starts_with("dev"));
        if version == 1 || !self.history.insert((member.cluster.clone(), version, member.variant)) {
            return;
        }
        assert!(!self.is_quarantined(status, Some(version)), "a quarantined revision was delivered: {member:?}");
        if member.stage == "prod" {
            assert!(!restrictions.is_frozen, "a frozen member was updated: {member:?}");
            let is_approved = !restrictions.needs_approval || self.approved.contains(&version);
            assert!(is_approved, "a member was updated without an approval: {member:?}");
            assert!(!restrictions.needs_approval || was_tested, "a revision skipped a stage: {member:?}");
        }
    }

    /// Checks that a good revision in progress is not replaced by an earlier one. `undone` is the version that the member was assigned to
    /// roll back from.
    pub fn check_order(
        &self,
        status: &ClusterScopeRolloutStatus,
        before: &Member,
        member: &Member,
        undone: Option<Version>,
    ) {
        // Beside a canary of v4, most pods run the rejected v3. They fall back to v2, which takes the canary with them.
        if before.canary.is_some_and(|canary| self.is_quarantined(status, canary.old_version)) {
            return;
        }
        let before = before.version;
        if self.was_released_with(member, before) {
            return;
        }
        // A rollback restores the previous state even if the rejected revision never arrived (rule 79).
        let is_rejected =
            undone.is_some() && status.runs.iter().all(|run| self.version_of(Some(&run.revision)) != undone);
        if member.version.is_none() || (undone != before && is_rejected) {
            return;
        }
        // A user has submitted v3 again after v4. Before that update arrives, a rollback makes v3 the accepted revision.
        let runs = self.submitted_in.get(&member.version).zip(self.submitted_in.get(&before));
        if undone.is_none() && runs.is_some_and(|(new, old)| new > old) {
            return;
        }
        let in_progress = status.runs.iter().map(|run| &run.revision);
        let live: Vec<_> =
            status.accepted_revision.iter().chain(in_progress).map(|one| self.version_of(Some(one))).collect();
        let position = |version| live.iter().position(|other| *other == version);
        let is_good = before.is_some_and(|version| version != UNREADY && !self.degraded.contains(&version));
        // The member may have been sent a rollback before its revision was submitted again.
        let is_resubmitted = before
            .is_some_and(|version| self.ever_rejected.contains(&version) || self.ever_accepted.contains(&version));
        let is_earlier = position(member.version).zip(position(before)).is_some_and(|(new, old)| new < old);
        assert!(
            !(is_earlier && is_good && !is_resubmitted && member.is_selected),
            "an earlier revision replaced a later one: {member:?}"
        );
    }

    /// Checks the start of an analysis Job on a member.
    pub fn check_job(&self, member: &Member, restrictions: Restrictions) {
        if member.stage == "prod" {
            assert!(!restrictions.is_frozen, "a Job started on a frozen member: {member:?}");
            assert!(
                !restrictions.needs_approval || !self.approved.is_empty(),
                "a Job started without an approval: {member:?}"
            );
        }
    }

    /// Checks that, without faults, each member runs the accepted revision or the status asks for a person.
    pub fn check_convergence(&self, status: &ClusterScopeRolloutStatus, members: &[Member]) {
        let is_behind_a_run = status.waiting_on.as_ref().is_some_and(|waiting| waiting.reason.as_str() == "StageBusy");
        let is_stable = is_behind_a_run
            || !matches!(status.phase, Some(Phase::Progressing | Phase::Verifying | Phase::RollingBack));
        let mut waits = status.waiting_on.iter().chain(status.runs.iter().map(|run| &run.waiting_on));
        let is_deciding = waits.any(|waiting| matches!(waiting.reason.as_str(), "Decision" | "Pause" | "Soak"));
        assert!(is_stable && !is_deciding, "the rollout neither ends nor holds");
        for member in
            members.iter().filter(|member| member.canary.is_some() && !self.was_released_with(member, member.version))
        {
            assert!(member.is_selected, "a deselected member keeps its pod canary: {member:?}");
            assert!(self.is_in_progress(status, member), "no run will promote a pod canary: {member:?}");
        }
        let accepted = self.version_of(status.accepted_revision.as_ref());
        let has_ended = status.runs.is_empty()
            && matches!(status.phase, Some(Phase::Succeeded | Phase::RolledBack | Phase::Failed));
        for member in members.iter().filter(|member| member.is_selected && !is_named(status, member)) {
            let is_behind = has_ended && accepted.is_some() && member.version != accepted;
            // Like any new member, a cluster that has returned waits for its stage.
            let has_returned = member.running_versions().any(|version| self.was_released_with(member, Some(version)));
            let awaits_run = has_returned && (!has_ended || accepted.is_none());
            let is_bad = !awaits_run
                && (self.runs_quarantined(status, member) || (has_ended && member.version == Some(UNREADY)));
            assert!(!is_behind && !is_bad, "a member has not converged and is not named: {member:?}");
            let has_own_variant = member.variant.is_empty() || (member.variant == "prod") == (member.stage == "prod");
            assert!(
                status.phase != Some(Phase::Succeeded) || has_own_variant,
                "a member keeps another variant: {member:?}"
            );
        }
    }

    fn was_released_with(&self, member: &Member, version: Option<Version>) -> bool {
        version.is_some_and(|version| self.released_with.contains(&(member.cluster.clone(), version)))
    }

    fn is_in_progress(&self, status: &ClusterScopeRolloutStatus, member: &Member) -> bool {
        status.runs.iter().any(|run| self.version_of(Some(&run.revision)) == member.version)
    }

    fn runs_quarantined(&self, status: &ClusterScopeRolloutStatus, member: &Member) -> bool {
        member.running_versions().any(|version| self.is_quarantined(status, Some(version)))
    }

    fn is_quarantined(&self, status: &ClusterScopeRolloutStatus, version: Option<Version>) -> bool {
        version.is_some() && status.quarantined_revisions.iter().any(|one| self.version_of(Some(one)) == version)
    }
}

fn is_named(status: &ClusterScopeRolloutStatus, member: &Member) -> bool {
    status.clusters.iter().any(|cluster| cluster.name == member.name)
}
