//! Completes the agent's objects with its enrollment Secret and its image. No I/O.

use std::fmt::Write as _;

use anyhow::Result;
use crds::{CA_BUNDLE_KEY, ENROLLMENT_SECRET, HUB_KEY, MEMBER_KEY, TOKEN_KEY, short_sha256};
use serde_json::{Value, json};

use super::join_info::JoinInfo;

/// Pod annotation that holds a hash of the enrollment token.
pub(super) const ENROLLMENT_ANNOTATION: &str = "rollout.example.com/enrollment";

/// Returns the agent's `objects` and the enrollment Secret as YAML.
pub(super) fn render_manifests(
    name: &str,
    namespace: &str,
    mut objects: Vec<Value>,
    join_info: &JoinInfo,
    token: &str,
) -> Result<String> {
    let secret = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": ENROLLMENT_SECRET, "namespace": namespace},
        "stringData": {
            MEMBER_KEY: name, HUB_KEY: join_info.address, CA_BUNDLE_KEY: join_info.ca_bundle, TOKEN_KEY: token,
        },
    });
    let daemon_set = objects.iter().position(|object| object["kind"] == "DaemonSet");
    if let Some(index) = daemon_set {
        configure_pods(&mut objects[index], join_info, token);
    }
    // A pod that starts before the Secret is updated would find the new token only at its next periodic check.
    objects.insert(daemon_set.unwrap_or_default(), secret);
    let mut text = String::new();
    for object in objects {
        write!(text, "---\n{}", crds::yaml::to_string(&object)?)?;
    }
    Ok(text)
}

/// Sets the agent image that the hub publishes. The pod template is annotated with a hash of the token, so that each
/// enrollment restarts the pods. They only read the hub address at startup.
fn configure_pods(daemon_set: &mut Value, join_info: &JoinInfo, token: &str) {
    let template = &mut daemon_set["spec"]["template"];
    template["spec"]["containers"][0]["image"] = json!(join_info.image);
    if let Some(architecture) = &join_info.architecture {
        template["spec"]["nodeSelector"]["kubernetes.io/arch"] = json!(architecture);
    }
    template["metadata"]["annotations"][ENROLLMENT_ANNOTATION] = json!(short_sha256(token));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::enroll::chart;

    #[test]
    fn token_is_applied_before_the_pods_that_read_it() {
        let join_info =
            JoinInfo { ca_bundle: "ca".into(), address: "hub".into(), image: "agent".into(), architecture: None };
        let text = render_manifests("a", "agents", chart::default_objects("agents"), &join_info, "token").unwrap();
        let objects: Vec<Value> = crds::yaml::documents(&text).unwrap();
        let position = |kind: &str| objects.iter().position(|object| object["kind"] == kind).unwrap();
        assert!(position("Namespace") < position("Secret") && position("Secret") < position("DaemonSet"));
    }

    #[test]
    fn agent_uses_the_hub_image_and_restarts_for_each_token() {
        let join_info = JoinInfo {
            ca_bundle: String::new(),
            address: String::new(),
            image: "registry/agent:1".to_owned(),
            architecture: Some("arm64".to_owned()),
        };
        let daemon_set_for = |token: &str| {
            let text = render_manifests("a", "elsewhere", chart::default_objects("elsewhere"), &join_info, token);
            let objects: Vec<Value> = crds::yaml::documents(&text.unwrap()).unwrap();
            objects.into_iter().find(|object| object["kind"] == "DaemonSet").unwrap()
        };
        let first = daemon_set_for("a");
        assert_eq!(first["metadata"]["namespace"], "elsewhere");
        assert_eq!(first["spec"]["template"]["spec"]["containers"][0]["image"], "registry/agent:1");
        assert_eq!(first["spec"]["template"]["spec"]["nodeSelector"]["kubernetes.io/arch"], "arm64");
        assert_ne!(first["spec"]["template"]["metadata"], daemon_set_for("b")["spec"]["template"]["metadata"]);
    }
}
