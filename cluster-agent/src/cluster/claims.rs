//! Finds the volume claims of a `StatefulSet`.

use crds::ObjectRef;
use kube::api::{DynamicObject, ListParams};
use kube::{Client, ResourceExt as _};
use serde_json::Value;

use super::list::{OnOversized, list_mapped};
use super::{Error, api, limits, resource};

/// The fields of a claim that are compared if its template sets them, as (name, JSON pointer).
const COMPARED_FIELDS: [(&str, &str); 5] = [
    ("size", "/spec/resources/requests/storage"),
    ("storageClassName", "/spec/storageClassName"),
    ("accessModes", "/spec/accessModes"),
    ("volumeMode", "/spec/volumeMode"),
    ("volumeAttributesClassName", "/spec/volumeAttributesClassName"),
];

/// A claim that belongs to one of the `volumeClaimTemplates`.
#[derive(serde::Serialize)]
pub struct Claim {
    /// The reference to the claim.
    pub object: ObjectRef,
    /// The first difference from the template, such as `size "1Gi", but its template has "2Gi"`.
    pub difference: Option<String>,
}

/// Lists the claims of a live `StatefulSet`, which are named `TEMPLATE-SET-ORDINAL`. Other objects have none.
pub async fn list(client: &Client, set: &Value) -> Result<Vec<Claim>, Error> {
    let Some(templates) = set["spec"]["volumeClaimTemplates"].as_array() else { return Ok(Vec::new()) };
    let namespace = set["metadata"]["namespace"].as_str().unwrap_or_default();
    let suffix = format!("-{}", set["metadata"]["name"].as_str().unwrap_or_default());
    let resource = claim_resource();
    let summarize = |claim: DynamicObject| {
        let name = claim.name_any();
        let (prefix, _) = name.rsplit_once('-').filter(|(_, ordinal)| ordinal.parse::<u32>().is_ok())?;
        let template_name = prefix.strip_suffix(&suffix)?;
        let template = templates.iter().find(|template| template["metadata"]["name"] == template_name)?;
        let object =
            ObjectRef { api_version: "v1".into(), kind: resource.kind.clone(), namespace: namespace.into(), name };
        Some(Claim { object, difference: describe_difference(&claim.data, template) })
    };
    let api = api(client, &resource, namespace);
    let claims = list_mapped("list volume claims", &api, ListParams::default(), OnOversized::Fail, summarize);
    limits::hold_responses(claims).await
}

/// Returns true if the object is a claim, and a list does not show it.
pub async fn is_deleted(client: &Client, object: &ObjectRef) -> bool {
    if object.kind != "PersistentVolumeClaim" || super::objects::validate_reference(object).is_err() {
        return false;
    }
    let api: kube::Api<DynamicObject> = api(client, &claim_resource(), &object.namespace);
    let parameters = ListParams::default().fields(&format!("metadata.name={}", object.name));
    let found = list_mapped("list volume claims", &api, parameters, OnOversized::Fail, |_| Some(())).await;
    found.is_ok_and(|found| found.is_empty())
}

/// Returns true if a claim exists, and only one pod or node can mount it.
pub async fn is_exclusive(client: &Client, namespace: &str, name: &str) -> Result<bool, Error> {
    let api: kube::Api<DynamicObject> = api(client, &claim_resource(), namespace);
    let parameters = ListParams::default().fields(&format!("metadata.name={name}"));
    let is_shared = |claim: DynamicObject| {
        let modes = claim.data["spec"]["accessModes"].as_array()?;
        Some(modes.iter().any(|mode| mode == "ReadWriteMany" || mode == "ReadOnlyMany"))
    };
    match list_mapped("list volume claims", &api, parameters, OnOversized::Fail, is_shared).await {
        // Every observation asks, so a missing permission must not stop the rollouts without a canary.
        Err(error) if !error.is_overload() => Ok(true),
        found => Ok(found?.contains(&false)),
    }
}

/// Returns the API resource of volume claims.
pub fn claim_resource() -> kube::api::ApiResource {
    resource("", "v1", "PersistentVolumeClaim", "persistentvolumeclaims")
}

fn describe_difference(claim: &Value, template: &Value) -> Option<String> {
    COMPARED_FIELDS.iter().find_map(|(name, pointer)| {
        let expected = template.pointer(pointer)?;
        let actual = claim.pointer(pointer).unwrap_or(&Value::Null);
        (actual != expected).then(|| format!("{name} {actual}, but its template has {expected}"))
    })
}
