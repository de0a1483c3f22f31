//! Checks the payload of a planned rollout. Reads only what the policy would let that rollout read.

use std::collections::BTreeMap;

use crds::permissions::RequiredPermissions;
use crds::pod_canary::{is_stateful_set, is_supported_kind};
use crds::{
    AssignedFields, CanaryPods, Manifest, ObjectRef, PayloadFinding, PayloadQuery, QueryResult, Verdict, WorkloadKind,
};
use field_ownership::handover::helm_release;
use field_ownership::pod_canary::without_canary;
use kube::api::DynamicObject;
use kube::{Api, Client};
use prometheus_query::with_causes;
use serde_json::{Value, json};

use crate::apply::argo_rollouts;
use crate::apply::desired::fields::desired_patch;
use crate::apply::errors::Error;
use crate::apply::gitops_settings::{Change, check_automation};
use crate::apply::images::field_manager_name;
use crate::apply::manifests::permissions::PermissionCheck;
use crate::apply::ownership::gitops::list_pointers;
use crate::apply::pod_canary::support::{find_live_autoscaler, find_obstacle};
use crate::apply::policy::Policy;
use crate::cluster;
use crate::cluster::autoscalers::AutoscalerCache;
use crate::cluster::discovery::DiscoveryCache;
use crate::cluster::gitops::{FieldsToSet, GitOpsOwner};
use crate::cluster::objects;
use crate::cluster::permissions::PermissionCache;
use crate::cluster::workload::Workload;
use crate::health::readiness::string_at;

pub(super) async fn check_payload(client: &Client, policy: &Policy, query: &PayloadQuery) -> QueryResult {
    // A plan has its own caches, so that it cannot evict the entries of runs.
    let kinds = DiscoveryCache::default();
    let permissions = PermissionCache::default();
    let check = PermissionCheck { client, policy, kinds: &kinds, permissions: &permissions };
    let result = match query {
        PayloadQuery::Images { object, .. } | PayloadQuery::Fields { object, .. } => {
            read_object(&check, object, query).await
        }
        PayloadQuery::Manifests(outlines) => check_manifests(&check, outlines).await,
    };
    let finding = match result {
        Ok(finding) => finding,
        Err(Error::NotAllowed(message)) => PayloadFinding::Denied(message),
        Err(error) => return QueryResult::Unavailable(with_causes(&error)),
    };
    QueryResult::Finished(Verdict::Pass, json!(finding).to_string())
}

async fn check_manifests(check: &PermissionCheck<'_>, outlines: &[String]) -> Result<PayloadFinding, Error> {
    let mut required = RequiredPermissions::default();
    let mut workloads = Vec::new();
    let mut doubt = None;
    for json in outlines {
        let manifest: Manifest = serde_json::from_str(json).map_err(|error| Error::Bundle(error.to_string()))?;
        let object = manifest.object();
        check.policy.check_object(&object)?;
        required.add(&manifest);
        if object.is_application()
            && let Err(obstacle) = check_automation(&manifest.0)
        {
            doubt = Some(format!("if its spec changes, {object} {obstacle}"));
        }
        if (is_stateful_set(&object) || object.is_argo_rollout()) && workloads.len() < CanaryPods::MAX_WORKLOADS {
            objects::validate_reference(&object).map_err(Error::NotAllowed)?;
            workloads.push((object, manifest.0));
        }
    }
    // The comparison skips a kind whose discovery fails, which must not count as allowed.
    for (object, _) in required.kinds() {
        check.kinds.find(check.client, object).await?;
    }
    match check.compare(&required).await? {
        PayloadFinding::Allowed => check_workloads(check, workloads, doubt).await,
        finding => Ok(finding),
    }
}

/// Checks the outlines of `StatefulSet`s and Argo Rollouts. An outline does not show whether the pod template changes.
async fn check_workloads(
    check: &PermissionCheck<'_>,
    workloads: Vec<(ObjectRef, Value)>,
    mut doubt: Option<String>,
) -> Result<PayloadFinding, Error> {
    let PermissionCheck { client, kinds, .. } = *check;
    let mut obstacles = Vec::new();
    let mut autoscalers = AutoscalerCache::default();
    for (object, outline) in workloads {
        if let Some(obstacle) = find_live_autoscaler(client, &mut autoscalers, &object).await? {
            obstacles.push((object.clone(), format!("{object} {obstacle}")));
        }
        if !object.is_argo_rollout() {
            continue;
        }
        if let Err(problem) = argo_rollouts::check_spec(&outline) {
            return Ok(PayloadFinding::Denied(format!("{object} {problem}")));
        }
        if let Some(kind) = kinds.find(client, &object).await?
            && let Some(live) = objects::read(client, &object, &kind).await?
            && let Err(problem) = argo_rollouts::check_return(client, &live, &outline, None).await?
        {
            doubt = Some(format!("if its pod template changes, {object} {problem}"));
        }
    }
    Ok(match doubt {
        _ if !obstacles.is_empty() => PayloadFinding::NoPodCanary(obstacles),
        Some(doubt) => PayloadFinding::MaybeDenied(doubt),
        None => PayloadFinding::Allowed,
    })
}

/// Predicts the preflight of a change to the images or fields of an Argo Rollout.
async fn check_argo_rollout(
    client: &Client,
    object: &ObjectRef,
    live: &Value,
    query: &PayloadQuery,
) -> Result<Option<PayloadFinding>, Error> {
    let PayloadQuery::Images { images, .. } = query else {
        let problem = argo_rollouts::check_spec(live).err();
        return Ok(problem
            .map(|problem| PayloadFinding::MaybeDenied(format!("if its pod template changes, {object} {problem}"))));
    };
    let mut template = live["spec"]["template"].clone();
    for list in ["/spec/containers", "/spec/initContainers"] {
        for container in template.pointer_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            if let Some(image) = images.get(string_at(container, "/name")) {
                container["image"] = image.as_str().into();
            }
        }
    }
    if template == live["spec"]["template"] {
        return Ok(None);
    }
    let result = argo_rollouts::check_return(client, live, live, Some(&template)).await?;
    Ok(result.err().map(|problem| PayloadFinding::Denied(format!("{object} {problem}"))))
}

async fn read_object(
    check: &PermissionCheck<'_>,
    object: &ObjectRef,
    query: &PayloadQuery,
) -> Result<PayloadFinding, Error> {
    let PermissionCheck { client, policy, kinds, .. } = *check;
    let sets_images = matches!(query, PayloadQuery::Images { .. });
    let is_plain = sets_images && object.group() == "apps" && WorkloadKind::from_name(&object.kind).is_some();
    if is_plain {
        policy.check_images_of(object)?;
    } else if sets_images && object.is_cron_job() {
        let as_fields = policy.check_object(object).and_then(|()| policy.check_resource(object, "cronjobs"));
        as_fields.or_else(|_| policy.check_images_of(object))?;
    } else {
        policy.check_object(object)?;
    }
    let Some(kind) = kinds.find(client, object).await? else { return Ok(PayloadFinding::Missing) };
    kind.check_scope(object).map_err(Error::NotAllowed)?;
    let is_allowed = is_plain || (sets_images && object.is_cron_job());
    if !is_allowed {
        policy.check_resource(object, &kind.resource.plural)?;
    }
    let api: Api<DynamicObject> = cluster::api(client, &kind.resource, &object.namespace);
    let Some(live) = cluster::call("read the workload", api.get_opt(&object.name)).await? else {
        return Ok(PayloadFinding::Missing);
    };
    if object.is_argo_rollout()
        && let Some(finding) = check_argo_rollout(client, object, &json!(live), query).await?
    {
        return Ok(finding);
    }
    let pod = object.pod_spec_path().split('.').fold(&live.data, |value, key| &value[key]);
    let lists: &[&str] = if is_plain { &["containers", "initContainers"] } else { &["containers"] };
    let containers = lists.iter().filter_map(|list| pod[*list].as_array()).flatten();
    let containers = containers.filter_map(|container| container["name"].as_str()).map(str::to_owned).collect();
    let release = match GitOpsOwner::from_metadata(&live.metadata) {
        Some(_) => None,
        None => helm_release(&json!(live)).map(|(namespace, name)| format!("{namespace}/{name}")),
    };
    let (conflict, obstacle) = match query {
        PayloadQuery::Images { rollout, images, .. } if is_plain => {
            predict_holds(client, object, json!(live), rollout, images).await?
        }
        _ => (predict_patch(client, &live, query).await?, None),
    };
    Ok(PayloadFinding::Found { containers, release, conflict, obstacle })
}

/// Returns the conflict with Argo CD or Flux that a field patch would report.
///
/// # Errors
///
/// Returns [`Error::NotAllowed`] if a run would reject the patch.
async fn predict_patch(client: &Client, live: &DynamicObject, query: &PayloadQuery) -> Result<Option<String>, Error> {
    let PayloadQuery::Fields { object, rollout, set, has_health_check, deadline_seconds } = query else {
        return Ok(None);
    };
    let fields = &AssignedFields { object: object.clone(), set: set.clone() };
    let owner = GitOpsOwner::from_metadata(&live.metadata);
    let live = &json!(live);
    let target = desired_patch(fields).map_err(Error::NotAllowed)?;
    let next = &target.next_content(live);
    let change = Change { object, requested: &target.manifest.unpack(), next, deadline_seconds: *deadline_seconds };
    if !has_health_check && let Err(obstacle) = change.check_patch(client).await? {
        return Err(Error::NotAllowed(format!("{object} {obstacle}")));
    }
    let Some(owner) = owner.filter(|_| next != live) else { return Ok(None) };
    let paths = &list_pointers(&target, live);
    let manager = &field_manager_name(rollout);
    let fields = FieldsToSet { object: (object.group(), &object.kind, &object.name), paths, manager };
    Ok(owner.predict_conflict(client, fields).await)
}

/// Returns the conflict with Argo CD or Flux, and the obstacle to a pod canary that an update of `live` to `images` would report.
async fn predict_holds(
    client: &Client,
    object: &ObjectRef,
    live: Value,
    rollout: &str,
    images: &BTreeMap<String, String>,
) -> Result<(Option<String>, Option<String>), Error> {
    let Some(workload) = Workload::from_json(&live).filter(|workload| !workload.runs_images(images)) else {
        return Ok((None, None));
    };
    let paths = &workload.paths_of(images);
    let manager = &field_manager_name(rollout);
    let fields = FieldsToSet { object: ("apps", &object.kind, &object.name), paths, manager };
    let conflict = match &workload.gitops_owner {
        Some(owner) => owner.predict_conflict(client, fields).await,
        None => None,
    };
    // The hub itself knows that other kinds have no pod canary.
    if workload.desired == 0 || !is_supported_kind(object) {
        return Ok((conflict, None));
    }
    let mut autoscalers = AutoscalerCache::default();
    let obstacle = find_obstacle(client, &mut autoscalers, object, &without_canary(live), Some(fields)).await?;
    Ok((conflict, obstacle.map(|obstacle| format!("{object} {obstacle}"))))
}
