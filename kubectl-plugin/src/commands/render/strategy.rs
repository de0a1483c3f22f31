//! Builds the cluster selection and the strategy of a new rollout.

use anyhow::{Result, anyhow, ensure};
use crds::{ClusterSelector, SelectorOperator, SelectorRequirement};
use serde_json::{Value, json};

use crate::arguments::TargetOptions;
use crate::selector::parse_selector;

/// Returns a rollout without a payload.
///
/// It has no pause or soak. Either would run the default gate, which never passes without request metrics.
pub(super) fn build_rollout(name: &str, options: &TargetOptions) -> Result<Value> {
    let mut selector = match options.selector.as_slice() {
        [] => ClusterSelector::default(),
        terms => parse_selector(&terms.join(",")).map_err(|error| anyhow!("invalid --selector: {error}"))?,
    };
    let mut spec = json!({"rolloutStrategy": {"canary": {"steps": [{"setWeight": 10}, {"setWeight": 50}]}}});
    if let Some(name) = &options.strategy {
        spec = json!({"strategyRef": {"name": name}});
    }
    let values: Vec<_> = options.stages.iter().flat_map(|(_, values)| values.split(',')).map(str::to_owned).collect();
    for stage in &options.approval_before {
        ensure!(values.contains(stage), "--approval-before names \"{stage}\", which is not in --stages");
    }
    if let Some((key, _)) = &options.stages {
        let stages = values.iter().map(|value| build_stage(key, value, &options.approval_before));
        spec["rolloutStrategy"] = json!({"stages": stages.collect::<Result<Vec<_>>>()?});
        // The stages select their own clusters. A selector must not add others, which would get an implicit stage.
        if !options.selector.is_empty() {
            let operator = SelectorOperator::In;
            selector.match_expressions.push(SelectorRequirement { key: key.clone(), operator, values });
        }
    }
    if let Some(mode) = &options.on_new_revision {
        spec["rolloutStrategy"]["onNewRevision"] = json!(mode);
    }
    if !options.selector.is_empty() {
        spec["clusterSelector"] = json!(selector);
    }
    if !options.clusters.is_empty() {
        spec["targetClusters"] = json!(options.clusters);
    }
    let api_version = format!("{}/{}", crds::GROUP, crds::VERSION);
    Ok(json!({"apiVersion": api_version, "kind": "ClusterScopeRollout", "metadata": {"name": name}, "spec": spec}))
}

fn build_stage(key: &str, value: &str, approval_before: &[String]) -> Result<Value> {
    let name = value.to_ascii_lowercase().replace(['_', '.'], "-");
    ensure!(crds::is_dns_label(&name), "invalid label value \"{value}\" in --stages; use the form env=staging,prod");
    let mut stage = json!({"name": name, "clusterSelector": {"matchLabels": {key: value}}});
    if approval_before.iter().any(|stage| stage == value) {
        stage["approvalBefore"] = json!(crds::Approval::Required);
    }
    Ok(stage)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reference_replaces_the_inline_strategy() {
        let strategy = Some("standard".to_owned());
        let options = TargetOptions { clusters: vec!["a".into()], strategy, ..TargetOptions::default() };
        let expected = json!({"strategyRef": {"name": "standard"}, "targetClusters": ["a"]});
        assert_eq!(build_rollout("web", &options).unwrap()["spec"], expected);
    }

    #[test]
    fn stages_need_no_top_level_selection() {
        let stages = Some(("env".to_owned(), "prod".to_owned()));
        let mut options =
            TargetOptions { stages, on_new_revision: Some("Pipeline".into()), ..TargetOptions::default() };
        let stage = json!({"name": "prod", "clusterSelector": {"matchLabels": {"env": "prod"}}});
        let expected = json!({"rolloutStrategy": {"onNewRevision": "Pipeline", "stages": [stage]}});
        assert_eq!(build_rollout("web", &options).unwrap()["spec"], expected);
        options.selector.push("team=shop".into());
        let selector = build_rollout("web", &options).unwrap()["spec"]["clusterSelector"].take();
        assert_eq!(serde_json::from_value::<ClusterSelector>(selector).unwrap().to_string(), "team=shop,env in (prod)");
    }

    #[test]
    fn misspelled_approval_is_rejected() {
        let stages = Some(("env".to_owned(), "staging,prod".to_owned()));
        let options = TargetOptions { stages, approval_before: vec!["prd".into()], ..TargetOptions::default() };
        assert!(build_rollout("web", &options).is_err());
    }
}
