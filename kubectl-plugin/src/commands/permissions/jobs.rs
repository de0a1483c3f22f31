//! Computes the `analysis` value for the checks of rollouts and of their analysis templates. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, anyhow};
use crds::permissions::ManifestRules;
use crds::permissions::jobs::{JobGrant, JobRules};
use serde_json::{Value, json};

/// The analyses in the input.
#[derive(Debug, Default)]
pub(super) struct JobRequirements {
    /// Each analysis, with the default namespace of its Jobs if the payload has exactly one.
    analyses: Vec<(Value, Option<String>)>,
    /// The spec of each template, by name.
    templates: BTreeMap<String, Value>,
    /// Each referenced strategy, with the default namespace of its Jobs.
    references: Vec<(String, Option<String>)>,
    /// The spec of each strategy, by name.
    strategies: BTreeMap<String, Value>,
}

impl JobRequirements {
    /// Adds a rollout, a strategy or a template, and ignores other objects.
    pub fn add(&mut self, object: &Value) {
        let spec = &object["spec"];
        if object["kind"] == "RolloutAnalysisTemplate" {
            self.templates.insert(object["metadata"]["name"].as_str().unwrap_or_default().to_owned(), spec.clone());
        } else if object["kind"] == "RolloutStrategy" {
            self.strategies.insert(object["metadata"]["name"].as_str().unwrap_or_default().to_owned(), spec.clone());
        } else if object["kind"] == "ClusterScopeRollout" {
            let inline = items(&spec["manifests"]).map(|manifest| &manifest["metadata"]["namespace"]);
            let all = inline.chain(items(&spec["artifact"]["namespaces"])).chain([&spec["workload"]["namespace"]]);
            let namespaces: BTreeSet<String> = all.filter_map(Value::as_str).map(str::to_owned).collect();
            let namespace = namespaces.first().filter(|_| namespaces.len() == 1);
            self.references
                .extend(spec["strategyRef"]["name"].as_str().map(|name| (name.to_owned(), namespace.cloned())));
            let owners = items(&spec["rolloutStrategy"]["stages"]).chain([spec]);
            self.analyses.extend(owners.map(|owner| (owner["analysis"].clone(), namespace.cloned())));
        }
    }

    /// Returns the `current` value with what the Jobs need, or `None` if there are no Jobs.
    pub fn extend(
        &self,
        current: &Value,
        manifests: &ManifestRules,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Value>> {
        let parse =
            |value: &Value| JobRules::parse(&value.to_string()).map_err(|error| anyhow!("analysis.jobs: {error}"));
        let jobs = self.find_jobs(warnings);
        if jobs.is_empty() {
            return Ok(None);
        }
        let mut rules = if current.is_null() { JobRules::default() } else { parse(current)? };
        rules.enabled = true;
        for (namespace, template) in jobs.iter().filter(|(namespace, _)| !manifests.allows_pods(namespace)) {
            for missing in rules.find_missing(namespace, template) {
                let field = &missing.field;
                let entry = &missing.entry;
                let key = missing.grant.key();
                if entry.contains("{{") {
                    warnings.push(format!("{entry} has a placeholder; add its values to analysis.jobs.{key}"));
                    continue;
                }
                if missing.grant == JobGrant::Unrestricted {
                    warnings.push(format!("a Job sets {field}, so these values allow any pod in namespace {entry}"));
                }
                rules.add(missing);
            }
        }
        // Names from the input end up in CEL expressions.
        parse(&json!(rules)).map(|rules| Some(json!(rules)))
    }

    /// Returns whether an analysis or a template in the input has a web check that agents run.
    pub fn calls_services(&self) -> bool {
        let analyses = self.all_analyses().map(|(analysis, _)| analysis).chain(self.templates.values());
        let mut checks =
            analyses.flat_map(|analysis| items(&analysis["metrics"])).filter_map(|metric| metric.get("web"));
        checks.any(|web| web["source"].is_null())
    }

    /// Returns the analyses of the rollouts and of their strategies, each with the default namespace of its Jobs.
    fn all_analyses(&self) -> impl Iterator<Item = (&Value, Option<&str>)> {
        let referenced = self.references.iter().flat_map(|(name, namespace)| {
            let stages = self.strategies.get(name).into_iter().flat_map(|spec| items(&spec["stages"]));
            stages.map(|stage| (&stage["analysis"], namespace.as_deref()))
        });
        self.analyses.iter().map(|(analysis, namespace)| (analysis, namespace.as_deref())).chain(referenced)
    }

    /// Returns the namespace and the pod template of each Job.
    fn find_jobs(&self, warnings: &mut Vec<String>) -> Vec<(String, &Value)> {
        const PLACEHOLDER: &str = "{{namespace}}";
        let mut jobs = Vec::new();
        let missing = self.references.iter().filter(|(name, _)| !self.strategies.contains_key(name));
        warnings.extend(missing.map(|(name, _)| format!("strategy {name} is not in the input; add it with -f")));
        for (analysis, default_namespace) in self.all_analyses() {
            let mut metrics: Vec<&Value> = items(&analysis["metrics"]).collect();
            for name in items(&analysis["templates"]).filter_map(|reference| reference["templateName"].as_str()) {
                match self.templates.get(name) {
                    Some(template) => metrics.extend(items(&template["metrics"])),
                    None => warnings.push(format!("analysis template {name} is not in the input; add it with -f")),
                }
            }
            for job in metrics.into_iter().filter_map(|metric| metric.get("job")) {
                let namespace = job["metadata"]["namespace"].as_str().unwrap_or(PLACEHOLDER);
                let namespace = namespace.replace(PLACEHOLDER, default_namespace.unwrap_or(PLACEHOLDER));
                jobs.push((namespace, &job["spec"]["template"]));
            }
        }
        jobs
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_of_a_referenced_strategy_run_in_the_namespace_of_the_rollout() {
        let (mut requirements, mut warnings) = (JobRequirements::default(), Vec::new());
        let spec = json!({"workload": {"namespace": "shop"}, "strategyRef": {"name": "standard"}});
        requirements.add(&json!({"kind": "ClusterScopeRollout", "spec": spec}));
        assert!(requirements.find_jobs(&mut warnings).is_empty() && warnings[0].contains("standard"));
        let spec = json!({"stages": [{"analysis": {"metrics": [{"job": {}}]}}]});
        requirements.add(&json!({"kind": "RolloutStrategy", "metadata": {"name": "standard"}, "spec": spec}));
        assert_eq!(requirements.find_jobs(&mut warnings)[0].0, "shop");
    }

    #[test]
    fn jobs_of_stages_and_templates_extend_the_current_value() {
        let input = "
kind: ClusterScopeRollout
spec:
  workload: {namespace: shop}
  analysis: {metrics: [{job: {spec: {template: {spec: {serviceAccountName: tester}}}}}]}
  rolloutStrategy: {stages: [{analysis: {templates: [{templateName: smoke}, {templateName: absent}]}}]}
---
kind: RolloutAnalysisTemplate
metadata: {name: smoke}
spec: {metrics: [{job: {spec: {template: {spec: {volumes: [{secret: {secretName: a}}, {secret: {secretName: '{{args.b}}'}}]}}}}}]}";
        let (mut requirements, mut warnings) = (JobRequirements::default(), Vec::new());
        let objects: Vec<Value> = crds::yaml::documents(input).unwrap();
        for object in &objects {
            requirements.add(object);
        }
        let value = requirements.extend(&json!({"secrets": ["pay/key"]}), &ManifestRules::default(), &mut warnings);
        let expected = json!({"enabled": true, "secrets": ["pay/key", "shop/a"], "serviceAccounts": ["shop/tester"], "unrestrictedNamespaces": []});
        assert_eq!(value.unwrap(), Some(expected));
        assert!(warnings[0].contains("absent") && warnings[1].contains("shop/{{args.b}}"), "{warnings:?}");
    }
}
