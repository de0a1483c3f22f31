//! Tests for the caches without a store, a hub or a runtime.

use crds::{AgentInfo, ClusterScopeRollout, MemberCluster, MemberClusterSpec};
use mtls::{Peer, Role};
use rollout_core::{DesiredState, MemberInfo, MemberMap, Reachability, Timestamp};
use serde_json::{Value, json};

use super::*;
use crate::cache::hub::HubCache;
use crate::cache::mirror::Mirror;
use crate::common::keys;
use crate::common::records::{ReachabilityRecord, put};
use crate::server::auth::member::check_certificate;
use crate::testing::environment::{caches, commit, member_names};

/// Asserts that `change` alters the cached facts and that they match a full recomputation.
#[track_caller]
fn assert_facts_change(caches: &Caches, change: impl FnOnce()) {
    let before = caches.member_facts();
    change();
    let recomputed: MemberMap<MemberInfo> =
        caches.hub.read().members().map(|(name, member)| (name.into(), caches.facts_of(member))).collect();
    assert_eq!(caches.member_facts(), recomputed);
    assert_ne!(before, recomputed);
}

#[test]
fn cached_facts_follow_hub() {
    let caches = caches(&member_names(3));
    let cordoned = MemberCluster::new("m001", MemberClusterSpec { cordoned: true, ..MemberClusterSpec::default() });
    assert_facts_change(&caches, || caches.hub.update(|hub| hub.put(cordoned)));
    assert_facts_change(&caches, || caches.hub.update(|hub| hub.add_member("new")));
    assert_facts_change(&caches, || caches.hub.update(|hub| hub.remove_member("m000")));
    let relist_with_one_member = |hub: &mut HubCache| {
        *hub = HubCache::default();
        hub.populate(Vec::new(), &member_names(1))
    };
    assert_facts_change(&caches, || caches.hub.update(relist_with_one_member));
}

#[test]
fn cached_facts_follow_store_and_heartbeats() {
    let caches = caches(&member_names(3));
    let record = ReachabilityRecord {
        reachable: true,
        since: Timestamp::from_millis(1),
        last_seen: Some(Timestamp::from_millis(1)),
    };
    let info = AgentInfo { api_level: 99, ..AgentInfo::default() };
    assert_facts_change(&caches, || commit(&caches, vec![put(keys::reachability("m000"), &record).unwrap()]));
    assert_facts_change(&caches, || commit(&caches, vec![put(keys::info("m001"), &info).unwrap()]));
    assert_facts_change(&caches, || caches.begin_term());
    assert_facts_change(&caches, || caches.liveness.record_local_heartbeat("m001"));
    assert_facts_change(&caches, || caches.liveness.record_remote_heartbeats([("m002".to_owned(), 10)]));
    assert_facts_change(&caches, || caches.liveness.end_term());
    assert_facts_change(&caches, || caches.mirror.replace(Mirror::default()));
}

#[test]
fn member_facts_are_complete_after_bus_overflow() {
    let caches = caches(&[]);
    assert_facts_change(&caches, || {
        for name in &member_names(17_000) {
            caches.hub.update(|hub| hub.add_member(name));
        }
    });
}

#[test]
fn member_change_does_not_recompute_others() {
    let caches = caches(&member_names(2));
    caches.begin_term();
    let before = caches.member_facts();
    caches.liveness.record_local_heartbeat("m000");
    let after = caches.member_facts();
    assert_eq!((before["m000"].reachable, after["m000"].reachable), (Reachability::Unknown, Reachability::Reachable));
    assert!(std::ptr::eq(&raw const before["m001"], &raw const after["m001"]));
}

#[test]
fn deleting_member_wakes_its_stream_and_rejects_its_certificate() {
    let caches = caches(&member_names(2));
    let [deleted, other] = ["m000", "m001"].map(|member| caches.streams.subscribe(member));
    caches.hub.update(|hub| hub.remove_member("m000"));
    assert!(deleted.has_changed().unwrap() && !other.has_changed().unwrap());
    let rejection = check_certificate(&caches.hub, &caches.mirror, &Peer::new(Role::Member, "m000")).unwrap_err();
    assert!(rejection.to_string().contains("kubectl clusterrollout enroll m000"), "{rejection}");
    assert!(check_certificate(&caches.hub, &caches.mirror, &Peer::new(Role::Member, "m001")).is_ok());
}

/// Returns a rollout for member `m000`, created in `year`, whose UID equals its name.
fn rollout(name: &str, year: u32, workload: &Value) -> ClusterScopeRollout {
    let object = json!({
        "apiVersion": "rollout.example.com/v1alpha1",
        "kind": "ClusterScopeRollout",
        "metadata": {"name": name, "uid": name, "generation": 1, "creationTimestamp": format!("{year}-01-01T00:00:00Z")},
        "spec": {"targetClusters": ["m000"], "workload": workload, "rolloutStrategy": {"canary": {"steps": [{"setWeight": 50}]}}},
    });
    serde_json::from_value(object).unwrap()
}

#[test]
fn rule_07_younger_unstarted_rollout_sees_pending_claims_of_older() {
    let caches = caches(&member_names(1));
    let workload = |name| json!({"kind": "Deployment", "namespace": "shop", "name": name, "images": {"app": "v2"}});
    let all = [("older", 2020, "checkout"), ("younger", 2021, "checkout"), ("apart", 2022, "ledger")];
    let rollouts = all.map(|(name, year, deployment)| rollout(name, year, &workload(deployment)));
    caches.hub.update(|hub| hub.populate(rollouts.into(), &[]));
    let waits = |uid| !caches.snapshot(uid, &caches.member_facts()).inputs.claims.reserved.is_empty();
    assert_eq!(all.map(|(uid, ..)| waits(uid)), [false, true, false]);
}

#[test]
fn rule_50_hub_objects_require_hub_member() {
    let caches = caches(&member_names(1));
    let workload = json!({
        "location": "Hub", "apiVersion": "argoproj.io/v1alpha1", "kind": "Application", "namespace": "argocd",
        "name": "checkout-{{cluster}}", "set": [{"path": "spec.source.targetRevision", "value": "v2"}],
    });
    caches.hub.update(|hub| hub.populate(vec![rollout("u", 2020, &workload)], &[]));
    let desired = || caches.snapshot("u", &caches.member_facts()).inputs.desired;
    assert!(format!("{:?}", desired()).contains("kubectl clusterrollout enroll hub"), "{:?}", desired());
    caches.hub.update(|hub| hub.add_member("hub"));
    assert!(matches!(desired(), DesiredState::Present { .. }));
}

#[test]
fn rule_50_rollout_sees_and_follows_a_claim_on_its_hub_object_under_another_name() {
    let caches = caches(&["m000".to_owned(), "hub".to_owned()]);
    let workload = json!({"kind": "Deployment", "namespace": "shop", "name": "app-m000", "images": {"app": "v2"}});
    caches.hub.update(|hub| hub.populate(vec![rollout("direct", 2021, &workload)], &[]));
    let [pattern, resolved] = ["app-{{cluster}}", "app-m000"]
        .map(|name| rollout_core::Target::try_from(format!("Deployment.apps/shop/{name}")).unwrap());
    commit(
        &caches,
        vec![
            put(keys::claims("u"), &json!({"uid": "u", "rollout": "on-hub", "groups": [[[pattern], ["m000"]]]}))
                .unwrap(),
        ],
    );
    let claims = caches.snapshot("direct", &caches.member_facts()).inputs.claims;
    assert_eq!(claims.holder(&"hub".into(), &resolved).map(|claim| claim.rollout.as_str()), Some("on-hub"));
    assert_eq!(caches.hub.rollouts_overlapping(&[pattern].into()), ["direct"]);
}

#[test]
fn rule_61_member_change_affects_only_the_rollouts_that_read_it() {
    let caches = caches(&[]);
    let rollouts = ["east", "west"].map(|region| {
        let spec = json!({"targetClusters": [], "clusterSelector": {"matchLabels": {"region": region}}});
        crate::testing::objects::checkout(&json!({"metadata": {"name": region, "uid": region}, "spec": spec}))
    });
    caches.hub.update(|hub| hub.populate(rollouts.into(), &[]));
    let mut tracker = changes::ChangeTracker::default();
    for (labels, cordoned, expected) in [
        (json!({"region": "east"}), false, &["east"][..]),
        (json!({"region": "east", "owner": "payments"}), false, &[]),
        (json!({"region": "east"}), true, &["east"]),
        (json!({"region": "west"}), true, &["east", "west"]),
    ] {
        let mut member = MemberCluster::new("m", MemberClusterSpec { cordoned, ..MemberClusterSpec::default() });
        member.metadata.labels = serde_json::from_value(labels.clone()).unwrap();
        caches.hub.update(|hub| hub.put(member));
        assert_eq!(Vec::from_iter(tracker.affected_rollouts(&caches, &bus::DirtySet::default())), expected, "{labels}");
    }
}

#[test]
fn rule_66_unread_annotation_on_every_member_affects_no_rollout() {
    let (caches, mut names) = (caches(&[]), member_names(300));
    names.push("hub".to_owned());
    let spec = json!({"targetClusters": ["m000"], "substitute": {"SITE": "{{annotations.site}}"}});
    caches.hub.update(|hub| hub.populate(vec![crate::testing::objects::checkout(&json!({"spec": spec}))], &[]));
    let mut tracker = changes::ChangeTracker::default();
    for (key, expected) in [("joined", 1), ("heartbeat", 0), ("site", 1)] {
        for name in &names {
            let mut member = MemberCluster::new(name, MemberClusterSpec::default());
            member.metadata.annotations = Some([(key.to_owned(), "x".to_owned())].into());
            caches.hub.update(|hub| hub.put(member));
        }
        assert_eq!(tracker.affected_rollouts(&caches, &bus::DirtySet::default()).len(), expected, "{key}");
    }
}

#[test]
fn rule_07_rollout_sees_which_other_rollout_wants_an_object_that_it_has_dropped() {
    let caches = caches(&member_names(1));
    let with_config_map = |name: &str, object: &str| {
        let mut rollout = rollout(name, 2020, &Value::Null);
        let manifest =
            json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": "shop", "name": object}});
        rollout.spec.manifests = vec![crds::Manifest(manifest)].into();
        rollout
    };
    let claims = json!({"uid": "old", "rollout": "old", "groups": [[["ConfigMap/shop/moved"], ["m000"]]]});
    commit(&caches, vec![put(keys::claims("old"), &claims).unwrap()]);
    let recipients_after = |name, object| {
        caches.hub.update(|hub| hub.populate(vec![with_config_map(name, object)], &[]));
        let claims = caches.snapshot("old", &caches.member_facts()).inputs.claims;
        claims.recipients.iter().map(|one| one.rollout.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(recipients_after("old", "moved"), [""; 0]);
    assert_eq!(recipients_after("new", "moved"), [""; 0], "both specs have the object");
    assert_eq!(recipients_after("old", "other"), ["new"]);
    assert_eq!(recipients_after("new", "unrelated"), [""; 0]);
}
