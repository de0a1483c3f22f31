//! Builds the cluster selection and the strategy of a new rollout.

use anyhow::{Result, ensure};
use crds::{ClusterSelector, SelectorOperator, SelectorRequirement};
use serde_json::{Value, json};

use crate::arguments::TargetOptions;

/// Returns a rollout without a payload.
///
/// It has no pause or soak. Either would run the default gate, which never passes without request metrics.
pub(super) fn build_rollout(name: &str, options: &TargetOptions) -> Result<Value> {
    let mut selector = parse_selector(&options.selector)?;
    let mut spec = json!({"rolloutStrategy": {"canary": {"steps": [{"setWeight": 10}, {"setWeight": 50}]}}});
    let values: Vec<_> = options.stages.iter().flat_map(|(_, values)| values.split(',')).map(str::to_owned).collect();
    for stage in &options.approval_before {
        ensure!(values.contains(stage), "--approval-before names \"{stage}\", which is not in --stages");
    }
    if let Some((key, _)) = &options.stages {
        let stages = values.iter().map(|value| build_stage(key, value, &options.approval_before));
        spec["rolloutStrategy"] = json!({"stages": stages.collect::<Result<Vec<_>>>()?});
        let operator = SelectorOperator::In;
        selector.match_expressions.push(SelectorRequirement { key: key.clone(), operator, values });
    }
    if options.clusters.is_empty() {
        spec["clusterSelector"] = json!(selector);
    } else {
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

fn parse_selector(terms: &[String]) -> Result<ClusterSelector> {
    let mut selector = ClusterSelector::default();
    let is_label = |text: &str| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte));
    for term in terms.iter().map(|term| term.trim()) {
        let (key, operator, value) = if let Some((key, value)) = term.split_once("!=") {
            (key, SelectorOperator::NotIn, Some(value))
        } else if let Some((key, value)) = term.split_once("==").or(term.split_once('=')) {
            (key, SelectorOperator::In, Some(value))
        } else if let Some(key) = term.strip_prefix('!') {
            (key, SelectorOperator::DoesNotExist, None)
        } else {
            (term, SelectorOperator::Exists, None)
        };
        let is_valid = !key.is_empty() && is_label(key) && value.is_none_or(is_label);
        ensure!(is_valid, "invalid --selector \"{term}\"; use KEY=VALUE, KEY!=VALUE, KEY or !KEY");
        if let (SelectorOperator::In, Some(value)) = (operator, value) {
            let previous = selector.match_labels.insert(key.to_owned(), value.to_owned());
            ensure!(previous.is_none(), "--selector has several values for \"{key}\"; list them in --stages instead");
        } else {
            let values = value.into_iter().map(str::to_owned).collect();
            selector.match_expressions.push(SelectorRequirement { key: key.to_owned(), operator, values });
        }
    }
    Ok(selector)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selector_has_kubectl_semantics() {
        let parse = |text: &str| parse_selector(&text.split(',').map(str::to_owned).collect::<Vec<_>>());
        let labels = [("env".to_owned(), "prod".to_owned())].into();
        assert!(parse("env==prod,env!=dev,env,!edge").unwrap().matches(&labels));
        for other in ["env=dev", "env!=prod", "edge", "!env"] {
            assert!(!parse(other).unwrap().matches(&labels), "{other}");
        }
        for invalid in ["", "=prod", "env in (a,b)", "env=a,env=b"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn misspelled_approval_is_rejected() {
        let stages = Some(("env".to_owned(), "staging,prod".to_owned()));
        let options = TargetOptions { selector: vec![], clusters: vec![], stages, approval_before: vec!["prd".into()] };
        assert!(build_rollout("web", &options).is_err());
    }
}
