//! A monitoring stack of real processes, and the releases that the README's example must judge correctly on it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crds::{ClusterScopeRolloutStatus, Phase};
use e2e::assets::{Assets, Tool};
use e2e::harness::wait_for;
use e2e::part::{Part, Readiness};
use e2e::playground::{Options, Playground, samples};
use e2e::ports::Port;
use e2e::process::Launch;
use e2e::progress::Progress;
use futures::future::join_all;
use serde_json::{Value, json};

use super::pods::{self, Pods};
use super::{EAST, WEST, apply, status};

pub const MEMBERS: [&str; 2] = [EAST, WEST];

/// The release of a workload from the tag `v1`, whose requests take 20 ms.
#[derive(Clone, Copy)]
pub struct Release {
    pub workload: &'static str,
    /// `-e50` fails 5% of the requests, and `-l100` makes them take 100 ms.
    pub tag: &'static str,
    /// The metric that must roll it back, or `None` if it must succeed.
    pub fails: Option<&'static str>,
}

pub const RELEASES: [Release; 3] = [
    Release { workload: "good", tag: "v2", fails: None },
    Release { workload: "failing", tag: "v2-e50", fails: Some("success-rate") },
    Release { workload: "slow", tag: "v2-l100", fails: Some("mean-duration") },
];

/// A running Prometheus or VictoriaMetrics.
pub struct Server {
    pub url: String,
    /// The file from which the jobs of [`Self::scrape_job`] read their targets.
    targets_file: PathBuf,
    _part: Arc<Part>,
    _port: Port,
}

impl Server {
    /// Starts a Prometheus with this configuration and these further arguments.
    pub async fn prometheus(dir: &Path, config: &Value, arguments: &[&str]) -> Self {
        Self::start(Tool::Prometheus, dir, "-/ready", |launch, address| {
            std::fs::write(dir.join("prometheus.yml"), config.to_string()).unwrap();
            // Debian's build has other defaults for the paths.
            let launch = launch.args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"]);
            launch.args(["--web.listen-address", address, "--log.level", "warn"]).args(arguments)
        })
        .await
    }

    /// Starts a VictoriaMetrics with its default settings.
    pub async fn victoria_metrics(dir: &Path) -> Self {
        Self::start(Tool::VictoriaMetrics, dir, "health", |launch, address| launch.args(["-httpListenAddr", address]))
            .await
    }

    async fn start(tool: Tool, dir: &Path, ready_path: &str, configure: impl FnOnce(Launch, &str) -> Launch) -> Self {
        let assets = Assets::ensure(&[tool], &Progress::stderr()).await.unwrap();
        std::fs::create_dir_all(dir).unwrap();
        let port = Port::reserve().unwrap();
        let address = format!("127.0.0.1:{}", port.number());
        let url = format!("http://{address}");
        let launch = configure(Launch::new(assets.path(tool)).dir(dir), &address);
        let part =
            Part::new(tool.name(), launch, dir, Readiness::Http { url: format!("{url}/{ready_path}"), ca: None });
        part.start().await.unwrap();
        Self { url, targets_file: dir.join("targets.json"), _part: part, _port: port }
    }

    /// Returns a job that scrapes the targets of [`Self::set_targets`].
    pub fn scrape_job(name: &str, interval: &str, metric_relabeling: &Value) -> Value {
        json!({
            "job_name": name,
            "scrape_interval": interval,
            "file_sd_configs": [{"files": ["targets.json"], "refresh_interval": "5s"}],
            "metric_relabel_configs": metric_relabeling,
        })
    }

    /// Replaces the targets, each a `host:port` with its labels.
    pub fn set_targets(&self, targets: &[(String, Value)]) {
        let groups: Vec<Value> =
            targets.iter().map(|(target, labels)| json!({"targets": [target], "labels": labels})).collect();
        let unfinished = self.targets_file.with_extension("new");
        std::fs::write(&unfinished, json!(groups).to_string()).unwrap();
        std::fs::rename(unfinished, &self.targets_file).unwrap();
    }
}

/// Returns the options of a fleet of the [`MEMBERS`], whose hub has these chart values.
pub fn fleet_options(dir: &Path, hub_values: Value) -> Options {
    let Value::Object(hub_values) = hub_values else { panic!("the values are an object") };
    Options { hub_values, ..Options::new(dir.join("playground"), 2, 1).named(&MEMBERS) }
}

/// Returns the `host:port` of the playground's simulated request metrics.
pub async fn simulator_address(playground: &Playground) -> String {
    let mut series = playground.prometheus().unwrap().query(r#"up{job="traffic"}"#).await.unwrap();
    series.remove(0).labels.remove("instance").unwrap()
}

/// Creates a Deployment of three pods for each release on each member.
pub async fn create_workloads(playground: &Playground, releases: &[Release]) {
    let build = |release: &Release| {
        let mut deployment = pods::workload("Deployment", release.workload, "v1", json!({"replicas": 3}));
        deployment["spec"]["template"]["spec"]["containers"][0]["image"] =
            json!(samples::image(release.workload, "v1"));
        deployment
    };
    for member in MEMBERS {
        pods::apply_objects(playground, member, &releases.iter().map(build).collect::<Vec<_>>()).await;
    }
}

/// Returns the README's example.
pub fn readme_example() -> Value {
    let readme = std::fs::read_to_string(e2e::repository().join("README.md")).unwrap();
    let (_, rest) = readme.split_once("```yaml\n").unwrap();
    crds::yaml::from_str(rest.split_once("```").unwrap().0).unwrap()
}

/// Returns an example for the workload and the tag of a release, with another length of its pauses.
pub fn adapt(mut example: Value, release: Release, pause: &str) -> Value {
    example["metadata"]["name"] = json!(release.workload);
    let spec = &mut example["spec"];
    spec["workload"]["name"] = json!(release.workload);
    spec["workload"]["images"]["app"] = json!(samples::image(release.workload, release.tag));
    for step in spec["rolloutStrategy"]["canary"]["steps"].as_array_mut().unwrap() {
        step["pause"] = json!(pause);
    }
    example
}

/// Returns the plan of a rollout, also if it could not start.
pub async fn plan(playground: &Playground, rollout: &Value) -> anyhow::Result<crds::PlanResponse> {
    let file = tempfile::NamedTempFile::new_in(playground.dir())?;
    std::fs::write(&file, rollout.to_string())?;
    let output = playground.plugin().run(&["plan", "-f", file.path().to_str().unwrap(), "-o", "json"]).await?;
    serde_json::from_str(&output.stdout).map_err(|error| anyhow::anyhow!("{error}: {}", output.stderr))
}

/// Waits until the summary of a rollout's metrics and its fix contain each of these texts, and returns them.
pub async fn wait_for_plan(playground: &Playground, rollout: &Value, expected: &[&str]) -> String {
    let description = format!("the plan of {} to say {expected:?}", rollout["metadata"]["name"]);
    let found = wait_for(&description, Duration::from_mins(8), || async {
        let plan = plan(playground, rollout).await?;
        let describe =
            |one: &crds::PlannedMeasurement| format!("{}. {}", one.summary, one.fix.as_deref().unwrap_or_default());
        let text: String = plan.measurements.iter().map(describe).collect();
        if expected.iter().all(|part| text.contains(part)) {
            return Ok(Ok(text));
        }
        // A plan takes dozens of queries.
        tokio::time::sleep(Duration::from_secs(15)).await;
        Ok(Err(format!("{text}; {:?}; {:?}", plan.warnings, plan.notes)))
    });
    let found = found.await.unwrap();
    eprintln!("{}: {found}", rollout["metadata"]["name"]);
    found
}

/// Applies a rollout once it has a baseline, and asserts its verdict by what the members run. Returns its last status.
pub async fn assert_verdict(playground: &Playground, release: Release, rollout: &Value) -> ClusterScopeRolloutStatus {
    let name = release.workload;
    // A cluster without a baseline for the duration would be named after these texts.
    let all_checks =
        if rollout["spec"]["analysis"].is_null() { "traffic, duration. " } else { "checks server errors, duration. " };
    wait_for_plan(playground, rollout, &[all_checks]).await;
    apply(playground, &rollout.to_string()).await;
    let description = format!("rollout {name} to end");
    let ended = wait_for(&description, Duration::from_mins(35), || async {
        let status = status(playground, name).await?;
        let has_ended = matches!(status.phase, Some(Phase::Succeeded | Phase::RolledBack));
        tokio::time::sleep(Duration::from_secs(2)).await;
        Ok(if has_ended { Ok(status) } else { Err(format!("{:?}", status.waiting_on)) })
    });
    let ended = ended.await.unwrap();
    let message = ended.waiting_on.as_ref().map_or("", |waiting| &waiting.message);
    eprintln!("{name}: {:?} {message}", ended.phase);
    if let Some(metric) = release.fails {
        assert!(message.contains(&format!("metric {metric} failed")), "{name}: {ended:#?}");
    }
    let expected = if release.fails.is_some() { "v1" } else { release.tag };
    for member in MEMBERS {
        let pods = Pods::of_workload(playground, member, name).await.list().await.unwrap();
        let tags: BTreeSet<_> = pods.iter().map(|pod| pod.tag.as_str()).collect();
        assert_eq!(tags, BTreeSet::from([expected]), "{name} on {member}: {ended:#?}");
    }
    ended
}

/// Runs the [`RELEASES`] side by side with the README's example.
pub async fn assert_readme_verdicts(playground: &Playground, pause: &str) {
    let run = async |release| assert_verdict(playground, release, &adapt(readme_example(), release, pause)).await;
    join_all(RELEASES.map(run)).await;
}
