//! The Deployment and Job controllers, the garbage collector and the kubelet. A pod is ready as soon as it starts, or never.

use std::sync::Arc;

use serde_json::{Value, json};

use super::pods::{Pod, ReplicaSet};
use super::registry::Registry;
use super::{Change, Cluster, Key, image_of, text};

const HASH_LABEL: &str = "pod-template-hash";

/// What the kubelets of a cluster need.
#[derive(Clone, Copy)]
struct Kubelet<'a> {
    registry: &'a Registry,
    member: usize,
}

impl Cluster {
    /// Runs the controllers until they are idle. Returns false if they had nothing to do.
    pub fn run_controllers(&mut self, registry: &Registry, member: usize) -> bool {
        if !std::mem::take(&mut self.has_work) && self.next_timer().is_none_or(|at| at > self.now) {
            return false;
        }
        let kubelet = Kubelet { registry, member };
        for (key, deployment) in self.list("deployments") {
            self.sync_deployment(&key, &deployment, kubelet);
        }
        for (key, job) in self.list("jobs") {
            self.sync_job(&key, &job, kubelet);
        }
        true
    }

    /// Returns the time at which the next hook pod exits.
    pub fn next_timer(&self) -> Option<i64> {
        self.pods.iter().filter(|pod| pod.is_running_hook()).filter_map(|pod| Some(exit_of(pod)?.0)).min()
    }

    /// Returns the template to which `kubectl rollout undo` returns a Deployment.
    pub fn previous_template(&self, deployment: &str) -> Option<Value> {
        let mut sets: Vec<_> = self.replica_sets.iter().filter(|set| set.deployment == deployment).collect();
        sets.sort_by_key(|set| set.revision);
        let mut template = (*sets.iter().rev().nth(1)?.template).clone();
        template["metadata"]["labels"].as_object_mut()?.remove(HASH_LABEL);
        Some(template)
    }

    /// Deletes a pod of the application without regard for its Service.
    pub fn evict(&mut self) {
        let Some(index) = self.pods.iter().position(|pod| pod.build != 0 && !pod.is_hook()) else { return };
        let workload = self.pods.remove(index).workload;
        // The agent watches the status, which shows the missing pod.
        if let Some(deployment) = self.get(&workload).cloned() {
            self.set_status(&workload, &deployment, json!({}));
        }
        self.has_work = true;
    }

    pub(super) fn delete_dependents(&mut self, owner: &str) {
        self.replica_sets.retain(|set| set.deployment != owner);
        while self.delete_pod(|pod| pod.workload == owner) {}
    }

    pub(super) fn delete_pod(&mut self, is_selected: impl Fn(&Pod) -> bool) -> bool {
        let Some(index) = self.pods.iter().position(is_selected) else { return false };
        self.changes.push(Change::PodDeleted(self.pods.remove(index)));
        self.update_endpoints();
        true
    }

    fn start_pod(&mut self, workload: &Key, owner: Value, template: Arc<Value>, kubelet: Kubelet<'_>) {
        let build = kubelet.registry.pull(image_of(&template));
        let pod = Pod {
            name: format!("{}-{}", text(&owner["name"]), self.next_number()),
            workload: workload.clone(),
            owner: Arc::new(owner),
            template,
            build,
            started_at: self.now,
            is_ready: kubelet.registry.starts_on(build, kubelet.member),
            phase: "Running",
        };
        self.changes.push(Change::PodStarted(pod.clone()));
        self.pods.push(pod);
        self.update_endpoints();
    }

    fn sync_deployment(&mut self, key: &Key, deployment: &Value, kubelet: Kubelet<'_>) {
        let spec = &deployment["spec"];
        let hash = format!("{:.10}", crds::short_sha256(&spec["template"].to_string()));
        let name = format!("{}-{hash}", text(&deployment["metadata"]["name"]));
        if spec["paused"] != true {
            let newest = self.promote_replica_set(key, deployment, &name, &hash);
            while self.roll_one_pod(&newest, spec, kubelet) {}
        }
        let count = |include: &dyn Fn(&Pod) -> bool| self.count_pods(key, include);
        let status = json!({
            "observedGeneration": deployment["metadata"]["generation"],
            "replicas": count(&|_| true),
            "updatedReplicas": count(&|pod| pod.owner["name"] == name),
            "readyReplicas": count(&|pod| pod.is_ready),
            "availableReplicas": count(&|pod| self.is_available(pod)),
        });
        self.set_status(key, deployment, status);
    }

    /// Creates the `ReplicaSet` of the current template if necessary, and gives it the highest revision.
    fn promote_replica_set(&mut self, key: &Key, deployment: &Value, name: &str, hash: &str) -> ReplicaSet {
        let existing = self.replica_sets.extract_if(.., |set| set.name == name).next();
        let mut set = existing.unwrap_or_else(|| {
            let mut template = deployment["spec"]["template"].clone();
            template["metadata"]["labels"][HASH_LABEL] = hash.into();
            ReplicaSet {
                name: name.to_owned(),
                deployment: key.clone(),
                owner: Arc::new(owner_reference(deployment)),
                template: Arc::new(template),
                revision: 0,
                created_at: self.now,
                min_ready_seconds: 0,
                annotations: json!({}),
            }
        });
        let others = self.replica_sets.iter().filter(|other| other.deployment == *key);
        set.revision = set.revision.max(others.map(|other| other.revision).max().unwrap_or(0) + 1);
        set.min_ready_seconds = deployment["spec"]["minReadySeconds"].as_i64().unwrap_or(0);
        for (name, value) in deployment["metadata"]["annotations"].as_object().into_iter().flatten() {
            set.annotations[name] = value.clone();
        }
        self.replica_sets.push(set.clone());
        set
    }

    /// Takes one step of a rolling update. Returns false if the limits allow none.
    fn roll_one_pod(&mut self, newest: &ReplicaSet, spec: &Value, kubelet: Kubelet<'_>) -> bool {
        let key = &newest.deployment;
        let desired = spec["replicas"].as_i64().unwrap();
        let limits = &spec["strategy"]["rollingUpdate"];
        let surge = resolve(&limits["maxSurge"], desired, 99);
        let min_available = desired - resolve(&limits["maxUnavailable"], desired, 0).max((surge == 0).into());
        let total = self.count_pods(key, &|_| true);
        let updated = self.count_pods(key, &|pod| newest.owns(pod));
        if updated < desired && total < desired + surge {
            let owner = owner_reference(&newest.to_json(&[]));
            self.start_pod(key, owner, Arc::clone(&newest.template), kubelet);
            return true;
        }
        if updated > desired {
            return self.delete_pod(|pod| newest.owns(pod));
        }
        let starting = self.count_pods(key, &|pod| newest.owns(pod) && !self.is_available(pod));
        if total - min_available - starting <= 0 {
            return false;
        }
        let has_spare = self.count_pods(key, &|pod| self.is_available(pod)) > min_available;
        let old = self.pods.iter().filter(|pod| pod.workload == *key && !newest.owns(pod));
        let next = old.filter(|pod| has_spare || !self.is_available(pod)).min_by_key(|pod| self.is_available(pod));
        let Some(name) = next.map(|pod| pod.name.clone()) else { return false };
        self.delete_pod(|pod| pod.name == name)
    }

    fn is_available(&self, pod: &Pod) -> bool {
        let set = self.replica_sets.iter().find(|set| set.owns(pod));
        pod.is_ready && set.is_some_and(|set| pod.started_at + set.min_ready_seconds <= self.now)
    }

    fn count_pods(&self, workload: &Key, include: &dyn Fn(&Pod) -> bool) -> i64 {
        self.pods.iter().filter(|pod| pod.workload == *workload && include(pod)).count().try_into().unwrap()
    }

    fn sync_job(&mut self, key: &Key, job: &Value, kubelet: Kubelet<'_>) {
        if job["status"]["startTime"].is_null() {
            self.start_pod(key, owner_reference(job), Arc::new(job["spec"]["template"].clone()), kubelet);
            return self.set_status(key, job, json!({"startTime": self.timestamp(), "active": 1}));
        }
        let Some(pod) = self.pods.iter_mut().find(|pod| pod.workload == *key && pod.is_running_hook()) else { return };
        let Some((_, has_succeeded)) = exit_of(pod).filter(|(at, _)| *at <= self.now) else { return };
        pod.is_ready = false;
        pod.phase = if has_succeeded { "Succeeded" } else { "Failed" };
        let condition = json!({"type": if has_succeeded { "Complete" } else { "Failed" }, "status": "True"});
        self.set_status(key, job, json!({"startTime": job["status"]["startTime"], "conditions": [condition]}));
    }

    fn set_status(&mut self, key: &str, object: &Value, status: Value) {
        if object["status"] != status {
            let mut object = object.clone();
            object["status"] = status;
            self.store(key, object);
        }
    }
}

/// Returns when a hook pod exits and whether it succeeds. Its arguments are the seconds that it runs, and its exit code.
fn exit_of(pod: &Pod) -> Option<(i64, bool)> {
    let arguments = &pod.template["spec"]["containers"][0]["args"];
    let seconds: i64 = text(&arguments[0]).parse().ok()?;
    Some((pod.started_at + seconds, arguments[1] == "0"))
}

fn owner_reference(owner: &Value) -> Value {
    let metadata = &owner["metadata"];
    json!({"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": metadata["name"], "uid": metadata["uid"], "controller": true})
}

/// Resolves a number or a percentage of pods. A `rounding` of 99 rounds up, and one of 0 down.
fn resolve(limit: &Value, desired: i64, rounding: i64) -> i64 {
    let percent = || text(limit).trim_end_matches('%').parse::<i64>().unwrap();
    limit.as_i64().unwrap_or_else(|| (percent() * desired + rounding) / 100)
}
