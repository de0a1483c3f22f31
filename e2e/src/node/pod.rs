//! The life of one pod: started, probed, started again when it ends, ended when it is deleted.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use k8s_openapi::api::core::v1::{Container as ContainerSpec, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::container::{Container, IMAGE_USER};
use super::environment::{expand, variables};
use super::files::{self, KUBECONFIG, Mount};
use super::probes::Probes;
use super::surroundings::{Surroundings, address_of};
use super::translation::Translation;
use super::volumes::{self, RENEW_TOKEN_AFTER};
use super::{Cluster, Slot};
use crate::lock;
use crate::part::{Part, Ready};
use crate::process::Process;

/// The script in a pod's folder that runs its program once more, with other arguments.
pub(super) const ENTER: &str = "enter.sh";
/// The waiting times before a container is started again: the first, and the longest.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(20));
/// The least time between two readings of a pod's `ConfigMap`s and Secrets.
const REFRESH_EVERY: Duration = Duration::from_secs(4);
/// The time that taking a pod down lasts, one pod after the other. `kubectl delete` waits for ever for a pod that is
/// replaced under its name while kubectl sets its watch up.
const TEARDOWN: Duration = Duration::from_secs(2);
/// The time that a pod has to end if it says nothing else.
const GRACE_SECONDS: i64 = 30;

/// A pod that is on a node.
pub(super) struct PodLife {
    cluster: Arc<Cluster>,
    pods: Api<Pod>,
    name: String,
    address: String,
    dir: PathBuf,
    part: Arc<Part>,
    slot: Option<Arc<Slot>>,
    stage: Stage,
    /// The last process of the container.
    attempt: Attempt,
    /// The next waiting time before a restart.
    pause: Duration,
    /// The status that was written last.
    told: Value,
}

enum Stage {
    /// The container is to be started at this time.
    Start(Instant),
    Run(Volumes),
    /// The container has ended for good, as that of a Job.
    Over,
    /// The pod is deleted. Its process was asked to end, and is killed at this time.
    Termination(Arc<Process>, Instant),
    /// The pod is deleted, and its process is gone since this time.
    Teardown(Instant),
}

/// The volumes of a container that runs.
struct Volumes {
    mounts: Vec<Mount>,
    written_at: Instant,
    token_at: Instant,
}

#[derive(Default)]
struct Attempt {
    /// The attempt's number, from 1.
    number: i32,
    pid: Option<u32>,
    started: Timestamp,
    probes: Probes,
}

/// The reason and the message of a container that doesn't run.
type Wait = (&'static str, String);

impl PodLife {
    pub fn new(cluster: Arc<Cluster>, pod: &Pod) -> Self {
        let name = pod.name_any();
        let slot = cluster.setup.slots.iter().find(|slot| slot.take(&name)).cloned();
        let (part, address, dir) = if let Some(slot) = &slot {
            (Arc::clone(&slot.part), slot.address.clone(), slot.dir.clone())
        } else {
            let part = Part::without_command(&format!("{}/{name}", cluster.name), &cluster.setup.logs, Ready::AtOnce);
            (part, address_of(&cluster.server.url, &name), cluster.dir.join(&name))
        };
        Self {
            pods: Api::namespaced(cluster.client.clone(), &pod.namespace().unwrap_or_default()),
            cluster,
            name,
            address,
            dir,
            part,
            slot,
            stage: Stage::Start(Instant::now()),
            attempt: Attempt::default(),
            pause: PAUSES.0,
            told: Value::Null,
        }
    }

    /// Does the next thing for this pod. True if it needs nothing soon.
    pub async fn look(&mut self, pod: &Pod, surroundings: &Surroundings) -> Result<bool> {
        if pod.metadata.deletion_timestamp.is_some() {
            return self.end(pod).await.map(|()| false);
        }
        let spec = pod.spec.as_ref().context("the pod has no specification")?;
        let container = spec.containers.first().context("the pod has no container")?;
        if self.slot.is_none() {
            self.notice_death(spec.restart_policy.as_deref()).await?;
        }
        let wait = match self.stage {
            Stage::Start(at) if Instant::now() < at => {
                Some(("CrashLoopBackOff", "back-off restarting failed container".to_owned()))
            }
            Stage::Start(_) => {
                let obstacle = self.start(pod, container, surroundings).await.err().map(|error| format!("{error:#}"));
                if let Some(slot) = &self.slot {
                    slot.set_obstacle(obstacle.clone());
                }
                obstacle.map(|obstacle| ("CreateContainerConfigError", obstacle))
            }
            Stage::Run(_) => {
                if let Err(error) = self.refresh(pod, surroundings).await {
                    self.cluster.note(&format!("{} keeps its old files: {error:#}", self.name));
                }
                let how = || format!("`playground start {}` brings it back", self.part.name());
                (self.slot.is_some() && self.part.pid().is_none()).then(|| ("Stopped", how()))
            }
            Stage::Over | Stage::Termination(..) | Stage::Teardown(_) => return Ok(true),
        };
        if wait.is_none() {
            self.probe(container).await;
        }
        let is_calm = wait.as_ref().map_or(self.attempt.probes.is_ready(), |(reason, _)| *reason == "Stopped");
        self.tell(container, wait).await.map(|()| is_calm)
    }

    async fn notice_death(&mut self, restart_policy: Option<&str>) -> Result<()> {
        let Some(status) = self.part.take_death() else { return Ok(()) };
        self.stage = Stage::Start(Instant::now() + self.pause);
        self.pause = (self.pause * 2).min(PAUSES.1);
        if restart_policy == Some("Never") {
            let phase = if status.success() { "Succeeded" } else { "Failed" };
            self.write_status(json!({"phase": phase, "message": status.to_string()})).await?;
            self.stage = Stage::Over;
        }
        Ok(())
    }

    async fn start(&mut self, pod: &Pod, container: &ContainerSpec, surroundings: &Surroundings) -> Result<()> {
        let (cluster, root) = (&*self.cluster, &super::root(&self.dir));
        let (images, name) = (&cluster.setup.images, container.image.clone().unwrap_or_default());
        let Some(image) = images.get(&name) else {
            bail!("Back-off pulling image \"{name}\": not found: only {:?} are here", images.keys())
        };
        let variables = variables(cluster, pod, container, &self.address).await?;
        if self.dir.exists() {
            std::fs::remove_dir_all(&self.dir)?;
        }
        files::make_root(image, root)?;
        let mounts = volumes::mounts(cluster, pod, &self.dir).await?;
        let translation = Translation { cluster, surroundings, address: &self.address, root, mounts: &mounts };
        let arguments = container.args.iter().flatten().map(|argument| expand(argument, &variables));
        let arguments = translation.arguments(arguments.collect())?;
        volumes::write_volumes(pod, &translation).await?;
        volumes::write_account(pod, &translation).await?;
        surroundings.write_hosts(root)?;

        let security = pod.spec.as_ref().and_then(|spec| spec.security_context.clone()).unwrap_or_default();
        let user = (security.run_as_user.unwrap_or(IMAGE_USER), security.run_as_group.unwrap_or(IMAGE_USER));
        let launch = Container { image, root, mounts: &mounts, user }.launch(cluster.setup.isolation);
        let mut launch = launch.on_loopback_only();
        for (name, value) in &variables {
            launch = launch.env(name, &translation.paths(value));
        }
        if translation.is_on_machine() {
            launch = launch.env("KUBECONFIG", &root.join(KUBECONFIG).to_string_lossy());
        }
        std::fs::write(self.dir.join(ENTER), launch.script())?;
        self.part.run_as(launch.args(arguments))?;
        self.stage = Stage::Run(Volumes { mounts, written_at: Instant::now(), token_at: Instant::now() });
        Ok(())
    }

    /// Brings names, files and the token up to date.
    async fn refresh(&mut self, pod: &Pod, surroundings: &Surroundings) -> Result<()> {
        let Stage::Run(Volumes { mounts, written_at, token_at }) = &mut self.stage else { return Ok(()) };
        let root = &super::root(&self.dir);
        surroundings.write_hosts(root)?;
        let translation = Translation { cluster: &self.cluster, surroundings, address: &self.address, root, mounts };
        if token_at.elapsed() >= RENEW_TOKEN_AFTER {
            volumes::write_account(pod, &translation).await?;
            *token_at = Instant::now();
        }
        if written_at.elapsed() >= REFRESH_EVERY {
            *written_at = Instant::now();
            volumes::write_volumes(pod, &translation).await?;
        }
        Ok(())
    }

    async fn probe(&mut self, container: &ContainerSpec) {
        let pid = self.part.pid();
        if pid.is_some() && pid != self.attempt.pid {
            let number = self.attempt.number + 1;
            self.attempt = Attempt { number, pid, started: Timestamp::now(), probes: Probes::default() };
        }
        self.attempt.probes.ask(container, &self.address).await;
        if self.attempt.probes.is_ready() {
            self.pause = PAUSES.0;
        }
        // A part of a playground may be frozen on purpose.
        if self.attempt.probes.is_dead() && self.slot.is_none() {
            self.cluster.note(&format!("{} fails its probe, and is started again", self.name));
            self.part.kill();
            self.stage = Stage::Start(Instant::now() + self.pause);
        }
    }

    async fn tell(&mut self, container: &ContainerSpec, wait: Option<Wait>) -> Result<()> {
        let Attempt { number, started, probes, .. } = &self.attempt;
        let state = match &wait {
            Some((reason, message)) => json!({"waiting": {"reason": reason, "message": message}}),
            None => json!({"running": {"startedAt": started.to_string()}}),
        };
        let ready = wait.is_none() && probes.is_ready() && !probes.is_dead();
        let condition = |kind: &str| json!({"type": kind, "status": if ready { "True" } else { "False" }});
        self.write_status(json!({
            "phase": if *number > 0 { "Running" } else { "Pending" },
            "hostIP": "127.0.0.1", "podIP": self.address, "podIPs": [{"ip": self.address}],
            "conditions": [condition("Ready"), condition("ContainersReady"), {"type": "PodScheduled", "status": "True"}],
            "containerStatuses": [{
                "name": container.name, "image": container.image, "imageID": "", "ready": ready, "started": wait.is_none(),
                "restartCount": (number - 1).max(0), "state": state,
            }],
        }))
        .await
    }

    /// Writes the status if it is another one.
    async fn write_status(&mut self, status: Value) -> Result<()> {
        if status != self.told {
            let patch = Patch::Merge(json!({"status": status}));
            self.pods.patch_status(&self.name, &PatchParams::default(), &patch).await?;
            self.told = status;
        }
        Ok(())
    }

    /// Ends the process, politely first, then lets the pod go.
    async fn end(&mut self, pod: &Pod) -> Result<()> {
        let now = Instant::now();
        match &self.stage {
            Stage::Termination(process, deadline) if process.exit_status().is_none() && now < *deadline => {}
            Stage::Termination(process, _) => {
                process.kill_and_reap();
                self.stage = Stage::Teardown(now);
            }
            Stage::Teardown(since) if !self.is_torn_down(*since) => {}
            Stage::Teardown(_) => match self.pods.delete(&self.name, &DeleteParams::default().grace_period(0)).await {
                Err(kube::Error::Api(status)) if status.code == 404 => {}
                deleted => drop(deleted.context("failed to let a pod go")?),
            },
            Stage::Start(_) | Stage::Run(_) | Stage::Over => {
                self.stage = Stage::Teardown(now);
                if let Some(process) = self.part.retire() {
                    process.signal(Signal::SIGTERM);
                    let seconds = pod.metadata.deletion_grace_period_seconds.unwrap_or(GRACE_SECONDS);
                    self.stage = Stage::Termination(process, now + Duration::from_secs(seconds.unsigned_abs()));
                }
            }
        }
        Ok(())
    }

    /// True once it is this pod's turn to go; the next one's teardown begins then.
    fn is_torn_down(&self, since: Instant) -> bool {
        let mut last_gone = lock(&self.cluster.last_gone);
        let is_over = since.max(*last_gone).elapsed() >= TEARDOWN;
        if is_over {
            *last_gone = Instant::now();
        }
        is_over
    }
}

impl Drop for PodLife {
    fn drop(&mut self) {
        if let Some(process) = self.part.retire() {
            process.kill_and_reap();
        }
        if let Some(slot) = &self.slot {
            slot.release();
        }
    }
}
