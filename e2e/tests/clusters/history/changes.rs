//! `kubectl clusterrollout changes`, and the admission policy that verifies authors.

use crds::ChangeKind::{DriftRepair, Rollback, Update};
use crds::{
    AUTHOR_ANNOTATION, AUTHOR_GENERATION_ANNOTATION, Author, ChangeKind, ChangeOutcome, ClusterChange, ClusterChanges,
    Phase,
};
use e2e::kubectl::Output;
use e2e::playground::{Playground, charts};
use serde_json::{Value, json};

use super::{BAD, GOOD, MEMBERS};
use crate::common::{
    apply, assert_contains_all, assert_fails, assets, controllers, eventually, kubectl_on, member_kubectl, rollout,
    rollout_of, wait_for_run,
};

const MEMBER: &str = MEMBERS[0];
const ADMINS: &str = "--as-group=system:masters";

async fn plugin(playground: &Playground, arguments: &[&str]) -> Output {
    let url = controllers::dashboard_url(playground);
    playground.plugin().run(&[arguments, &["--controller", &url]].concat()).await.unwrap()
}

async fn list(playground: &Playground, member: &str, since: &str) -> ClusterChanges {
    let output = plugin(playground, &["changes", "--cluster", member, "--since", since, "-o", "json"]).await;
    serde_json::from_str(&output.stdout).expect(&output.stderr)
}

/// Waits until the newest changes of a member are finished and have these kinds, and returns them.
pub async fn newest(playground: &Playground, member: &str, kinds: &[ChangeKind]) -> Vec<ClusterChange> {
    eventually("the changes", || async {
        let mut changes = list(playground, member, "6h").await.changes;
        changes.truncate(kinds.len());
        let finished = changes.iter().filter(|change| change.outcome != ChangeOutcome::Progressing);
        Ok(if finished.map(|change| &change.kind).eq(kinds) { Ok(changes) } else { Err(format!("{changes:?}")) })
    })
    .await
}

/// Expects a deleted rollout whose first run succeeded, and whose second run failed its analysis on one member.
pub async fn rule_78_changes_outlive_their_rollout(playground: &Playground) {
    let mut lists = Vec::new();
    for member in MEMBERS {
        lists.push(list(playground, member, "6h").await);
    }
    lists.sort_by_key(|list| list.changes.len());
    let kinds: Vec<Vec<_>> = lists.iter().map(|list| list.changes.iter().map(|change| change.kind).collect()).collect();
    assert_eq!(kinds, [vec![Update], vec![Update], vec![Rollback, Update, Update]], "{lists:?}");
    let ClusterChanges { changes, pending, gaps } = &lists[2];
    assert!(changes.iter().all(|change| change.outcome == ChangeOutcome::Healthy), "{changes:?}");
    assert_eq!(changes[0].summary, format!("Deployment shop/checkout: app={GOOD} (was {BAD})"));
    assert_eq!(changes[0].author, Author::Controller);
    assert_contains_all(&changes[0].notes[0], &["success-rate"]);
    assert!(pending.is_empty() && gaps.iter().any(|gap| gap.reason == "StoreReset"), "{pending:?} {gaps:?}");
    let table = plugin(playground, &["changes", "--cluster", MEMBER]).await;
    assert_contains_all(&table.stdout, &["AUTHOR", "<unknown>", GOOD]);
    assert_contains_all(&table.stderr, &["may be incomplete"]);
    eventually("a short period to be empty and complete", || async {
        let recent = list(playground, MEMBER, "1s").await;
        Ok(if recent == ClusterChanges::default() { Ok(()) } else { Err(format!("{recent:?}")) })
    })
    .await;
    assert_fails(&plugin(playground, &["changes", "--cluster", "prod-typo"]).await, &["not found"]);
}

fn config_maps(name: &str, color: &str) -> Value {
    json!([{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": "settings", "name": name}, "data": {"color": color}}])
}

pub async fn rule_78_authors_cannot_be_forged_or_left_stale(playground: &Playground) {
    let kubectl = playground.kubectl();
    let payload = format!("enforce: true\n  manifests: {}", config_maps("a", "red"));
    let strategy = "{canary: {steps: [{setWeight: 100}], soak: 0}}";
    apply(playground, &rollout_of("settings", &format!("targetClusters: [{MEMBER}]"), &payload, strategy)).await;
    wait_for_run(playground, "settings", 1, Phase::Succeeded).await;
    let uid = kubectl.ok(&["get", "csro", "settings", "-o=jsonpath={.metadata.uid}"]).await.unwrap();
    let patch_as = async |user: &str, patch: Value| {
        kubectl
            .run(&["patch", "csro", "settings", "--type=merge", "--as", user, ADMINS, "-p", &patch.to_string()])
            .await
            .unwrap()
    };
    let claim = |author: &str, generation: i64, spec: &Value| {
        let annotations =
            json!({AUTHOR_ANNOTATION: author, AUTHOR_GENERATION_ANNOTATION: format!("{uid}/{generation}")});
        json!({"metadata": {"annotations": annotations}, "spec": spec})
    };
    let update_of = async |run: i64, output: Output| {
        assert!(output.success, "{}", output.stderr);
        wait_for_run(playground, "settings", run, Phase::Succeeded).await;
        newest(playground, MEMBER, &[Update]).await.remove(0)
    };
    let blue = json!({"manifests": config_maps("b", "blue")});
    assert_fails(&patch_as("bob", claim("ann", 2, &blue)).await, &["must be your username"]);
    for forged in [claim("ann", 3, &blue), claim("bob", 2, &json!({})), claim("bob", 2, &json!({"paused": true}))] {
        assert_fails(&patch_as("bob", forged).await, &["must name the generation"]);
    }
    let change = update_of(2, patch_as("ann", claim("ann", 2, &blue)).await).await;
    assert_eq!(change.author, Author::User("ann".to_owned()));
    assert_eq!(change.summary, "ConfigMap settings/b, ConfigMap settings/a (deleted)");
    let change = update_of(3, patch_as("bob", json!({"spec": {"manifests": config_maps("b", "green")}})).await).await;
    assert_eq!(change.author, Author::Unknown, "Ann's annotation is stale");
    let change = update_of(4, plugin(playground, &["undo", "settings", "--as=cat", ADMINS]).await).await;
    assert_eq!(change.author, Author::User("cat".to_owned()));

    kubectl_on(playground, MEMBER, &["-n", "settings", "delete", "configmap", "b", "--wait=false"]).await;
    assert_eq!(newest(playground, MEMBER, &[DriftRepair, Update]).await[0].author, Author::Agent);
    undelivered_rollback_is_pending_until_applied(playground).await;
}

async fn undelivered_rollback_is_pending_until_applied(playground: &Playground) {
    let agent = format!("{MEMBER}/agent");
    playground.stop_part(&agent).await.unwrap();
    playground.plugin().ok(&["rollback", "settings", "--reason=incident", "--as=dan", ADMINS]).await.unwrap();
    let changes = eventually("the rollback to be assigned", || async {
        let list = list(playground, MEMBER, "6h").await;
        Ok(if list.pending.len() == 1 { Ok(list.changes) } else { Err(format!("{list:?}")) })
    })
    .await;
    assert_eq!(changes[0].kind, DriftRepair);
    playground.start_part(&agent).await.unwrap();
    assert_eq!(newest(playground, MEMBER, &[Rollback, DriftRepair]).await[0].author, Author::User("dan".to_owned()));
    wait_for_run(playground, "settings", 4, Phase::RolledBack).await;
    assert_eq!(list(playground, MEMBER, "6h").await.pending, []);
}

/// Uses a member's API server, because only members have the API enabled while it is beta.
pub async fn rule_78_mutating_policy_names_only_who_changed_the_payload(playground: &Playground) {
    let (kubectl, assets) = (member_kubectl(playground, MEMBERS[1]), assets().await);
    let version = if assets.has_beta_mutating_policies() { "v1beta1" } else { "v1" };
    let api = format!("--api-versions=admissionregistration.k8s.io/{version}/MutatingAdmissionPolicy");
    let policies =
        charts::template(&assets, "rollout-hub", &[&api, "--show-only=templates/admission-authors.yaml"]).await;
    let crd = std::fs::read_to_string(e2e::repository().join("deploy/crds/clusterscoperollouts.yaml")).unwrap();
    kubectl.apply_unvalidated(&(crd + &policies.unwrap())).await.unwrap();
    let output = r"-o=jsonpath={.metadata.annotations.rollout\.example\.com/author}";
    let apply_as = async |user: &str, image: &str, target: &str, dry_run: &str| {
        let manifest =
            rollout("checkout", &format!("targetClusters: [{target}]"), image, "{canary: {steps: [{setWeight: 100}]}}");
        kubectl
            .run_with_input(&["apply", "--server-side", "-f-", "--as", user, ADMINS, dry_run, output], &manifest)
            .await
            .unwrap()
    };
    eventually("the policy to take effect", || async {
        let output = apply_as("ann", GOOD, "a", "--dry-run=server").await;
        Ok(if output.stdout == "ann" { Ok(()) } else { Err(output.stderr) })
    })
    .await;
    for (user, image, target, author) in
        [("ann", GOOD, "a", "ann"), ("bob", GOOD, "b", "ann"), ("cat", BAD, "b", "cat")]
    {
        let output = apply_as(user, image, target, "--dry-run=none").await;
        assert_eq!(output.stdout, author, "{}", output.stderr);
    }
    for (user, environment) in [("ann", "staging"), ("bob", "prod")] {
        let manifest = serde_json::json!({
            "apiVersion": "rollout.example.com/v1alpha1",
            "kind": "ClusterScopeRollout",
            "metadata": {"name": "variants"},
            "spec": {
                "targetClusters": ["a"],
                "manifests": [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": "shop", "name": "a"}}],
                "variants": [{"name": "only", "clusterSelector": {"matchLabels": {"env": environment}}}],
                "rolloutStrategy": {"canary": {"steps": [{"setWeight": 100}]}},
            },
        });
        let arguments = ["apply", "--server-side", "-f-", "--as", user, ADMINS, output];
        assert_eq!(kubectl.ok_with_input(&arguments, &manifest.to_string()).await.unwrap(), user);
    }
}
