//! What rollouts may change in a member cluster, and what a payload requires. The agent enforces these permissions,
//! and `kubectl clusterrollout permissions` computes them.

pub mod jobs;
pub mod rbac;
mod required;
mod rules;

pub use required::{POD_SECURITY_ENFORCE_LABEL, POD_SECURITY_LABEL_PREFIX, RequiredPermissions};
pub use rules::{ClusterRules, ManifestRules, NamespaceRules, POD_RESOURCES, Rule, SYSTEM_NAMESPACE};
