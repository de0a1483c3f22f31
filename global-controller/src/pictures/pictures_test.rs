//! The pictures by themselves: no store, no hub and no runtime.

use crds::{AgentInfo, ClusterScopeRollout, MemberCluster, MemberClusterSpec};
use rollout_core::{DesiredState, Map, MemberFacts, Reachability};
use serde_json::{Value, json};

use super::*;
use crate::keys;
use crate::records::{ReachRecord, put};
use crate::test_world::{commit, names, pictures};

/// Checks that the kept facts are those that a look at every member finds, and that a change has shown in them.
#[track_caller]
fn changes_facts(pictures: &Pictures, change: impl FnOnce()) {
    let before = pictures.member_facts();
    change();
    let anew: Map<MemberFacts> =
        pictures.hub().members().map(|(name, one)| (name.clone(), pictures.facts_of(one))).collect();
    assert_eq!(pictures.member_facts(), anew);
    assert_ne!(before, anew);
}

#[test]
fn the_kept_facts_follow_the_hub() {
    let pictures = pictures(&names(3));
    let cordoned = MemberCluster::new("m001", MemberClusterSpec { cordoned: true, ..MemberClusterSpec::default() });
    changes_facts(&pictures, || pictures.change_hub(|hub| hub.put(cordoned)));
    changes_facts(&pictures, || pictures.change_hub(|hub| hub.add_member("new")));
    changes_facts(&pictures, || pictures.change_hub(|hub| hub.remove_member("m000")));
    let list_without_most = |hub: &mut HubCache| {
        *hub = HubCache::default();
        hub.fill(Vec::new(), &names(1))
    };
    changes_facts(&pictures, || pictures.change_hub(list_without_most));
}

#[test]
fn the_kept_facts_follow_the_store_and_the_leaders_own_ears() {
    let pictures = pictures(&names(3));
    let reach = ReachRecord { reachable: true, since: 1, last_heard: 1 };
    let info = AgentInfo { api_level: 99, ..AgentInfo::default() };
    changes_facts(&pictures, || commit(&pictures, vec![put(keys::reach("m000"), &reach).unwrap()]));
    changes_facts(&pictures, || commit(&pictures, vec![put(keys::info("m001"), &info).unwrap()]));
    changes_facts(&pictures, || pictures.begin_term());
    changes_facts(&pictures, || pictures.hear_here("m001"));
    changes_facts(&pictures, || pictures.hear_elsewhere([("m002".to_owned(), 10)]));
    changes_facts(&pictures, || pictures.end_term());
    changes_facts(&pictures, || pictures.replace_mirror(Mirror::default()));
}

#[test]
fn more_news_than_the_bus_holds_loses_no_member() {
    let pictures = pictures(&[]);
    changes_facts(&pictures, || names(5_000).iter().for_each(|name| pictures.change_hub(|hub| hub.add_member(name))));
}

#[test]
fn news_of_one_member_computes_no_other_again() {
    let pictures = pictures(&names(2));
    pictures.begin_term();
    let before = pictures.member_facts();
    pictures.hear_here("m000");
    let after = pictures.member_facts();
    assert_eq!((before["m000"].reachable, after["m000"].reachable), (Reachability::Unknown, Reachability::Reachable));
    assert!(std::ptr::eq(&raw const before["m001"], &raw const after["m001"]));
}

#[test]
fn the_stream_of_a_deleted_member_wakes_and_finds_its_certificate_refused() {
    let pictures = pictures(&names(2));
    let [gone, other] = ["m000", "m001"].map(|member| pictures.streams.subscribe(member));
    pictures.change_hub(|hub| hub.remove_member("m000"));
    assert!(gone.has_changed().unwrap() && !other.has_changed().unwrap());
    let refusal = pictures.check_certificate(&Peer::new(Role::Member, "m000")).unwrap_err();
    assert!(refusal.contains("kubectl clusterrollout enroll m000"), "{refusal}");
    assert_eq!(pictures.check_certificate(&Peer::new(Role::Member, "m001")), Ok(()));
}

/// A rollout for member `m000` that was created in this year; its name is its uid.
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
fn semantics_07_of_two_rollouts_that_have_not_started_the_younger_sees_what_the_older_wants() {
    let pictures = pictures(&names(1));
    let workload = |name| json!({"kind": "Deployment", "namespace": "shop", "name": name, "images": {"app": "v2"}});
    let all = [("older", 2020, "checkout"), ("younger", 2021, "checkout"), ("apart", 2022, "ledger")];
    let rollouts = all.map(|(name, year, deployment)| rollout(name, year, &workload(deployment)));
    pictures.change_hub(|hub| hub.fill(rollouts.into(), &[]));
    let waits = |uid| !pictures.look(uid, &pictures.member_facts()).inputs.claims.wanted.is_empty();
    assert_eq!(all.map(|(uid, ..)| waits(uid)), [false, true, false]);
}

#[test]
fn semantics_50_objects_on_the_hub_need_the_hub_as_a_member() {
    let pictures = pictures(&names(1));
    let workload = json!({
        "location": "Hub", "apiVersion": "argoproj.io/v1alpha1", "kind": "Application", "namespace": "argocd",
        "name": "checkout-{{cluster}}", "set": [{"path": "spec.source.targetRevision", "value": "v2"}],
    });
    pictures.change_hub(|hub| hub.fill(vec![rollout("u", 2020, &workload)], &[]));
    let desired = || pictures.look("u", &pictures.member_facts()).inputs.desired;
    assert!(format!("{:?}", desired()).contains("kubectl clusterrollout enroll hub"), "{:?}", desired());
    pictures.change_hub(|hub| hub.add_member("hub"));
    assert!(matches!(desired(), DesiredState::Present { .. }));
}
