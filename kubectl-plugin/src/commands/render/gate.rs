//! Checks that the strategy of a rollout can judge its payload. Only the hub can read a referenced strategy.

use anyhow::{Result, bail};
use crds::pod_canary::{Obstacle, check_workload, find_scaled_stateful_set};
use crds::{Manifest, MeasuredWorkload, Seconds};
use serde::Deserialize as _;
use serde_json::Value;

/// What the default gate can measure in a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Workloads {
    /// The payload has or declares workloads that can serve requests.
    Known,
    /// Flux or Argo CD deploys workloads that the payload does not declare.
    Unknown,
    /// No object can serve requests.
    Absent,
}

impl Workloads {
    pub fn of(manifests: &[Manifest]) -> Self {
        let mut found = Self::Absent;
        for manifest in manifests {
            let object = manifest.object();
            let declared = manifest.declared_workloads().map(Iterator::count);
            if object.deploys_other_objects() && object.kind != "HelmRepository" && declared.is_none() {
                return Self::Unknown;
            }
            if MeasuredWorkload::of(&object).is_some() || declared > Some(0) {
                found = Self::Known;
            }
        }
        found
    }
}

/// Fails if workloads would be released unmeasured although the user has not opted out. Returns a warning if the run
/// would hold, or if there is nothing to measure.
pub(super) fn check_measurement(spec: &Value, workloads: Workloads) -> Result<Option<String>> {
    let has_analysis = |stage: &Value| !stage["analysis"].is_null();
    if !spec["strategyRef"].is_null() || has_analysis(spec) || list_stages(spec).any(has_analysis) {
        return Ok(None);
    }
    let is_positive = |value: &Value| Seconds::deserialize(value).is_ok_and(|seconds| seconds.0 > 0);
    let has_pause = list_stages(spec).any(|stage| is_positive(&stage["soak"]))
        || list_steps(spec).any(|step| is_positive(&step["pause"]));
    let (problem, remedy) = match (has_pause, workloads) {
        (_, Workloads::Known) => return Ok(None),
        (true, _) => (
            "the gate finds no workload to measure, so the run will hold",
            "List the workloads in spec.analysis.successRate.workloads",
        ),
        (false, Workloads::Absent) => (
            "no object serves requests, so releases are not measured",
            "To measure the workloads that use these objects, list them in spec.analysis.successRate.workloads",
        ),
        (false, Workloads::Unknown) => bail!(
            "the gate finds no workload to measure, so a release that returns errors would succeed. List the workloads in \
             spec.analysis.successRate.workloads; to get a file to edit, add --soak 5m. To check only health, add \
             --no-analysis, or set spec.analysis.timerOnly: true in the file"
        ),
    };
    Ok(Some(format!("{problem}. {remedy}. To check only health, set spec.analysis.timerOnly: true.")))
}

/// Fails if a step has `pods` and no workload can have a pod canary. Returns a warning for each workload that cannot.
pub(super) fn check_pod_steps(spec: &Value, manifests: &[Manifest]) -> Result<Vec<String>> {
    if list_steps(spec).all(|step| step["pods"].is_null()) {
        return Ok(Vec::new());
    }
    let workloads: Vec<_> =
        manifests.iter().filter(|one| one.object().serves_requests() && one.hook().is_none()).collect();
    // Each workload searches these, so the other objects must not be among them.
    let is_related =
        |one: &&Manifest| one.0["kind"] == "PersistentVolumeClaim" || find_scaled_stateful_set(&one.0).is_some();
    let related: Vec<_> = manifests.iter().filter(is_related).collect();
    let describe = |workload: &&Manifest| Some(format!("{} {}", workload.object(), find_obstacle(workload, &related)?));
    let obstacles: Vec<String> = workloads.iter().filter_map(describe).collect();
    if obstacles.len() == workloads.len() {
        let cause = obstacles.first().map_or("the payload has no Deployment or StatefulSet", String::as_str);
        bail!("a pod canary is not possible: {cause}. Remove pods from the steps, so that they update whole clusters");
    }
    Ok(obstacles
        .iter()
        .map(|text| format!("{text}, so a release that replaces its pods will hold at the pod canary."))
        .collect())
}

fn find_obstacle(workload: &Manifest, related: &[&Manifest]) -> Option<Obstacle> {
    let object = workload.object();
    if let Err(obstacle) = check_workload(&object, &workload.0) {
        return Some(obstacle);
    }
    let scales_workload = |one: &&Manifest| find_scaled_stateful_set(&one.0).is_some_and(|set| set.is_same(&object));
    if let Some(autoscaler) = related.iter().copied().find(scales_workload) {
        return Some(Obstacle::Autoscaler(autoscaler.object().to_string()));
    }
    let volumes =
        workload.0["spec"]["template"]["spec"]["volumes"].as_array().filter(|_| object.kind == "Deployment")?;
    let mut claims = related.iter().copied().filter(|Manifest(claim)| {
        claim["kind"] == "PersistentVolumeClaim"
            && claim["metadata"]["namespace"] == object.namespace
            && volumes.iter().any(|volume| volume["persistentVolumeClaim"]["claimName"] == claim["metadata"]["name"])
    });
    let is_shared = |mode: &Value| mode == "ReadWriteMany" || mode == "ReadOnlyMany";
    let exclusive = claims.find(|claim| !list_items(&claim.0["spec"]["accessModes"]).any(is_shared))?;
    Some(Obstacle::Volume(exclusive.object().name))
}

/// Returns the stages of the inline strategy. `canary` counts as one.
fn list_stages(spec: &Value) -> impl Iterator<Item = &Value> {
    list_items(&spec["rolloutStrategy"]["stages"]).chain(spec["rolloutStrategy"].get("canary"))
}

fn list_steps(spec: &Value) -> impl Iterator<Item = &Value> {
    list_stages(spec).flat_map(|stage| list_items(&stage["steps"]))
}

fn list_items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    const WEB: &str = "{apiVersion: apps/v1, kind: Deployment}";
    const NODES: &str = "{apiVersion: apps/v1, kind: DaemonSet}";
    const RELEASE: &str = "{apiVersion: helm.toolkit.fluxcd.io/v2, kind: HelmRelease}";

    fn parse(objects: &[&str]) -> Vec<Manifest> {
        objects.iter().map(|text| crds::yaml::from_str(text).unwrap()).collect()
    }

    #[test]
    fn unmeasured_or_held_release_is_reported_unless_the_user_has_chosen() {
        let declared =
            RELEASE.replace('}', ", metadata: {annotations: {rollout.example.com/workloads: Deployment/a/b}}}");
        let gated = "rolloutStrategy: {stages: [{soak: 5m}]}";
        let ungated = "rolloutStrategy: {canary: {steps: [{setWeight: 10, pause: 0}]}}";
        for (spec, objects, expected) in [
            (gated, &[WEB][..], ""),
            (gated, &[&declared], ""),
            ("rolloutStrategy: {canary: {steps: [{pause: 300}]}}", &[WEB], ""),
            (gated, &[WEB, RELEASE], "will hold"),
            (gated, &[], "will hold"),
            (ungated, &[WEB], ""),
            (ungated, &[], "no object serves requests"),
            ("analysis: {timerOnly: true}", &[WEB], ""),
            ("strategyRef: {name: standard}", &[WEB], ""),
        ] {
            let warning =
                check_measurement(&crds::yaml::from_str(spec).unwrap(), Workloads::of(&parse(objects))).unwrap();
            assert_eq!(warning.is_some(), !expected.is_empty(), "{spec} {objects:?}");
            assert!(warning.unwrap_or_default().contains(expected), "{spec} {objects:?}");
        }
        assert!(check_measurement(&crds::yaml::from_str(ungated).unwrap(), Workloads::Unknown).is_err());
    }

    #[test]
    fn rule_89_pod_steps_need_a_workload_that_can_have_a_canary() {
        let spec = crds::yaml::from_str("rolloutStrategy: {stages: [{steps: [{pods: 1}]}]}").unwrap();
        let check = |objects: &[&str]| check_pod_steps(&spec, &parse(objects)).ok().map(|warnings| warnings.len());
        assert_eq!([check(&[WEB]), check(&[WEB, NODES])], [Some(0), Some(1)]);
        let recreated = WEB.replace('}', ", spec: {strategy: {type: Recreate}}}");
        let volumes = "volumes: [{persistentVolumeClaim: {claimName: data}}]";
        let mounting =
            WEB.replace('}', &format!(", metadata: {{namespace: a}}, spec: {{template: {{spec: {{{volumes}}}}}}}}}"));
        let claim =
            "{kind: PersistentVolumeClaim, metadata: {namespace: a, name: data}, spec: {accessModes: [ReadWriteOnce]}}";
        for objects in [&[][..], &[NODES], &[RELEASE], &[&recreated], &[&mounting, claim]] {
            assert_eq!(check(objects), None, "{objects:?}");
        }
        assert_eq!(check(&[&mounting, &claim.replace("Once", "Many")]), Some(0));
        let set = "{apiVersion: apps/v1, kind: StatefulSet, metadata: {namespace: a, name: db}}";
        let autoscaler = "{metadata: {namespace: a}, spec: {scaleTargetRef: {kind: StatefulSet, name: db}}}";
        assert_eq!([check(&[set]), check(&[set, autoscaler])], [Some(0), None]);
    }
}
