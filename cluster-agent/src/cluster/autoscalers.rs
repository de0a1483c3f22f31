//! Finds the autoscaler of a `StatefulSet`.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use crds::ObjectRef;
use crds::pod_canary::find_scaled_stateful_set;
use kube::api::{DynamicObject, ListParams};
use kube::{Client, ResourceExt as _};
use serde_json::json;

use super::list::{OnOversized, list_mapped};
use super::{Error, api, resource, watch_scopes};

/// The autoscalers that one check of a payload has listed, by namespace.
#[derive(Debug, Default)]
pub(crate) struct AutoscalerCache(BTreeMap<String, Vec<(ObjectRef, String)>>);

impl AutoscalerCache {
    /// Returns a `HorizontalPodAutoscaler` that targets `set`, as its kind, namespace and name. KEDA creates one too.
    pub(crate) async fn find(&mut self, client: &Client, set: &ObjectRef) -> Result<Option<String>, Error> {
        let autoscalers = match self.0.entry(set.namespace.clone()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(list_autoscalers(client, &set.namespace).await?),
        };
        Ok(autoscalers.iter().find(|(scaled, _)| scaled.is_same(set)).map(|(_, autoscaler)| autoscaler.clone()))
    }
}

/// Lists the scaled `StatefulSet`s of a namespace, each with its autoscaler.
async fn list_autoscalers(client: &Client, namespace: &str) -> Result<Vec<(ObjectRef, String)>, Error> {
    watch_scopes::mark_unwatched();
    let resource = resource("autoscaling", "v2", "HorizontalPodAutoscaler", "horizontalpodautoscalers");
    let api: kube::Api<DynamicObject> = api(client, &resource, namespace);
    let describe = |autoscaler: DynamicObject| {
        let set = find_scaled_stateful_set(&json!(autoscaler))?;
        Some((set, format!("{} {namespace}/{}", resource.kind, autoscaler.name_any())))
    };
    list_mapped("list autoscalers", &api, ListParams::default(), OnOversized::Fail, describe).await
}
