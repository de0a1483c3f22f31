//! The demo scenarios.

use std::path::PathBuf;

use crds::Phase;

use crate::playground::samples;

/// Name of the rollout and of its target Deployment in all scenarios.
pub(super) const NAME: &str = "checkout";
/// The member in the first stage of the pipeline.
const STAGING_MEMBER: &str = "member-1";
/// The first step of the scenarios that start with a pod canary.
const POD_CANARY_STEP: &str = "      - setWeight: 10    # in 10% of the clusters (at least one),
        pods: 1          # start one new pod beside the old ones
        pause: 15        # and measure it for 15s
";

/// A rollout and its expected result.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// Introduction shown before the rollout starts.
    pub explanation: &'static str,
    /// The rollout's YAML manifest.
    pub manifest: String,
    /// Expected final phase.
    pub phase: Phase,
    /// Image that the rollout deploys.
    pub new_image: String,
    /// SVG file to record the rollout in.
    pub(super) recording: Option<PathBuf>,
    /// Image of the last rollout that is expected to succeed.
    accepted_image: String,
}

impl Scenario {
    /// Returns the scenario that rolls out a healthy image to all members in canary steps.
    pub fn good() -> Self {
        let image = samples::image("checkout", "v2");
        Self {
            explanation: "Scenario 1 of 5: a successful rollout. Update all clusters from checkout:v1 to checkout:v2 \
                          in canary steps, starting with one pod.",
            manifest: canary_manifest(&image, "", POD_CANARY_STEP),
            phase: Phase::Succeeded,
            new_image: image.clone(),
            recording: None,
            accepted_image: image,
        }
    }

    /// Returns the scenario whose requests succeed, but slowly.
    ///
    /// Runs after [`Self::good`], whose revision is its baseline (rule 82).
    pub fn slow_requests() -> Self {
        let image = samples::image("checkout", "v3-l200");
        let analysis = "  analysis: {interval: 5}   # roll back a slow release after 2 minutes instead of 5\n";
        Self {
            explanation: "Scenario 4 of 5: requests succeed, but take 200ms instead of 20ms. The analysis gives \
                          checkout:v3-l200 two minutes to warm up. It stays slow, so the canary cluster is \
                          automatically rolled back to checkout:v2.",
            manifest: canary_manifest(&image, "", "") + analysis,
            phase: Phase::RolledBack,
            new_image: image,
            ..Self::good()
        }
    }

    /// Returns the scenario whose pods never become ready. Runs after [`Self::good`].
    pub fn never_ready() -> Self {
        let image = samples::image("checkout", "never-ready-3");
        let deadline = "    progressDeadlineSeconds: 15   # roll back if an update makes no progress for 15s\n";
        Self {
            explanation: "Scenario 3 of 5: pods never become ready. The canary pod misses its progress deadline \
                          with checkout:never-ready-3 and is automatically removed. The pods with checkout:v2 keep \
                          running, and no other cluster is updated.",
            manifest: canary_manifest(&image, deadline, POD_CANARY_STEP),
            phase: Phase::RolledBack,
            new_image: image,
            ..Self::good()
        }
    }

    /// Returns the scenario whose pods are ready but fail some requests. Runs after [`Self::good`]. With a
    /// `recording`, the rollout is also saved in that SVG file.
    pub fn failing_requests(recording: Option<PathBuf>) -> Self {
        let image = samples::image("checkout", "v3-e20");
        Self {
            explanation: "Scenario 2 of 5: pods are ready, but 2% of requests fail. Prometheus analysis of \
                          checkout:v3-e20 fails in the first step, and the canary cluster is \
                          automatically rolled back to checkout:v2.",
            manifest: canary_manifest(&image, "", ""),
            phase: Phase::RolledBack,
            new_image: image,
            recording,
            ..Self::good()
        }
    }

    /// Returns the scenario that ends with a pipeline that awaits approval. Runs after [`Self::good`].
    pub fn pipeline() -> Self {
        let image = samples::image("checkout", "v4");
        let strategy = format!(
            "  rolloutStrategy:
    onNewRevision: Pipeline   # each stage can run another version
    stages:
    - name: staging
      targetClusters: [{STAGING_MEMBER}]
      soak: 15s
    - name: prod
      clusterSelector:
        matchLabels: {{env: prod}}
      approvalBefore: Required
"
        );
        Self {
            explanation: "Scenario 5 of 5: a release pipeline. checkout:v4 passes the staging stage. The other \
                          clusters keep checkout:v2 until you approve.",
            manifest: manifest(&image, &strategy),
            phase: Phase::Holding,
            new_image: image,
            ..Self::good()
        }
    }

    /// Returns the image that a member is expected to run at the end.
    pub(super) fn expected_image(&self, member: &str) -> &str {
        if self.phase == Phase::Holding && member == STAGING_MEMBER { &self.new_image } else { &self.accepted_image }
    }
}

/// Returns a rollout with canary steps. `settings` holds extra YAML lines for `rolloutStrategy`, and
/// `first_step` those of an additional step.
fn canary_manifest(image: &str, settings: &str, first_step: &str) -> String {
    let strategy = format!(
        "  clusterSelector:
    matchLabels: {{env: prod}}
  rolloutStrategy:
{settings}    canary:
      steps:
{first_step}      - setWeight: 10    # update all pods in 10% of the clusters (at least one)
        pause: 15        # wait 15s, then require a 99.5% request success rate
      - setWeight: 50    # then continue to 50%
"
    );
    manifest(image, &strategy)
}

/// Returns the rollout manifest for an image. `strategy` holds the remaining YAML lines of the spec.
fn manifest(image: &str, strategy: &str) -> String {
    format!(
        "apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: {NAME}
spec:
  workload:
    kind: Deployment
    namespace: {}
    name: {NAME}
    images: {{app: \"{image}\"}}
{strategy}",
        samples::NAMESPACE
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scenario_manifests_parse_as_rollouts() {
        let parse =
            |scenario: &Scenario| crds::yaml::from_str::<crds::ClusterScopeRollout>(&scenario.manifest).unwrap();
        let (good, bad) = (parse(&Scenario::good()), parse(&Scenario::never_ready()));
        assert_eq!(good.metadata.name, parse(&Scenario::failing_requests(None)).metadata.name);
        assert_eq!(good.spec.rollout_strategy.as_ref().unwrap().progress_deadline_seconds.0, 600);
        assert_eq!(bad.spec.rollout_strategy.as_ref().unwrap().progress_deadline_seconds.0, 15);
        assert_eq!(good.metadata.name, bad.metadata.name, "both scenarios must use the same rollout");
        assert!(parse(&Scenario::slow_requests()).spec.analysis.is_some());
        assert_eq!(parse(&Scenario::pipeline()).spec.rollout_strategy.unwrap().stages.len(), 2);
    }
}
