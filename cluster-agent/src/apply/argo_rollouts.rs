//! Checks that a `Rollout` of Argo Rollouts would skip its own steps in a rollback (rule 13).
//!
//! Argo Rollouts treats the return from a completed update as another update, with all steps and manual pauses. It skips
//! them only if the earlier `ReplicaSet` still exists, and is within `spec.rollbackWindow`.

use crds::ObjectRef;
use k8s_openapi::api::apps::v1::ReplicaSet;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use serde_json::Value;

use super::SyncContext;
use super::errors::Error;
use crate::cluster::list::{OnOversized, list_mapped};
use crate::health::footprint::ARGO_ROLLOUT_SELECTOR;
use crate::health::readiness::{items_at, string_at};

/// Argo Rollouts' default for `spec.revisionHistoryLimit`. A window of this size covers every `ReplicaSet` that is kept.
const DEFAULT_HISTORY_LIMIT: u64 = 10;

/// Why the rollback of an Argo Rollout would be slow. The text follows the name of the object.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SlowRollback {
    #[error(
        "has no rollbackWindow, so a rollback would repeat its steps and pauses; set spec.rollbackWindow.revisions to {DEFAULT_HISTORY_LIMIT}"
    )]
    NoWindow,
    #[error("has revisionHistoryLimit 0, so a rollback would repeat its steps and pauses; remove that field")]
    NoHistory,
    #[error(
        "has no rollbackWindow in the state that a rollback would restore, so it would repeat its steps and pauses; first release spec.rollbackWindow.revisions: {DEFAULT_HISTORY_LIMIT} without changing the pod template"
    )]
    WindowAddedWithTemplate,
    /// Updates that were aborted or rolled back have left their `ReplicaSet`s in the window.
    #[error(
        "has ReplicaSets of failed updates that fill its rollbackWindow, so a rollback would repeat its steps and pauses; first raise spec.rollbackWindow.revisions and spec.revisionHistoryLimit to at least {0}"
    )]
    WindowFull(u64),
}

/// Checks the spec of a `Rollout` by itself.
pub(crate) fn check_spec(rollout: &Value) -> Result<(), SlowRollback> {
    if !has_steps(rollout) {
        Ok(())
    } else if window(rollout) == 0 {
        Err(SlowRollback::NoWindow)
    } else if history_limit(rollout) == 0 {
        Err(SlowRollback::NoHistory)
    } else {
        Ok(())
    }
}

/// Checks the return to `live` after an update of its pods to `next`. `template` is the pod template of the update.
/// If that is unknown, the `ReplicaSet`s of failed updates are not counted.
pub(crate) async fn check_return(
    client: &Client,
    live: &Value,
    next: &Value,
    template: Option<&Value>,
) -> Result<Result<(), SlowRollback>, Error> {
    if let Err(problem) = check_spec(next) {
        return Ok(Err(problem));
    }
    if !has_steps(live) {
        return Ok(Ok(()));
    }
    if window(live) == 0 {
        return Ok(Err(SlowRollback::WindowAddedWithTemplate));
    }
    let Some(template) = template else { return Ok(Ok(())) };
    let needed = count_newer_replica_sets(client, live, template).await? + 1;
    let has_room = needed <= window(live).min(history_limit(next));
    Ok(if has_room { Ok(()) } else { Err(SlowRollback::WindowFull(needed)) })
}

/// Returns true if the strategy of a `Rollout` can pause or abort an update.
fn has_steps(rollout: &Value) -> bool {
    let canary = &rollout["spec"]["strategy"]["canary"];
    let blue_green = &rollout["spec"]["strategy"]["blueGreen"];
    let analyses = [&canary["analysis"], &blue_green["prePromotionAnalysis"], &blue_green["postPromotionAnalysis"]];
    items_at(canary, "/steps").next().is_some()
        || blue_green["autoPromotionEnabled"] == false
        || blue_green["autoPromotionSeconds"].as_u64().is_some_and(|seconds| seconds > 0)
        || analyses.iter().any(|analysis| analysis.is_object())
}

fn window(rollout: &Value) -> u64 {
    rollout["spec"]["rollbackWindow"]["revisions"].as_u64().unwrap_or(0)
}

fn history_limit(rollout: &Value) -> u64 {
    rollout["spec"]["revisionHistoryLimit"].as_u64().unwrap_or(DEFAULT_HISTORY_LIMIT)
}

/// Counts the `ReplicaSet`s between the stable one and that of the update, by creation time, as Argo Rollouts does.
async fn count_newer_replica_sets(client: &Client, live: &Value, template: &Value) -> Result<u64, Error> {
    let template = without_defaults(template);
    let api: Api<ReplicaSet> = Api::namespaced(client.clone(), string_at(live, "/metadata/namespace"));
    let summarize = |set: ReplicaSet| {
        set.owner_references().iter().find(|owner| live["metadata"]["uid"] == owner.uid)?;
        let is_stable = live["status"]["stableRS"] == *set.labels().get(ARGO_ROLLOUT_SELECTOR)?;
        let own = serde_json::to_value(set.spec.template.as_ref()?).ok()?;
        Some((set.creation_timestamp()?, is_stable, without_defaults(&own) == template))
    };
    let parameters = ListParams::default().labels(ARGO_ROLLOUT_SELECTOR);
    let mut sets = list_mapped("list ReplicaSets", &api, parameters, OnOversized::Skip, summarize).await?;
    sets.sort();
    let newer = sets.iter().skip_while(|(_, is_stable, _)| !is_stable).skip(1);
    // A retry reuses the `ReplicaSet` of its first attempt. Any other pod template gets a new one.
    Ok(newer.take_while(|(_, _, is_reused)| !is_reused).count() as u64)
}

/// Removes from a pod template what a `ReplicaSet` has and a `Rollout` can omit.
///
/// A default that is not listed makes a retry look like another update. That only demands a larger window.
fn without_defaults(value: &Value) -> Value {
    match value {
        Value::Object(fields) => {
            let fields = fields.iter().map(|(name, field)| (name.clone(), without_defaults(field)));
            Value::Object(fields.filter(|(name, field)| !is_default(name, field)).collect())
        }
        Value::Array(items) => Value::Array(items.iter().map(without_defaults).collect()),
        _ => value.clone(),
    }
}

fn is_default(name: &str, value: &Value) -> bool {
    match name {
        // The API server copies `serviceAccountName` to `serviceAccount`.
        ARGO_ROLLOUT_SELECTOR | "serviceAccount" => true,
        "apiVersion" => value == "v1",
        "defaultMode" => value == 0o644,
        "dnsPolicy" => value == "ClusterFirst",
        "failureThreshold" => value == 3,
        "imagePullPolicy" => value == "IfNotPresent",
        "periodSeconds" => value == 10,
        "protocol" => value == "TCP",
        "restartPolicy" => value == "Always",
        "schedulerName" => value == "default-scheduler",
        "scheme" => value == "HTTP",
        "successThreshold" | "timeoutSeconds" => value == 1,
        "terminationGracePeriodSeconds" => value == 30,
        "terminationMessagePath" => value == "/dev/termination-log",
        "terminationMessagePolicy" => value == "File",
        _ => value.is_null() || value.as_object().is_some_and(serde_json::Map::is_empty),
    }
}

/// Returns a rejection for each `Rollout` whose rollback would be slow. `predict` returns an object after the update, if
/// that changes it.
pub(super) async fn preflight(
    client: &Client,
    ctx: &SyncContext<'_>,
    predict: &impl Fn(&ObjectRef) -> Option<Value>,
) -> Result<Vec<String>, Error> {
    let mut rejected = Vec::new();
    for target in ctx.desired.objects.iter().filter(|target| target.object.is_argo_rollout()) {
        // A manifest is also what the rollback of the next release restores.
        let mut result = if target.is_field_patch { Ok(()) } else { check_spec(&target.manifest.unpack()) };
        if let (Ok(()), Some(live)) = (&result, ctx.live_objects.value(&target.object)) {
            let next = target.patch(&live).or_else(|| predict(&target.object));
            let next = next.as_ref().unwrap_or(&live);
            if let Some(template) = find_new_template(ctx, &live, next, predict) {
                result = check_return(client, &live, next, Some(&template)).await?;
            }
        }
        rejected.extend(result.err().map(|problem| format!("{} {problem}", target.object)));
    }
    Ok(rejected)
}

/// Returns the next pod template of a `Rollout`, or of the workload which it references, if that template changes.
fn find_new_template(
    ctx: &SyncContext<'_>,
    live: &Value,
    next: &Value,
    predict: &impl Fn(&ObjectRef) -> Option<Value>,
) -> Option<Value> {
    let if_changed = |old: &Value, next: &Value| {
        let template = &next["spec"]["template"];
        (old["spec"]["template"] != *template).then(|| template.clone())
    };
    let reference = &live["spec"]["workloadRef"];
    let mut referenced = ctx.desired.objects.iter().map(|target| &target.object).filter(|object| {
        reference["kind"] == object.kind
            && reference["name"] == object.name
            && live["metadata"]["namespace"] == object.namespace
    });
    if_changed(live, next)
        .or_else(|| referenced.find_map(|object| if_changed(&ctx.live_objects.value(object)?, &predict(object)?)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::fake_api_server::fake_api_server;

    const STEPS: &str = "strategy: {canary: {steps: [{pause: {}}]}}";

    fn rollout(spec: &str) -> Value {
        let spec: Value = crds::yaml::from_str(&format!("{{{spec}}}")).unwrap();
        json!({"metadata": {"namespace": "shop", "uid": "web"}, "spec": spec, "status": {"stableRS": "v1"}})
    }

    fn with_window(revisions: u32) -> Value {
        rollout(&format!("{STEPS}, rollbackWindow: {{revisions: {revisions}}}"))
    }

    fn pod_template(image: &str) -> Value {
        json!({"spec": {"containers": [{"name": "app", "image": image, "args": ["--fast"]}]}})
    }

    #[test]
    fn rule_13_argo_rollout_that_can_pause_needs_a_rollback_window() {
        for spec in [
            STEPS,
            "strategy: {canary: {analysis: {}}}, rollbackWindow: {revisions: 0}",
            "strategy: {blueGreen: {autoPromotionEnabled: false}}",
            "strategy: {blueGreen: {autoPromotionSeconds: 600}}",
            "strategy: {blueGreen: {prePromotionAnalysis: {}}}",
            "strategy: {blueGreen: {postPromotionAnalysis: {}}}",
        ] {
            assert_eq!(check_spec(&rollout(spec)), Err(SlowRollback::NoWindow), "{spec}");
        }
        for spec in ["strategy: {canary: {steps: []}}", "strategy: {blueGreen: {activeService: web}}"] {
            assert_eq!(check_spec(&rollout(spec)), Ok(()), "{spec}");
        }
        let mut allowed = with_window(1);
        assert_eq!(check_spec(&allowed), Ok(()));
        allowed["spec"]["revisionHistoryLimit"] = 0.into();
        assert_eq!(check_spec(&allowed), Err(SlowRollback::NoHistory));
    }

    #[tokio::test]
    async fn rule_13_restored_argo_rollout_must_have_room_in_its_window() {
        // v1 is stable, and v2 has failed.
        let sets = [("web", "v0"), ("web", "v1"), ("web", "v2"), ("other", "v3")];
        let client = fake_api_server(move |request| {
            let replica_set = |index: usize| {
                let (owner, tag) = sets[index];
                let owner =
                    json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Rollout", "name": owner, "uid": owner});
                let metadata = json!({"creationTimestamp": format!("2026-01-01T00:00:0{index}Z"),
                                      "labels": {ARGO_ROLLOUT_SELECTOR: tag}, "ownerReferences": [owner]});
                let mut template = pod_template(tag);
                template["metadata"] = json!({"labels": {ARGO_ROLLOUT_SELECTOR: tag}});
                template["spec"]["dnsPolicy"] = "ClusterFirst".into();
                template["spec"]["containers"][0]["resources"] = json!({});
                json!({"metadata": metadata, "spec": {"selector": {}, "template": template}}).to_string()
            };
            (200, request.page(sets.len(), replica_set))
        });
        let mut short_history = with_window(5);
        short_history["spec"]["revisionHistoryLimit"] = 1.into();
        for (live, next, image, expected) in [
            (rollout(STEPS), with_window(5), "v4", Err(SlowRollback::WindowAddedWithTemplate)),
            (rollout("strategy: {canary: {}}"), with_window(5), "v4", Ok(())),
            (with_window(1), with_window(5), "v4", Err(SlowRollback::WindowFull(2))),
            (with_window(5), short_history, "v4", Err(SlowRollback::WindowFull(2))),
            (with_window(1), with_window(1), "v2", Ok(())),
            (with_window(2), with_window(2), "v4", Ok(())),
        ] {
            let result = check_return(&client, &live, &next, Some(&pod_template(image))).await.unwrap();
            assert_eq!(result, expected, "{live} to {image}");
        }
        // The image of v2 with other arguments, or without any, gets another ReplicaSet.
        let live = with_window(1);
        for args in [json!(["--safe"]), Value::Null] {
            let mut template = pod_template("v2");
            template["spec"]["containers"][0]["args"] = args;
            let result = check_return(&client, &live, &live, Some(&template)).await.unwrap();
            assert_eq!(result, Err(SlowRollback::WindowFull(2)), "{template}");
        }
    }
}
