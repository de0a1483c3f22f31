//! The CRDs, generated from the API types.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::CustomResourceExt;

use crate::{
    ClusterScopeRollout, MemberCluster, RolloutAction, RolloutAnalysisTemplate, RolloutAssignment, RolloutPolicy,
    RolloutStrategy, short_sha256,
};

/// The annotation that holds a CRD's release version and content hash, such as "0.1.0+7a5c01e2".
const RELEASE_ANNOTATION: &str = "rollout.example.com/release";

/// Returns all CRDs with their file names: the hub's CRDs first, then the members' CRD.
pub fn all() -> [(&'static str, CustomResourceDefinition); 7] {
    let [rollouts, members, actions, templates, policies, strategies] = for_hub();
    [
        ("clusterscoperollouts.yaml", rollouts),
        ("memberclusters.yaml", members),
        ("rolloutactions.yaml", actions),
        ("rolloutanalysistemplates.yaml", templates),
        ("rolloutpolicies.yaml", policies),
        ("rolloutstrategies.yaml", strategies),
        ("rolloutassignments.yaml", for_member()),
    ]
}

/// Returns the CRDs that are installed on the hub.
pub fn for_hub() -> [CustomResourceDefinition; 6] {
    [
        ClusterScopeRollout::crd(),
        MemberCluster::crd(),
        RolloutAction::crd(),
        RolloutAnalysisTemplate::crd(),
        RolloutPolicy::crd(),
        RolloutStrategy::crd(),
    ]
    .map(with_release_annotation)
}

/// Returns the CRD that is installed on each member.
pub fn for_member() -> CustomResourceDefinition {
    with_release_annotation(RolloutAssignment::crd())
}

/// Returns true if `bundled`, the CRD of this release, should replace the installed CRD, that is, it differs and is not
/// from an older release.
///
/// A downgrade keeps the newer CRD, because the older schema could prune fields from stored objects.
pub fn should_replace_crd(bundled: &CustomResourceDefinition, installed: &CustomResourceDefinition) -> bool {
    let bundled = release_annotation(bundled);
    let installed = release_annotation(installed);
    bundled != installed && parse_version(bundled) >= parse_version(installed)
}

fn with_release_annotation(mut crd: CustomResourceDefinition) -> CustomResourceDefinition {
    // A CRD contains only strings, lists and maps, so serialization cannot fail.
    let text = serde_json::to_string(&crd.spec).unwrap_or_default();
    let mut hash = short_sha256(&text);
    hash.truncate(8);
    let release = format!("{}+{hash}", env!("CARGO_PKG_VERSION"));
    crd.metadata.annotations.get_or_insert_default().insert(RELEASE_ANNOTATION.to_owned(), release);
    crd
}

fn release_annotation(crd: &CustomResourceDefinition) -> &str {
    crd.metadata.annotations.as_ref().and_then(|all| all.get(RELEASE_ANNOTATION)).map_or("", String::as_str)
}

/// Parses a release into comparable version numbers. A CRD without a release yields an empty list, which sorts as the
/// oldest.
fn parse_version(release: &str) -> Vec<u64> {
    let numbers = release.split(['+', '-']).next().unwrap_or_default().split('.');
    numbers.map_while(|number| number.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn crd_with_release(release: &str) -> CustomResourceDefinition {
        let mut crd = for_member();
        let release = Some((RELEASE_ANNOTATION.to_owned(), release.to_owned())).filter(|(_, text)| !text.is_empty());
        crd.metadata.annotations = release.map(|one| [one].into());
        crd
    }

    #[test]
    fn crd_replaces_installed_unless_older_or_identical() {
        for (bundled, installed, expected) in [
            ("0.10.0+a", "0.9.9+b", true),
            ("0.9.9+b", "0.10.0+a", false),
            ("0.1.0+a", "0.1.0+a", false),
            ("0.1.0+a", "0.1.0+b", true),
            ("0.1.1-rc.1+a", "0.1.0+b", true),
            ("0.1.0+b", "0.1.1-rc.1+a", false),
            ("0.1.0+a", "", true),
        ] {
            assert_eq!(
                should_replace_crd(&crd_with_release(bundled), &crd_with_release(installed)),
                expected,
                "{bundled} replacing {installed}"
            );
        }
    }
}
