//! Invariants that are checked for every decision.

use std::collections::BTreeSet;

use crds::{Intent, Reason, RollbackMode, RolloutAssignmentSpec};
use rollout_core::{
    AlertKind, AlertRule, Cause, Clock, Command, Decision, DesiredState, GateId, Inputs, MAX_CLUSTERS_IN_STATUS,
    MIN_BATCH_SIZE, MemberName, MemberPhase, RolloutState, Run, RunPhase, SeriesKey, Summary, TimeDelta, Timestamp,
    View, decide, is_recovering, lint_decision, summarize, waiting_on,
};

use super::{Simulation, millis, secs};

/// Maximum length of a message in the CRD schema.
const MAX_MESSAGE_CHARS: usize = 1024;
/// Two months: longer than the longest pause.
const LONG_TIME: TimeDelta = TimeDelta::from_days(60);

impl Simulation {
    pub fn check(&self, decision: &Decision) {
        let findings = lint_decision(&self.state, decision, &self.inputs());
        assert!(findings.is_empty(), "{findings:#?} after {:#?}", self.render(&decision.commands));
        self.check_changes(decision);
        self.check_raised_alerts(decision);
        self.check_limits(decision);
        self.check_gates(decision);
        self.check_queue(decision);
        self.check_outcome(decision);
        self.check_idempotence(decision);
        self.check_status(decision);
    }

    /// Checks that the decision lists exactly the changed members, fits in one transaction, and has at most one
    /// assignment per member.
    fn check_changes(&self, decision: &Decision) {
        let (before, after) = (&self.state.members, &decision.state.members);
        let names: BTreeSet<&MemberName> = before.keys().chain(after.keys()).collect();
        let differing: BTreeSet<MemberName> =
            names.into_iter().filter(|name| before.get(*name) != after.get(*name)).cloned().collect();
        assert_eq!(differing, decision.changed_members, "changed_members does not match the members that changed");
        let mut assigned: Vec<&MemberName> = decision
            .commands
            .iter()
            .filter_map(|command| match command {
                Command::Assign { member, .. } | Command::Forget { member } => Some(member),
                Command::Claim { .. }
                | Command::Release { .. }
                | Command::SetRetained { .. }
                | Command::SetRejections { .. }
                | Command::DeleteUpload { .. }
                | Command::AcceptHub
                | Command::EmitEvent { .. }
                | Command::ReleaseFinalizer => None,
            })
            .collect();
        let assignments = assigned.len();
        assigned.sort();
        assigned.dedup();
        assert_eq!(assigned.len(), assignments, "a member has two assignments in one decision");
        let affected: BTreeSet<&MemberName> = assigned.into_iter().chain(&decision.changed_members).collect();
        assert!(affected.len() <= MIN_BATCH_SIZE, "{} members in one transaction", affected.len());
        let is_behind = decision.state.header.settled_run < self.state.header.settled_run;
        assert!(
            !is_behind || is_recovering(&self.state, &self.inputs()),
            "the controller would detect a rewound store"
        );
        let (now, decided_at) = (decision.state.header.decided_at, self.state.header.decided_at);
        assert!(now >= decided_at, "decision time decreased from {decided_at:?} to {now:?}");
    }

    /// Checks that Apply is assigned only to reachable members. The linter checks admission and the numeric limits.
    fn check_limits(&self, decision: &Decision) {
        let applied: Vec<&MemberName> = decision
            .commands
            .iter()
            .filter_map(|command| match command {
                Command::Assign { member, spec } if spec.intent == Intent::Apply && !self.is_already_assigned(spec) => {
                    Some(member)
                }
                _ => None,
            })
            .collect();
        for member in &applied {
            let reachable = self.inputs().reachability(member) == rollout_core::Reachability::Reachable;
            assert!(reachable && self.hub_fresh, "{member} was assigned while it or the hub was unreachable");
        }
    }

    /// Checks that with `onNewRevision: Queue`, no run is superseded or changes its strategy unless a user asks for it.
    fn check_queue(&self, decision: &Decision) {
        let is_queued = self.summary().status.queued_revision.is_some() && !is_recovering(&self.state, &self.inputs());
        if let Some((before, after)) = self.state.run().zip(decision.state.run()).filter(|_| is_queued) {
            // A source that is configured during the run gives its stages the default soak (rule 96).
            let has_new_source = before.gating.defaults != after.gating.defaults;
            let is_same = before.number == after.number && (before.pipeline == after.pipeline || has_new_source);
            assert!(is_same || after.is_rolled_back() || !self.actions.is_empty(), "the queue was bypassed");
        }
    }

    /// Checks that no step advances without passing its gate. At the end of the pause, every series of an
    /// updated, healthy and reachable member must have passed.
    fn check_gates(&self, decision: &Decision) {
        for before in self.state.active_runs() {
            if let Some(after) = decision.state.find_run(before.id) {
                self.check_gate(before, after);
            }
        }
    }

    fn check_gate(&self, before: &Run, after: &Run) {
        let (RunPhase::Pausing(clock) | RunPhase::Soaking(clock)) = before.phase else { return };
        let advanced = (after.is_progressing() && after.stage_index == before.stage_index && after.step > before.step)
            || after.stages.get(before.stage_index).is_some_and(|stage| stage.phase == crds::StagePhase::Succeeded);
        let same_gate = before.number == after.number
            && after.expedited_by.is_none()
            && (&before.pipeline, &before.gating.defaults) == (&after.pipeline, &after.gating.defaults);
        if !(advanced && same_gate && before.gating.gate.is_some()) {
            return;
        }
        let ends_at = match clock {
            Clock::Running { ends_at } => ends_at,
            // The clock resumes in this decision.
            Clock::Stopped { .. } => self.now,
        };
        let gate = GateId { run: before.number, step: before.step, started_at: before.gating.started_at };
        let is_measured = |member: &MemberName| {
            self.state.members.get(member).is_some_and(|record| {
                let is_latest = before.number == self.state.header.runs_started;
                let is_in_stage = if is_latest {
                    self.state.stage_of(member, &self.inputs()) == before.stage_name()
                } else {
                    before.admitted.contains(member)
                };
                // A repeated stage of the accepted revision leaves tested content to the rollback window.
                let contents = &before.contents;
                let is_stage_tested =
                    contents.tested_stages.as_ref().is_none_or(|all| all.contains(before.stage_name()));
                let is_tested =
                    record.untested_content.is_none_or(|one| contents.passed.contains(&one) && is_stage_tested);
                record.run == before.id
                    && !(is_tested && before.is_accepted() && before.stage().is_repeated)
                    && is_in_stage
                    && matches!(record.phase, MemberPhase::Healthy { .. })
                    && !record.idle
            }) && self.inputs().reachability(member) == rollout_core::Reachability::Reachable
        };
        let counts = |key: &SeriesKey| key.member.as_ref().is_none_or(is_measured);
        // Of several workloads, some may serve no requests.
        let is_optional = |key: &SeriesKey, sample: &rollout_core::Sample| {
            (key.name.workload.is_some() || key.is_canary) && sample.verdict == crds::Verdict::NoData
        };
        let Some(gate_spec) = &before.gating.gate else { return };
        for rule in &gate_spec.alerts {
            self.check_alert_gate(rule, is_measured);
        }
        if gate_spec.metrics.is_empty() {
            return;
        }
        let samples: Vec<_> = self
            .evidence
            .series
            .iter()
            .filter(|(key, item)| item.gate == gate && counts(key) && !is_optional(key, item))
            // Rule 37: what was measured while a member was unreachable counts neither for a pass nor against it.
            .filter(|(key, _)| key.view == View::Updated)
            .collect();
        // Rule 96: an implied metric may lack data, if the status will say so.
        let has_gaps = after.stages.iter().any(|stage| !stage.gaps.notes.is_empty());
        let is_implied = |key: &SeriesKey| {
            gate_spec.metrics.iter().any(|metric| metric.is_implied && key.name.metric.starts_with(&metric.name))
        };
        let may_be_empty = has_gaps && gate_spec.metrics.iter().all(|metric| metric.is_implied);
        assert!(!samples.is_empty() || may_be_empty, "advanced without any measurement");
        let is_duration =
            |key: &SeriesKey| *key == super::metrics::key(rollout_core::MEAN_DURATION, key.member.as_deref());
        let is_rate = |key: &SeriesKey| key.member.is_some() && key.name.metric.contains("success-rate");
        let rates = || samples.iter().filter(|(key, _)| is_rate(key));
        let passing = rates().filter(|(_, sample)| sample.verdict == crds::Verdict::Pass && sample.at >= ends_at);
        let has_majority = 2 * passing.count() > rates().count();
        for (key, sample) in samples.iter().copied() {
            // A Job runs once, and a duration is no longer measured once its baseline has ceased to apply.
            let may_be_older = sample.check.is_some() || is_duration(key);
            let passed = sample.verdict == crds::Verdict::Pass && (sample.at >= ends_at || may_be_older);
            // A user has resumed the run although this member lost its traffic or is slow.
            let record = key.member.as_ref().and_then(|member| self.state.members.get(member));
            let is_canary = key
                .member
                .as_ref()
                .and_then(|member| self.assignments.get(member))
                .is_some_and(|one| one.spec.pod_limit.is_some());
            let waived_before = match sample.verdict {
                crds::Verdict::NoData if is_canary => after.gating.waivers.canary_traffic.0,
                _ if is_duration(key) => after.gating.waivers.duration.0,
                crds::Verdict::NoData => after.gating.waivers.traffic.0,
                _ => None,
            };
            let is_waived = record.is_some_and(|record| record.assigned_at < waived_before);
            // Rule 92: beside a passing majority, a member may be undecided if it has passed before, or was postponed.
            let was_postponed =
                !before.is_past_steps() && record.is_some_and(|record| record.attempt == rollout_core::Attempt::Late);
            let is_spike =
                key.name.metric.starts_with(rollout_core::MEAN_DURATION) && has_history(sample, "hasMetBaseline");
            let is_excused = has_majority
                && sample.verdict != crds::Verdict::Fail
                && (was_postponed || is_spike || (is_rate(key) && has_history(sample, "passedPause")));
            let facts = key.member.as_ref().and_then(|member| self.members.get(member));
            let is_drained = sample.verdict == crds::Verdict::NoData && facts.is_some_and(|facts| facts.cordoned);
            let is_skipped = sample.verdict == crds::Verdict::NoData && is_implied(key) && has_gaps;
            let is_exempt = is_waived || is_excused || is_drained || is_skipped;
            assert!(passed || is_exempt, "advanced although {key:?} is {sample:?}");
        }
    }

    /// Checks the end of a run against what the members really run. A member that counts as healthy in a successful
    /// run has the revision, and one that counts as rolled back does not.
    fn check_outcome(&self, decision: &Decision) {
        let state = &decision.state;
        let had_ended =
            |run: &Run| self.state.run().is_none_or(|before| before.number == run.number && before.is_finished());
        let is_decided =
            |run: &&Run| !had_ended(run) && !is_reverted(run) && !is_recovering(&self.state, &self.inputs());
        let Some(run) = state.run().filter(is_decided) else { return };
        // No report can cover a change that someone makes right after it.
        for (name, agent) in self.agents.iter().filter(|(_, agent)| !agent.is_changed_by_hand()) {
            let Some(member) = self.members.get(name.as_str()) else { continue };
            let (content, runs_revision) = if let Some(manifests) = run.payload.manifests() {
                let overrides = run.payload.overrides_for(name, &member.labels);
                let variant = run.payload.variant_for(name, &member.labels).unwrap_or_default();
                let hash = crds::AssignedManifests::of(manifests, &run.payload.overrides, overrides)
                    .with_variant(variant)
                    .hash;
                (hash.clone(), agent.objects == hash)
            } else if run.payload.workload().is_some() {
                let images = run.payload.images_for(name, &member.labels);
                let is_live = |(container, image)| {
                    agent.live_images.as_ref().is_some_and(|live| live.get(container) == Some(image))
                };
                // After a store loss, the images of a revision may be unknown.
                (crds::images_hash(&images), !images.is_empty() && images.iter().all(is_live))
            } else {
                continue;
            };
            // Overrides and variables are resolved when a member is assigned, and its labels may have changed since.
            let is_relabeled = (!run.payload.overrides.is_empty()
                || !run.payload.substitute.is_empty()
                || !run.payload.variants.is_empty())
                && self
                    .assignments
                    .get(name.as_str())
                    .is_some_and(|assigned| assigned.spec.content_hash().as_ref() != Some(&content));
            match (&run.phase, state.phase_of(&name.into())) {
                (RunPhase::Succeeded, MemberPhase::Healthy { .. }) => {
                    assert!(runs_revision || is_relabeled, "the run succeeded, but {name} does not run its revision");
                    assert!(agent.held.is_none(), "the run succeeded, but {name} has a pod canary");
                }
                (RunPhase::RolledBack, MemberPhase::RolledBack { .. }) => {
                    let is_accepted = state.members[name.as_str()].accepted_hashes.contains(&content)
                        || state.accepted_revision() == Some(&run.revision);
                    assert!(!runs_revision || is_accepted, "{name} is rolled back, but runs the rejected revision");
                    assert!(agent.held.is_none(), "{name} is rolled back, but has a pod canary");
                }
                _ => {}
            }
        }
    }

    /// Checks the outgoing alerts: no duplicates, a rollback alert exactly during a rollback, and stable start times.
    fn check_raised_alerts(&self, decision: &Decision) {
        let (before, after) = (&self.state.header.alerts.0, &decision.state.header.alerts.0);
        let facts: BTreeSet<_> = after.iter().map(|raised| &raised.key).collect();
        assert_eq!(facts.len(), after.len(), "duplicate alert: {after:#?}");
        assert!(after.len() <= 24, "{} alerts", after.len());
        // A revert is not a failure, so its rollback raises no alert.
        let failed = decision.state.runs.iter().filter(|run| !is_reverted(run));
        let phase = failed.map(|run| &run.phase).find(|phase| **phase == RunPhase::RollingBack);
        let firing = after.iter().any(|item| item.key.kind == AlertKind::RollingBack && item.until.is_none());
        let ended = decision.has_more && phase != Some(&RunPhase::RollingBack);
        assert!(
            firing == (phase == Some(&RunPhase::RollingBack)) || ended,
            "phase {phase:?} does not match alerts {after:#?}"
        );
        for old in before.iter().filter(|old| old.until.is_none()) {
            let new = after.iter().find(|new| new.key == old.key).expect("a firing alert is retained when it resolves");
            assert_eq!(new.since, old.since, "the start time of {old:?} changed");
        }
    }

    /// Checks that Alertmanager answers, that no matching alert is firing, and that the watchdog alert, if configured, is fresh.
    fn check_alert_gate(&self, rule: &AlertRule, is_measured: impl Fn(&MemberName) -> bool) {
        let is_watchdog = |name: &str| rule.watchdog.as_ref().is_some_and(|watchdog| watchdog.alertname == name);
        assert_eq!(self.alertmanager.problem, None, "advanced although Alertmanager may lack alerts");
        let is_about_release = |alert: &&rollout_core::FiringAlert| {
            alert.namespace().is_none_or(|name| name == "shop")
                && alert.labels.get("rollout").is_none_or(|name| self.state.header.name == *name)
        };
        let firing: Vec<_> = self.alertmanager.alerts.values().filter(is_about_release).collect();
        for alert in &firing {
            let name = alert.labels["alertname"].as_str();
            let labeled = rule.labels.iter().all(|(label, value)| alert.labels.get(label) == Some(value));
            let member = alert.labels.get(&rule.cluster_label);
            let targeted = member.is_some_and(|name| is_measured(&name.into()))
                || alert.labels.get("rollout").is_some_and(|rollout| self.state.header.name == *rollout);
            let counts = labeled && targeted && !is_watchdog(name) && !name.starts_with("Rollout");
            assert!(!counts, "advanced although {alert:?} is firing");
        }
        if let Some(watchdog) = &rule.watchdog {
            let fresh = |updated_at: Timestamp| updated_at + secs(watchdog.timeout_seconds.into()) > self.now;
            let in_effect =
                firing.iter().any(|alert| is_watchdog(&alert.labels["alertname"]) && fresh(alert.updated_at));
            assert!(in_effect, "advanced although the watchdog alert is missing");
        }
    }

    /// Returns true if the member already has an assignment with the same intent, run and revision.
    fn is_already_assigned(&self, spec: &RolloutAssignmentSpec) -> bool {
        self.assignments.get(spec.member.as_str()).into_iter().chain(self.uploads.get(spec.member.as_str())).any(
            |current| {
                let current = &current.spec;
                current.intent == spec.intent
                    && current.rollout.run == spec.rollout.run
                    && current.revision == spec.revision
                    && current.pod_limit == spec.pod_limit
            },
        )
    }

    /// Checks that decisions are deterministic and idempotent. Unless more work remains, deciding again changes nothing
    /// at any time before `wake_at`.
    fn check_idempotence(&self, decision: &Decision) {
        let repeated = decide(&self.state, &self.inputs());
        assert_eq!(to_json(&repeated), to_json(decision), "the same inputs produced a different decision");
        if decision.has_more {
            return;
        }
        // The commit includes the claims, and the next decision waits until it sees them.
        let claims = self.claims_after(decision);
        let mut inputs = Inputs { claims, ..self.inputs() };
        // Only the committed assignment shows the values with which a member is observed.
        if self.spec.substitute.is_some() || self.spec.variants.is_some() {
            let is_observe = |command: &&Command| matches!(command, Command::Assign { spec, .. } if spec.intent == crds::Intent::Observe);
            let observations: Vec<_> = decision.commands.iter().filter(is_observe).cloned().collect();
            inputs.apply_commands(&observations, crds::Fence { epoch: self.epoch, generation: self.generation + 1 });
        }
        // Likewise, only the committed assignment shows what a member hands over.
        let hands_over =
            |spec: &crds::RolloutAssignmentSpec| spec.manifests.iter().any(|all| !all.hand_over.is_empty());
        let is_handover = |command: &&Command| matches!(command, Command::Assign { member, spec } if hands_over(spec) || inputs.assignments.get(member).is_some_and(hands_over));
        let handovers: Vec<_> = decision.commands.iter().filter(is_handover).cloned().collect();
        inputs.apply_commands(&handovers, crds::Fence { epoch: self.epoch, generation: self.generation + 1 });
        let now = self.now.max(decision.state.header.decided_at);
        let last = decision.wake_at.map_or(now + LONG_TIME, |at| at - millis(1));
        assert!(last >= now, "wake_at is in the past");
        for at in [self.now, now, now + (last - now) / 2, last] {
            let mut repeated = decide(&decision.state, &Inputs { now: at, ..inputs.clone() });
            // These would hide the difference that matters.
            repeated.state.header.decisions = decision.state.header.decisions;
            repeated.state.header.decided_at = decision.state.header.decided_at;
            assert_eq!(
                repeated.commands,
                [],
                "not idempotent after {} ms, following {:#?}",
                (at - now).as_millis(),
                self.render(&decision.commands)
            );
            assert!(
                repeated.state == decision.state,
                "not idempotent after {} ms: {}",
                (at - now).as_millis(),
                first_difference(&decision.state, &repeated.state)
            );
            assert!(
                !repeated.has_more && repeated.changed_members.is_empty(),
                "not idempotent after {} ms",
                (at - now).as_millis()
            );
        }
    }

    /// Checks that events and status fit their size limits and that the counts are consistent.
    fn check_status(&self, decision: &Decision) {
        for command in &decision.commands {
            if let Command::EmitEvent { event } = command {
                let length = event.message.chars().count();
                assert!((1..=MAX_MESSAGE_CHARS).contains(&length), "event message has {length} characters");
            }
        }
        let waiting = waiting_on(&decision.state, &self.inputs());
        let summary = summarize(&decision.state, &self.inputs());
        assert!(waiting.is_some() == summary.status.waiting_on.is_some(), "the status omits the waiting reason");
        check_summary(&decision.state, &self.inputs().desired, &summary);
        // The status must also be valid while the state lags behind the inputs.
        let lagging = self.summary();
        check_summary(&self.state, &self.inputs().desired, &lagging);
        self.check_announced_failure(&lagging, decision);
    }

    /// Checks that the status before a decision reports no new failure as a hold if the decision rolls it back (rule 32).
    fn check_announced_failure(&self, before: &Summary, decision: &Decision) {
        let is_manual = self.rollout().is_ok_and(|rollout| rollout.failures.mode == RollbackMode::Manual);
        let rolls_back = decision.commands.iter().any(|command| {
            matches!(command, Command::EmitEvent { event } if ["RollbackStarted", "FailedMember"].contains(&event.reason.as_str()))
        });
        let waits = before.status.waiting_on.iter().chain(before.status.runs.iter().map(|run| &run.waiting_on));
        for waiting in waits {
            let blames_mode = waiting.message.contains("rollback.mode is Manual");
            assert!(is_manual || !blames_mode, "the mode is Automatic: {waiting:?}");
            let is_failure = blames_mode || waiting.reason == Reason::ProgressDeadlineExceeded;
            let is_new = self
                .status
                .runs
                .iter()
                .map(|run| &run.waiting_on)
                .chain(&self.status.waiting_on)
                .all(|old| old.reason != waiting.reason);
            let is_by_user = self.actions.iter().any(|action| self.state.header.handled.get(&action.uid).is_none());
            assert!(!(is_failure && is_new && rolls_back && !is_by_user), "a rollback is announced as {waiting:?}");
        }
    }
}

fn is_reverted(run: &Run) -> bool {
    run.failure.as_ref().is_some_and(|failure| failure.cause == Cause::Revert)
}

fn check_summary(state: &RolloutState, desired: &DesiredState, summary: &Summary) {
    let status = &summary.status;
    let counts = status.counts;
    let by_state =
        [counts.healthy, counts.updating, counts.deferred, counts.rolling_back, counts.rolled_back, counts.not_started];
    assert_eq!(by_state.iter().sum::<i32>(), counts.total, "{counts:?}");
    let active = counts.healthy + counts.updating;
    assert!((active..=active + counts.deferred).contains(&counts.assigned), "{counts:?}");
    assert!(counts.unreachable <= counts.total, "{counts:?}");
    assert!((0..=100).contains(&status.weight), "weight {}", status.weight);
    let step_limit = state.run().map_or(0, |run| {
        let ends_at_100 =
            run.stage_spec().steps.last().is_some_and(|step| step.weight.percent() == 100 && step.pods.is_none());
        run.stage_spec().steps.len() + usize::from(!ends_at_100)
    });
    assert!(usize::try_from(status.step).is_ok_and(|step| step <= step_limit), "step {} of {step_limit}", status.step);
    assert!(status.step_summary.len() <= 16 && status.healthy_summary.len() <= 40, "{status:?}");
    if let Some(waiting) = &status.waiting_on {
        assert!((1..=64).contains(&waiting.reason.as_str().len()), "{waiting:?}");
        assert!((1..=MAX_MESSAGE_CHARS).contains(&waiting.message.chars().count()), "{waiting:?}");
    }
    assert!(status.gate.as_ref().is_none_or(|gate| gate.message.chars().count() <= 512), "{status:?}");
    assert!(status.clusters.len() <= MAX_CLUSTERS_IN_STATUS, "{} clusters", status.clusters.len());
    let names: BTreeSet<&str> = status.clusters.iter().map(|cluster| cluster.name.as_str()).collect();
    assert_eq!(names.len(), status.clusters.len(), "a cluster is listed twice: {:?}", status.clusters);
    for cluster in &status.clusters {
        assert!(cluster.state.len() <= 64 && cluster.message.chars().count() <= 512, "{cluster:?}");
    }
    check_conditions(desired, summary);
}

fn check_conditions(desired: &DesiredState, summary: &Summary) {
    let kinds: Vec<&str> = summary.conditions.iter().map(|condition| condition.kind).collect();
    assert_eq!(kinds, ["Accepted", "Ready", "Reconciling", "Stalled", "Degraded", "Complete"]);
    for condition in &summary.conditions {
        assert!(
            !condition.reason.is_empty() && condition.message.chars().count() <= MAX_MESSAGE_CHARS,
            "{condition:?}"
        );
    }
    let status = |index: usize| summary.conditions[index].status == Some(true);
    let (accepted, ready, reconciling, stalled) = (status(0), status(1), status(2), status(3));
    assert!(!accepted || !matches!(desired, DesiredState::Invalid { .. }), "{:?}", summary.conditions);
    let true_count = u8::from(ready) + u8::from(reconciling) + u8::from(stalled);
    assert!(true_count <= 1, "{:?}", summary.conditions);
}

fn to_json(decision: &Decision) -> String {
    let Decision { state, commands, changed_members, has_more: more, wake_at } = decision;
    serde_json::to_string(&(state, commands, changed_members, more, wake_at)).expect("the decision serializes")
}

/// Returns two values as text, from shortly before their first difference.
pub fn first_difference<T: std::fmt::Debug>(left: &T, right: &T) -> String {
    let texts = [format!("{left:?}"), format!("{right:?}")];
    let common = texts[0].chars().zip(texts[1].chars()).take_while(|(left, right)| left == right).count();
    texts.map(|text| text.chars().skip(common.saturating_sub(40)).take(110).collect::<String>()).join(" <> ")
}

fn has_history(sample: &rollout_core::Sample, field: &str) -> bool {
    serde_json::to_value(sample).unwrap().pointer(&format!("/history/{field}")).is_some()
}
