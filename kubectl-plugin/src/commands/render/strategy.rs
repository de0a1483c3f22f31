//! Builds the cluster selection and the strategy of a new rollout.

use anyhow::{Context as _, Result, anyhow, ensure};
use crds::{ClusterSelector, IntOrPercent, Seconds, SelectorOperator, SelectorRequirement, parse_selector};
use serde_json::{Value, json};

use super::arguments::TargetOptions;

/// The pause of a step, or the soak of a stage without steps, if no flag sets one.
const DEFAULT_PAUSE: Seconds = Seconds(300);

/// Returns a rollout without a payload. Only `--no-analysis` turns its default gate off.
pub(crate) fn build_rollout(name: &str, options: &TargetOptions) -> Result<Value> {
    let mut selector = match options.selector.as_slice() {
        [] => ClusterSelector::default(),
        terms => parse_selector(&terms.join(",")).map_err(|error| anyhow!("invalid --selector: {error}"))?,
    };
    let steps = build_steps(options)?;
    let mut spec = json!({"rolloutStrategy": {"canary": {"steps": steps}}});
    if let Some(soak) = options.soak {
        spec["rolloutStrategy"]["canary"]["soak"] = json!(soak.to_string());
    }
    if let Some(name) = &options.strategy {
        spec = json!({"strategyRef": {"name": name}});
    }
    let values: Vec<_> = options.stages.iter().flat_map(|(_, values)| values.split(',')).map(str::to_owned).collect();
    for stage in &options.approval_before {
        ensure!(values.contains(stage), "--approval-before names \"{stage}\", which is not in --stages");
    }
    if let Some((key, _)) = &options.stages {
        let stages = values.iter().map(|value| build_stage(key, value, &steps, options));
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
    if options.no_analysis {
        spec["analysis"] = json!({"timerOnly": true});
    }
    if !options.clusters.is_empty() {
        spec["targetClusters"] = json!(options.clusters);
    }
    let api_version = format!("{}/{}", crds::GROUP, crds::VERSION);
    Ok(json!({"apiVersion": api_version, "kind": "ClusterScopeRollout", "metadata": {"name": name}, "spec": spec}))
}

fn build_steps(options: &TargetOptions) -> Result<Vec<Value>> {
    if options.steps.is_empty() {
        let pause = soak_without_steps(options).unwrap_or_default();
        return ["10", "50"].into_iter().map(|text| parse_step(text, pause)).collect();
    }
    let parse = |text: &String| {
        parse_step(text, options.soak.unwrap_or(DEFAULT_PAUSE))
            .with_context(|| format!("invalid step \"{text}\" in --steps; use WEIGHT[:PAUSE][:pods=N], such as 10:5m"))
    };
    let steps = options.steps.iter().map(parse).collect::<Result<Vec<_>>>()?;
    ensure!(
        steps.is_sorted_by_key(|step| (step["setWeight"].as_u64(), step["pods"].is_null())),
        "the weights in --steps must not decrease, and a step with pods must precede the full step of its weight"
    );
    Ok(steps)
}

fn soak_without_steps(options: &TargetOptions) -> Option<Seconds> {
    options.soak.or((!options.no_analysis).then_some(DEFAULT_PAUSE))
}

fn parse_step(text: &str, mut pause: Seconds) -> Result<Value> {
    let mut parts = text.split(':');
    let weight: u32 = parts.next().unwrap_or_default().trim_end_matches('%').parse()?;
    ensure!((1..=100).contains(&weight), "the weight must be 1 to 100");
    let mut step = json!({"setWeight": weight});
    for part in parts {
        if let Some(pods) = part.strip_prefix("pods=") {
            step["pods"] = pods.parse::<u32>().map_or_else(|_| json!(pods), Value::from);
            let pods: IntOrPercent = serde_json::from_value(step["pods"].clone())?;
            ensure!(pods.resolve_ceil(1) > 0, "pods must not be 0");
        } else {
            pause = part.parse()?;
        }
    }
    if pause.0 > 0 {
        step["pause"] = json!(pause.to_string());
    }
    Ok(step)
}

fn build_stage(key: &str, value: &str, steps: &[Value], options: &TargetOptions) -> Result<Value> {
    let name = value.to_ascii_lowercase().replace(['_', '.'], "-");
    ensure!(crds::is_dns_label(&name), "invalid label value \"{value}\" in --stages; use the form env=staging,prod");
    let mut stage = json!({"name": name, "clusterSelector": {"matchLabels": {key: value}}});
    if !options.steps.is_empty() {
        stage["steps"] = json!(steps);
    }
    let soak = if options.steps.is_empty() { soak_without_steps(options) } else { options.soak };
    if let Some(soak) = soak {
        stage["soak"] = json!(soak.to_string());
    }
    if options.approval_before.iter().any(|stage| stage == value) {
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
        let stage = json!({"name": "prod", "clusterSelector": {"matchLabels": {"env": "prod"}}, "soak": "5m"});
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

    fn with_steps(steps: &str) -> TargetOptions {
        TargetOptions { steps: steps.split(',').map(str::to_owned).collect(), ..TargetOptions::default() }
    }

    #[test]
    fn steps_and_soak_apply_to_the_rollout_or_to_each_stage() {
        let strategy =
            |options: &TargetOptions| build_rollout("web", options).unwrap()["spec"]["rolloutStrategy"].take();
        let expected = json!({"steps": [{"setWeight": 10, "pods": 1, "pause": "5m"}]});
        assert_eq!(strategy(&with_steps("10:pods=1"))["canary"], expected);

        let mut options = TargetOptions { soak: Some(Seconds(60)), ..with_steps("10:2m:pods=5%,10,50%:0s") };
        let steps = json!([{"setWeight": 10, "pods": "5%", "pause": "2m"}, {"setWeight": 10, "pause": "60s"}, {"setWeight": 50}]);
        assert_eq!(strategy(&options)["canary"], json!({"steps": steps, "soak": "60s"}));
        options.stages = Some(("env".to_owned(), "qa,prod".to_owned()));
        for stage in strategy(&options)["stages"].as_array().unwrap() {
            assert_eq!([&stage["steps"], &stage["soak"]], [&steps, &json!("60s")]);
        }
    }

    #[test]
    fn only_the_flag_turns_the_gate_off() {
        let spec = |options: &TargetOptions| build_rollout("web", options).map(|mut rollout| rollout["spec"].take());
        let steps = json!([{"setWeight": 10, "pause": "5m"}, {"setWeight": 50, "pause": "5m"}]);
        assert_eq!(spec(&TargetOptions::default()).unwrap(), json!({"rolloutStrategy": {"canary": {"steps": steps}}}));
        let no_soak = TargetOptions { soak: Some(Seconds(0)), ..TargetOptions::default() };
        let staged = TargetOptions { stages: Some(("env".to_owned(), "qa".to_owned())), ..no_soak.clone() };
        for options in [no_soak, staged, with_steps("10:0s,50:0s")] {
            assert!(spec(&options).unwrap()["analysis"].is_null(), "{options:?}");
            assert_eq!(spec(&TargetOptions { no_analysis: true, ..options }).unwrap()["analysis"]["timerOnly"], true);
        }
        let opted_out = spec(&TargetOptions { no_analysis: true, ..TargetOptions::default() }).unwrap();
        assert_eq!(opted_out["rolloutStrategy"]["canary"], json!({"steps": [{"setWeight": 10}, {"setWeight": 50}]}));
    }

    #[test]
    fn invalid_steps_are_rejected() {
        for steps in ["", "0", "101", "50,10", "10:5", "10:pods=0", "10:pods=x", "10,10:pods=1"] {
            assert!(build_rollout("web", &with_steps(steps)).is_err(), "{steps}");
        }
    }
}
