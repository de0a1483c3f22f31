//! The ID of the cluster that a client reaches, which is the UID of its `kube-system` namespace (rule 53).
//!
//! A load balancer or DNS name can lead to another API server at any time. The first ID that is read is therefore
//! pinned, and the ID is read again before each write.

use std::sync::{Arc, OnceLock};

use axum::BoxError;
use axum::http::{Method, Request};
use k8s_openapi::api::core::v1::Namespace;
use kube::client::Body;
use kube::{Api, Client};
use tokio_util::sync::CancellationToken;

use super::{Error, call, limits};

/// The reasons with which an API server denies the read. Any other error, including the same status code from a proxy,
/// is temporary.
const DENIED_REASONS: [&str; 2] = ["Forbidden", "NotFound"];
/// The path prefix of Leases.
const LEASE_API: &str = "/apis/coordination.k8s.io/";

/// Reads the cluster ID and detects when it changes.
pub struct ClusterId {
    client: Client,
    pinned: OnceLock<String>,
    changed: CancellationToken,
}

impl ClusterId {
    /// Creates a reader that has not pinned an ID yet.
    pub fn new(client: Client) -> Arc<Self> {
        Arc::new(Self { client, pinned: OnceLock::new(), changed: CancellationToken::new() })
    }

    /// Reads the ID, which is empty if the agent may not read it.
    ///
    /// # Errors
    ///
    /// Fails if the request fails for any other reason, or if the ID differs from the pinned one.
    pub async fn read(&self) -> Result<String, Error> {
        let namespaces: Api<Namespace> = Api::all(self.client.clone());
        let request = async {
            match namespaces.get("kube-system").await {
                Err(kube::Error::Api(status)) if DENIED_REASONS.contains(&status.reason.as_str()) => Ok(None),
                response => response.map(|namespace| namespace.metadata.uid),
            }
        };
        let Some(id) = limits::hold_responses(call("read the cluster ID", request)).await? else {
            return Ok(String::new());
        };
        let pinned = self.pinned.get_or_init(|| id.clone());
        if *pinned != id {
            self.changed.cancel();
            return Err(Error::WrongCluster { expected: pinned.clone() });
        }
        Ok(id)
    }

    /// Checks that the client still reaches the pinned cluster, if there is one.
    ///
    /// # Errors
    ///
    /// Fails like [`Self::read`], and also if the ID can no longer be read.
    pub async fn verify(&self) -> Result<(), Error> {
        match self.pinned.get() {
            Some(pinned) if self.read().await?.is_empty() => Err(Error::WrongCluster { expected: pinned.clone() }),
            _ => Ok(()),
        }
    }

    /// Counts a pinned ID as changed, because the member is to work without one.
    pub fn unpin(&self) {
        if self.pinned.get().is_some() {
            self.changed.cancel();
        }
    }

    /// Waits until the client has reached a second cluster. All watches and caches are then invalid.
    pub async fn changed(&self) {
        self.changed.cancelled().await;
    }

    /// Returns a client that verifies the cluster before each write.
    pub fn guarded_client(self: &Arc<Self>) -> Client {
        let shared = Arc::clone(self);
        let service = tower::service_fn(move |request: Request<Body>| {
            let id = Arc::clone(&shared);
            async move {
                if request.method() == Method::GET || is_dry_run(&request) {
                    // Nothing is reported without a write, so reads and dry runs need no check.
                } else if request.uri().path().starts_with(LEASE_API) {
                    // Only the Lease holder can report to the hub that the ID is no longer readable. A renewal is
                    // a patch that tests the UID of the Lease, and must not depend on a second request.
                    if request.method() != Method::PATCH && id.pinned.get().is_some() {
                        id.read().await?;
                    }
                } else {
                    id.verify().await?;
                }
                Ok::<_, BoxError>(id.client.send(request).await?)
            }
        });
        Client::new(service, self.client.default_namespace())
    }
}

/// Returns true if the API server stores nothing. A Service behind its proxy ignores the parameter.
fn is_dry_run(request: &Request<Body>) -> bool {
    let mut parameters = request.uri().query().unwrap_or_default().split('&');
    parameters.any(|pair| pair == "dryRun=All") && request.extensions().get::<kubeconfig::ProxiedRequest>().is_none()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::FutureExt as _;
    use k8s_openapi::api::core::v1::ConfigMap;

    use super::*;
    use crate::testing::fake_api_server::fake_api_server;

    #[test]
    fn rule_53_only_a_real_dry_run_skips_the_check() {
        let post = |uri| Request::post(uri).body(Body::empty()).unwrap();
        assert!(is_dry_run(&post("/configmaps?&dryRun=All&force=true")));
        assert!(!is_dry_run(&post("/configmaps?fieldManager=dryRun=All")));
        let mut web_check = post("/services/web/proxy/order?dryRun=All");
        web_check.extensions_mut().insert(kubeconfig::ProxiedRequest);
        assert!(!is_dry_run(&web_check));
    }

    #[tokio::test]
    async fn rule_53_nothing_is_written_once_the_address_leads_elsewhere() {
        let denied = r#"{"status":"Failure","reason":"Forbidden","code":403}"#;
        // The second response for the ID, what it reads as, whether the write is sent, and whether the cluster changed.
        let cases = [
            ((200, r#"{"metadata":{"uid":"x"}}"#), Some("x"), true, false),
            ((200, r#"{"metadata":{"uid":"y"}}"#), None, false, true),
            ((403, denied), Some(""), false, false),
            ((404, "default backend"), None, false, false),
            ((500, "{}"), None, false, false),
        ];
        for (later, reads_as, is_written, is_changed) in cases {
            let reads = AtomicUsize::new(0);
            let writes = Arc::new(AtomicUsize::new(0));
            let counted = Arc::clone(&writes);
            let id = ClusterId::new(fake_api_server(move |request| {
                let (status, body) = if !request.uri().contains("kube-system") {
                    counted.fetch_add(1, Ordering::Relaxed);
                    (200, "{}")
                } else if reads.fetch_add(1, Ordering::Relaxed) == 0 {
                    (200, r#"{"metadata":{"uid":"x"}}"#)
                } else {
                    later
                };
                (status, body.into())
            }));
            assert_eq!(id.read().await.unwrap(), "x");
            let config_maps: Api<ConfigMap> = Api::default_namespaced(id.guarded_client());
            let _ = config_maps.create(&kube::api::PostParams::default(), &ConfigMap::default()).await;
            assert_eq!(writes.load(Ordering::Relaxed) == 1, is_written, "{later:?}");
            assert_eq!(id.read().await.ok().as_deref(), reads_as, "{later:?}");
            assert_eq!(id.changed().now_or_never().is_some(), is_changed, "{later:?}");
        }
    }
}
