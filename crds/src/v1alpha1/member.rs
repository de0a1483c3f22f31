//! `MemberCluster`: a cluster that is managed by an in-cluster agent, or by a remote agent with a kubeconfig.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The hub namespace that holds the remote agents and the kubeconfigs of agentless members.
pub const REMOTE_AGENT_NAMESPACE: &str = "rollout-members";
/// The namespace of the agent on the hub, which must not share the controller's namespace.
pub const HUB_AGENT_NAMESPACE: &str = "rollout-agent";
/// The extension of a kubeconfig context, such as `{namespace: rollout-agent}`, that names the member's namespace for
/// the agent's Lease and `ConfigMap`s. It overrides the remote agent's `--namespace`.
pub const AGENT_EXTENSION: &str = "rollout.example.com/agent";
/// The `ServiceAccount` of the remote agents, in [`REMOTE_AGENT_NAMESPACE`].
pub const REMOTE_AGENT_SERVICE_ACCOUNT: &str = "cluster-agent-remote";
/// The label that marks kubeconfig Secrets, with the value "true". Remote agents ignore Secrets without it.
pub const KUBECONFIG_LABEL: &str = "rollout.example.com/kubeconfig";
/// The default key of the kubeconfig in a Secret. A `MemberCluster` can override it.
pub const KUBECONFIG_KEY: &str = "kubeconfig";
/// The `MemberCluster` condition that reports whether the remote agent can authenticate to the member's API server.
pub const CONNECTED_CONDITION: &str = "Connected";

/// How the hub connects to a member cluster, and whether the cluster is excluded from new waves. Cluster selectors
/// match the labels in the object's metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq, CustomResource, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "rollout.example.com",
    version = "v1alpha1",
    kind = "MemberCluster",
    plural = "memberclusters",
    shortname = "romc",
    category = "clusterrollout-api",
    status = "MemberClusterStatus",
    derive = "PartialEq",
    doc = "A MemberCluster registers a cluster in the fleet. The cluster is managed by an agent that runs in it, or by a remote agent on the hub.",
    validation = Rule::new("self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$') && size(self.metadata.name) <= 63").message("metadata.name must be a DNS label of at most 63 characters").reason(Reason::FieldValueInvalid),
    printcolumn(name = "Reachable", type_ = "string", json_path = ".status.conditions[?(@.type==\"Reachable\")].status", description = "Whether the agent has sent a heartbeat recently"),
    printcolumn(name = "Bound", type_ = "string", json_path = ".status.conditions[?(@.type==\"Bound\")].status", description = "Whether the agent reaches the cluster that the name is bound to"),
    printcolumn(name = "Blocked", type_ = "string", json_path = ".status.conditions[?(@.type==\"Blocked\")].reason", description = "The kind of error that keeps the cluster from taking part in rollouts, if any"),
    printcolumn(name = "Cordoned", type_ = "boolean", json_path = ".spec.cordoned", description = "Whether the cluster is excluded from new waves"),
    printcolumn(name = "Agent", type_ = "string", json_path = ".status.agentVersion", description = "Version of the agent"),
    printcolumn(name = "Kubernetes", type_ = "string", json_path = ".status.kubernetesVersion", description = "Version of the cluster's API server"),
    printcolumn(name = "Nodes", type_ = "integer", json_path = ".status.nodes", description = "Number of nodes in the cluster", priority = 1),
    printcolumn(name = "Cluster-ID", type_ = "string", json_path = ".status.clusterID", description = "UID of the kube-system namespace of the bound cluster", priority = 1),
    printcolumn(name = "Endpoint", type_ = "string", json_path = ".spec.connection.endpoint", description = "URL of the agent's webhook, if any", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct MemberClusterSpec {
    /// How the hub connects to the cluster. By default, the hub uses the stream that the cluster's agent opens.
    #[serde(default)]
    pub connection: Connection,
    /// Whether the cluster is excluded from new waves, for example during maintenance. Nothing new is applied to a
    /// cordoned cluster. It still counts toward the total number of clusters but not against any budget. Updates that
    /// it misses are deferred until it is uncordoned. Existing assignments and rollbacks continue. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cordoned: bool,
}

/// How the hub connects to a member cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.endpoint) || !has(self.type) || self.type == 'Agent'").message("endpoint may only be set when type is Agent, because only an in-cluster agent has a webhook").reason(Reason::FieldValueInvalid).field_path(".endpoint"))]
#[x_kube(validation = Rule::new("!has(self.kubeconfig) || (has(self.type) && self.type == 'Kubeconfig')").message("kubeconfig may only be set when type is Kubeconfig").reason(Reason::FieldValueInvalid).field_path(".kubeconfig"))]
pub struct Connection {
    /// The component that applies changes to the cluster. Agent: a DaemonSet in the cluster. Kubeconfig: a remote agent
    /// that runs alongside the controller and needs only RBAC permissions in the cluster. Defaults to Agent.
    #[serde(default, rename = "type")]
    pub connection_type: ConnectionType,
    /// The kubeconfig that remote agents use to reach the cluster's API server. Allowed only if type is Kubeconfig. If
    /// unset, the cluster is managed by a remote agent that has its kubeconfig in a local directory (--kubeconfig-dir).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubeconfig: Option<KubeconfigSource>,
    /// The base URL of the agent's webhook, for example "https://agent.prod-us-east.example:9443". The controller posts
    /// to its /reconcile path. If unset, all traffic uses the stream that the agent opens, which also works behind NAT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 9, max = 512), regex(pattern = "^https://[^\\s/?#]+/?$"))]
    pub endpoint: Option<String>,
}

/// The component that applies changes to a member cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ConnectionType {
    /// An agent that runs in the cluster.
    #[default]
    Agent,
    /// A remote agent that runs alongside the controller and uses a kubeconfig for the cluster.
    Kubeconfig,
}

/// The source of a kubeconfig.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct KubeconfigSource {
    /// The Secret that holds the kubeconfig. It must be in the rollout-members namespace on the hub and have the label
    /// rollout.example.com/kubeconfig: "true".
    pub secret_ref: KubeconfigSecret,
}

/// A reference to a kubeconfig in a Secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct KubeconfigSecret {
    /// The name of the Secret.
    #[schemars(length(min = 1, max = 253), regex(pattern = "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub name: String,
    /// The key that holds the kubeconfig. The kubeconfig must embed the server, its CA, and a token or client
    /// certificate. Exec plugins, file references and proxies are rejected. Defaults to "kubeconfig".
    #[serde(default = "KubeconfigSecret::default_key", skip_serializing_if = "KubeconfigSecret::is_default_key")]
    #[schemars(length(min = 1, max = 253), regex(pattern = "^[-._a-zA-Z0-9]+$"))]
    pub key: String,
}

impl KubeconfigSecret {
    /// Returns the key that is used if none is specified.
    pub fn default_key() -> String {
        KUBECONFIG_KEY.to_owned()
    }

    fn is_default_key(key: &String) -> bool {
        key == KUBECONFIG_KEY
    }
}

/// The observed state of a member cluster. It is deliberately coarse, so that heartbeats do not cause writes to the
/// hub's API server.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MemberClusterStatus {
    /// The conditions of the cluster. Registered: an agent has registered with the hub. Reachable: the agent has sent a
    /// heartbeat recently. Blocked: present while an error keeps the cluster from taking part in rollouts.
    #[serde(default)]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// The ID of the cluster that this name is bound to: the UID of its kube-system namespace. Unset until an agent has
    /// read it. The Bound condition reports whether the agent still reaches that cluster.
    #[serde(default, rename = "clusterID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub cluster_id: Option<String>,
    /// The ID of the cluster that the agent reaches, if it differs from clusterID. Nothing is applied to that cluster
    /// until "kubectl clusterrollout rebind" accepts it.
    #[serde(default, rename = "observedClusterID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub observed_cluster_id: Option<String>,
    /// The version of the agent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub agent_version: Option<String>,
    /// The version of the cluster's API server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub kubernetes_version: Option<String>,
    /// The number of nodes in the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nodes: Option<i32>,
    /// The number of ready nodes in the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready_nodes: Option<i32>,
    /// The time of the agent's last heartbeat, as of the last update to this status.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_heartbeat: Option<Time>,
}
