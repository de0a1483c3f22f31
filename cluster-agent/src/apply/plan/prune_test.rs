use crds::{Intent, Manifest};
use serde_json::json;

use super::*;
use crate::apply::desired::DesiredObjects;
use crate::apply::plan::find_running_job;
use crate::apply::snapshot::{InventoryEntry, SavedObject, Snapshot};
use crate::cluster::assignment::fixtures::accepted;
use crate::testing::objects::{
    OWN_MANAGER, config_map, created_entry, managed_entry, manifest_assignment, ready, with_bundle,
};

/// The objects that another rollout lists.
impl Neighbors for Vec<ObjectRef> {
    fn has_assignment(&self, _: &str) -> bool {
        false
    }

    fn lists(&self, _: &Assignment, object: &ObjectRef) -> bool {
        self.contains(object)
    }
}

/// A revision that drops objects which the rollout has created.
struct Dropped {
    assignment: Assignment,
    desired: DesiredObjects,
    state: ManifestState,
    live_objects: LiveObjects,
    in_use: InUse,
    wanted: Vec<ObjectRef>,
}

fn object(api_version: &str, kind: &str, name: &str, mut content: Value) -> Value {
    content["apiVersion"] = api_version.into();
    content["kind"] = kind.into();
    let metadata = &mut content["metadata"];
    metadata["name"] = name.into();
    metadata["namespace"] = "shop".into();
    metadata["uid"] = "u1".into();
    if metadata["managedFields"].is_null() {
        metadata["managedFields"] = json!([managed_entry(OWN_MANAGER, "Apply", 1, &["x"])]);
    }
    content
}

fn service(name: &str, cluster_ip: &str) -> Value {
    object("v1", "Service", name, json!({"spec": {"clusterIP": cluster_ip, "selector": {"app": name}}}))
}

fn deployment(name: &str) -> Value {
    let pod = json!({"metadata": {"labels": {"app": name}}, "spec": {"volumes": [{"configMap": {"name": name}}]}});
    object("apps/v1", "Deployment", name, json!({"spec": {"template": pod}}))
}

fn settings(name: &str) -> Value {
    object("v1", "ConfigMap", name, json!({}))
}

fn job(ready: i32) -> Value {
    let status = json!({"active": 1, "ready": ready, "startTime": "1970-01-01T00:01:40Z"});
    object("batch/v1", "Job", "migrate", json!({"status": status}))
}

impl Dropped {
    fn new(objects: &[Value]) -> Self {
        let references: Vec<ObjectRef> = objects.iter().map(|value| Manifest(value.clone()).object()).collect();
        let entry = |object: &ObjectRef| InventoryEntry { object: object.clone(), ..created_entry("") };
        let assignment = Assignment::from_object(&accepted(&manifest_assignment().spec, None));
        Self {
            assignment: with_bundle(assignment, &[config_map("stays", json!({}))]),
            state: ManifestState { inventory: references.iter().map(entry).collect(), ..ManifestState::default() },
            live_objects: LiveObjects(references.iter().cloned().zip(objects.iter().map(ready).map(Some)).collect()),
            desired: DesiredObjects {
                hash: "desired".to_owned(),
                objects: Vec::new(),
                hooks: Vec::new(),
                to_prune: references,
                is_rollback: false,
            },
            in_use: InUse::new(),
            wanted: Vec::new(),
        }
    }

    fn with_diff<T>(&self, read: impl FnOnce(&ManifestDiff<'_>) -> T) -> T {
        let Self { assignment, desired, state, live_objects, .. } = self;
        read(&ManifestDiff {
            assignment,
            desired,
            state,
            live_objects,
            predicted: &BTreeMap::new(),
            manager: OWN_MANAGER,
        })
    }

    /// Returns the actions in the order of the objects.
    fn actions(&self) -> Vec<PruneAction> {
        let prunes = self.with_diff(|diff| plan_prunes(diff, &self.in_use, &self.wanted));
        let action_of =
            |object: &ObjectRef| prunes.iter().find(|prune| prune.object == *object).unwrap().action.clone();
        self.desired.to_prune.iter().map(action_of).collect()
    }
}

#[test]
fn rule_20_only_own_objects_of_unprotected_kinds_are_deleted() {
    let handed_over = PruneAction::HandOver { is_reported: true };
    let foreign = json!({"metadata": {"managedFields": [managed_entry("other", "Apply", 1, &["x"])]}});
    for (uid, created, content, plain, protected) in [
        ("u1", true, json!({}), &PruneAction::Delete, &PruneAction::Retain),
        ("u1", true, foreign.clone(), &PruneAction::Delete, &PruneAction::Retain),
        ("u1", false, json!({}), &handed_over, &PruneAction::Retain),
        ("another", true, json!({}), &handed_over, &PruneAction::Retain),
        ("another", true, foreign.clone(), &handed_over, &handed_over),
        ("u1", false, foreign, &handed_over, &handed_over),
    ] {
        let objects = ["ConfigMap", "PersistentVolumeClaim"].map(|kind| object("v1", kind, "a", content.clone()));
        let mut dropped = Dropped::new(&objects);
        for entry in &mut dropped.state.inventory {
            entry.uid = Some(uid.to_owned());
            entry.created = created;
        }
        assert_eq!(dropped.actions(), [plain.clone(), protected.clone()], "{uid} {created} {content}");
    }
}

#[test]
fn rule_07_object_desired_by_another_rollout_is_not_deleted() {
    let mut dropped = Dropped::new(&[settings("a"), settings("b")]);
    dropped.wanted = vec![dropped.desired.to_prune[1].clone()];
    assert_eq!(dropped.actions(), [PruneAction::Delete, PruneAction::HandOver { is_reported: true }]);
}

#[test]
fn rule_20_terminating_object_is_awaited() {
    let terminating = json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}});
    let mut dropped = Dropped::new(&[object("v1", "ConfigMap", "a", terminating)]);
    assert_eq!(dropped.actions(), [PruneAction::AwaitDeletion]);
    dropped.state.inventory[0].created = false;
    assert_eq!(dropped.actions(), [PruneAction::HandOver { is_reported: true }]);
}

#[test]
fn rule_20_what_a_rollback_cannot_recreate_waits_for_the_permission_of_the_hub() {
    let data = json!({"metadata": {"annotations": {crds::deletion::ALLOW_DATA_LOSS_ANNOTATION: "true"}}});
    for (value, expected) in [
        (service("web", "10.0.0.7"), PruneAction::Defer),
        (service("web", "None"), PruneAction::Delete),
        (object("example.com/v1", "Database", "orders", data), PruneAction::Defer),
        (job(1), PruneAction::Defer),
        (job(0), PruneAction::Delete),
        (deployment("web"), PruneAction::Delete),
    ] {
        let mut dropped = Dropped::new(std::slice::from_ref(&value));
        assert_eq!(dropped.actions(), [expected], "{value}");
        dropped.assignment.spec.manifests.as_mut().unwrap().delete_deferred = true;
        assert_eq!(dropped.actions(), [PruneAction::Delete], "{value}");
    }
}

#[test]
fn rule_20_service_that_the_previous_state_lacks_is_deleted_at_once() {
    let mut dropped = Dropped::new(&[service("web", "10.0.0.7")]);
    let missing = SavedObject::capture(&dropped.desired.to_prune[0], None, FieldSet::default());
    dropped.state.snapshot = Some(Snapshot { id: "before".to_owned(), objects: vec![missing] });
    assert_eq!(dropped.actions(), [PruneAction::Delete]);
    dropped.assignment.spec.intent = Intent::Rollback;
    dropped.desired.is_rollback = true;
    assert_eq!(dropped.actions(), [PruneAction::Delete]);
}

#[test]
fn rule_20_deferred_ingress_keeps_its_backends() {
    let path = json!({"backend": {"service": {"name": "web"}}});
    let content = json!({"spec": {"rules": [{"http": {"paths": [path]}}]},
        "status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}});
    let mut dropped = Dropped::new(&[
        object("networking.k8s.io/v1", "Ingress", "shop", content),
        service("web", "10.0.0.7"),
        deployment("web"),
        settings("web"),
        service("admin", "10.0.0.8"),
        deployment("admin"),
        settings("admin"),
    ]);
    for index in [3, 6] {
        dropped.in_use.insert(dropped.desired.to_prune[index].clone(), "Pod".to_owned());
    }
    let mut expected = vec![PruneAction::Defer; 5];
    expected.extend([PruneAction::Delete, PruneAction::AwaitUnused("Pod".to_owned())]);
    assert_eq!(dropped.actions(), expected);
}

#[test]
fn rule_20_revision_without_objects_deletes_adopted_ones() {
    let mut dropped = Dropped::new(&[deployment("web")]);
    dropped.state.inventory[0].created = false;
    assert_eq!(dropped.actions(), [PruneAction::HandOver { is_reported: true }]);
    dropped.assignment.bundled = crate::cluster::assignment::BundledObjects::default();
    assert_eq!(dropped.actions(), [PruneAction::Delete]);
}

#[test]
fn rule_20_running_job_is_replaced_only_after_its_deadline() {
    for (ready, now, is_awaited) in [(1, 699, true), (1, 700, false), (0, 200, false)] {
        let dropped = Dropped::new(&[job(ready)]);
        let found = dropped.with_diff(|diff| find_running_job(diff, &dropped.desired.to_prune, now).is_some());
        assert_eq!(found, is_awaited, "{ready} ready at {now}");
    }
}

#[test]
fn rule_07_received_object_is_deleted_unless_the_move_is_reverted() {
    let mut dropped = Dropped::new(&[deployment("search")]);
    dropped.state.inventory[0].created = false;
    dropped.state.received.insert("u1".to_owned());
    assert_eq!(dropped.actions(), [PruneAction::Delete]);
    dropped.assignment.spec.manifests.as_mut().unwrap().skip_hooks = true;
    assert_eq!(dropped.actions(), [PruneAction::HandOver { is_reported: true }]);
}
