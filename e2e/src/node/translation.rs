//! The changes that a pod's arguments and configuration need on this machine.
//!
//! With a root folder of its own there is one: the dashboard's listener. Without, each path and name of the pod is replaced.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::files::{KUBECONFIG, Mount};
use super::surroundings::{Surroundings, address_of};
use super::{Cluster, Isolation};

/// The folders of our pods that hold `ConfigMap`s and Secrets.
const SETTINGS: [&str; 2] = ["/etc/global-controller/", "/etc/cluster-agent/"];

/// The places of one pod on this machine.
pub(super) struct Translation<'a> {
    pub cluster: &'a Cluster,
    pub surroundings: &'a Surroundings,
    pub address: &'a str,
    pub root: &'a Path,
    pub mounts: &'a [Mount],
}

impl Translation<'_> {
    /// A controller's configuration.
    pub fn configuration(&self, text: &str) -> Result<String> {
        let mut config: Value = crds::yaml::from_str(&self.paths(text)).context("the configuration is no YAML")?;
        // This listener is for a port-forward, which arrives on a pod's loopback. Here all pods share one.
        if let Some(Value::String(people)) = config.pointer_mut("/listen/people") {
            *people = people.replace("127.0.0.1", self.address);
        }
        if self.is_on_machine() {
            config["hub"]["kubeconfig"] = json!(self.root.join(KUBECONFIG));
            // The address of a further pod doesn't follow from an address.
            config["store"]["statefulSet"] = Value::Null;
            for replica in config["store"]["replicas"].as_array_mut().into_iter().flatten() {
                let address = address_of(&self.cluster.server.url, replica["id"].as_str().unwrap_or_default());
                let port = replica["url"].as_str().and_then(|url| url.rsplit(':').next()).unwrap_or_default();
                replica["url"] = json!(format!("https://{address}:{port}"));
            }
        }
        Ok(crds::yaml::to_string(&config)?)
    }

    /// The arguments of a program. An error says what the pod has to wait for.
    pub fn arguments(&self, mut arguments: Vec<String>) -> Result<Vec<String>> {
        if !self.is_on_machine() {
            return Ok(arguments);
        }
        for argument in &mut arguments {
            *argument = self.paths(argument);
            for (name, address) in &self.surroundings.names {
                *argument = argument.replace(name, address);
            }
            ensure!(!argument.contains(".svc:"), "no pod is behind the Service of {argument} yet");
        }
        let option = match arguments.first().map(String::as_str) {
            // Its configuration and its variables name the kubeconfig.
            Some("serve" | "uninstall") => return Ok(arguments),
            Some("hosted" | "inventory") => "--hub-kubeconfig",
            _ => "--kubeconfig",
        };
        arguments.push(format!("{option}={}", self.root.join(KUBECONFIG).display()));
        Ok(arguments)
    }

    /// A text with paths of the pod.
    pub fn paths(&self, text: &str) -> String {
        let mut text = text.to_owned();
        if self.is_on_machine() {
            for folder in SETTINGS {
                text = text.replace(folder, &format!("{}{folder}", self.root.display()));
            }
            for Mount { from, to } in self.mounts {
                text = text.replace(&format!("/{to}"), &from.to_string_lossy());
            }
        }
        text
    }

    pub fn is_on_machine(&self) -> bool {
        self.cluster.setup.isolation == Isolation::Machine
    }
}
