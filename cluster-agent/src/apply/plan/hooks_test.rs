use crds::{HookEvent, Manifest, RolloutAssignmentSpec};
use field_ownership::FieldSet;
use serde_json::json;

use super::*;
use crate::apply::desired::DesiredObject;
use crate::apply::snapshot::hooks::{HookProgress, LastHook};
use crate::cluster::assignment::fixtures::accepted;
use crate::common::packed::PackedJson;
use crate::testing::objects::{config_map, config_map_ref, manifest_assignment, ready};

/// A member on which the change `earlier` started a Job at second 0, with a deadline of 100s.
struct Case {
    spec: RolloutAssignmentSpec,
    state: ManifestState,
    job: Value,
}

impl Case {
    fn new() -> Self {
        let mut spec = manifest_assignment().spec;
        let progress = HookProgress::new(HookEvent::PreUpgrade, &spec, 0);
        let job = json!({"apiVersion": "batch/v1", "kind": "Job",
            "metadata": {"namespace": "shop", "name": "migrate", "creationTimestamp": "1970-01-01T00:00:00Z",
                "labels": {ROLLOUT_LABEL: "checkout"}, "annotations": {TOKEN_ANNOTATION: progress.token},
                "managedFields": [{"manager": CREATE_MANAGER}]},
            "spec": {"template": {"spec": {"volumes": [{"configMap": {"name": "mounted"}}]}}}});
        let mut state = ManifestState::default();
        state.start_change("earlier", &spec.rollout, &[]);
        state.applying.as_mut().unwrap().hooks = Some(progress);
        state.last_hook = Some(LastHook { object: Manifest(job.clone()).object(), deadline_seconds: 100 });
        spec.rollout.run += 1;
        Self { spec, state, job }
    }

    fn desired(&self) -> DesiredObjects {
        let hash = self.spec.manifests.as_ref().unwrap().hash.clone();
        let is_rollback = self.spec.intent == Intent::Rollback;
        DesiredObjects { hash, objects: Vec::new(), hooks: Vec::new(), to_prune: Vec::new(), is_rollback }
    }

    fn assignment(&self) -> Assignment {
        Assignment::from_object(&accepted(&self.spec, None))
    }

    fn step_at(&self, now: i64) -> &'static str {
        let live_objects = read(std::slice::from_ref(&self.job));
        match plan_running_hook(&self.assignment(), &self.desired(), &self.state, &live_objects, now) {
            Some(HookStep::Wait(_)) => "wait",
            Some(HookStep::Stop(_)) => "stop",
            Some(HookStep::Spare(_)) => "spare",
            None => "proceed",
        }
    }
}

fn read(objects: &[Value]) -> LiveObjects {
    LiveObjects(objects.iter().map(|live| (Manifest(live.clone()).object(), Some(ready(live)))).collect())
}

#[test]
fn rule_64_new_revision_waits_until_the_deadline_of_the_hook() {
    let mut case = Case::new();
    assert_eq!([99, 100].map(|now| case.step_at(now)), ["wait", "stop"]);
    case.state = ManifestState::default();
    assert_eq!([599, 600].map(|now| case.step_at(now)), ["wait", "stop"], "without a record, its own deadline counts");
    case.job["metadata"]["deletionTimestamp"] = "1970-01-01T00:10:00Z".into();
    assert_eq!([719, 720].map(|now| case.step_at(now)), ["wait", "proceed"]);
}

#[test]
fn rule_64_only_a_running_hook_of_another_change_is_awaited() {
    let edits: [fn(&mut Case); 7] = [
        |case| case.job["status"] = json!({"conditions": [{"type": "Complete", "status": "True"}]}),
        |case| case.job["status"] = json!({"conditions": [{"type": "Failed", "status": "True"}]}),
        |case| case.job["metadata"]["managedFields"] = json!([{"manager": "helm"}]),
        |case| case.job["metadata"]["labels"][ROLLOUT_LABEL] = "cart".into(),
        |case| case.spec.intent = Intent::Observe,
        |case| case.spec.manifests.as_mut().unwrap().skip_hooks = true,
        |case| case.spec.manifests.as_mut().unwrap().hash = "earlier".to_owned(),
    ];
    for (index, edit) in edits.into_iter().enumerate() {
        let mut case = Case::new();
        edit(&mut case);
        assert_eq!([0, 100].map(|now| case.step_at(now)), ["proceed"; 2], "edit {index}");
    }
}

#[test]
fn rule_64_retry_after_a_rollback_waits_for_the_first_attempt() {
    let mut case = Case::new();
    case.state.start_change("before", &case.spec.rollout, &[]);
    case.spec.manifests.as_mut().unwrap().hash = "earlier".to_owned();
    assert_eq!(case.step_at(0), "wait");
}

#[test]
fn rule_64_rollback_stops_a_hook_only_after_an_abort() {
    let mut case = Case::new();
    case.spec.intent = Intent::Rollback;
    assert_eq!([99, 100].map(|now| case.step_at(now)), ["spare", "proceed"]);
    case.spec.manifests.as_mut().unwrap().stop_hooks = true;
    assert_eq!([99, 100].map(|now| case.step_at(now)), ["stop", "stop"]);
}

#[test]
fn rule_64_rollback_leaves_what_a_running_hook_needs() {
    let case = Case::new();
    let hook = |name: &str| {
        let mut object = config_map(name, json!({"value": "new"}));
        object["metadata"]["annotations"] = json!({"helm.sh/hook": "pre-upgrade"});
        object
    };
    let restore = |name: &str| {
        let values = json!({"data": {"value": "old"}});
        let set = PackedJson::new(FieldSet::content_of(&values));
        DesiredObject::from_fields(&config_map_ref(name), set, PackedJson::new(values))
    };
    let workload = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"namespace": "shop", "name": "web"},
        "spec": {"template": {"spec": {"volumes": [{"configMap": {"name": "settings"}}]}}}});
    let [mounted, other] = ["mounted", "other"].map(|name| config_map(name, json!({})));
    let live_objects = read(&[case.job.clone(), hook("added"), hook("script"), hook("settings"), mounted, other]);
    let mut desired = case.desired();
    desired.objects = vec![restore("script"), restore("settings"), DesiredObject::from_manifest(&Manifest(workload))];
    desired.to_prune = ["added", "mounted", "other"].map(config_map_ref).into();

    let job = Manifest(case.job.clone()).object();
    let held = hold_hook_objects(&case.assignment(), &job, &mut desired, &case.state, &live_objects);
    assert_eq!(held, ["added", "mounted", "script"].map(config_map_ref));
    assert_eq!((desired.objects.len(), desired.to_prune), (2, vec![config_map_ref("other")]));
}
