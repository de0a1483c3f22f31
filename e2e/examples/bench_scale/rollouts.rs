//! The benchmark's rollouts: *services*, which are the load, and *probes*, which select one member.

use std::time::Duration;

use anyhow::{Context as _, Result};
use crds::{ActionKind, ClusterScopeRollout, ClusterScopeRolloutStatus, Phase, Reason, RolloutAction};
use e2e::playground::fakes::{self, VERSION_LABEL};
use e2e::playground::samples::{self, NAMESPACE};
use kube::api::{ApiResource, DynamicObject, Patch, PatchParams, PostParams};
use kube::{Api, Resource};
use serde_json::{Value, json};

use crate::fleet::{Fleet, for_each_index};

/// The duration of an analysis that must pass, in seconds.
pub const GATE_PAUSE: u32 = 60;
/// A pause that outlasts every phase, in seconds.
pub const LONG_PAUSE: u32 = 86_400;
const STATUS_POLL_INTERVAL: Duration = Duration::from_millis(100);

pub const SERVICE_PREFIX: &str = "service-";

pub fn service_name(index: usize) -> String {
    format!("{SERVICE_PREFIX}{:03}", index + 1)
}

/// Returns the name of the `RolloutStrategy` whose step has this pause, in seconds.
pub fn strategy_name(pause: u32) -> String {
    format!("pause-{pause}")
}

/// Returns a spec with only a payload: an image, or `manifests` objects of about 1 kB.
pub fn payload(name: &str, version: &str, manifests: usize) -> Value {
    if manifests == 0 {
        let images = json!({"app": samples::image(name, version)});
        return json!({"workload": {"kind": "Deployment", "namespace": NAMESPACE, "name": name, "images": images}});
    }
    let object = |index| {
        let data: Value =
            (0..20).map(|key| (format!("setting-{key}"), format!("{name}-{version}-{key:012}"))).collect();
        let metadata =
            json!({"namespace": NAMESPACE, "name": format!("{name}-{index}"), "labels": {VERSION_LABEL: version}});
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data})
    };
    json!({"manifests": (0..manifests).map(object).collect::<Value>()})
}

fn build_object<K: Resource<DynamicType = ()>>(name: &str, spec: &Value) -> Value {
    json!({"apiVersion": K::api_version(&()), "kind": K::kind(&()), "metadata": {"name": name}, "spec": spec})
}

impl Fleet {
    pub fn rollouts(&self) -> Api<ClusterScopeRollout> {
        Api::all(self.client.clone())
    }

    /// Returns a strategy with one step, which ends with a pause of `pause` seconds.
    pub fn strategy(&self, pause: u32) -> Value {
        json!({
            "maxConcurrency": format!("{}%", self.arguments.max_concurrency),
            "canary": {"steps": [{"setWeight": 100, "pause": pause}], "soak": 0},
        })
    }

    /// Adds [`Self::strategy`] to a spec. It is inline, unless policies require a reference.
    fn add_strategy(&self, mut spec: Value, pause: u32) -> Value {
        if self.arguments.policies == 0 {
            spec["rolloutStrategy"] = self.strategy(pause);
        } else {
            spec["strategyRef"] = json!({"name": strategy_name(pause)});
        }
        spec
    }

    /// Returns the manifest of a rollout with [`Self::strategy`].
    pub fn build_rollout(&self, name: &str, spec: Value, pause: u32) -> Value {
        build_object::<ClusterScopeRollout>(name, &self.add_strategy(spec, pause))
    }

    /// Applies a rollout with [`Self::strategy`].
    pub async fn apply(&self, name: &str, spec: Value, pause: u32) -> Result<()> {
        self.apply_object::<ClusterScopeRollout>(name, self.add_strategy(spec, pause)).await
    }

    pub async fn apply_object<K: Resource<DynamicType = ()>>(&self, name: &str, spec: Value) -> Result<()> {
        let object = build_object::<K>(name, &spec);
        let api = Api::<DynamicObject>::all_with(self.client.clone(), &ApiResource::erase::<K>(&()));
        api.patch(name, &PatchParams::apply("bench-scale"), &Patch::Apply(object)).await?;
        Ok(())
    }

    pub async fn apply_services(&self, version: &str) -> Result<()> {
        self.apply_gated_services(version, None, 0).await
    }

    /// Applies all services with a pause of `pause` seconds.
    pub async fn apply_gated_services(&self, version: &str, analysis: Option<&Value>, pause: u32) -> Result<()> {
        for_each_index(self.arguments.rollouts.get(), |index| self.apply_service(index, version, analysis, pause)).await
    }

    pub async fn apply_service(&self, index: usize, version: &str, analysis: Option<&Value>, pause: u32) -> Result<()> {
        let (members, selected) = (self.arguments.members.get(), self.arguments.selected());
        let (name, group) = (service_name(index), (index % (members / selected)).to_string());
        let labels = if selected < members { json!({"group": group}) } else { json!({"fake": "true"}) };
        let mut spec = payload(&name, version, self.arguments.manifests);
        spec["clusterSelector"] = json!({"matchLabels": labels});
        if let Some(analysis) = analysis {
            spec["analysis"] = analysis.clone();
        }
        self.apply(&name, spec, pause).await
    }

    /// Applies a probe and waits until its member has the version.
    pub async fn deliver_probe(&self, name: &str, version: &str, pause: u32) -> Result<()> {
        let mut spec = payload(name, version, 0);
        spec["targetClusters"] = json!([fakes::name(0)]);
        self.apply(name, spec, pause).await?;
        self.wait_for_version(name, version, 1).await;
        Ok(())
    }

    /// Requests an action on the latest run that the fakes have seen, so that a lagging status does not delay it.
    pub async fn request_action(&self, name: &str, action: ActionKind) -> Result<()> {
        let run = self.ledger().latest_run(name).with_context(|| format!("no fake has received {name}"))?;
        let spec = serde_json::from_value(json!({
            "rollout": {"name": name, "uid": run.rollout.uid}, "run": run.rollout.run, "step": 1,
            "revision": run.revision, "action": action, "scopes": {"namespaces": [NAMESPACE]},
            "user": self.user, "reason": "benchmark",
        }))?;
        let object = RolloutAction::new(&format!("{name}-{}", run.rollout.run), spec);
        Api::all(self.client.clone()).create(&PostParams::default(), &object).await?;
        Ok(())
    }

    /// Returns the number of pairs of member and service that have a version.
    pub fn count_updates(&self, version: &str) -> usize {
        (0..self.arguments.rollouts.get()).map(|index| self.ledger().count(&service_name(index), version)).sum()
    }

    pub async fn wait_for_updates(&self, version: &str, target: usize) {
        self.wait_for_count("updates", target, || self.count_updates(version)).await;
    }

    pub async fn wait_for_version(&self, name: &str, version: &str, members: usize) {
        let description = format!("members to receive {name} {version}");
        self.wait_for_count(&description, members, || self.ledger().count(name, version)).await;
    }

    /// Waits until the fakes have a version of all services, and the hub shows that all have succeeded.
    pub async fn wait_for_services(&self, version: &str) -> Result<()> {
        self.wait_for_updates(version, self.arguments.assignments()).await;
        for index in 0..self.arguments.rollouts.get() {
            self.wait_for_phase(&service_name(index), Phase::Succeeded).await?;
        }
        Ok(())
    }

    pub async fn wait_for_phase(&self, name: &str, phase: Phase) -> Result<()> {
        while !self.has_phase(name, phase).await? {
            tokio::time::sleep(STATUS_POLL_INTERVAL).await;
        }
        Ok(())
    }

    pub async fn wait_for_reason(&self, name: &str, reason: Reason) -> Result<()> {
        loop {
            let status = self.read_current_status(name, &format!("wait with reason {reason}")).await?;
            if status.and_then(|status| status.waiting_on).is_some_and(|waiting| waiting.reason == reason) {
                return Ok(());
            }
            tokio::time::sleep(STATUS_POLL_INTERVAL).await;
        }
    }

    pub async fn has_phase(&self, name: &str, phase: Phase) -> Result<bool> {
        let status = self.read_current_status(name, &format!("be {phase:?}")).await?;
        Ok(status.is_some_and(|status| status.phase == Some(phase)))
    }

    /// Returns the status if it is for the current spec and for the latest run that the fakes have seen.
    async fn read_current_status(&self, name: &str, goal: &str) -> Result<Option<ClusterScopeRolloutStatus>> {
        let object = self.rollouts().get(name).await?;
        let status = object.status.unwrap_or_default();
        let is_current = Some(status.observed_generation) == object.metadata.generation
            && self.ledger().latest_run(name).is_none_or(|run| run.rollout.run <= status.run);
        let reason = status.waiting_on.as_ref().map_or("", |waiting| &waiting.message);
        self.waiting_for.replace(format!("{name} to {goal} (phase {:?}: {reason})", status.phase));
        Ok(is_current.then_some(status))
    }
}
