//! A fleet that is installed as users do it: clusters that know nothing of this project, our manifests, our images, and
//! pods that really run.

use std::path::Path;
use std::sync::Arc;

use crds::{AUTHORITIES_KEY, Enrol, HUB_KEY, IssuedCertificate, TOKEN_KEY};
use e2e::assets::Program;
use e2e::control_plane::{ControlPlane, Role};
use e2e::harness::{TestFolder, start_cluster};
use e2e::kubectl::Kubectl;
use e2e::node::{Isolation, Runner, Setup};
use e2e::playground::samples;
use e2e::programs::OwnPrograms;
use e2e::progress::Progress;
use e2e::room::{self, Room};
use mutual_tls::{Credentials, Identity, TrustedAuthorities, new_key, request};
use serde_json::Value;

use super::pages::Shell;
use super::{assets, eventually, rollout};

pub const SYSTEM: &str = "rollout-system";
/// Names of two members.
pub const MEMBERS: [&str; 2] = ["prod-us-east", "prod-us-west"];

/// A hub and members, each with a runner for our pods.
pub struct Installed {
    /// The runners of the members, and last that of the hub.
    runners: Vec<Runner>,
    setup: Setup,
    pub hub: ControlPlane,
    pub members: Vec<ControlPlane>,
    pub plugin: Kubectl,
    folder: TestFolder,
    _room: Room,
}

impl Installed {
    /// Starts the clusters; nothing of ours is in them yet.
    pub async fn empty(name: &str, members: &[&str]) -> Self {
        let folder = TestFolder::new(name).unwrap();
        let programs = OwnPrograms::ensure(folder.path(), &Progress::stderr()).await.unwrap();
        let setup =
            Setup::new(&programs, Isolation::Root, folder.path().join("logs"), &Progress::stderr()).await.unwrap();
        let room = room::take(1 + members.len()).await;
        let hub = start_cluster(folder.path(), "hub", Role::Bare).await.unwrap();
        let mut planes = Vec::new();
        for name in members {
            planes.push(start_cluster(folder.path(), name, Role::Member { nodes: 1 }).await.unwrap());
        }
        let members = planes;
        let mut runners = Vec::new();
        for plane in members.iter().chain([&hub]) {
            runners.push(Runner::start(plane, setup.clone()).await.unwrap());
        }
        for member in &members {
            member.kubectl().apply_server_side(&samples::workloads("v1")).await.unwrap();
        }
        let plugin = hub.kubectl().plugin(&programs.plugin);
        Self { runners, setup, hub, members, plugin, folder, _room: room }
    }

    /// Loses the hub with all that is on it, and starts an empty one at another address.
    pub async fn replace_hub(&mut self) {
        self.runners.pop();
        self.hub = start_cluster(self.dir(), "new-hub", Role::Bare).await.unwrap();
        self.runners.push(Runner::start(&self.hub, self.setup.clone()).await.unwrap());
        self.plugin = self.hub.kubectl().plugin(&self.programs().await.plugin);
    }

    /// The shell of a person who has kubectl, the plugin, Helm and the folder `deploy`, and a context for each cluster. The
    /// hub's is the current one.
    pub async fn shell(&self) -> Shell {
        let assets = assets().await;
        let plugin = self.programs().await.plugin;
        let programs = [&plugin, assets.path(Program::Kubectl), assets.path(Program::Helm)];
        let kubeconfigs = [&self.hub].into_iter().chain(&self.members).map(ControlPlane::kubeconfig);
        if !self.dir().join("deploy").exists() {
            std::os::unix::fs::symlink(e2e::repository().join("deploy"), self.dir().join("deploy")).unwrap();
        }
        Shell::new(self.dir(), &programs.map(|program| program.parent().unwrap()))
            .with("KUBECONFIG", std::env::join_paths(kubeconfigs).unwrap())
            .with("HOME", self.dir())
            .with("REGISTRY", "registry.example.com")
            .with("CHART", "deploy/charts/rollout-hub")
    }

    async fn programs(&self) -> OwnPrograms {
        OwnPrograms::ensure(self.dir(), &Progress::stderr()).await.unwrap()
    }

    /// Folder of this test.
    pub fn dir(&self) -> &Path {
        self.folder.path()
    }

    /// Waits until all controllers are ready.
    pub async fn await_controllers(&self) {
        let wait = ["-n", SYSTEM, "rollout", "status", "statefulset/global-controller", "--timeout=110s"];
        self.hub.kubectl().ok(&wait).await.unwrap();
    }

    /// The addresses of the controllers' pods.
    pub async fn addresses(&self) -> Vec<String> {
        let path = "-o=jsonpath={range .items[*]}{.status.podIP} {end}";
        let addresses = self.hub.kubectl().ok(&["-n", SYSTEM, "get", "pods", path]).await.unwrap();
        addresses.split_whitespace().map(str::to_owned).collect()
    }

    /// Lets a member join, as the README says it; answers what the command printed.
    pub async fn enroll(&self, member: &ControlPlane, more: &[&str]) -> String {
        let kubeconfig = member.kubeconfig().to_str().unwrap();
        let command = ["enroll", member.name(), "--member-kubeconfig", kubeconfig, "-l", "env=prod"];
        let said = self.plugin.ok(&[&command, more].concat()).await.unwrap();
        assert!(said.contains("the hub hears the agent"), "{said}");
        said
    }

    /// Brings an image to both members, and waits until the rollout has succeeded.
    pub async fn roll_out(&self, name: &str, image: &str) {
        let strategy = "{canary: {steps: [{setWeight: 50}], soakSeconds: 0}}";
        let text = rollout(name, "clusterSelector: {matchLabels: {env: prod}}", image, strategy);
        self.hub.kubectl().apply_server_side(&text).await.unwrap();
        eventually(&format!("{name} to bring {image}"), || async {
            let object = self.hub.kubectl().ok(&["get", "csro", name, "-o", "json"]).await?;
            let object: Value = serde_json::from_str(&object)?;
            let (status, generation) = (&object["status"], &object["metadata"]["generation"]);
            let done = status["phase"] == "Succeeded" && status["observedGeneration"] == *generation;
            Ok(if done { Ok(()) } else { Err(status.to_string()) })
        })
        .await;
    }

    /// The generation of the Deployment on each member: how often it was changed.
    pub async fn generations(&self) -> Vec<i64> {
        let mut generations = Vec::new();
        for member in &self.members {
            let ask = ["-n", "shop", "get", "deployment", "checkout", "-o=jsonpath={.metadata.generation}"];
            generations.push(member.kubectl().ok(&ask).await.unwrap().parse().unwrap());
        }
        generations
    }

    /// Has the hub make a token for a member of this name, which has no cluster: it is played by the test.
    pub async fn newcomer(&self, name: &str, more: &[&str]) -> Newcomer {
        let printed = self.plugin.ok(&[&["enroll", name], more].concat()).await.unwrap();
        let objects: Vec<Value> = crds::yaml::documents(&printed).unwrap();
        let secret = objects.iter().find(|object| object["kind"] == "Secret").unwrap()["stringData"].clone();
        let text = |key: &str| secret[key].as_str().unwrap().to_owned();
        let hub = text(HUB_KEY).split(',').next().unwrap().to_owned();
        Newcomer { name: name.to_owned(), hub, token: text(TOKEN_KEY), authorities: text(AUTHORITIES_KEY) }
    }
}

/// An agent that is played by the test, and has a token.
#[derive(Clone)]
pub struct Newcomer {
    pub name: String,
    /// URL of a controller.
    pub hub: String,
    pub token: String,
    pub authorities: String,
}

impl Newcomer {
    /// Asks for a certificate with this key, in this name.
    pub async fn ask(&self, key: &str, name: &str) -> Result<IssuedCertificate, String> {
        let client = mutual_tls::stranger(self.authorities.as_bytes(), None).unwrap();
        let body = Enrol { token: self.token.clone(), request: request(key, name).unwrap() };
        answer(client.post(format!("{}/v1/enrol", self.hub)).json(&body)).await
    }

    /// Joins the fleet, and answers who it is then.
    pub async fn join(&self) -> Arc<Identity> {
        let key = new_key().unwrap();
        Identity::new(credentials(&key, &self.ask(&key, &self.name).await.unwrap()))
    }
}

/// Key and certificate of a member.
pub fn credentials(key: &str, issued: &IssuedCertificate) -> Credentials {
    let trusted = TrustedAuthorities { replicas: issued.authorities.as_bytes(), members: &[] };
    Credentials::with_trusted(trusted, issued.certificate.as_bytes(), key.as_bytes()).unwrap()
}

/// Sends a request; an error is what the hub says, or why it was not reached.
pub async fn answer(request: reqwest::RequestBuilder) -> Result<IssuedCertificate, String> {
    let answer = request.send().await.map_err(|error| format!("{error:?}"))?;
    let status = answer.status();
    let text = answer.text().await.map_err(|error| error.to_string())?;
    if status.is_success() { Ok(serde_json::from_str(&text).unwrap()) } else { Err(format!("{status}: {text}")) }
}
