//! A real Helm release with a generated password, on which the commands of `adopt-and-leave.md` run.

use std::path::Path;

use e2e::playground::Playground;
use serde_json::Value;

use super::docs::{Shell, operations_blocks};
use super::{EAST, kubectl_on};

/// A release in `shop` of the chart in `cases/greeter`. Its rollout has the same name.
pub struct HelmApp<'a> {
    pub playground: &'a Playground,
    pub name: String,
    shell: Shell,
}

impl<'a> HelmApp<'a> {
    /// Copies the chart to `./chart` in a new directory below `dir`.
    pub async fn new(playground: &'a Playground, dir: &Path, name: &str) -> Self {
        let dir = dir.join(name);
        std::fs::create_dir_all(&dir).unwrap();
        let shell = Shell::with_tools(&dir).await.with_env("KUBECONFIG", playground.hub().kubeconfig());
        let shell = shell.with_env("MEMBER", playground.member(EAST).unwrap().kubeconfig());
        let chart = e2e::repository().join("e2e/tests/clusters/cases/greeter");
        shell.with_env("CHART", chart).run(r#"cp -R "$CHART" chart; echo 'message: hello' > values.yaml"#).await;
        Self { playground, name: name.to_owned(), shell }
    }

    /// Runs commands that use the names of the page.
    pub async fn run(&self, commands: &str) -> String {
        let mut commands = commands.replace("charts/greeter", "charts/app").replace("greeter", &self.name);
        for flag in ["--kube-context prod-eu", "--context prod-eu"] {
            commands = commands.replace(flag, "--kubeconfig $MEMBER");
        }
        self.shell.run(&commands.replace("prod-eu", EAST)).await
    }

    /// Runs the commands of a section, without analysis.
    pub async fn follow(&self, heading: &str) {
        let commands = operations_blocks("adopt-and-leave", heading).concat();
        self.run(&commands.replace("--output-file", "--no-analysis --output-file")).await;
    }

    pub async fn helm(&self, arguments: &str) -> String {
        self.run(&format!("helm --kube-context prod-eu -n shop {arguments}")).await
    }

    /// Installs the chart with the Helm CLI. Returns the password.
    pub async fn install(&self, is_server_side: bool) -> String {
        self.helm(&format!("install greeter ./chart -f values.yaml --wait --server-side={is_server_side}")).await;
        self.follow("Saving the values and protecting Secrets").await;
        self.password().await
    }

    pub async fn password(&self) -> String {
        self.get("secret").await["data"]["password"].as_str().unwrap().to_owned()
    }

    /// Returns the object with the release's name, or null.
    pub async fn get(&self, kind: &str) -> Value {
        let get = ["get", "-n=shop", kind, &self.name, "--ignore-not-found", "--show-managed-fields", "-o=json"];
        serde_json::from_str(&kubectl_on(self.playground, EAST, &get).await).unwrap_or_default()
    }

    /// Returns the spec of the Deployment. Its pods restart only if that changes.
    pub async fn spec(&self) -> Value {
        self.get("deployment").await["spec"].take()
    }

    /// Follows the rest of the page, and then changes one value and removes another with Helm.
    pub async fn return_to_helm(&self, running: &Value) {
        let metadata = self.get("deployment").await["metadata"].to_string();
        assert!(!metadata.contains("rollout.example.com"), "{metadata}");
        self.follow("Returning to Helm").await;
        assert_eq!(self.spec().await, *running);
        assert!(running.to_string().contains("MESSAGE"));
        self.helm("upgrade greeter ./chart -f values.yaml --set tag=v9,message=").await;
        let spec = self.spec().await.to_string();
        assert!(spec.contains("app:v9") && !spec.contains("MESSAGE"), "{spec}");
    }
}
