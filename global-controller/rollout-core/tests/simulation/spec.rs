//! Builds a rollout as a user would write it: YAML that goes through the real parser and `validate`.

use std::fmt::Write as _;

use crds::ClusterScopeRollout;
use rollout_core::{Problem, Rollout, validate};

/// The fields that tests vary. The rest of the object is constant.
// The flags are independent of each other.
#[allow(clippy::struct_excessive_bools)]
#[derive(Clone, Debug, Default)]
pub struct Spec {
    pub targets: Vec<String>,
    /// The selector as YAML, for example `{matchLabels: {env: prod}}`.
    pub selector: Option<String>,
    /// The image tag of the container `app`, or `None` for no workload.
    pub image: Option<String>,
    /// The field `ifMissing`: `Hold` or `Skip`.
    pub if_missing: Option<String>,
    /// The field `workload` as YAML. Takes precedence over `image`.
    pub workload: Option<String>,
    /// The field `manifests` as YAML. Takes precedence over `image`.
    pub manifests: Option<String>,
    /// The version annotation, such as that of a chart.
    pub declared_version: Option<String>,
    pub force_conflicts: bool,
    /// The steps as YAML, for example `[{setWeight: 10, pause: 300}]`.
    pub steps: String,
    /// The field `stages` as YAML. Takes precedence over `steps` and `soak_seconds`.
    pub stages: Option<String>,
    /// The name in `strategyRef`. Takes precedence over all fields of the inline strategy.
    pub strategy_ref: Option<String>,
    /// Whether `onNewRevision` is `Queue`.
    pub queue: bool,
    /// Whether `onNewRevision` is `Pipeline`. Takes precedence over `queue`.
    pub pipeline: bool,
    /// The field `variants` as YAML.
    pub variants: Option<String>,
    /// The field `dependsOn` as YAML, for example `[{name: ledger}]`.
    pub depends_on: Option<String>,
    /// The overrides as YAML, for example
    /// `[{clusterSelector: {matchLabels: {region: east}}, images: {app: 'east/shop:v2'}}]`.
    pub overrides: Option<String>,
    /// The field `substitute` as YAML, for example `{TAG: '{{labels.tag}}'}`.
    pub substitute: Option<String>,
    pub soak_seconds: Option<i64>,
    /// The field `maxConcurrency` as YAML, for example `"20%"` with its quotes, or `3`.
    pub max_concurrency: Option<String>,
    /// The order of members as YAML, for example `{spreadBy: region}`.
    pub order: Option<String>,
    pub deadline_seconds: Option<i64>,
    /// The field `maxFailures` as YAML, for example `"20%"` with its quotes, or `3`.
    pub max_failures: Option<String>,
    /// The field `maxUnreachable` as YAML, for example `"20%"` with its quotes, or `3`.
    pub max_unreachable: Option<String>,
    /// Defaults to 0, unlike the API, because simulated time passes only when a scenario says so.
    pub min_ready_seconds: Option<i64>,
    pub grace_period_seconds: Option<i64>,
    /// The field `rollback` as YAML, for example `{mode: Manual}`.
    pub rollback: Option<String>,
    /// The field `analysis` as YAML, for example `{interval: 10}`.
    pub analysis: Option<String>,
    pub paused: bool,
    pub enforce: bool,
    pub history_limit: Option<i64>,
    pub generation: i64,
    /// How often the rollout has been deleted and created again. It is part of the UID.
    pub recreations: u32,
}

impl Spec {
    /// Returns a spec that rolls out image v2 to these targets in these steps.
    pub fn new(targets: &[&str], steps: &str) -> Self {
        Self {
            targets: targets.iter().map(|name| (*name).to_owned()).collect(),
            image: Some("v2".to_owned()),
            steps: steps.to_owned(),
            enforce: true,
            generation: 1,
            ..Self::default()
        }
    }

    /// Returns a spec that rolls out image v2 to all members labeled `env: prod` in these steps.
    pub fn selecting(steps: &str) -> Self {
        Self { selector: Some("{matchLabels: {env: prod}}".to_owned()), ..Self::new(&[], steps) }
    }

    /// Returns the spec with `edit` applied.
    pub fn with(mut self, edit: impl FnOnce(&mut Self)) -> Self {
        edit(&mut self);
        self
    }

    pub fn uid(&self) -> String {
        format!("11e8-{:x}", 0xb0a7 + self.recreations)
    }

    pub fn validate(&self) -> Result<Rollout, Vec<Problem>> {
        validate(&crds::yaml::from_str::<ClusterScopeRollout>(&self.yaml()).expect("the fixture parses as a rollout"))
    }

    /// Returns a stand-in for the controller's hash of the spec on the hub.
    pub fn hash(&self) -> String {
        self.yaml().lines().skip_while(|line| *line != "spec:").collect()
    }

    pub fn yaml(&self) -> String {
        let annotate = |version| format!(", annotations: {{{}: '{version}'}}", crds::VERSION_ANNOTATION);
        let annotations = self.declared_version.as_ref().map(annotate).unwrap_or_default();
        let mut text = format!(
            "apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {{name: checkout, uid: {}, generation: {}, creationTimestamp: '2025-12-31T23:59:00Z'{annotations}}}
spec:
  targetClusters: {:?}
  paused: {}
",
            self.uid(),
            self.generation,
            self.targets,
            self.paused
        );
        let mut line = |name: &str, value: Option<String>| {
            if let Some(value) = value {
                writeln!(text, "{name}: {value}").expect("writing to a String cannot fail");
            }
        };
        line("  clusterSelector", self.selector.clone());
        let if_missing = self.if_missing.as_ref().map(|policy| format!(", ifMissing: {policy}")).unwrap_or_default();
        let workload = |tag| {
            format!("{{kind: Deployment, namespace: shop, name: checkout, images: {{app: 'shop:{tag}'}}{if_missing}}}")
        };
        let image = self.image.as_ref().filter(|_| self.manifests.is_none()).map(workload);
        line("  workload", self.workload.clone().or(image));
        line("  manifests", self.manifests.clone());
        line("  forceConflicts", self.force_conflicts.then(|| "true".to_owned()));
        line("  enforce", (!self.enforce).then(|| "false".to_owned()));
        line("  variants", self.variants.clone());
        line("  overrides", self.overrides.clone());
        line("  substitute", self.substitute.clone());
        line("  revisionHistoryLimit", self.history_limit.map(|limit| limit.to_string()));
        line("  rollback", self.rollback.clone());
        line("  analysis", self.analysis.clone());
        line("  dependsOn", self.depends_on.clone());
        if let Some(name) = &self.strategy_ref {
            line("  strategyRef", Some(format!("{{name: {name}}}")));
            return text;
        }
        line("  rolloutStrategy", Some(String::new()));
        line("    maxConcurrency", self.max_concurrency.clone());
        line("    order", self.order.clone());
        line("    progressDeadlineSeconds", self.deadline_seconds.map(|seconds| seconds.to_string()));
        line("    maxFailures", self.max_failures.clone());
        line("    maxUnreachable", self.max_unreachable.clone());
        line("    minReadySeconds", Some(self.min_ready_seconds.unwrap_or(0).to_string()));
        line("    unhealthyGracePeriodSeconds", self.grace_period_seconds.map(|seconds| seconds.to_string()));
        line(
            "    onNewRevision",
            self.pipeline.then_some("Pipeline").or(self.queue.then_some("Queue")).map(str::to_owned),
        );
        line("    stages", self.stages.clone());
        if self.stages.is_none() {
            line("    canary", Some(String::new()));
            line("      steps", Some(self.steps.clone()));
            line("      soak", self.soak_seconds.map(|seconds| seconds.to_string()));
        }
        text
    }
}
