//! Helpers of tests of whole rollouts: manifests, and waiting for what the hub and the members say.

#![allow(dead_code)]

pub mod accounts;
pub mod browser;
pub mod canary;
pub mod controllers;
pub mod gitops;
pub mod installed;
pub mod pages;
pub mod receiver;
pub mod registry;
pub mod shared;
mod sound;
pub mod story;

use std::ops::Deref;
use std::path::Path;
use std::time::Duration;

use crds::{ClusterScopeRollout, ClusterScopeRolloutStatus, Phase, RolloutAssignment};
use e2e::assets::{Assets, Program};
use e2e::control_plane::{ControlPlane, Role};
use e2e::harness::{self, CHECKOUT, TestFolder, WatchedWorkload, wait_for};
use e2e::image_watch::ImageWatch;
use e2e::kubectl::{Kubectl, Output};
use e2e::playground::{Options, Playground, Rule};
use e2e::progress::Progress;
use e2e::room::{self, Room};
use kube::Api;

/// Longer than anything here takes on a busy machine.
pub const PATIENCE: Duration = Duration::from_mins(2);

pub const V1: &str = "registry.example.com/checkout:v1";
pub const V2: &str = "registry.example.com/checkout:v2";
pub const V3: &str = "registry.example.com/checkout:v3";
pub const V4: &str = "registry.example.com/checkout:v4";
/// An image whose pods never become ready.
pub const BAD: &str = "registry.example.com/checkout:never-ready-3";

/// Traffic for a good image that has errors. At the usual rate a window of five seconds has so few requests that a single
/// error can fail a gate of 99.5 %.
pub const BUSY: Rule = Rule { rps: Some(1_000.0), error_permille: None, silent: None };

pub const EAST: &str = "prod-us-east";
pub const WEST: &str = "prod-us-west";
pub const MARS: &str = "prod-mars";
/// The member that rollouts name first.
pub const CANARY: &str = EAST;

/// A playground of a test, and its room on this machine.
pub struct Fleet {
    playground: Playground,
    _room: Room,
}

impl Fleet {
    async fn start(room: Room, options: Options, progress: Progress) -> Self {
        Self { playground: Playground::up(options, progress).await.unwrap(), _room: room }
    }
}

impl Deref for Fleet {
    type Target = Playground;

    fn deref(&self) -> &Playground {
        &self.playground
    }
}

/// A playground, ready, whose progress goes to the test's output. It waits until there is room for it.
pub async fn up(options: Options) -> Fleet {
    up_with(options, Progress::stderr()).await
}

/// Brings a fleet up whose progress lines go elsewhere.
pub async fn up_with(options: Options, progress: Progress) -> Fleet {
    Fleet::start(room::take(1 + options.members.len()).await, options, progress).await
}

/// Brings a fleet up before those of shorter tests.
pub async fn up_early(options: Options) -> Fleet {
    Fleet::start(room::take_early(1 + options.members.len()).await, options, Progress::stderr()).await
}

/// Ends a playground, after the controllers have said that all they keep is sound.
pub async fn down(fleet: Fleet) {
    sound::check(&fleet).await;
    fleet.playground.stop().await;
}

/// A cluster of a test, and its room on this machine.
pub struct Cluster {
    plane: ControlPlane,
    _room: Room,
}

impl Deref for Cluster {
    type Target = ControlPlane;

    fn deref(&self) -> &ControlPlane {
        &self.plane
    }
}

/// One cluster, ready. It waits until there is room for it.
pub async fn cluster(folder: &TestFolder, name: &str, role: Role) -> Cluster {
    let room = room::take(1).await;
    Cluster { plane: harness::start_cluster(folder.path(), name, role).await.unwrap(), _room: room }
}

/// The programs of clusters and charts.
pub async fn assets() -> Assets {
    Assets::ensure(&Program::CLUSTERS, &Progress::stderr()).await.unwrap()
}

/// kubectl as a member's administrator.
pub fn kubectl(playground: &Playground, member: &str) -> Kubectl {
    playground.member(member).unwrap().kubectl()
}

/// Runs a command of kubectl on a member, where it must succeed, and returns what it printed.
pub async fn on(playground: &Playground, member: &str, arguments: &[&str]) -> String {
    kubectl(playground, member).ok(arguments).await.unwrap()
}

/// The assignment that a member has for a rollout.
pub async fn assignment(playground: &Playground, member: &str, rollout: &str) -> anyhow::Result<RolloutAssignment> {
    let assignments: Api<RolloutAssignment> = Api::all(playground.member(member)?.client().await?);
    Ok(assignments.get(rollout).await?)
}

/// Checks that a text has all these words.
#[track_caller]
pub fn assert_says(text: &str, words: &[&str]) {
    for word in words {
        assert!(text.contains(word), "no \"{word}\" in: {text}");
    }
}

/// Checks that a command has failed with all these words.
#[track_caller]
pub fn assert_fails(output: &Output, words: &[&str]) {
    assert!(!output.success, "it was done: {}", output.stdout);
    assert_says(&output.stderr, words);
}

/// A rollout of an image of `shop/checkout`. `targets` and `strategy` are flow YAML.
pub fn rollout(name: &str, targets: &str, image: &str, strategy: &str) -> String {
    let payload =
        format!("workload: {{kind: Deployment, namespace: shop, name: checkout, images: {{app: \"{image}\"}}}}");
    rollout_of(name, targets, &payload, strategy)
}

/// A rollout of any payload, as lines of the specification.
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
    assert!(output.success, "refused: {}", output.stderr);
    assert!(!output.stderr.contains("Warning"), "accepted with a warning: {}", output.stderr);
}

pub async fn status(playground: &Playground, name: &str) -> anyhow::Result<ClusterScopeRolloutStatus> {
    let rollouts: Api<ClusterScopeRollout> = Api::all(playground.hub().client().await?);
    let object = rollouts.get(name).await?;
    let current = object.status.filter(|status| Some(status.observed_generation) == object.metadata.generation);
    Ok(current.unwrap_or_default())
}

/// Waits as [`wait_for`] does, and fails the test after [`PATIENCE`].
pub async fn eventually<T, Fut>(what: &str, look: impl FnMut() -> Fut) -> T
where
    Fut: Future<Output = anyhow::Result<Result<T, String>>>,
{
    wait_for(what, PATIENCE, look).await.unwrap()
}

/// Waits until a command of kubectl prints exactly this.
pub async fn until_printed(kubectl: &Kubectl, arguments: &[&str], wanted: &str) {
    eventually(&format!("kubectl {} to print \"{wanted}\"", arguments.join(" ")), || async {
        let printed = kubectl.ok(arguments).await?;
        Ok(if printed == wanted { Ok(()) } else { Err(printed) })
    })
    .await;
}

/// Waits until a cluster has no object of a kind.
pub async fn until_none_left(kubectl: &Kubectl, kind: &str) {
    until_printed(kubectl, &["get", kind, "-o", "name"], "").await;
}

/// Waits until the status, once it speaks of the current spec, is as wanted.
pub async fn until(
    playground: &Playground,
    name: &str,
    what: &str,
    wanted: impl Fn(&ClusterScopeRolloutStatus) -> bool,
) -> ClusterScopeRolloutStatus {
    let what = format!("rollout {name} {what}");
    eventually(&what, || async {
        let status = status(playground, name).await?;
        Ok(if wanted(&status) { Ok(status) } else { Err(format!("{status:#?}")) })
    })
    .await
}

pub async fn until_phase(playground: &Playground, name: &str, phase: Phase) -> ClusterScopeRolloutStatus {
    until(playground, name, &format!("to be {}", phase.as_str()), |status| status.phase == Some(phase)).await
}

/// Waits until the run with this number is in a phase.
pub async fn until_run(playground: &Playground, name: &str, run: i64, phase: Phase) -> ClusterScopeRolloutStatus {
    let what = format!("to be {} in run {run}", phase.as_str());
    until(playground, name, &what, |status| status.run == run && status.phase == Some(phase)).await
}

pub async fn until_waiting(playground: &Playground, name: &str, reason: &str) -> ClusterScopeRolloutStatus {
    let waits = |status: &ClusterScopeRolloutStatus| status.waiting_on.as_ref().is_some_and(|on| on.reason == reason);
    until(playground, name, &format!("to wait for {reason}"), waits).await
}

/// Image and generation of the checkout Deployment on each member, in the order of their names.
pub async fn checkouts(playground: &Playground) -> Vec<(String, String, i64)> {
    let clients = playground.member_clients().await.unwrap();
    let views = harness::views(&clients, CHECKOUT).await.unwrap();
    views.into_iter().map(|(member, view)| (member, view.image, view.generation)).collect()
}

/// Checks that one member's checkout was changed and taken back since `before`, once, and that no other was touched.
pub async fn assert_there_and_back(playground: &Playground, before: &[(String, String, i64)], touched: &str) {
    for ((member, old_image, old), (_, image, new)) in before.iter().zip(&checkouts(playground).await) {
        let changes = if member == touched { 2 } else { 0 };
        assert_eq!((image, *new), (old_image, old + changes), "{member}");
    }
}

/// Members whose checkout Deployment has this image.
pub async fn members_with(playground: &Playground, image: &str) -> Vec<String> {
    let all = checkouts(playground).await;
    all.into_iter().filter(|(_, running, _)| running == image).map(|(member, ..)| member).collect()
}

/// The Deployment of one member gets another image by somebody else's hand.
pub async fn meddle(playground: &Playground, member: &str, image: &str) {
    let set = format!("app={image}");
    on(playground, member, &["set", "image", "-n", "shop", "deployment/checkout", &set]).await;
}

pub async fn until_image(playground: &Playground, member: &str, image: &str) {
    eventually(&format!("{member} to run {image}"), || async {
        let running = members_with(playground, image).await;
        Ok(if running.iter().any(|one| one == member) { Ok(()) } else { Err(format!("{running:?} run it")) })
    })
    .await;
}

/// Waits until `describe` of a rollout has all these words, and answers all of it. Events come a little after the
/// status.
pub async fn until_described(playground: &Playground, rollout: &str, words: &[&str]) -> String {
    let what = format!("what is said about {rollout}");
    eventually(&what, || async {
        let text = playground.kubectl().ok(&["describe", "csro", rollout]).await?;
        let missing: Vec<_> = words.iter().filter(|word| !text.contains(**word)).collect();
        Ok(if missing.is_empty() { Ok(text.clone()) } else { Err(format!("no {missing:?} in:\n{text}")) })
    })
    .await
}

/// Waits until the workload is healthy on this member, or on every one.
pub async fn until_rolled_out(playground: &Playground, member: Option<&str>, watched: WatchedWorkload<'_>) {
    let clients = playground.member_clients().await.unwrap();
    let what = format!("{} to be healthy", member.unwrap_or("every member"));
    eventually(&what, || async {
        let seen = harness::views(&clients, watched).await?;
        let meant = seen.iter().filter(|(name, _)| member.is_none_or(|member| name.as_str() == member));
        let (well, ill): (Vec<_>, Vec<_>) = meant.partition(|(_, view)| view.is_rolled_out());
        Ok(if ill.is_empty() && !well.is_empty() { Ok(()) } else { Err(format!("{ill:?}")) })
    })
    .await;
}

/// Watches the checkout Deployment of each member.
pub async fn watch(playground: &Playground) -> Vec<(String, ImageWatch)> {
    let mut watches = Vec::new();
    for (member, client) in playground.member_clients().await.unwrap() {
        watches.push((member, ImageWatch::start(client, CHECKOUT).await.unwrap()));
    }
    watches
}

/// Since the watches began each member's Deployment had this image and no other.
pub fn only_ran(watches: Vec<(String, ImageWatch)>, image: impl Fn(&str) -> &'static str) {
    for (member, watch) in watches {
        assert_eq!(Vec::from_iter(watch.stop().unwrap()), [image(&member)], "{member}");
    }
}

/// Copies a folder with all that is in it.
pub fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}
