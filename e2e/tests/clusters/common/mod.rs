//! Shared helpers for rollout tests: manifests, fleet setup, and waiting for hub and member state.

#![allow(dead_code)]

pub mod accounts;
pub mod agent_token;
pub mod applications;
pub mod browser;
pub mod canary;
pub mod controllers;
pub mod decision_log;
pub mod deletion;
pub mod docs;
pub mod fake_alertmanager;
pub mod gates;
pub mod gitops;
pub mod helm;
pub mod installed;
mod invariants;
pub mod inventories;
pub mod local_dashboard;
mod memory;
pub mod past;
pub mod pods;
pub mod receiver;
pub mod registry;
pub mod routes;
pub mod shared;
pub mod stack;
pub mod team;

use std::ops::Deref;
use std::path::Path;
use std::time::Duration;

use crds::{ClusterScopeRollout, ClusterScopeRolloutStatus, Intent, Phase, RolloutAssignment};
use e2e::assets::{Assets, Tool};
use e2e::capacity::{self, Reservation};
use e2e::control_plane::{ControlPlane, Role};
use e2e::harness::{self, CHECKOUT, TestDir, WatchedWorkload, wait_for};
use e2e::image_watch::ImageWatch;
use e2e::kubectl::{Kubectl, Output};
use e2e::playground::{Options, Playground, Rule};
use e2e::progress::Progress;
use kube::Api;
use memory::MemoryGuard;

/// Default timeout, long enough for any step on a busy machine.
pub const TIMEOUT: Duration = Duration::from_mins(2);

pub const V1: &str = "registry.example.com/checkout:v1";
pub const V2: &str = "registry.example.com/checkout:v2";
pub const V3: &str = "registry.example.com/checkout:v3";
pub const V4: &str = "registry.example.com/checkout:v4";
/// An image whose pods never become ready.
pub const BAD: &str = "registry.example.com/checkout:never-ready-3";

/// Enough requests for a verdict after a few seconds.
pub const HIGH_TRAFFIC: Rule = Rule { rps: Some(1_000.0), ..Rule::NONE };

pub const EAST: &str = "prod-us-east";
pub const WEST: &str = "prod-us-west";
pub const MARS: &str = "prod-mars";
/// The member that rollouts list first.
pub const CANARY: &str = EAST;

/// A test's playground with its capacity reservation.
pub struct Fleet {
    playground: Playground,
    memory: MemoryGuard,
    _reservation: Reservation,
}

impl Fleet {
    async fn start(reservation: Reservation, options: Options, progress: Progress) -> Self {
        let playground = Playground::up(options, progress).await.unwrap();
        Self { memory: MemoryGuard(playground.oom_killer().clone()), playground, _reservation: reservation }
    }
}

impl Deref for Fleet {
    type Target = Playground;

    fn deref(&self) -> &Playground {
        &self.playground
    }
}

/// Waits for capacity and starts a playground. Progress goes to the test's output.
pub async fn start_fleet(options: Options) -> Fleet {
    start_fleet_with_progress(options, Progress::stderr()).await
}

/// Starts a playground with a custom progress sink.
pub async fn start_fleet_with_progress(options: Options, progress: Progress) -> Fleet {
    Fleet::start(capacity::reserve(1 + options.members.len()).await, options, progress).await
}

/// Starts a playground ahead of those of shorter tests.
pub async fn start_fleet_early(options: Options) -> Fleet {
    Fleet::start(capacity::reserve_early(1 + options.members.len()).await, options, Progress::stderr()).await
}

/// Checks the controllers' invariants and stops the playground.
pub async fn stop_fleet(fleet: Fleet) {
    invariants::check(&fleet).await;
    fleet.playground.stop().await;
}

/// A test's cluster with its capacity reservation.
pub struct Cluster {
    plane: ControlPlane,
    _reservation: Reservation,
}

impl Deref for Cluster {
    type Target = ControlPlane;

    fn deref(&self) -> &ControlPlane {
        &self.plane
    }
}

/// Waits for capacity and starts a single cluster.
pub async fn cluster(dir: &TestDir, name: &str, role: Role) -> Cluster {
    let reservation = capacity::reserve(1).await;
    Cluster { plane: harness::start_cluster(dir.path(), name, role).await.unwrap(), _reservation: reservation }
}

/// Returns the tools needed by clusters and charts.
pub async fn assets() -> Assets {
    Assets::ensure(&Tool::CLUSTERS, &Progress::stderr()).await.unwrap()
}

/// Returns a kubectl with admin access to a member.
pub fn member_kubectl(playground: &Playground, member: &str) -> Kubectl {
    playground.member(member).unwrap().kubectl()
}

/// Runs kubectl on a member and returns its stdout. Panics on failure.
pub async fn kubectl_on(playground: &Playground, member: &str, arguments: &[&str]) -> String {
    member_kubectl(playground, member).ok(arguments).await.unwrap()
}

/// Returns a member's assignment for a rollout.
pub async fn assignment(playground: &Playground, member: &str, rollout: &str) -> anyhow::Result<RolloutAssignment> {
    let assignments: Api<RolloutAssignment> = Api::all(playground.member(member)?.client().await?);
    Ok(assignments.get(rollout).await?)
}

/// Waits until the agents of `members` have applied a rollout's current assignment.
///
/// A run that changes nothing succeeds before that (rule 94). Until then, a manual change is no drift, and starts a new run.
pub async fn wait_until_applied(playground: &Playground, members: &[&str], rollout: &str) {
    for member in members {
        eventually(&format!("{member} to apply {rollout}"), || async {
            let RolloutAssignment { spec, status, .. } = assignment(playground, member, rollout).await?;
            let status = status.unwrap_or_default();
            let is_applied =
                spec.intent == Intent::Apply && status.fence == spec.fence && status.applied_hash.is_some();
            Ok(if is_applied { Ok(()) } else { Err(format!("{:?}: {status:?}", spec.intent)) })
        })
        .await;
    }
}

/// Gives the mutating admission policies in `yaml` the API version that the members serve.
pub async fn with_served_policy_version(yaml: &str) -> String {
    let version = if assets().await.has_beta_mutating_policies() { "v1beta1" } else { "v1" };
    yaml.replace("/v1\nkind: MutatingAdmissionPolicy", &format!("/{version}\nkind: MutatingAdmissionPolicy"))
}

/// Asserts that `text` contains every substring.
#[track_caller]
pub fn assert_contains_all(text: &str, substrings: &[&str]) {
    for substring in substrings {
        assert!(text.contains(substring), "\"{substring}\" not found in: {text}");
    }
}

/// Asserts that a command failed and that its stderr contains every substring.
#[track_caller]
pub fn assert_fails(output: &Output, substrings: &[&str]) {
    assert!(!output.success, "the command unexpectedly succeeded: {}", output.stdout);
    assert_contains_all(&output.stderr, substrings);
}

/// Returns a rollout of an image for `shop/checkout`. `targets` and `strategy` are flow-style YAML.
pub fn rollout(name: &str, targets: &str, image: &str, strategy: &str) -> String {
    let payload =
        format!("workload: {{kind: Deployment, namespace: shop, name: checkout, images: {{app: \"{image}\"}}}}");
    rollout_of(name, targets, &payload, strategy)
}

/// Returns a rollout with an arbitrary payload, given as YAML lines of the spec.
pub fn rollout_of(name: &str, targets: &str, payload: &str, strategy: &str) -> String {
    format!(
        "apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {{name: {name}}}
spec:
  {targets}
  {payload}
  rolloutStrategy: {strategy}
"
    )
}

pub async fn apply(playground: &Playground, manifest: &str) {
    let output = playground.kubectl().apply(manifest).await.unwrap();
    assert!(output.success, "rejected: {}", output.stderr);
    assert!(!output.stderr.contains("Warning"), "accepted with a warning: {}", output.stderr);
}

pub async fn status(playground: &Playground, name: &str) -> anyhow::Result<ClusterScopeRolloutStatus> {
    let rollouts: Api<ClusterScopeRollout> = Api::all(playground.hub().client().await?);
    let object = rollouts.get(name).await?;
    let current = object.status.filter(|status| Some(status.observed_generation) == object.metadata.generation);
    Ok(current.unwrap_or_default())
}

/// Like [`wait_for`], but panics after [`TIMEOUT`].
pub async fn eventually<T, Fut>(description: &str, check: impl FnMut() -> Fut) -> T
where
    Fut: Future<Output = anyhow::Result<Result<T, String>>>,
{
    wait_for(description, TIMEOUT, check).await.unwrap()
}

/// Waits until a kubectl command prints exactly `expected`.
pub async fn wait_for_output(kubectl: &Kubectl, arguments: &[&str], expected: &str) {
    eventually(&format!("kubectl {} to print \"{expected}\"", arguments.join(" ")), || async {
        let printed = kubectl.ok(arguments).await?;
        Ok(if printed == expected { Ok(()) } else { Err(printed) })
    })
    .await;
}

/// Waits until a cluster has no objects of the given kind.
pub async fn wait_for_none(kubectl: &Kubectl, kind: &str) {
    wait_for_output(kubectl, &["get", kind, "-o", "name"], "").await;
}

/// Deletes the named rollout, or all with `--all`, without a rollback. Waits until every agent has removed the assignments.
///
/// A deletion waits for no member (rule 34). Until the withdrawal arrives, an agent reverts changes to the objects.
pub async fn delete_and_withdraw(playground: &Playground, name: &str) {
    deletion::orphan(playground, name).await;
    let mut get = vec!["get", "roas", "--ignore-not-found", "-o", "name"];
    get.extend((name != "--all").then_some(name));
    for member in playground.member_names() {
        wait_for_output(&member_kubectl(playground, &member), &get, "").await;
    }
}

/// Waits until the status reflects the current generation and satisfies the predicate.
pub async fn wait_for_status(
    playground: &Playground,
    name: &str,
    description: &str,
    predicate: impl Fn(&ClusterScopeRolloutStatus) -> bool,
) -> ClusterScopeRolloutStatus {
    let description = format!("rollout {name} {description}");
    eventually(&description, || async {
        let status = status(playground, name).await?;
        Ok(if predicate(&status) { Ok(status) } else { Err(format!("{status:#?}")) })
    })
    .await
}

pub async fn wait_for_phase(playground: &Playground, name: &str, phase: Phase) -> ClusterScopeRolloutStatus {
    wait_for_status(playground, name, &format!("to be {}", phase.as_str()), |status| status.phase == Some(phase)).await
}

/// Like [`wait_for_phase`], for a run whose rules make it wait for minutes. Allows [`TIMEOUT`] on top of those.
pub async fn wait_minutes_for_phase(
    playground: &Playground,
    name: &str,
    phase: Phase,
    minutes: u64,
) -> ClusterScopeRolloutStatus {
    let description = format!("rollout {name} to be {}", phase.as_str());
    wait_for(&description, Duration::from_mins(minutes) + TIMEOUT, || async {
        let status = status(playground, name).await?;
        Ok(if status.phase == Some(phase) { Ok(status) } else { Err(format!("{status:#?}")) })
    })
    .await
    .unwrap()
}

/// Waits until the given run reaches a phase.
pub async fn wait_for_run(playground: &Playground, name: &str, run: i64, phase: Phase) -> ClusterScopeRolloutStatus {
    let description = format!("to be {} in run {run}", phase.as_str());
    wait_for_status(playground, name, &description, |status| status.run == run && status.phase == Some(phase)).await
}

pub async fn wait_for_reason(playground: &Playground, name: &str, reason: &str) -> ClusterScopeRolloutStatus {
    let has_reason = |status: &ClusterScopeRolloutStatus| {
        status.waiting_on.as_ref().is_some_and(|waiting| waiting.reason.as_str() == reason)
    };
    wait_for_status(playground, name, &format!("to wait for {reason}"), has_reason).await
}

/// Waits until a step of a stage needs approval. Step 0 is `approvalBefore`, and a canary rollout's stage has no name.
pub async fn wait_for_approval(
    playground: &Playground,
    name: &str,
    stage: &str,
    step: i32,
) -> ClusterScopeRolloutStatus {
    wait_for_status(playground, name, &format!("to wait for approval of step {step} in stage {stage:?}"), |status| {
        let needs_approval = status.waiting_on.as_ref().is_some_and(|waiting| waiting.reason.as_str() == "Approval");
        needs_approval && status.stage == stage && status.step == step
    })
    .await
}

/// Waits until a revision that drops all workloads is on hold, and confirms it.
pub async fn confirm_deletion(playground: &Playground, name: &str) {
    wait_for_reason(playground, name, "DeletionUnconfirmed").await;
    playground.plugin().ok(&["resume", name, "--reason=test"]).await.unwrap();
}

/// Sets (`key=value`) or removes (`key-`) a member's label. A test on a shared fleet must undo the change.
pub async fn label_member(playground: &Playground, member: &str, label: &str) {
    playground.kubectl().ok(&["label", "membercluster", member, label, "--overwrite"]).await.unwrap();
}

/// Runs the plugin's `wait` command and asserts its exit code.
pub async fn assert_wait_exits(playground: &Playground, arguments: &[&str], code: i32) {
    let output = playground.plugin().run(&[&["wait"][..], arguments].concat()).await.unwrap();
    assert_eq!(output.code, Some(code), "wait {arguments:?}: {output:?}");
}

/// Returns the member name, image and generation of each checkout Deployment, sorted by member.
pub async fn checkout_states(playground: &Playground) -> Vec<(String, String, i64)> {
    let clients = playground.member_clients().await.unwrap();
    let views = harness::views(&clients, CHECKOUT).await.unwrap();
    views.into_iter().map(|(member, view)| (member, view.image, view.generation)).collect()
}

/// Asserts that since `before`, exactly one member was updated and rolled back once, and no other member changed.
pub async fn assert_only_rolled_back(playground: &Playground, before: &[(String, String, i64)], updated: &str) {
    for ((member, old_image, old), (_, image, new)) in before.iter().zip(&checkout_states(playground).await) {
        let changes = if member == updated { 2 } else { 0 };
        assert_eq!((image, *new), (old_image, old + changes), "{member}");
    }
}

/// Returns the members whose checkout Deployment has the given image.
pub async fn members_with(playground: &Playground, image: &str) -> Vec<String> {
    let all = checkout_states(playground).await;
    all.into_iter().filter(|(_, running, _)| running == image).map(|(member, ..)| member).collect()
}

/// Changes a member's image with kubectl, bypassing the rollout.
pub async fn set_image_manually(playground: &Playground, member: &str, image: &str) {
    let set = format!("app={image}");
    kubectl_on(playground, member, &["set", "image", "-n", "shop", "deployment/checkout", &set]).await;
}

pub async fn wait_for_image(playground: &Playground, member: &str, image: &str) {
    eventually(&format!("{member} to run {image}"), || async {
        let running = members_with(playground, image).await;
        Ok(if running.iter().any(|name| name == member) { Ok(()) } else { Err(format!("running on {running:?}")) })
    })
    .await;
}

/// Waits until `kubectl describe` of a rollout contains every substring, and returns the output. Events lag slightly
/// behind the status.
pub async fn wait_for_describe(playground: &Playground, rollout: &str, substrings: &[&str]) -> String {
    let description = format!("the description of rollout {rollout}");
    eventually(&description, || async {
        let text = playground.kubectl().ok(&["describe", "csro", rollout]).await?;
        let missing_substrings: Vec<_> = substrings.iter().filter(|substring| !text.contains(**substring)).collect();
        Ok(if missing_substrings.is_empty() {
            Ok(text.clone())
        } else {
            Err(format!("{missing_substrings:?} not found in:\n{text}"))
        })
    })
    .await
}

/// Waits until the workload is healthy on the given member, or on all members.
pub async fn wait_for_rolled_out(playground: &Playground, member: Option<&str>, watched: WatchedWorkload<'_>) {
    let clients = playground.member_clients().await.unwrap();
    let description = format!("{} to be healthy", member.unwrap_or("every member"));
    eventually(&description, || async {
        let views = harness::views(&clients, watched).await?;
        let selected = views.iter().filter(|(name, _)| member.is_none_or(|member| name.as_str() == member));
        let (healthy, unhealthy): (Vec<_>, Vec<_>) = selected.partition(|(_, view)| view.is_rolled_out());
        Ok(if unhealthy.is_empty() && !healthy.is_empty() { Ok(()) } else { Err(format!("{unhealthy:?}")) })
    })
    .await;
}

/// Starts an image watch on each member's checkout Deployment.
pub async fn watch_images(playground: &Playground) -> Vec<(String, ImageWatch)> {
    let mut watches = Vec::new();
    for (member, client) in playground.member_clients().await.unwrap() {
        watches.push((member, ImageWatch::start(client, CHECKOUT).await.unwrap()));
    }
    watches
}

/// Asserts that each member's Deployment had only the expected image since the watches started.
pub fn assert_only_ran(watches: Vec<(String, ImageWatch)>, image: impl Fn(&str) -> &'static str) {
    for (member, image_watch) in watches {
        assert_eq!(Vec::from_iter(image_watch.stop().unwrap()), [image(&member)], "{member}");
    }
}

/// Returns the binding that a member's agent presents to the hub, for requests that a test sends in its place.
pub async fn binding_of(playground: &Playground, member: &str) -> String {
    let members: Api<crds::MemberCluster> = Api::all(playground.hub().client().await.unwrap());
    eventually(&format!("{member} to be bound"), || async {
        let annotations = members.get(member).await?.metadata.annotations.unwrap_or_default();
        let value = annotations.get(crds::BINDING_ANNOTATION);
        let parsed = value.and_then(|value| crds::Binding::from_annotation(member, value));
        Ok(parsed.map(|(binding, _)| binding.to_string()).ok_or_else(|| format!("{annotations:?}")))
    })
    .await
}

/// Copies a directory recursively.
pub fn copy_dir(from: &Path, to: &Path) {
    e2e::disk::copy_dir(from, to).unwrap();
}
