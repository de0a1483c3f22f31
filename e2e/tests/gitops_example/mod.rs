//! Runs a repository of `examples/gitops` through good and bad releases. Only its rollout file is ever committed to, and
//! every step is judged by the image that the members run.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, Method, Uri, header};
use axum::response::IntoResponse;
use crds::Phase;
use e2e::kubectl::Kubectl;
use e2e::playground::{ALL_MEMBERS, Playground};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpListener;
use tokio::process::Command;

use crate::common::gitops::{BAD, checkout};
use crate::common::{
    EAST, HIGH_TRAFFIC, MARS, V1, V2, V3, WEST, assert_contains_all, copy_dir, label_member, members_with,
    set_image_manually, wait_for_image, wait_for_output, wait_for_phase, wait_for_reason, watch_images,
};

/// The cluster that joins after a rollback.
pub const VENUS: &str = "prod-venus";
/// The clusters in update order. [`MARS`] and [`VENUS`] join later.
pub const CLUSTERS: [&str; 4] = [MARS, EAST, WEST, VENUS];
const ROLLOUT: &str = "checkout";
const PLACEHOLDER: &str = "set-by-the-rollout";
/// The tag that the examples name.
const GOOD: &str = "v1.4.2";
/// The tags of the application's repository, and their images.
const TAGS: [(&str, &str); 5] = [("bad-1", BAD), (GOOD, V2), ("bad-2", BAD), ("bad-3", BAD), ("v1.5.0", V3)];

/// Argo CD or Flux.
pub trait GitOpsTool {
    /// The kind and namespace of the object that the rollout patches, and the path of the field.
    const SOURCE: [&'static str; 3];
    /// Returns the cluster that has a member's object, and the object's name.
    fn locate(&self, member: &str) -> (Kubectl, String);
    /// Labels a cluster `env: prod`, so that the tool creates its object.
    async fn add_cluster(&self, member: &str);
    /// Notifies the tool of a commit, like a webhook.
    async fn notify(&self) {}
    /// Waits until the tool reports this health for the rollout, if the example has a health check.
    async fn wait_for_health(&self, _health: &str) {}
}

/// A copy of an example on a Git server, beside the repository of the application.
#[allow(dead_code)] // Each test reads only one of the public fields.
pub struct Example<'a> {
    playground: &'a Playground,
    /// The base URL that replaces `https://git.example.com`.
    pub url: String,
    /// The work tree of the example.
    pub dir: PathBuf,
    rollout_file: PathBuf,
    rollout: Value,
}

impl<'a> Example<'a> {
    /// Publishes an example without its rollout file. `files` get the server's URL and short intervals.
    pub async fn publish(playground: &'a Playground, name: &str, rollout_file: &str, files: &[&str]) -> Self {
        let root = playground.dir().join("git");
        let dir = root.join("fleet");
        copy_dir(&e2e::repository().join("examples/gitops").join(name), &dir);
        create_application_repository(&root.join("checkout")).await;
        let url = serve_git(root).await;
        for file in files {
            let text = std::fs::read_to_string(dir.join(file)).unwrap().replace("https://git.example.com", &url);
            let text = text.replace("interval: 10m", "interval: 20s").replace("timeout: 5m", "timeout: 30s");
            std::fs::write(dir.join(file), text).unwrap();
        }
        let rollout_file = dir.join(rollout_file);
        let rollout = std::fs::read_to_string(&rollout_file).unwrap();
        let dry_run = ["apply", "--dry-run=server", "--validate=strict", "-f", "-"];
        playground.kubectl().ok_with_input(&dry_run, &rollout).await.unwrap();
        // An empty file keeps its directory in Git.
        std::fs::write(&rollout_file, "").unwrap();
        git(&dir, &["init", "--quiet", "--initial-branch=main"]).await;
        commit(&dir, "Set up the fleet").await;
        Self { playground, url, dir, rollout_file, rollout: crds::yaml::from_str(&rollout).unwrap() }
    }

    /// Runs all releases. Afterward, every cluster runs [`V2`] and the rollout file names a rejected version.
    pub async fn run(&self, tool: &impl GitOpsTool) {
        if self.playground.prometheus().is_ok() {
            self.playground.set_traffic_rules(&[(ALL_MEMBERS, HIGH_TRAFFIC)]).unwrap();
        }
        let watches = watch_images(self.playground).await;
        for member in [EAST, WEST] {
            tool.add_cluster(member).await;
            wait_for_revision(tool, member, PLACEHOLDER).await;
        }
        self.rule_30_failed_first_release_is_not_reported_as_rolled_back(tool).await;
        self.fix_succeeds(tool).await;
        let failed = self.rule_22_recreated_objects_converge_after_a_rollback(tool).await;
        self.rule_35_new_clusters_converge_after_a_rollback(tool).await;
        self.rule_22_recreated_objects_converge_during_a_run(tool).await;
        // A watch fails if its Deployment is deleted, so nothing was pruned.
        for (member, watch) in watches {
            let expected: &[&str] = match member.as_str() {
                MARS => &[V1, V2, V3, BAD],
                name if name == EAST || name == failed => &[V1, V2, BAD],
                _ => &[V1, V2],
            };
            assert_eq!(watch.stop().unwrap(), expected.iter().map(ToString::to_string).collect::<BTreeSet<_>>());
        }
    }

    async fn rule_30_failed_first_release_is_not_reported_as_rolled_back(&self, tool: &impl GitOpsTool) {
        self.release(tool, "bad-1", json!({"setWeight": 10})).await;
        wait_for_image(self.playground, EAST, BAD).await;
        tool.wait_for_health("Progressing").await;
        self.abort().await;
        wait_for_revision(tool, EAST, PLACEHOLDER).await;
        let status = wait_for_phase(self.playground, ROLLOUT, Phase::Failed).await;
        assert_contains_all(&status.waiting_on.unwrap().message, &[EAST, "the rejected one still runs"]);
        assert_eq!(members_with(self.playground, BAD).await, [EAST]);
        assert_eq!(members_with(self.playground, V1).await, [MARS, WEST, VENUS]);
    }

    async fn fix_succeeds(&self, tool: &impl GitOpsTool) {
        self.release(tool, GOOD, json!({"setWeight": 10, "pause": 5})).await;
        wait_for_image(self.playground, WEST, V2).await;
        wait_for_phase(self.playground, ROLLOUT, Phase::Succeeded).await;
        assert_eq!(members_with(self.playground, V2).await, [EAST, WEST]);
        tool.wait_for_health("Healthy").await;
        self.recreate(tool, WEST, (GOOD, V2)).await;
    }

    /// One cluster is updated at a time, so the bad release only observes the other. Both are in one wave, in which the
    /// first to report goes first (rule 12). Returns that cluster.
    async fn rule_22_recreated_objects_converge_after_a_rollback(&self, tool: &impl GitOpsTool) -> &'static str {
        self.release(tool, "bad-2", json!({"setWeight": 100})).await;
        let (failed, observed) = tokio::select! {
            () = wait_for_image(self.playground, EAST, BAD) => (EAST, WEST),
            () = wait_for_image(self.playground, WEST, BAD) => (WEST, EAST),
        };
        self.recreate(tool, observed, (GOOD, V2)).await;
        let status = wait_for_phase(self.playground, ROLLOUT, Phase::RolledBack).await;
        assert_eq!(status.counts.failed, 1);
        assert_eq!(members_with(self.playground, V2).await, [EAST, WEST]);
        tool.wait_for_health("Degraded").await;
        tokio::join!(self.recreate(tool, EAST, (GOOD, V2)), self.recreate(tool, WEST, (GOOD, V2)));
        failed
    }

    async fn rule_35_new_clusters_converge_after_a_rollback(&self, tool: &impl GitOpsTool) {
        tool.add_cluster(VENUS).await;
        wait_for_image(self.playground, VENUS, V2).await;
        // This cluster gets its object only as the canary of a bad release, so its previous state is the placeholder.
        label_member(self.playground, MARS, "env=prod").await;
        self.release(tool, "bad-3", json!({"setWeight": 10})).await;
        wait_for_reason(self.playground, ROLLOUT, "WorkloadMissing").await;
        tool.add_cluster(MARS).await;
        wait_for_image(self.playground, MARS, BAD).await;
        self.abort().await;
        wait_for_image(self.playground, MARS, V2).await;
        wait_for_phase(self.playground, ROLLOUT, Phase::RolledBack).await;
        // The bad release never reached this cluster.
        self.recreate(tool, VENUS, (GOOD, V2)).await;
    }

    async fn rule_22_recreated_objects_converge_during_a_run(&self, tool: &impl GitOpsTool) {
        self.release(tool, "v1.5.0", json!({"setWeight": 10, "approval": "Required"})).await;
        wait_for_reason(self.playground, ROLLOUT, "Approval").await;
        tokio::join!(self.recreate(tool, MARS, ("v1.5.0", V3)), self.recreate(tool, EAST, (GOOD, V2)));
        wait_for_reason(self.playground, ROLLOUT, "Approval").await;
        self.abort().await;
        wait_for_phase(self.playground, ROLLOUT, Phase::RolledBack).await;
        assert_eq!(members_with(self.playground, V2).await, CLUSTERS);
    }

    /// Commits the rollout file with a tag and a short step, and waits until the tool has applied it.
    async fn release(&self, tool: &impl GitOpsTool, tag: &str, step: Value) {
        eprintln!("releasing {tag}");
        let mut rollout = self.rollout.clone();
        let spec = &mut rollout["spec"];
        spec["workload"]["set"][0]["value"] = tag.into();
        spec["rolloutStrategy"] = json!({"progressDeadlineSeconds": 60, "canary": {"steps": [step], "soak": 5}});
        spec["analysis"]["interval"] = 5.into();
        if self.playground.prometheus().is_err() {
            spec["analysis"] = json!({"timerOnly": true});
        }
        std::fs::write(&self.rollout_file, crds::yaml::to_string(&rollout).unwrap()).unwrap();
        commit(&self.dir, tag).await;
        tool.notify().await;
        let get = ["get", "csro", ROLLOUT, "--ignore-not-found", "-o=jsonpath={.spec.workload.set[0].value}"];
        wait_for_output(&self.playground.kubectl(), &get, tag).await;
    }

    async fn abort(&self) {
        self.playground.plugin().ok(&["abort", ROLLOUT, "--reason", "errors"]).await.unwrap();
    }

    /// Deletes a member's object and changes its image, which only a sync of the next object can undo.
    async fn recreate<T: GitOpsTool>(&self, tool: &T, member: &str, (tag, image): (&str, &str)) {
        eprintln!("re-creating the object of {member}");
        let ((kubectl, name), [kind, namespace, _]) = (tool.locate(member), T::SOURCE);
        kubectl.ok(&["delete", kind, "-n", namespace, &name, "--timeout=60s"]).await.unwrap();
        set_image_manually(self.playground, member, V1).await;
        wait_for_revision(tool, member, tag).await;
        wait_for_image(self.playground, member, image).await;
    }
}

async fn wait_for_revision<T: GitOpsTool>(tool: &T, member: &str, revision: &str) {
    let ((kubectl, name), [kind, namespace, field]) = (tool.locate(member), T::SOURCE);
    let output = format!("-o=jsonpath={{{field}}}");
    wait_for_output(&kubectl, &["get", kind, "-n", namespace, &name, "--ignore-not-found", &output], revision).await;
}

/// Creates a repository with one tagged version of the checkout Deployment for each of [`TAGS`].
async fn create_application_repository(dir: &Path) {
    std::fs::create_dir_all(dir.join("deploy")).unwrap();
    git(dir, &["init", "--quiet", "--initial-branch=main"]).await;
    for (tag, image) in TAGS {
        std::fs::write(dir.join("deploy/checkout.yaml"), crds::yaml::to_string(&checkout(image)).unwrap()).unwrap();
        commit(dir, tag).await;
        git(dir, &["tag", tag]).await;
    }
}

/// Commits all files of a work tree.
pub async fn commit(dir: &Path, message: &str) {
    git(dir, &["add", "."]).await;
    git(dir, &["commit", "--quiet", "--allow-empty", "-m", message]).await;
}

/// Runs a Git command in a work tree.
pub async fn git(dir: &Path, arguments: &[&str]) {
    let identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"];
    let output = Command::new("git").args(identity).args(arguments).current_dir(dir).output().await.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Serves the repositories in a directory over HTTP until the test ends, and returns the base URL.
pub async fn serve_git(root: PathBuf) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let router = axum::Router::new().fallback(run_git_backend).with_state(root);
    tokio::spawn(async move { axum::serve(listener, router).await });
    url
}

/// Passes a request to Git's CGI backend.
async fn run_git_backend(
    State(root): State<PathBuf>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> impl IntoResponse {
    let header_value = |name: header::HeaderName| headers.get(name).map_or("", |value| value.to_str().unwrap());
    let mut backend = Command::new("git");
    backend.arg("http-backend").env("GIT_PROJECT_ROOT", root).stdin(Stdio::piped()).stdout(Stdio::piped()).envs([
        ("GIT_HTTP_EXPORT_ALL", "1"),
        ("REQUEST_METHOD", method.as_str()),
        ("PATH_INFO", uri.path()),
        ("QUERY_STRING", uri.query().unwrap_or_default()),
        ("CONTENT_TYPE", header_value(header::CONTENT_TYPE)),
        ("HTTP_CONTENT_ENCODING", header_value(header::CONTENT_ENCODING)),
    ]);
    let mut child = backend.spawn().unwrap();
    child.stdin.take().unwrap().write_all(&body).await.unwrap();
    let output = child.wait_with_output().await.unwrap().stdout;
    let end = output.windows(4).position(|bytes| bytes == b"\r\n\r\n").unwrap();
    let head = String::from_utf8_lossy(&output[..end]);
    let content_type = head.lines().find_map(|line| line.strip_prefix("Content-Type: ")).unwrap_or_default().to_owned();
    ([(header::CONTENT_TYPE, content_type)], output[end + 4..].to_vec())
}
