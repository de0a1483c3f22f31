//! Lists the `ReplicaSet`s of a Deployment.

use field_ownership::pod_canary::{ANNOTATION, BorrowedFields};
use k8s_openapi::api::apps::v1::ReplicaSet;
use kube::api::ListParams;
use kube::core::Selector;
use kube::{Api, Client, ResourceExt as _};

use super::list::{OnOversized, list_mapped};
use super::workload::Workload;
use super::{Error, pods};

/// The label with which a `ReplicaSet` of a Deployment selects its pods.
pub const TEMPLATE_HASH_LABEL: &str = "pod-template-hash";

/// What a pod canary needs of a `ReplicaSet`.
#[derive(serde::Serialize)]
pub struct ReplicaSetSummary {
    revision: i64,
    /// The value of [`TEMPLATE_HASH_LABEL`].
    pub hash: String,
    /// The number of desired pods.
    pub replicas: i32,
    /// The number of ready pods.
    pub ready: i32,
    /// The annotation that the Deployment controller copied while this was its newest `ReplicaSet`.
    pub borrowed: Option<BorrowedFields>,
}

/// Lists the `ReplicaSet`s of a Deployment, oldest revision first.
pub async fn list(client: &Client, namespace: &str, deployment: &Workload) -> Result<Vec<ReplicaSetSummary>, Error> {
    let Ok(selector) = Selector::try_from(deployment.selector.clone()) else { return Ok(Vec::new()) };
    let summarize = |set: ReplicaSet| {
        if !pods::is_owned(&set, &deployment.uid) {
            return None;
        }
        Some(ReplicaSetSummary {
            revision: set.annotations().get("deployment.kubernetes.io/revision")?.parse().ok()?,
            hash: set.labels().get(TEMPLATE_HASH_LABEL)?.clone(),
            replicas: set.spec.replicas.unwrap_or(0),
            ready: set.status.as_ref().and_then(|status| status.ready_replicas).unwrap_or(0),
            borrowed: set.annotations().get(ANNOTATION).and_then(|text| BorrowedFields::parse(text)),
        })
    };
    let api: Api<ReplicaSet> = Api::namespaced(client.clone(), namespace);
    let parameters = ListParams::default().labels_from(&selector);
    let mut sets = list_mapped("list ReplicaSets", &api, parameters, OnOversized::Fail, summarize).await?;
    sets.sort_by_key(|set| set.revision);
    Ok(sets)
}
