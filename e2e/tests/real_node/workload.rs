//! An instance of the sample application, and the rollout of the same name that updates it.

use crds::{ClusterScopeRollout, ClusterScopeRolloutStatus, Phase};

use crate::cluster::{self, apply, kubectl, replace_registry, shell};
use crate::common::rollout_of;

/// One step without a pause. Under emulation, replacing a pod can take 80s, and it must fail before the deadline.
pub const NO_PAUSE: &str = "{progressDeadlineSeconds: 150, canary: {steps: [{setWeight: 100}]}}";
/// One step whose pause has two measurements at the default interval.
pub const ONE_PAUSE: &str = "{canary: {steps: [{setWeight: 100, pause: 60}], soak: 0}}";
/// Twice the requests that a baseline needs, both to have a duration and to show a drop in traffic within two minutes.
const BASELINE_REQUESTS: u32 = 200;

pub struct Workload {
    pub kind: &'static str,
    pub name: &'static str,
}

impl Workload {
    /// Creates a Deployment without traffic.
    pub async fn deployment(name: &'static str) -> Self {
        Self::create("Deployment", name, 0).await
    }

    /// Creates the workload and its Service in `shop`, and waits until it runs `v1`. With traffic, also waits for a baseline.
    pub async fn create(kind: &'static str, name: &'static str, requests_per_second: u32) -> Self {
        Self::create_edited(kind, name, requests_per_second, str::to_owned).await
    }

    /// Like [`Self::create`], with a change to the manifest.
    pub async fn create_edited(
        kind: &'static str,
        name: &'static str,
        requests_per_second: u32,
        edit: fn(&str) -> String,
    ) -> Self {
        let manifest = include_str!("workload.yaml")
            .replace("Deployment", kind)
            .replace("NAME", name)
            .replace("RATE", &requests_per_second.to_string());
        apply(&edit(&manifest)).await;
        let workload = Self { kind, name };
        workload.wait_until_running("v1").await;
        if requests_per_second > 0 {
            workload.wait_for_baseline().await;
        }
        workload
    }

    /// Waits until Prometheus has enough timed requests for a baseline (rule 82).
    pub async fn wait_for_baseline(&self) {
        let series = format!(r#"http_request_duration_seconds_count{{service="{}"}}"#, self.name);
        cluster::wait_for_series(&format!("sum(increase({series}[10m])) >= {BASELINE_REQUESTS}")).await;
    }

    /// Applies a rollout of a tag. `strategy` and `analysis` are flow-style YAML.
    pub async fn roll_out(&self, tag: &str, strategy: &str, analysis: Option<&str>) {
        let Self { kind, name } = self;
        let images = format!("{{app: 'registry.example.com/checkout:{tag}'}}");
        let payload = format!("workload: {{kind: {kind}, namespace: shop, name: {name}, images: {images}}}");
        let rollout = rollout_of(name, "clusterSelector: {matchLabels: {env: prod}}", &payload, strategy);
        let analysis = analysis.map(|analysis| format!("  analysis: {analysis}\n")).unwrap_or_default();
        apply(&(rollout + &analysis)).await;
    }

    /// Waits until the run has finished. Asserts its phase and the tag that really runs, and returns the status as JSON.
    pub async fn expect_outcome(&self, phase: Phase, running_tag: &str) -> String {
        // Until the next run starts, the status has the end time of the previous one.
        let status =
            self.wait_for_status(|status| status.finished_at.is_some() && status.phase != Some(Phase::Pending)).await;
        assert_eq!(status.phase, Some(phase), "{status:#?}");
        let get = ["get", "-n", "shop", self.kind, self.name, "-o=jsonpath={.spec.template.spec.containers[0].image}"];
        assert_eq!(kubectl().ok(&get).await.unwrap(), image(running_tag));
        self.wait_until_running(running_tag).await;
        serde_json::to_string(&status).unwrap()
    }

    /// Waits until the run has a waiting reason, and returns its message.
    pub async fn wait_for_reason(&self, reason: &str) -> String {
        let status = self
            .wait_for_status(|status| {
                status.waiting_on.as_ref().is_some_and(|waiting| waiting.reason.as_str() == reason)
            })
            .await;
        status.waiting_on.unwrap().message_with_steps()
    }

    /// Waits until the status reflects the current generation and satisfies the predicate.
    pub async fn wait_for_status(
        &self,
        predicate: impl Fn(&ClusterScopeRolloutStatus) -> bool,
    ) -> ClusterScopeRolloutStatus {
        let get = format!("get csro {} -o=json", self.name);
        let json = cluster::wait_for_output(&get, |json| current_status(json).as_ref().is_some_and(&predicate)).await;
        current_status(&json).unwrap()
    }

    /// Waits until the workload has exactly its replicas, and all have the tag and are available.
    pub async fn wait_until_running(&self, tag: &str) {
        let get = format!("get -n shop {} {} --ignore-not-found -o=jsonpath={{.spec.replicas}}", self.kind, self.name);
        let replicas = cluster::wait_for_output(&get, |replicas| !replicas.is_empty()).await;
        let count: usize = replicas.parse().unwrap();
        let expected = format!("{},{}", vec![image(tag); count].join(" "), vec!["true"; count].join(" "));
        let fields = "{.items[*].spec.containers[0].image},{.items[*].status.containerStatuses[0].ready}";
        let get = format!("get pods -n shop -l app={} -o=jsonpath={fields}", self.name);
        cluster::wait_for_output(&get, |output| output == expected).await;
        // The workload's status lags behind. A rollback waits for health only if the workload was healthy before the run.
        let get = format!("get -n shop {} {} -o=jsonpath={{.status.availableReplicas}}", self.kind, self.name);
        cluster::wait_for_output(&get, |available| available == replicas).await;
    }

    /// Deletes the rollout and the workload, because even idle pods are costly under emulation.
    pub async fn delete(self) {
        let Self { kind, name } = self;
        shell()
            .run(&format!(
                "kubectl delete csro {name} --ignore-not-found; kubectl delete -n shop {kind},service {name}"
            ))
            .await;
    }
}

fn image(tag: &str) -> String {
    replace_registry(&format!("registry.example.com/checkout:{tag}"))
}

fn current_status(json: &str) -> Option<ClusterScopeRolloutStatus> {
    let rollout: ClusterScopeRollout = serde_json::from_str(json).unwrap();
    rollout.status.filter(|status| Some(status.observed_generation) == rollout.metadata.generation)
}
