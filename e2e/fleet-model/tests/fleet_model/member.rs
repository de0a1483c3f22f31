//! A member: its cluster, its agent, and how it stands with the hub.

use serde_json::Value;

use crate::agent::{AGENT_NAMESPACE, Agent};
use crate::cluster::Cluster;
use crate::cluster::api_server::{APPLY_PATCH, JSON_PATCH, Request};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Registration {
    Registered,
    /// The `MemberCluster` is being deleted, and its finalizer stays until this time at the latest.
    Leaving(i64),
    Deleted,
}

#[derive(Clone)]
pub struct Member {
    pub name: &'static str,
    pub cluster: Cluster,
    pub agent: Agent,
    pub registration: Registration,
    /// The serial number of the binding, which each enrollment raises.
    pub binding: u32,
    pub is_selected: bool,
    pub is_connected: bool,
    pub backup: Option<Box<(Cluster, Agent)>>,
}

impl Member {
    pub fn new(name: &'static str) -> Self {
        Self {
            name,
            cluster: Cluster::default(),
            agent: Agent::default(),
            registration: Registration::Registered,
            binding: 0,
            is_selected: true,
            is_connected: true,
            backup: None,
        }
    }

    /// Deletes what the agent has stored for an earlier binding (rule 53).
    pub fn admit_agent(&mut self) {
        if self.agent.binding != self.binding {
            self.agent = Agent::default();
            self.agent.binding = self.binding;
            self.cluster.clear_namespace(AGENT_NAMESPACE);
        }
    }

    /// Returns true if the agent and the hub hear each other.
    pub fn is_online(&self) -> bool {
        self.is_connected && self.registration != Registration::Deleted
    }

    pub fn is_planned(&self) -> bool {
        self.is_selected && self.registration == Registration::Registered
    }

    /// Sends a list of operations as a JSON patch, and a manifest as a forced apply.
    pub fn kubectl(&mut self, path: &str, body: Value) {
        let (content_type, options) = if body.is_array() { (JSON_PATCH, "") } else { (APPLY_PATCH, "&force=true") };
        let uri = format!("{path}?fieldManager=kubectl{options}");
        let request = Request { method: "PATCH".to_owned(), uri, content_type: content_type.to_owned(), body };
        self.cluster.handle(&request).unwrap();
    }
}
