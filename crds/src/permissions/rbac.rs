//! Privilege escalation prevention for roles and bindings. No I/O.
//!
//! The API server lets a user grant only the permissions that the user has, which does not restrict an administrator's
//! credential. This check lets a rollout grant only what rollouts may do themselves in the same namespace.

use std::collections::BTreeSet;

use serde_json::Value;

use super::rules::ManifestRules;
use crate::v1alpha1::object_ref::ObjectRef;

/// The RBAC API group.
pub const GROUP: &str = "rbac.authorization.k8s.io";
/// The verbs that the member chart grants for each resource in `manifests`, except Secrets.
pub const VERBS: [&str; 7] = ["get", "list", "watch", "create", "update", "patch", "delete"];

/// Returns the role that a `RoleBinding` grants.
pub fn bound_role(object: &ObjectRef, binding: &Value) -> Option<ObjectRef> {
    if (object.group(), object.kind.as_str()) != (GROUP, "RoleBinding") {
        return None;
    }
    let kind = binding["roleRef"]["kind"].as_str()?;
    let name = binding["roleRef"]["name"].as_str()?;
    let namespace = match kind {
        "Role" => object.namespace.clone(),
        "ClusterRole" => String::new(),
        _ => return None,
    };
    Some(ObjectRef { api_version: format!("{GROUP}/v1"), kind: kind.to_owned(), namespace, name: name.to_owned() })
}

/// Checks that an RBAC object with the content `next` grants only the resources that `rules` name for its namespace.
/// `role` is the content of a binding's role.
///
/// # Errors
///
/// Describes the first permission that rollouts may not grant.
pub fn check_grant(
    object: &ObjectRef,
    next: &Value,
    role: Option<&Value>,
    rules: &ManifestRules,
) -> Result<(), String> {
    let is_allowed = |group: &str, resource: &str| rules.allows(&object.namespace, group, resource);
    match (object.kind.as_str(), bound_role(object, next).zip(role)) {
        ("Role", _) => check_role(next, is_allowed).map_err(|excess| format!("rollouts may not grant {excess}")),
        ("RoleBinding", Some((reference, role))) => check_role(role, is_allowed)
            .map_err(|excess| format!("rollouts may not bind {reference}, which grants {excess}")),
        // The role could be created later, with any rules.
        ("RoleBinding", None) => Err("rollouts may not bind a role that the agent cannot read".to_owned()),
        // A ClusterRole can be bound or aggregated already, and cluster-wide permissions reach protected namespaces.
        _ => Err("rollouts may not grant cluster-wide permissions".to_owned()),
    }
}

/// Fails with the first permission of a role that is not allowed. Wildcards and subresources match no rule, and
/// `resourceNames` only narrow a permission.
fn check_role(role: &Value, is_allowed: impl Fn(&str, &str) -> bool) -> Result<(), String> {
    if !role["aggregationRule"].is_null() {
        return Err("aggregated permissions".to_owned());
    }
    // A Role that covers namespaces lets its subjects change the Pod Security labels of their own namespace. A rule
    // for Secrets lets rollouts create only empty ones.
    let is_grantable = |group: &str, resource: &str| {
        !matches!((group, resource), ("", "namespaces" | "secrets") | (crate::GROUP, _)) && is_allowed(group, resource)
    };
    for rule in role["rules"].as_array().into_iter().flatten() {
        let names = |key: &str| rule[key].as_array().into_iter().flatten().map(|name| name.as_str().unwrap_or("*"));
        if let Some(url) = names("nonResourceURLs").next() {
            return Err(format!("access to the URL '{url}'"));
        }
        if let Some(verb) = names("verbs").find(|verb| !VERBS.contains(verb)) {
            return Err(format!("the verb '{verb}'"));
        }
        // Sets remove duplicates, so the first excess ends the search within the size of the configured rules.
        let [groups, resources] = ["apiGroups", "resources"].map(|key| names(key).collect::<BTreeSet<_>>());
        for group in groups {
            if let Some(resource) = resources.iter().find(|resource| !is_grantable(group, resource)) {
                return Err(format!("access to '{resource}' in API group '{group}'"));
            }
        }
    }
    Ok(())
}
