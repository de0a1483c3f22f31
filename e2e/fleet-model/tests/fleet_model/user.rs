//! Carries out the events of a scenario.

use crds::{ActionKind, Phase, Reason};
use serde_json::json;

use crate::agent::AgentProcess;
use crate::cluster::registry::Quality;
use crate::cluster::{NAMESPACE, key};
use crate::fleet::Fleet;
use crate::hub::{MAIN, ROLLOUTS, SECOND};
use crate::member::Registration;
use crate::oracle::{Oracle, Verdict, check_converged, check_fix_started};
use crate::payload::{App, Extra, Hook, Payload};
use crate::scenario::{Content, Event};

/// The time after which a fleet that still waits is considered to wait for a user, in seconds.
const PATIENCE: i64 = 1_500;
/// The time within which a fix must overtake a rollback, in seconds. It is shorter than the progress deadline.
const FIX_SECONDS: i64 = 90;
/// The longest time for which the hub delays the deletion of a member, in seconds.
const MEMBER_FINALIZER_SECONDS: i64 = 300;

impl Fleet {
    /// Creates the rollouts, and waits until they have succeeded.
    pub fn install(&mut self, process: &mut AgentProcess) -> Verdict {
        let content = self.setup.content;
        let tag = if self.setup.runs_latest { "latest" } else { "v1" }.to_owned();
        let app = App { deployment: "web".to_owned(), service: "web".to_owned(), tag, tier: None };
        let extras = match content {
            Content::App | Content::Image => [].into(),
            Content::AppWithData => [Extra::Volume, Extra::Bucket].into(),
            Content::TwoRollouts => [Extra::Worker, Extra::Admin].into(),
        };
        for index in (0..self.members.len()).filter(|_| content == Content::Image) {
            self.members[index].kubectl(&deployment_path(&app), app.deployment_manifest());
            self.members[index].cluster.run_controllers(&self.registry, index);
        }
        self.files[0] = Payload { app: Some(app), extras, hook: None, is_image: content == Content::Image };
        self.hub.apply(MAIN, &self.files[0], self.setup.strategy);
        if content == Content::TwoRollouts {
            self.files[1].extras.insert(Extra::Api);
            self.hub.apply(SECOND, &self.files[1], self.setup.strategy);
        }
        self.finish(process)?;
        self.with_oracle(|_, world| check_converged(world))
    }

    pub fn finish(&mut self, process: &mut AgentProcess) -> Verdict {
        self.run_for(process, PATIENCE)?;
        self.with_oracle(Oracle::check_idle)
    }

    pub fn perform(&mut self, process: &mut AgentProcess, event: Event) -> Verdict {
        self.log(|| format!("{event:?}"));
        self.has_release |=
            matches!(event, Event::Delete | Event::Orphan | Event::Deselect(_) | Event::DeleteMember(_));
        match event {
            Event::Rounds(count) => return (0..count).try_for_each(|_| self.run_round(process).map(drop)),
            Event::Wait(seconds) => {
                let end = self.hub.now + seconds;
                self.run_for(process, seconds)?;
                self.set_time(end);
            }
            Event::Finish => return self.finish(process),
            Event::Fix => return self.fix(process),
            Event::Act(action) => _ = self.act(MAIN, action),
            Event::BreakOldBuilds => {
                self.registry.break_old_builds();
                self.oracle.record_broken_builds();
            }
            Event::AbortSecond => _ = self.act(SECOND, ActionKind::Abort),
            Event::Delete | Event::Orphan => self.delete_rollout(event == Event::Orphan),
            Event::Create => self.awaits_creation = self.hub.find(MAIN).is_none_or(|rollout| rollout.is_deleted),
            Event::Undo(index) => return self.undo(index),
            Event::Deselect(index) | Event::Disconnect(index) | Event::Return(index) => self.move_member(index, event),
            Event::Evict(index) => self.members[index].cluster.evict(),
            Event::DeleteMember(index) => self.delete_member(index),
            Event::BackUp(index) => {
                let member = &mut self.members[index];
                member.backup = Some(Box::new((member.cluster.clone(), member.agent.clone())));
            }
            Event::Restore(index) => self.restore(index),
            edit => self.commit(|fleet| fleet.edit_files(edit)),
        }
        Ok(())
    }

    /// Edits the files, and applies those that have changed.
    fn commit(&mut self, edit: impl FnOnce(&mut Self)) {
        let before = self.files.clone();
        edit(self);
        for ((name, file), before) in ROLLOUTS.into_iter().zip(&self.files).zip(before) {
            if *file != before && self.hub.find(name).is_some_and(|rollout| !rollout.is_deleted) {
                self.hub.apply(name, file, self.setup.strategy);
                self.oracle.record_edit(name, file);
            }
        }
    }

    fn edit_files(&mut self, event: Event) {
        let [main, second] = &mut self.files;
        let rename = |name: &mut String| name.push('x');
        match event {
            Event::Release(quality) => self.release(quality, None),
            Event::Revert => *main = self.oracle.accepted_payload(MAIN).clone(),
            _ if main.is_image => {}
            Event::ReleaseWithHook(hook) => self.release(Quality::Good, Some(hook)),
            Event::SetTier(tier) => main.app.iter_mut().for_each(|app| app.tier = tier),
            Event::RenameService => main.app.iter_mut().for_each(|app| rename(&mut app.service)),
            Event::RenameDeployment => main.app.iter_mut().for_each(|app| rename(&mut app.deployment)),
            Event::Add(extra) => _ = main.extras.insert(extra),
            Event::Drop(extra) => _ = main.extras.remove(&extra),
            Event::Move(extra) if main.extras.remove(&extra) => _ = second.extras.insert(extra),
            Event::Move(extra) if second.extras.remove(&extra) => _ = main.extras.insert(extra),
            Event::Share(extra) => _ = second.extras.insert(extra),
            Event::Retire => *main = Payload::default(),
            _ => {}
        }
    }

    fn release(&mut self, quality: Quality, hook: Option<Hook>) {
        let tag = self.registry.push(quality);
        if self.setup.runs_latest {
            self.registry.move_latest();
        }
        let main = &mut self.files[0];
        let app = main.app.take().unwrap_or_else(|| App {
            deployment: "web".to_owned(),
            service: "web".to_owned(),
            tag: String::new(),
            tier: None,
        });
        main.app = Some(App { tag, ..app });
        main.hook = hook;
    }

    fn act(&mut self, name: &'static str, action: ActionKind) -> bool {
        // The rollback of a first installation uninstalls it, as the user asks.
        if action == ActionKind::Rollback && self.with_oracle(|oracle, world| oracle.is_first_revision(world, name)) {
            return false;
        }
        let is_submitted = self.hub.submit(name, action);
        if is_submitted {
            self.oracle.record_action(name, action, self.hub.now);
        }
        is_submitted
    }

    fn delete_rollout(&mut self, is_orphaned: bool) {
        self.awaits_creation = false;
        if self.hub.find(MAIN).is_some_and(|rollout| !rollout.is_deleted) {
            self.hub.delete(MAIN, is_orphaned);
            self.with_oracle(|oracle, world| oracle.record_deletion(world, is_orphaned));
        }
    }

    fn move_member(&mut self, index: usize, event: Event) {
        let member = &mut self.members[index];
        match (event, member.registration) {
            (Event::Return(_), Registration::Registered | Registration::Deleted) => {
                member.binding += u32::from(member.registration == Registration::Deleted);
                member.registration = Registration::Registered;
                member.admit_agent();
                member.is_selected = true;
                member.is_connected = true;
            }
            (_, Registration::Leaving(_) | Registration::Deleted) => return,
            (Event::Deselect(_), _) => member.is_selected = false,
            _ => member.is_connected = false,
        }
        if !member.is_selected || !member.is_connected {
            self.oracle.record_absence(index, member.is_selected);
        }
        self.hub.set_member(member.name, member.is_selected, member.is_connected);
        self.resend_reports(index);
    }

    fn delete_member(&mut self, index: usize) {
        if self.members[index].registration != Registration::Registered {
            return;
        }
        self.oracle.record_absence(index, false);
        self.with_oracle(|oracle, world| oracle.record_release(world, index));
        let member = &mut self.members[index];
        if self.hub.rollouts.iter().any(|rollout| rollout.state.needs_agent(&member.name.into())) {
            member.registration = Registration::Leaving(self.hub.now + MEMBER_FINALIZER_SECONDS);
            self.hub.mark_leaving(member.name);
        } else {
            self.with_oracle(|oracle, world| oracle.record_removal(world, index));
            self.remove_member(index);
        }
    }

    fn restore(&mut self, index: usize) {
        let Some(backup) = self.members[index].backup.take() else { return };
        // The sequence numbers of reports follow the clock.
        self.set_time(self.hub.now + 1);
        let member = &mut self.members[index];
        member.cluster.restore(&backup.0);
        member.agent = backup.1;
        member.agent.restart();
        member.admit_agent();
        self.with_oracle(|oracle, world| oracle.record_restore(world, index));

        self.resend_reports(index);
    }

    fn undo(&mut self, index: usize) -> Verdict {
        let Some(app) = self.files[0].app.clone() else { return Ok(()) };
        let deployment = key("deployments", &app.deployment);
        let Some(template) = self.members[index].cluster.previous_template(&deployment) else { return Ok(()) };
        if self.with_oracle(|oracle, world| oracle.record_undo(world, index, &template)) {
            let patch = json!([{"op": "replace", "path": "/spec/template", "value": template}]);
            self.members[index].kubectl(&deployment_path(&app), patch);
        }
        self.check_changes(index, None)
    }

    /// Sets `forceConflicts`, as the status asks, if a forgotten member has fields of kubectl or of another rollout.
    fn force_conflicts(&mut self) {
        for (name, file) in ROLLOUTS.into_iter().zip(&self.files) {
            let waiting = self.hub.find(name).and_then(|rollout| self.hub.summarize(rollout).status.waiting_on);
            let asks = waiting.is_some_and(|waiting| waiting.reason == Reason::Rejected);
            if asks && self.has_release {
                self.hub.forces_conflicts = true;
                self.hub.apply(name, file, self.setup.strategy);
            }
        }
    }

    fn fix(&mut self, process: &mut AgentProcess) -> Verdict {
        self.commit(|fleet| {
            let [main, second] = &mut fleet.files;
            main.extras.retain(|extra| !second.extras.contains(extra));
            fleet.release(Quality::Good, None);
        });
        self.perform(process, Event::Create)?;
        // A fix that still has an image of a rolled-back revision needs a user (rule 57).
        self.perform(process, Event::Rounds(1))?;
        if self.hub.find(MAIN).is_some_and(|main| self.hub.summarize(main).status.phase == Some(Phase::RollingBack)) {
            self.act(MAIN, ActionKind::Resume);
        }
        self.perform(process, Event::Wait(FIX_SECONDS))?;
        self.with_oracle(|_, world| check_fix_started(world))?;
        // A member's deletion may have to end first, and each hold takes one action.
        for _ in 0..5 {
            (0..self.members.len()).for_each(|index| self.move_member(index, Event::Return(index)));
            self.finish(process)?;
            if self.with_oracle(|_, world| check_converged(world)).is_ok() {
                break;
            }
            self.force_conflicts();
            self.act(MAIN, ActionKind::Resume);
            // Only the main rollout has a new revision.
            _ = self.act(SECOND, ActionKind::Resume) || self.act(SECOND, ActionKind::Retry);
        }
        self.with_oracle(|_, world| check_converged(world))
    }
}

fn deployment_path(app: &App) -> String {
    format!("/apis/apps/v1/namespaces/{NAMESPACE}/deployments/{}", app.deployment)
}
