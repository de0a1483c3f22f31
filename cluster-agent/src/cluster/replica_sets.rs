//! Reads the `ReplicaSet`s of a Deployment, and the earlier templates of a workload.

use crds::WorkloadKind;
use field_ownership::pod_canary::history::{History, ReplicaSet, extract_template};
use kube::api::{DynamicObject, ListParams};
use kube::core::Selector;
use kube::{Api, Client};
use serde_json::{Value, json};

use super::list::{OnOversized, list_mapped};
use super::workload::Workload;
use super::{Error, resource};

/// Lists the `ReplicaSet`s of a workload.
pub async fn list(client: &Client, namespace: &str, workload: &Workload) -> Result<History, Error> {
    let (WorkloadKind::Deployment, Ok(selector)) = (workload.kind, Selector::try_from(workload.selector.clone()))
    else {
        return Ok(History::default());
    };
    let api = revision_api(client, namespace, workload.kind);
    let parameters = ListParams::default().labels_from(&selector);
    let summarize = |set: DynamicObject| ReplicaSet::parse(&json!(set), &workload.uid);
    Ok(History::new(list_mapped("list ReplicaSets", &api, parameters, OnOversized::Fail, summarize).await?))
}

/// Returns the pod template in the `ReplicaSet` or `ControllerRevision` with this name, if the workload owns it.
pub async fn read_template(
    client: &Client,
    namespace: &str,
    workload: &Workload,
    name: &str,
) -> Result<Option<Value>, Error> {
    // The agent may list these kinds, but not get them.
    let parameters = ListParams::default().fields(&format!("metadata.name={name}"));
    let api = revision_api(client, namespace, workload.kind);
    let extract = |revision: DynamicObject| extract_template(&json!(revision), &workload.uid);
    Ok(list_mapped("read an earlier template", &api, parameters, OnOversized::Fail, extract).await?.pop())
}

fn revision_api(client: &Client, namespace: &str, kind: WorkloadKind) -> Api<DynamicObject> {
    let resource = match kind {
        WorkloadKind::Deployment => resource("apps", "v1", "ReplicaSet", "replicasets"),
        _ => resource("apps", "v1", "ControllerRevision", "controllerrevisions"),
    };
    Api::namespaced_with(client.clone(), namespace, &resource)
}
