//! Reads an inventory from the hub. An error affects only the object, or the namespace, in which it occurs.

use futures::future::join_all;
use k8s_openapi::api::core::v1::{ObjectReference, Secret};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ListMeta, Time};
use kube::api::{DynamicObject, ListParams};
use kube::core::{ApiResource, Request};
use kube::{Api, Client, ResourceExt as _};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::events::bound_message;
use super::{
    ConnectionMethod, CredentialsRef, Entry, Inventory, ListedCluster, Listing, MAX_PARSED_BYTES, ORIGIN_ANNOTATION,
    Unreadable,
};
use crate::cluster::kubeconfig::MemberAccess;
use crate::cluster::{Error, api, call};
use crate::common::logging::with_causes;

/// The number of objects per list request, whose credentials are then read concurrently. An object can have 1.5 MiB.
pub(super) const PAGE_SIZE: u32 = 20;
/// The maximum number of labels of a cluster, because every controller caches them. Real clusters have a few dozen.
const MAX_LABELS: usize = 128;

/// A page of a list. The items stay unparsed, so that an oversized or too deeply nested one does not fail the page.
#[derive(Deserialize)]
struct Page {
    metadata: ListMeta,
    items: Vec<Box<RawValue>>,
}

/// The fields that identify an object. The API server validates them for every kind.
#[derive(Deserialize)]
struct Head {
    metadata: HeadMetadata,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct HeadMetadata {
    name: String,
    namespace: Option<String>,
    uid: Option<String>,
    creation_timestamp: Option<Time>,
}

/// Reads the objects of one inventory and their credentials.
pub(super) struct InventoryReader {
    pub(super) inventory: Box<dyn Inventory>,
    pub(super) hub_kube_client: Client,
    /// The namespaces to search. An empty name means all namespaces.
    pub(super) namespaces: Vec<String>,
}

impl InventoryReader {
    /// Returns the newest version of the kind that the hub serves and its objects, or `None` if the hub serves none.
    pub(super) async fn read(&self) -> Option<(ApiResource, Listing)> {
        for resource in self.inventory.resources() {
            let mut listing = Listing::default();
            let mut is_not_found = false;
            for namespace in &self.namespaces {
                if let Err(error) = self.read_namespace(&resource, namespace, &mut listing).await {
                    is_not_found |= error.is_not_found();
                    let part = unreadable(&resource, namespace, &error);
                    listing.unreadable.insert(origin_prefix(&resource, namespace), part);
                }
            }
            // A forbidden namespace returns 403 even if the version is not served.
            if !is_not_found || listing.unreadable.len() < self.namespaces.len() {
                return Some((resource, listing));
            }
        }
        None
    }

    async fn read_namespace(
        &self,
        resource: &ApiResource,
        namespace: &str,
        listing: &mut Listing,
    ) -> Result<(), Error> {
        let api: Api<DynamicObject> = api(&self.hub_kube_client, resource, namespace);
        let label_selector = self.inventory.selector().map(str::to_owned);
        let mut parameters = ListParams { label_selector, limit: Some(PAGE_SIZE), ..ListParams::default() };
        loop {
            let page = match self.read_page(&api, &parameters).await {
                // Large objects may have made the page too slow or too big.
                Err(error) if error.rejection().is_none() => self.read_page(&api, &parameters.clone().limit(1)).await?,
                page => page?,
            };
            let entries = join_all(page.items.iter().map(|item| self.read_entry(resource, item))).await;
            for entry in entries {
                let (origin, entry) = entry?;
                listing.entries.insert(origin, entry);
            }
            parameters.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
            if parameters.continue_token.is_none() {
                return Ok(());
            }
        }
    }

    async fn read_page(&self, api: &Api<DynamicObject>, parameters: &ListParams) -> Result<Page, Error> {
        call("list inventory objects", async {
            let request = Request::new(api.resource_url()).list(parameters).map_err(kube::Error::BuildRequest)?;
            self.hub_kube_client.request(request).await
        })
        .await
    }

    /// Returns the origin and the entry of an object. Fails only if the API server sent an object without a name.
    async fn read_entry(&self, resource: &ApiResource, item: &RawValue) -> Result<(String, Entry), Error> {
        let Head { metadata } = serde_json::from_str(item.get()).map_err(|error| Error::Transport {
            operation: "identify an inventory object",
            source: Box::new(kube::Error::SerdeError(error)),
        })?;
        let origin = origin_prefix(resource, metadata.namespace.as_deref().unwrap_or_default()) + &metadata.name;
        let source = ObjectReference {
            api_version: Some(resource.api_version.clone()),
            kind: Some(resource.kind.clone()),
            name: Some(metadata.name),
            namespace: metadata.namespace,
            uid: metadata.uid,
            ..ObjectReference::default()
        };
        let cluster = self.read_cluster(&origin, item).await.map_err(|reason| bound_message(&reason));
        Ok((origin, Entry { source: Some(source), created: metadata.creation_timestamp, cluster }))
    }

    /// Returns the cluster that an object defines, or the reason why the object is unusable.
    async fn read_cluster(&self, origin: &str, item: &RawValue) -> Result<ListedCluster, String> {
        if crds::parsed_size(item.get().as_bytes()) > MAX_PARSED_BYTES {
            return Err(format!("object would need more than {MAX_PARSED_BYTES} bytes of memory"));
        }
        let object: DynamicObject =
            serde_json::from_str(item.get()).map_err(|error| format!("object cannot be parsed: {error}"))?;
        let secret = self.read_credentials(self.inventory.credentials(&object)).await?;
        if let Some(secret) = &secret
            && !self.inventory.owns_secret(&object, &secret.metadata)
            && secret.annotations().get(ORIGIN_ANNOTATION).is_none_or(|allowed| allowed != origin)
        {
            let namespace = secret.namespace().unwrap_or_default();
            let name = secret.name_any();
            return Err(format!(
                "Secret {namespace}/{name} was not created for this cluster. If its token belongs to the server in this object, annotate the Secret with {ORIGIN_ANNOTATION}='{origin}'"
            ));
        }
        let cluster = self.inventory.cluster(&object, secret.and_then(|secret| secret.data).as_ref())?;
        if cluster.labels.len() > MAX_LABELS {
            return Err(format!("object has {} labels, maximum {MAX_LABELS}", cluster.labels.len()));
        }
        // A kubeconfig that the remote agents would reject must not replace one that works.
        if let ConnectionMethod::Kubeconfig(text) = &cluster.connection {
            MemberAccess::from_secret(text.as_bytes())
                .map_err(|reason| format!("kubeconfig cannot be used: {reason}"))?;
        }
        Ok(cluster)
    }

    async fn read_credentials(&self, reference: CredentialsRef) -> Result<Option<Secret>, String> {
        let operation = "read the credentials Secret";
        let secrets = |namespace: &str| Api::<Secret>::namespaced(self.hub_kube_client.clone(), namespace);
        let found = match reference {
            CredentialsRef::None => return Ok(None),
            // Both names become part of a URL.
            CredentialsRef::Secret(namespace, name) if !is_object_name(&namespace) || !is_object_name(&name) => {
                return Err(format!("'{namespace}/{name}' is not a valid reference to a Secret"));
            }
            CredentialsRef::Secret(namespace, name) => call(operation, secrets(&namespace).get_opt(&name)).await,
            CredentialsRef::Labeled(namespace, labels) => {
                let first = ListParams::default().labels(&labels).limit(1);
                call(operation, secrets(&namespace).list(&first)).await.map(|list| list.items.into_iter().next())
            }
        };
        found.map_err(|error| with_causes(&error))
    }
}

fn is_object_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.chars().all(|character| character.is_ascii_alphanumeric() || "-.".contains(character))
}

/// Returns the text that all origins in a namespace start with. An empty namespace gives the prefix of all origins.
fn origin_prefix(resource: &ApiResource, namespace: &str) -> String {
    if namespace.is_empty() { format!("{} ", resource.kind) } else { format!("{} {namespace}/", resource.kind) }
}

fn unreadable(resource: &ApiResource, namespace: &str, error: &Error) -> Unreadable {
    let (scope, namespace) = match namespace {
        "" => ("The inventory".to_owned(), crds::REMOTE_AGENT_NAMESPACE),
        namespace => (format!("Namespace {namespace}"), namespace),
    };
    let source = ObjectReference {
        api_version: Some("v1".to_owned()),
        kind: Some("Namespace".to_owned()),
        name: Some(namespace.to_owned()),
        ..ObjectReference::default()
    };
    let message = format!("{scope} cannot be searched for {} objects: {}", resource.kind, with_causes(error));
    Unreadable { source: Some(source), message }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use axum::http::{Request, Response};
    use kube::client::Body;
    use serde_json::json;

    use super::super::cluster_api::ClusterApi;
    use super::super::karmada::Karmada;
    use super::super::kubefed::KubeFed;
    use super::*;

    const KUBECONFIG: &str =
        "{contexts: [{name: x, context: {cluster: c}}], clusters: [{name: c, cluster: {server: 'https://c'}}]}";
    const UNUSABLE: [&str; 7] = ["deep", "forbidden", "huge", "invalid", "missing", "oversized", "slow"];

    /// Simulates a hub that serves only v1beta1, forbids namespace `closed`, and has a fault for each unusable object.
    async fn respond(request: Request<Body>) -> Result<Response<Body>, Infallible> {
        let failure = |code: u16, reason: &str| {
            (code, json!({"status": "Failure", "code": code, "reason": reason, "message": reason}).to_string())
        };
        let secret = |text: &str| {
            let data = json!({"value": super::super::base64(text.as_bytes())});
            (200, json!({"apiVersion": "v1", "kind": "Secret", "metadata": {}, "data": data}).to_string())
        };
        let item = |name: &str| {
            let status = match name {
                "deep" => "[".repeat(200) + &"]".repeat(200),
                "huge" => format!("[{}0]", "[0],".repeat(200_000)),
                _ => "{}".to_owned(),
            };
            format!(r#"{{"metadata": {{"name": "{name}", "namespace": "open"}}, "status": {status}}}"#)
        };
        let path = request.uri().path();
        let query = request.uri().query().unwrap_or_default();
        let (code, body) = match path.rsplit('/').next().unwrap() {
            _ if path.contains("/closed/") => failure(403, "Forbidden"),
            _ if path.contains("/v1beta2/") => failure(404, "NotFound"),
            "clusters" if query.contains("continue=next") => {
                (200, format!(r#"{{"metadata": {{}}, "items": [{}]}}"#, item("valid")))
            }
            "clusters" => {
                (200, format!(r#"{{"metadata": {{"continue": "next"}}, "items": [{}]}}"#, UNUSABLE.map(item).join(",")))
            }
            "forbidden-kubeconfig" => failure(403, "Forbidden"),
            "missing-kubeconfig" => failure(404, "NotFound"),
            "invalid-kubeconfig" => secret("["),
            "oversized-kubeconfig" => secret(&format!("{KUBECONFIG} #{}", "x".repeat(300_000))),
            "slow-kubeconfig" => std::future::pending().await,
            _ => secret(KUBECONFIG),
        };
        Ok(Response::builder().status(code).body(Body::from(body.into_bytes())).unwrap())
    }

    #[tokio::test]
    async fn error_affects_only_its_object_or_namespace() {
        let reader = InventoryReader {
            inventory: Box::new(ClusterApi),
            hub_kube_client: Client::new(tower::service_fn(respond), "default"),
            namespaces: vec!["closed".to_owned(), "open".to_owned()],
        };
        let (resource, listing) = reader.read().await.unwrap();
        assert_eq!(resource.version, "v1beta1");
        assert_eq!(listing.unreadable.keys().collect::<Vec<_>>(), ["Cluster closed/"]);
        for name in UNUSABLE {
            assert!(listing.entries[&format!("Cluster open/{name}")].cluster.is_err(), "{name}");
        }
        assert_eq!(listing.entries["Cluster open/valid"].cluster.as_ref().unwrap().name, "valid");
    }

    /// Reads object `east`, which references a Secret with this metadata.
    async fn read_with_secret(inventory: impl Inventory + 'static, metadata: &serde_json::Value) -> Entry {
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {"token": "dA=="}});
        let service = tower::service_fn(move |_: Request<Body>| {
            std::future::ready(Ok::<_, Infallible>(Response::new(Body::from(secret.to_string().into_bytes()))))
        });
        let object = json!({
            "metadata": {"name": "east", "namespace": inventory.is_namespaced().then_some("fleet"), "uid": "1"},
            "spec": {"apiEndpoint": "https://east", "secretRef": {"namespace": "fleet", "name": "east"}},
        });
        let resource = inventory.resources().remove(0);
        let hub_kube_client = Client::new(service, "default");
        let reader = InventoryReader { inventory: Box::new(inventory), hub_kube_client, namespaces: Vec::new() };
        reader.read_entry(&resource, &serde_json::value::to_raw_value(&object).unwrap()).await.unwrap().1
    }

    #[tokio::test]
    async fn object_cannot_use_the_secret_of_another_cluster() {
        let owned_by = |uid: &str| json!({"ownerReferences": [{"apiVersion": "cluster.karmada.io/v1alpha1", "kind": "Cluster", "name": "east", "uid": uid}]});
        let annotated = |origin: &str| json!({"annotations": {ORIGIN_ANNOTATION: origin}});
        for (metadata, expected) in [
            (json!({"name": "east"}), (false, false)),
            (owned_by("1"), (true, false)),
            (owned_by("2"), (false, false)),
            (json!({"generateName": "east-"}), (false, true)),
            (json!({"generateName": "east-2-"}), (false, false)),
            (annotated("Cluster east"), (true, false)),
            (annotated("KubeFedCluster fleet/east"), (false, true)),
            (annotated("Cluster west"), (false, false)),
        ] {
            let karmada = read_with_secret(Karmada, &metadata).await.cluster;
            let kubefed = read_with_secret(KubeFed, &metadata).await.cluster;
            assert_eq!((karmada.is_ok(), kubefed.is_ok()), expected, "{metadata}: {karmada:?} {kubefed:?}");
        }
    }

    #[test]
    fn secret_reference_cannot_be_a_path_or_a_query() {
        assert!(is_object_name("east.prod-kubeconfig"));
        assert!(!["", "..", "a/../../other/secrets/b", "a?watch=true"].into_iter().any(is_object_name));
    }
}
