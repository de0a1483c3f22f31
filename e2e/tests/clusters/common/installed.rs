//! A fleet installed the way users do it: empty clusters, the published manifests and images, and pods that actually
//! run.

use std::path::Path;
use std::sync::Arc;

use crds::{CA_BUNDLE_KEY, EnrollRequest, HUB_KEY, IssuedCertificate, TOKEN_KEY};
use e2e::binaries::ProductBinaries;
use e2e::capacity::{self, Reservation};
use e2e::control_plane::{ControlPlane, Role};
use e2e::harness::{TestDir, start_cluster};
use e2e::kubectl::Kubectl;
use e2e::node::{Images, Isolation, PodRunner, RunnerSetup};
use e2e::playground::samples;
use e2e::progress::Progress;
use mtls::{CaBundles, Credentials, Identity, create_csr, generate_key};
use serde_json::Value;

use super::docs::Shell;
use super::memory::MemoryGuard;
use super::{eventually, rollout};

pub const SYSTEM: &str = "rollout-system";
/// Names of two members.
pub const MEMBERS: [&str; 2] = ["prod-us-east", "prod-us-west"];

/// A hub and its members, each with a pod runner.
pub struct InstalledFleet {
    /// Dropped first, so that a failed check keeps the directory.
    _memory: MemoryGuard,
    /// The members' pod runners, followed by the hub's.
    runners: Vec<PodRunner>,
    setup: RunnerSetup,
    pub hub: ControlPlane,
    pub members: Vec<ControlPlane>,
    pub plugin: Kubectl,
    /// The namespace in which the test installs the controller.
    pub namespace: &'static str,
    dir: TestDir,
    _reservation: Reservation,
}

impl InstalledFleet {
    /// Starts the clusters without installing ClusterRollout.
    pub async fn empty(name: &str, members: &[&str]) -> Self {
        Self::with_images(name, members, Images::new()).await
    }

    /// Like [`Self::empty`]. The clusters can also pull `images`.
    pub async fn with_images(name: &str, members: &[&str], images: Images) -> Self {
        let dir = TestDir::new(name).unwrap();
        let binaries = ProductBinaries::ensure(dir.path(), &Progress::stderr()).await.unwrap();
        let mut setup =
            RunnerSetup::new(&binaries, Isolation::Root, dir.path().join("logs"), &Progress::stderr()).await.unwrap();
        setup.images.extend(images);
        let reservation = capacity::reserve(1 + members.len()).await;
        let hub = start_cluster(dir.path(), "hub", Role::Bare).await.unwrap();
        let mut planes = Vec::new();
        for name in members {
            planes.push(start_cluster(dir.path(), name, Role::Member { nodes: 1 }).await.unwrap());
        }
        let members = planes;
        let mut runners = Vec::new();
        for plane in members.iter().chain([&hub]) {
            runners.push(PodRunner::start(plane, setup.clone()).await.unwrap());
        }
        for member in &members {
            member.kubectl().apply_server_side(&samples::workloads("v1")).await.unwrap();
        }
        let plugin = hub.kubectl().plugin(&binaries.plugin);
        let memory = MemoryGuard(setup.oom_killer.clone());
        Self {
            _memory: memory,
            runners,
            setup,
            hub,
            members,
            plugin,
            namespace: SYSTEM,
            dir,
            _reservation: reservation,
        }
    }

    /// Destroys the hub and all its data, and starts an empty one at a new address.
    pub async fn replace_hub(&mut self) {
        self.runners.pop();
        self.hub = start_cluster(self.dir(), "new-hub", Role::Bare).await.unwrap();
        self.runners.push(PodRunner::start(&self.hub, self.setup.clone()).await.unwrap());
        self.plugin = self.hub.kubectl().plugin(&self.binaries().await.plugin);
    }

    /// Returns a user's shell with kubectl, the plugin, Helm, the `deploy` directory and one context per cluster. The
    /// hub is the current context.
    pub async fn shell(&self) -> Shell {
        let kubeconfigs = [&self.hub].into_iter().chain(&self.members).map(ControlPlane::kubeconfig);
        if !self.dir().join("deploy").exists() {
            std::os::unix::fs::symlink(e2e::repository().join("deploy"), self.dir().join("deploy")).unwrap();
        }
        Shell::with_tools(self.dir())
            .await
            .with_env("KUBECONFIG", std::env::join_paths(kubeconfigs).unwrap())
            .with_env("REGISTRY", "registry.example.com")
            .with_env("CHART", "deploy/charts/rollout-hub")
    }

    async fn binaries(&self) -> ProductBinaries {
        ProductBinaries::ensure(self.dir(), &Progress::stderr()).await.unwrap()
    }

    /// Returns the test's directory.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Waits until all controllers are ready.
    pub async fn wait_for_controllers(&self) {
        let wait = ["-n", self.namespace, "rollout", "status", "statefulset/global-controller", "--timeout=110s"];
        self.hub.kubectl().ok(&wait).await.unwrap();
    }

    /// Asserts that no pod has logged an error, a recovery, or a warning about a component that was still starting.
    pub fn assert_clean_logs(&self) {
        let mut logs = String::new();
        for file in std::fs::read_dir(&self.setup.logs).unwrap().map(Result::unwrap) {
            let name = file.file_name().into_string().unwrap();
            if name.contains("global-controller") || name.contains("cluster-agent") {
                logs += &std::fs::read_to_string(file.path()).unwrap();
            }
        }
        assert!(logs.contains("initialized a new store") && logs.contains(r#""level":"INFO""#), "{logs}");
        let alarming = [
            r#""level":"ERROR""#,
            "recovering",
            "store loss",
            "quorum loss",
            "new store epoch",
            "hub list failed",
            "rejected a /raft",
        ];
        let lines: Vec<_> = logs.lines().filter(|line| alarming.iter().any(|text| line.contains(text))).collect();
        assert!(lines.is_empty(), "{}", lines.join("\n"));
    }

    /// Returns the IP addresses of the controller pods.
    pub async fn controller_ips(&self) -> Vec<String> {
        let path = "-o=jsonpath={range .items[*]}{.status.podIP} {end}";
        let addresses = self.hub.kubectl().ok(&["-n", self.namespace, "get", "pods", path]).await.unwrap();
        addresses.split_whitespace().map(str::to_owned).collect()
    }

    /// Enrolls a member as described in the installation guide and returns the command's output.
    pub async fn enroll(&self, member: &ControlPlane, extra_args: &[&str]) -> String {
        let kubeconfig = member.kubeconfig().to_str().unwrap();
        let command = ["enroll", member.name(), "--member-kubeconfig", kubeconfig, "-l", "env=prod"];
        let stdout = self.plugin.ok(&[&command, extra_args].concat()).await.unwrap();
        assert!(stdout.contains(&format!("{}: agent connected", member.name())), "{stdout}");
        stdout
    }

    /// Rolls out an image to both members and waits for success.
    pub async fn roll_out(&self, name: &str, image: &str) {
        let strategy = "{canary: {steps: [{setWeight: 50}], soak: 0}}";
        let text = rollout(name, "clusterSelector: {matchLabels: {env: prod}}", image, strategy);
        self.hub.kubectl().apply_server_side(&text).await.unwrap();
        eventually(&format!("{name} to roll out {image}"), || async {
            let object = self.hub.kubectl().ok(&["get", "csro", name, "-o", "json"]).await?;
            let object: Value = serde_json::from_str(&object)?;
            let (status, generation) = (&object["status"], &object["metadata"]["generation"]);
            let done = status["phase"] == "Succeeded" && status["observedGeneration"] == *generation;
            Ok(if done { Ok(()) } else { Err(status.to_string()) })
        })
        .await;
    }

    /// Returns the Deployment's generation on each member, which counts its changes.
    pub async fn generations(&self) -> Vec<i64> {
        let mut generations = Vec::new();
        for member in &self.members {
            let get = ["-n", "shop", "get", "deployment", "checkout", "-o=jsonpath={.metadata.generation}"];
            generations.push(member.kubectl().ok(&get).await.unwrap().parse().unwrap());
        }
        generations
    }

    /// Creates an enrollment token for a member that has no cluster and is simulated by the test.
    pub async fn simulated_agent(&self, name: &str, extra_args: &[&str]) -> SimulatedAgent {
        let printed = self.plugin.ok(&[&["enroll", name, "--permissions=images"], extra_args].concat()).await.unwrap();
        let objects: Vec<Value> = crds::yaml::documents(&printed).unwrap();
        let secret = objects.iter().find(|object| object["kind"] == "Secret").unwrap()["stringData"].clone();
        let secret_value = |key: &str| secret[key].as_str().unwrap().to_owned();
        let controller_url = secret_value(HUB_KEY).split(',').next().unwrap().to_owned();
        SimulatedAgent {
            name: name.to_owned(),
            controller_url,
            token: secret_value(TOKEN_KEY),
            ca_bundle: secret_value(CA_BUNDLE_KEY),
        }
    }
}

/// An agent simulated by the test, with an enrollment token.
#[derive(Clone)]
pub struct SimulatedAgent {
    pub name: String,
    /// Base URL of a controller's agent listener.
    pub controller_url: String,
    pub token: String,
    pub ca_bundle: String,
}

impl SimulatedAgent {
    /// Requests a certificate for the given key and name.
    pub async fn request_certificate(&self, key: &str, name: &str) -> Result<IssuedCertificate, String> {
        let client = mtls::anonymous_client(self.ca_bundle.as_bytes(), None).unwrap();
        let body = EnrollRequest { token: self.token.clone(), request: create_csr(key, name).unwrap() };
        send_certificate_request(client.post(format!("{}/v1/enroll", self.controller_url)).json(&body)).await
    }

    /// Enrolls the agent and returns its identity.
    pub async fn enroll(&self) -> Arc<Identity> {
        let key = generate_key().unwrap();
        Identity::new(credentials(&key, &self.request_certificate(&key, &self.name).await.unwrap()))
    }
}

/// Builds a member's credentials from its key and issued certificate.
pub fn credentials(key: &str, issued: &IssuedCertificate) -> Credentials {
    let trusted = CaBundles { replicas: issued.ca_bundle.as_bytes(), members: &[] };
    Credentials::with_ca_bundles(trusted, issued.certificate.as_bytes(), key.as_bytes()).unwrap()
}

/// Sends a certificate request. The error is the hub's response or the connection failure.
pub async fn send_certificate_request(request: reqwest::RequestBuilder) -> Result<IssuedCertificate, String> {
    let response = request.send().await.map_err(|error| format!("{error:?}"))?;
    let status = response.status();
    let text = response.text().await.map_err(|error| error.to_string())?;
    if status.is_success() { Ok(serde_json::from_str(&text).unwrap()) } else { Err(format!("{status}: {text}")) }
}
