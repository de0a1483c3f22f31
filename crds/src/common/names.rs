//! Names that are shared between components: the API group, labels, the finalizer and field managers.

/// The API group of all resources in this crate.
pub const GROUP: &str = "rollout.example.com";
/// The served and stored version of all resources in this crate.
pub const VERSION: &str = "v1alpha1";
/// The label that the controller sets on every `MemberCluster`, so that a selector can match all members.
pub const MEMBER_LABEL: &str = "rollout.example.com/member";
/// The label that agents set on every object applied from a manifest, in order to find it again. Its value is the
/// rollout's name.
pub const ROLLOUT_LABEL: &str = "rollout.example.com/rollout";
/// The controller's finalizer on a `ClusterScopeRollout`.
pub const FINALIZER: &str = "rollout.example.com/withdraw";
/// The controller's field manager for writes to the hub.
pub const CONTROLLER_MANAGER: &str = "global-controller";
/// The agent's field manager for the local `RolloutAssignment`.
pub const AGENT_MANAGER: &str = "cluster-agent";
/// The prefix of the agent's field manager on a workload. The rollout's name is appended, so that two rollouts on one
/// object never share a manager and remove each other's fields.
pub const WORKLOAD_MANAGER_PREFIX: &str = "rollout.example.com:";
/// The maximum length of a rollout or member name, in bytes. Both are used in label values, file names and keys.
pub const MAX_NAME_BYTES: usize = 63;
/// The maximum length of a label key, in bytes: a DNS subdomain, a slash and a name.
pub const MAX_LABEL_KEY_BYTES: usize = 317;

/// Returns true if the text is a DNS label of at most [`MAX_NAME_BYTES`], as required for rollout and member names.
pub fn is_dns_label(text: &str) -> bool {
    text.len() <= MAX_NAME_BYTES && is_dns_part(text)
}

/// Returns true if the text is a valid segment of a DNS name, ignoring its length.
pub fn is_dns_part(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    !text.is_empty() && text.bytes().all(is_allowed) && !text.starts_with('-') && !text.ends_with('-')
}

/// Returns true if a user may name the text as the Prometheus label of a cluster, a namespace or a pod. It becomes a part of queries.
pub fn is_series_label(text: &str) -> bool {
    text.len() <= MAX_LABEL_KEY_BYTES
        && text.starts_with(|letter: char| letter.is_ascii_alphabetic())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_./-".contains(&byte))
}

/// Returns true if the text is a valid key of a Kubernetes label or annotation: `[DNS_SUBDOMAIN/]NAME`.
pub fn is_label_key(text: &str) -> bool {
    let (prefix, name) = text.split_once('/').map_or((None, text), |(prefix, name)| (Some(prefix), name));
    let is_alphanumeric = |letter: char| letter.is_ascii_alphanumeric();
    text.len() <= MAX_LABEL_KEY_BYTES
        && prefix.is_none_or(|prefix| prefix.split('.').all(is_dns_part))
        && name.len() <= MAX_NAME_BYTES
        && name.starts_with(is_alphanumeric)
        && name.ends_with(is_alphanumeric)
        && name.chars().all(|letter| is_alphanumeric(letter) || "-_.".contains(letter))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dns_label_allows_letters_digits_and_inner_hyphens() {
        for good in ["a", "0", "prod-us-east", "a--b", "x".repeat(63).as_str()] {
            assert!(is_dns_label(good), "{good}");
        }
        for bad in ["", "-", "-a", "a-", "A", "a.b", "a_b", "ä", "a b", "x".repeat(64).as_str()] {
            assert!(!is_dns_label(bad), "{bad}");
        }
        assert!(is_dns_part(&"x".repeat(64)));
    }
}
