use crds::{Intent, Manifest, ReportOutcome};
use field_ownership::FieldSet;
use serde_json::json;

use super::*;
use crate::apply::desired::owned_fields_hash;
use crate::apply::snapshot::{InventoryEntry, SavedObject};
use crate::cluster::assignment::fixtures::with_status;
use crate::health::live_objects::LiveObject;
use crate::health::readiness::Readiness;
use crate::testing::objects::{OWN_MANAGER, created_entry, manifest_assignment};

/// The existing, updated and available pods of a workload that desires four.
type Counts = [i32; 3];
const COMPLETE: Counts = [4, 4, 4];
const STUCK: Counts = [5, 2, 3];
const HALFWAY: Counts = [5, 3, 4];
const STARTING: Counts = [4, 4, 0];

fn parse(text: &str) -> Value {
    crds::yaml::from_str(&format!("{{{text}}}")).unwrap()
}

/// Returns a Deployment whose pods have the label `app: NAME`, and `labels`.
fn deployment(name: &str, labels: &str) -> Value {
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"namespace": "shop", "name": name}, "spec": {
        "replicas": 4, "selector": {"matchLabels": {"app": name}},
        "template": {"metadata": {"labels": parse(&format!("app: {name}, {labels}"))}, "spec": {"containers": [{"name": "app"}]}}}})
}

fn listening(name: &str, port: u16) -> Value {
    let mut web = deployment("web", "");
    web["spec"]["template"]["spec"]["containers"][0]["ports"] = json!([{"name": name, "containerPort": port}]);
    web
}

fn service(selector: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "shop", "name": "web"},
           "spec": {"selector": parse(selector), "ports": [{"port": 80}]}})
}

fn forwarding(target: impl Into<Value>) -> Value {
    let mut service = service("app: web");
    service["spec"]["ports"][0]["targetPort"] = target.into();
    service
}

/// A member on which the agent has written each live object.
#[derive(Default)]
struct Member {
    state: ManifestState,
    live_objects: LiveObjects,
    is_rollback: bool,
    is_applied: bool,
}

impl Member {
    fn with(objects: &[Value]) -> Self {
        let mut member = Self::default();
        for object in objects {
            member.write(object, COMPLETE);
        }
        member
    }

    fn write(&mut self, manifest: &Value, counts @ [total, updated, available]: Counts) {
        let target = DesiredObject::from_manifest(&Manifest(manifest.clone()));
        let mut live = manifest.clone();
        live["metadata"]["uid"] = "u1".into();
        live["status"] = json!({"replicas": total, "updatedReplicas": updated, "readyReplicas": available, "availableReplicas": available});
        self.state.upsert_entry(InventoryEntry {
            object: target.object.clone(),
            manifest_hash: Some(target.manifest_hash),
            fields_hash: Some(owned_fields_hash(&live, OWN_MANAGER)),
            ..created_entry("")
        });
        let readiness = if counts == COMPLETE { Readiness::Ready } else { Readiness::InProgress(String::new()) };
        self.live_objects.insert(&target.object, Some(LiveObject::new(live, readiness)));
    }

    fn plan(&mut self, objects: &[Value]) -> (DesiredObjects, Transition) {
        let target = |manifest: &Value| {
            let whole = DesiredObject::from_manifest(&Manifest(manifest.clone()));
            if !self.is_rollback {
                return whole;
            }
            let mut set = FieldSet::content_of(manifest);
            set.remove(&["spec", "selector"]);
            let selector: FieldSet = (&json!({"f:spec": {"f:selector": {}}})).into();
            let saved = SavedObject::capture(&whole.object, Some(manifest), set.union(&selector));
            DesiredObject::from_fields(&saved.object, saved.set, saved.fields.unwrap())
        };
        let objects: Vec<DesiredObject> = objects.iter().map(target).collect();
        let mut to_prune: Vec<ObjectRef> = self.state.inventory.iter().map(|entry| entry.object.clone()).collect();
        to_prune.retain(|object| objects.iter().all(|target| target.object != *object));
        let hash = "desired".to_owned();
        let mut desired = DesiredObjects { hash, objects, hooks: Vec::new(), to_prune, is_rollback: self.is_rollback };
        let mut spec = manifest_assignment().spec;
        spec.intent = if self.is_rollback { Intent::Rollback } else { Intent::Apply };
        let applied = self.is_applied.then_some("desired");
        let assignment = Assignment::from_object(&with_status(&spec, ReportOutcome::Progressing, applied));
        let transition = keep_endpoints(&assignment, &mut desired, &self.state, &self.live_objects);
        self.state.held = transition.held().cloned().collect();
        (desired, transition)
    }

    /// Writes the Service, which is the first object. Returns its selector and target port.
    fn sync(&mut self, objects: &[Value]) -> (Value, Value) {
        let (desired, _) = self.plan(objects);
        let target = &desired.objects[0];
        let mut next = target.next_content(&self.live_objects.value(&target.object).unwrap());
        next.as_object_mut().unwrap().remove("status");
        self.write(&next, COMPLETE);
        self.is_applied = true;
        (next["spec"]["selector"].clone(), next["spec"]["ports"][0]["targetPort"].clone())
    }

    /// Returns the Service at the start of a change to its workload, and then at each of `steps`.
    fn follow(&mut self, next: &[Value; 2], steps: [Counts; 3]) -> Vec<(Value, Value)> {
        let mut states = vec![self.sync(next)];
        for counts in steps {
            self.write(&next[1], counts);
            states.push(self.sync(next));
        }
        states
    }
}

#[test]
fn rule_28_selector_covers_the_old_pods_until_they_are_replaced() {
    for (old, next, between) in [
        ("", "part: web", "app: web"),
        ("part: web", "", "app: web"),
        ("version: a", "version: b", "app: web"),
        ("tier: a, version: a", "tier: a, version: b", "app: web, tier: a"),
    ] {
        for is_rollback in [false, true] {
            let revision = |labels: &str| [service(&format!("app: web, {labels}")), deployment("web", labels)];
            let mut member = Member { is_rollback, ..Member::with(&revision(old)) };
            let states = member.follow(&revision(next), [STUCK, HALFWAY, COMPLETE]);
            let selectors: Vec<Value> = states.into_iter().map(|(selector, _)| selector).collect();
            let last = format!("app: web, {next}");
            assert_eq!(selectors, [between, between, between, &last].map(parse), "{old} to {next}, {is_rollback}");
        }
    }
}

#[test]
fn rule_28_revision_that_supersedes_a_stuck_one_keeps_the_serving_pods() {
    let mut member = Member::with(&[service("app: web")]);
    member.write(&deployment("web", "part: web, build: broken"), STUCK);
    let fixed = [service("app: web, part: web"), deployment("web", "part: web")];
    assert_eq!(member.sync(&fixed).0, parse("app: web"));
}

#[test]
fn rule_28_final_selector_stays_when_pods_become_unready() {
    let applied = [service("app: web, part: web"), deployment("web", "part: web")];
    let mut member = Member { is_applied: true, ..Member::with(&[service("app: web")]) };
    member.write(&applied[1], STUCK);
    assert_eq!(member.sync(&applied).0, parse("app: web, part: web"));
}

#[test]
fn rule_28_service_without_a_common_selector_follows_the_majority() {
    let twin = || {
        let mut twin = deployment("twin", "");
        twin["spec"]["template"]["metadata"]["labels"]["app"] = "web".into();
        twin
    };
    let mut member = Member::with(&[service("version: a"), deployment("web", "version: a"), twin()]);
    let states = member.follow(&[service("version: b"), deployment("web", "version: b")], [STUCK, HALFWAY, COMPLETE]);
    let selectors: Vec<Value> = states.into_iter().map(|(selector, _)| selector).collect();
    assert_eq!(selectors, ["version: a", "version: a", "version: b", "version: b"].map(parse));
}

#[test]
fn rule_28_target_port_reaches_both_versions_or_most_pods() {
    for (target, workload, expected) in [
        (json!(9090), listening("http", 9090), json!(["http", "http", "http", 9090])),
        (json!(9090), listening("web", 9090), json!([8080, 8080, 9090, 9090])),
        (json!("web"), listening("web", 8080), json!([8080, 8080, 8080, "web"])),
    ] {
        let mut member = Member::with(&[forwarding(8080), listening("http", 8080)]);
        let states = member.follow(&[forwarding(target), workload], [STUCK, HALFWAY, COMPLETE]);
        assert_eq!(states.into_iter().map(|(_, target)| target).collect::<Value>(), expected);
    }
}

#[test]
fn rule_28_renamed_workload_serves_until_its_successor_is_complete() {
    for is_rollback in [false, true] {
        let mut member = Member { is_rollback, ..Member::with(&[service("app: web"), deployment("web", "")]) };
        let next = [service("app: shop"), deployment("shop", "")];
        let (desired, transition) = member.plan(&next);
        assert_eq!(desired.to_prune.is_empty(), is_rollback);
        assert_eq!(transition.wait_reason.unwrap(), "Service shop/web is waiting for the pods of Deployment shop/shop");
        let states = member.follow(&next, [STARTING, [4, 4, 3], COMPLETE]);
        let selectors: Vec<Value> = states.into_iter().map(|(selector, _)| selector).collect();
        assert_eq!(selectors, ["app: web", "app: web", "app: web", "app: shop"].map(parse));
        assert_eq!(member.plan(&next).0.to_prune.len(), 1);
    }
}

#[test]
fn rule_28_workload_scales_to_zero_only_once_its_successor_is_complete() {
    let mut next = [service("app: green"), deployment("blue", ""), deployment("green", "")];
    next[1]["spec"]["replicas"] = 0.into();
    let replicas = |member: &mut Member| member.plan(&next).0.objects[1].manifest.unpack()["spec"]["replicas"].clone();
    let mut member = Member::with(&[service("app: blue"), deployment("blue", "")]);
    assert_eq!(replicas(&mut member), 4);
    member.write(&next[2], COMPLETE);
    assert_eq!(replicas(&mut member), 0);

    let mut exclusive = deployment("blue", "");
    exclusive["spec"]["strategy"] = json!({"type": "Recreate"});
    assert_eq!(replicas(&mut Member::with(&[service("app: blue"), exclusive])), 0);
}

#[test]
fn rule_28_service_that_would_reach_no_pod_is_found() {
    let find = |old: &[Value], next: &[Value]| Member::with(old).plan(next).1.cut_offs.pop();
    let old = [service("app: web, part: web"), deployment("web", "part: web")];
    let pod = |labels: &str| json!({"metadata": {"labels": parse(labels)}});

    let relabeled = find(&old, &[old[0].clone(), deployment("web", "part: shop")]).unwrap();
    assert!(!relabeled.is_served_by(&pod("app: web, part: web")));
    let moved = find(&old, &[service("app: cart"), old[1].clone()]).unwrap();
    assert!(moved.is_served_by(&pod("app: cart")));
    let named = [forwarding("http"), listening("http", 8080)];
    assert_eq!(find(&named, &[forwarding("http"), listening("web", 8080)]).unwrap().port.unwrap(), "http");

    let mut stopped = old.clone();
    stopped[1]["spec"]["replicas"] = 0.into();
    let operated =
        json!({"apiVersion": "example.com/v1", "kind": "Cache", "metadata": {"namespace": "shop", "name": "cart"}});
    for next in [&old[..], &old[..1], &stopped, &[service("app: cart"), old[1].clone(), operated]] {
        assert_eq!(find(&old, next), None, "{next:?}");
    }
}
