//! The life of one pod: started, asked whether it is ready, started again when it ends, ended when it is deleted.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::{Container, ContainerPort, Pod, Probe};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::environment::{expand, variables};
use super::files::{is_root, prepare};
use super::surroundings::{Surroundings, address};
use super::{Host, files};
use crate::part::http_client;
use crate::process::{Launch, Process};

/// Starts a program in its root folder.
const SCRIPT: &str = include_str!("container.sh");
/// The script in a pod's folder that runs its program once more, with other arguments.
pub(super) const ENTER: &str = "enter.sh";
/// The waiting times before a container is started again: the first, and the longest.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(20));
/// The time that taking a pod down lasts, one pod after the other. `kubectl delete` waits for ever for a pod that is
/// replaced under its name while kubectl sets its watch up.
const TEARDOWN: Duration = Duration::from_secs(2);
/// The time that a pod has to end if it says nothing else.
const GRACE_SECONDS: i64 = 30;

/// A pod on this node.
pub(super) struct Running {
    host: Arc<Host>,
    pods: Api<Pod>,
    name: String,
    address: String,
    /// Its root folder.
    root: PathBuf,
    process: Option<Process>,
    started: Timestamp,
    restarts: i32,
    pause: Duration,
    /// The time of the next start.
    next: Instant,
    /// The time from which on it is killed, once it was asked to end.
    killed_at: Option<Instant>,
    /// The time at which its process was first seen to be gone, once the pod was deleted.
    ended_at: Option<Instant>,
    probed: Instant,
    ready: bool,
    /// True if it has ended for good, as that of a Job.
    over: bool,
    /// The status that was written last.
    told: Value,
}

impl Running {
    pub fn new(host: Arc<Host>, pod: &Pod) -> Self {
        let name = pod.name_any();
        Self {
            pods: Api::namespaced(host.client.clone(), &pod.namespace().unwrap_or_default()),
            address: address(&host, pod),
            root: host.dir.join(&name).join(pod.uid().unwrap_or_default()),
            host,
            name,
            process: None,
            started: Timestamp::now(),
            restarts: 0,
            pause: PAUSES.0,
            next: Instant::now(),
            killed_at: None,
            ended_at: None,
            probed: Instant::now(),
            ready: false,
            over: false,
            told: Value::Null,
        }
    }

    /// Does the next thing for this pod.
    pub async fn look(&mut self, pod: &Pod, surroundings: &Surroundings) -> Result<()> {
        if pod.metadata.deletion_timestamp.is_some() {
            return self.end(pod).await;
        }
        if self.over {
            return Ok(());
        }
        let container = pod.spec.as_ref().and_then(|spec| spec.containers.first());
        let container = container.context("the pod has no container")?;
        let mut waiting = None;
        if self.process.as_ref().is_some_and(|process| process.exit_status().is_some()) {
            let status = self.process.take().and_then(|process| process.exit_status());
            self.ready = false;
            if pod.spec.as_ref().and_then(|spec| spec.restart_policy.as_deref()) == Some("Never") {
                return self.over(status.and_then(|status| status.code()).unwrap_or(1)).await;
            }
            self.restarts += 1;
            self.next = Instant::now() + self.pause;
            self.pause = (self.pause * 2).min(PAUSES.1);
        }
        if self.process.is_none() {
            if Instant::now() < self.next {
                waiting = Some(("CrashLoopBackOff", "back-off restarting failed container".to_owned()));
            } else if let Err(error) = self.start(pod, container).await {
                waiting = Some(("CreateContainerConfigError", format!("{error:#}")));
            }
        }
        if self.process.is_some() {
            // Whole or not at all: the pod may be looking a name up.
            let unfinished = self.root.join("etc/hosts.unfinished");
            std::fs::write(&unfinished, &surroundings.hosts)?;
            std::fs::rename(unfinished, self.root.join("etc/hosts"))?;
            self.probe(container).await;
        }
        self.tell(container, waiting).await
    }

    async fn start(&mut self, pod: &Pod, container: &Container) -> Result<()> {
        let mounts = prepare(&self.host, pod, &self.root, &self.address).await?;
        let mut variables = variables(&self.host.client, pod, container, &self.address).await?;
        let (host, port) = self.host.server.url.rsplit_once(':').context("the API server has no port")?;
        let host = host.trim_start_matches("https://");
        let own = [("KUBERNETES_SERVICE_HOST", host), ("KUBERNETES_SERVICE_PORT", port)];
        variables.extend(own.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let log = self.host.logs.join(format!("{}-{}.log", self.host.cluster, self.name));
        let launch = self.launch(pod, container, &mounts, &variables);
        std::fs::write(self.root.with_file_name(ENTER), launch.script())?;
        let launch = launch.args(container.args.iter().flatten().map(|argument| expand(argument, &variables)));
        self.process = Some(Process::start(&launch, &log)?);
        self.started = Timestamp::now();
        Ok(())
    }

    /// The container's program, without its arguments.
    fn launch(
        &self,
        pod: &Pod,
        container: &Container,
        mounts: &[files::Mount],
        variables: &BTreeMap<String, String>,
    ) -> Launch {
        let security = pod.spec.as_ref().and_then(|spec| spec.security_context.as_ref());
        let user = security.and_then(|one| Some(format!("{}:{}", one.run_as_user?, one.run_as_group?)));
        let mut launch = Launch::new("unshare").args(["--mount", "--pid", "--fork", "--kill-child=KILL"]);
        let mut user = user.unwrap_or_default();
        if !is_root() {
            // Whoever is nobody here can only play root in a namespace of their own.
            launch = launch.args(["--user", "--map-root-user"]);
            user = String::new();
        }
        launch = launch.args(["sh", "-c", SCRIPT, "container"]).arg(&self.root).arg(user);
        launch = launch.args(mounts.iter().map(|mount| format!("{}:{}", mount.from.display(), mount.to)));
        let image = container.image.as_deref().unwrap_or_default();
        // The entrypoint of our images is the program of their name.
        let name = image.rsplit('/').next().unwrap_or_default().split([':', '@']).next().unwrap_or_default();
        launch = launch.args(["--", &format!("/{name}")]);
        variables.iter().fold(launch.on_loopback_only(), |launch, (name, value)| launch.env(name, value))
    }

    /// Asks whether it is ready, as often as its pod says.
    async fn probe(&mut self, container: &Container) {
        let Some(probe) = &container.readiness_probe else {
            self.ready = true;
            return;
        };
        let every = if self.ready { probe.period_seconds.unwrap_or(10) } else { 1 };
        if self.probed.elapsed() < Duration::from_secs(u64::try_from(every).unwrap_or(1)) {
            return;
        }
        self.probed = Instant::now();
        let ports = container.ports.as_deref().unwrap_or_default();
        let ready = match url(probe, ports, &self.address) {
            Some(url) => match http_client(None) {
                Ok(client) => client.get(url).send().await.is_ok_and(|answer| answer.status().is_success()),
                Err(_) => false,
            },
            None => true,
        };
        if ready {
            self.pause = PAUSES.0;
        }
        self.ready = ready;
    }

    /// Writes the status if it is another one.
    async fn tell(&mut self, container: &Container, waiting: Option<(&str, String)>) -> Result<()> {
        let runs = self.process.is_some();
        let state = match &waiting {
            Some((reason, message)) => json!({"waiting": {"reason": reason, "message": message}}),
            None => json!({"running": {"startedAt": self.started.to_string()}}),
        };
        let ready = self.ready && runs;
        let word = if ready { "True" } else { "False" };
        let condition = |kind: &str| json!({"type": kind, "status": word});
        let status = json!({
            "phase": if runs || self.restarts > 0 { "Running" } else { "Pending" },
            "hostIP": "127.0.0.1", "podIP": self.address, "podIPs": [{"ip": self.address}],
            "conditions": [condition("Ready"), condition("ContainersReady"), {"type": "PodScheduled", "status": "True"}],
            "containerStatuses": [{
                "name": container.name, "image": container.image, "imageID": "", "ready": ready, "started": runs,
                "restartCount": self.restarts, "state": state,
            }],
        });
        if status != self.told {
            let patch = Patch::Merge(json!({"status": status}));
            self.pods.patch_status(&self.name, &PatchParams::default(), &patch).await?;
            self.told = status;
        }
        Ok(())
    }

    /// Says that the pod has ended for good.
    async fn over(&mut self, code: i32) -> Result<()> {
        let phase = if code == 0 { "Succeeded" } else { "Failed" };
        let patch = Patch::Merge(json!({"status": {"phase": phase, "message": format!("exit code {code}")}}));
        self.pods.patch_status(&self.name, &PatchParams::default(), &patch).await?;
        self.over = true;
        Ok(())
    }

    /// True once it is this pod's turn to go; the next one's teardown begins then.
    fn is_torn_down(&mut self) -> bool {
        let mut last_gone = self.host.last_gone.lock().unwrap_or_else(PoisonError::into_inner);
        let began = (*self.ended_at.get_or_insert_with(Instant::now)).max(*last_gone);
        let is_over = began.elapsed() >= TEARDOWN;
        if is_over {
            *last_gone = Instant::now();
        }
        is_over
    }

    /// Ends the process, politely first, then lets the pod go.
    async fn end(&mut self, pod: &Pod) -> Result<()> {
        let seconds = pod.metadata.deletion_grace_period_seconds.unwrap_or(GRACE_SECONDS);
        if let Some(process) = self.process.as_ref().filter(|process| process.exit_status().is_none()) {
            match self.killed_at {
                None => {
                    process.signal_group(Signal::SIGTERM);
                    let grace = Duration::from_secs(u64::try_from(seconds).unwrap_or(0));
                    self.killed_at = Some(Instant::now() + grace);
                }
                Some(at) if Instant::now() > at => process.kill_and_reap(),
                Some(_) => {}
            }
            return Ok(());
        }
        self.process = None;
        if !self.is_torn_down() {
            return Ok(());
        }
        let _ = std::fs::remove_dir_all(&self.root);
        match self.pods.delete(&self.name, &DeleteParams::default().grace_period(0)).await {
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
            Err(error) => Err(error).context("failed to let a pod go"),
            Ok(_) => Ok(()),
        }
    }
}

fn url(probe: &Probe, ports: &[ContainerPort], address: &str) -> Option<String> {
    let ask = probe.http_get.as_ref()?;
    let port = match &ask.port {
        IntOrString::Int(port) => *port,
        IntOrString::String(name) => ports.iter().find(|port| port.name.as_ref() == Some(name))?.container_port,
    };
    Some(format!("http://{address}:{port}{}", ask.path.as_deref().unwrap_or("/")))
}
