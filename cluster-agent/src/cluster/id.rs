//! The ID of the cluster that a client reaches, which is the UID of its `kube-system` namespace (rule 53).
//!
//! A load balancer or DNS name can lead to another API server at any time. The first ID that is read is therefore
//! pinned, and every write must show that it reaches that cluster. No other cluster has the UID of an object that the
//! agent has written in this one, so a write with such a UID as its precondition shows that by itself. Any other write
//! reads the ID first. Unlike a check per connection, this also holds behind a proxy that routes each request.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Arc, OnceLock};

use axum::BoxError;
use axum::http::{Method, Request, Response};
use k8s_openapi::api::core::v1::Namespace;
use kube::client::Body;
use kube::{Api, Client};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::preconditions::find_required_uid;
use super::{Error, call, limits, read_only};

/// The reasons with which an API server denies the read. Any other error, including the same status code from a proxy,
/// is temporary.
const DENIED_REASONS: [&str; 2] = ["Forbidden", "NotFound"];
/// The path prefix of Leases.
const LEASE_API: &str = "/apis/coordination.k8s.io/";
/// The path of the request that asks for the agent's own permissions.
const ACCESS_REVIEW_PATH: &str = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
/// The maximum number of known UIDs, which take 250 KiB. The next write of a forgotten object reads the ID again.
const MAX_KNOWN_UIDS: usize = 20_000;

/// Reads the cluster ID and detects when it changes.
pub struct ClusterId {
    client: Client,
    pinned: OnceLock<String>,
    /// The hashes of the UIDs that were written in the pinned cluster. `None` unless the API server's latest answer was
    /// the pinned ID.
    known_uids: Mutex<Option<HashSet<u64>>>,
    hasher: RandomState,
    changed: CancellationToken,
}

impl ClusterId {
    /// Creates a reader that has not pinned an ID yet.
    pub fn new(client: Client) -> Arc<Self> {
        Arc::new(Self {
            client,
            pinned: OnceLock::new(),
            known_uids: Mutex::default(),
            hasher: RandomState::new(),
            changed: CancellationToken::new(),
        })
    }

    /// Returns the pinned ID, if it was the API server's latest answer.
    pub fn last_seen(&self) -> Option<&str> {
        self.pinned.get().map(String::as_str).filter(|_| self.known_uids.lock().is_some())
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
            *self.known_uids.lock() = None;
            return Ok(String::new());
        };
        let pinned = self.pinned.get_or_init(|| id.clone());
        if *pinned != id {
            *self.known_uids.lock() = None;
            self.changed.cancel();
            return Err(Error::WrongCluster { expected: pinned.clone() });
        }
        self.known_uids.lock().get_or_insert_default();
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

    /// Returns a client that writes only to the pinned cluster, and not in a [`read_only`] scope.
    pub fn guarded_client(self: &Arc<Self>) -> Client {
        let shared = Arc::clone(self);
        let service = tower::service_fn(move |request| Arc::clone(&shared).send(request));
        Client::new(service, self.client.default_namespace())
    }

    async fn send(self: Arc<Self>, request: Request<Body>) -> Result<Response<Body>, BoxError> {
        let path = request.uri().path();
        // Nothing is reported without a write, so other requests need no check.
        if request.method() == Method::GET || is_dry_run(&request) || path == ACCESS_REVIEW_PATH {
            return Ok(self.client.send(request).await?);
        }
        read_only::wait_if_read_only().await;
        if is_proxied(&request) {
            self.verify().await?;
        } else if !path.starts_with(LEASE_API) {
            return self.write_object(request).await;
        } else if request.method() != Method::PATCH && self.pinned.get().is_some() {
            // Only the Lease holder can report to the hub that the ID is no longer readable. A renewal is a patch that
            // tests the UID of the Lease, and must not depend on a second request.
            self.read().await?;
        }
        Ok(self.client.send(request).await?)
    }

    async fn write_object(&self, request: Request<Body>) -> Result<Response<Body>, BoxError> {
        let (head, body) = request.into_parts();
        let body = body.collect_bytes().await?;
        let required = find_required_uid(&head.method, &body);
        let is_known = required.as_ref().is_some_and(|uid| self.is_known(uid));
        // Without an ID, nothing shows which cluster the write has reached.
        let is_pinned = self.pinned.get().is_some();
        if !is_known {
            self.verify().await?;
        }
        let response = self.client.send(Request::from_parts(head, body.into())).await?;
        if is_known && response.status().is_client_error() {
            // The refusal of another cluster must not pass for a conflict, a rejection or a finished deletion.
            self.verify().await?;
        }
        // This UID was read before the ID. The one in a response may be from a cluster that has answered only since.
        if let Some(uid) = required.filter(|_| !is_known && is_pinned && response.status().is_success()) {
            self.add_known(&uid);
        }
        Ok(response)
    }

    fn is_known(&self, uid: &str) -> bool {
        self.known_uids.lock().as_ref().is_some_and(|known| known.contains(&self.hasher.hash_one(uid)))
    }

    fn add_known(&self, uid: &str) {
        if let Some(known) = &mut *self.known_uids.lock() {
            if known.len() >= MAX_KNOWN_UIDS {
                known.clear();
            }
            known.insert(self.hasher.hash_one(uid));
        }
    }
}

fn is_proxied(request: &Request<Body>) -> bool {
    request.extensions().get::<kubeconfig::ProxiedRequest>().is_some()
}

/// Returns true if the API server stores nothing. A Service behind its proxy ignores the parameter.
fn is_dry_run(request: &Request<Body>) -> bool {
    let mut parameters = request.uri().query().unwrap_or_default().split('&');
    parameters.any(|pair| pair == "dryRun=All") && !is_proxied(request)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::FutureExt as _;
    use k8s_openapi::api::core::v1::ConfigMap;
    use kube::api::PostParams;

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
            let _ = config_maps.create(&PostParams::default(), &ConfigMap::default()).await;
            assert_eq!(writes.load(Ordering::Relaxed) == 1, is_written, "{later:?}");
            assert_eq!(id.read().await.ok().as_deref(), reads_as, "{later:?}");
            assert_eq!(id.changed().now_or_never().is_some(), is_changed, "{later:?}");
        }
    }

    /// A cluster with one `ConfigMap`. Both have the UID `uid`, which a test changes to swap the cluster.
    struct FakeCluster {
        uid: Mutex<&'static str>,
        requests: Mutex<Vec<&'static str>>,
    }

    /// Pins the ID, and creates the `ConfigMap`.
    async fn create_config_map() -> (Arc<FakeCluster>, Arc<ClusterId>, Api<ConfigMap>, ConfigMap) {
        let cluster = Arc::new(FakeCluster { uid: Mutex::new("x"), requests: Mutex::default() });
        let served = Arc::clone(&cluster);
        let id = ClusterId::new(fake_api_server(move |request| {
            let is_id = request.uri().contains("kube-system");
            served.requests.lock().push(if is_id { "ID" } else { "write" });
            let uid = *served.uid.lock();
            let status = if is_id || uid == "x" { 200 } else { 409 };
            (status, format!(r#"{{"metadata":{{"name":"a","uid":"{uid}"}}}}"#).into())
        }));
        id.read().await.unwrap();
        let api: Api<ConfigMap> = Api::default_namespaced(id.guarded_client());
        let created = api.create(&PostParams::default(), &ConfigMap::default()).await.unwrap();
        assert_eq!(std::mem::take(&mut *cluster.requests.lock()), ["ID", "ID", "write"]);
        (cluster, id, api, created)
    }

    #[tokio::test]
    async fn rule_53_known_uid_replaces_the_read_until_a_write_fails() {
        let (cluster, id, api, created) = create_config_map().await;
        for _ in 0..2 {
            api.replace("a", &PostParams::default(), &created).await.unwrap();
        }
        *cluster.uid.lock() = "y";
        let error = api.replace("a", &PostParams::default(), &created).await.unwrap_err();
        assert!(matches!(error, kube::Error::Service(_)), "{error}");
        assert_eq!(*cluster.requests.lock(), ["ID", "write", "write", "write", "ID"]);
        assert_eq!((id.last_seen(), id.changed().now_or_never()), (None, Some(())));
    }

    #[tokio::test]
    async fn rule_53_uid_that_was_read_from_another_cluster_is_not_written() {
        let (cluster, _, api, mut object) = create_config_map().await;
        *cluster.uid.lock() = "y";
        object.metadata.uid = Some("y".to_owned());
        api.replace("a", &PostParams::default(), &object).await.unwrap_err();
        assert_eq!(*cluster.requests.lock(), ["ID"]);
    }

    #[tokio::test]
    async fn rule_15_read_only_scope_ends_before_its_first_write() {
        let (cluster, _, api, created) = create_config_map().await;
        let parameters = PostParams::default();
        assert!(read_only::scope(api.replace("a", &parameters, &created)).await.is_none());
        assert!(cluster.requests.lock().is_empty());
        assert!(read_only::scope(read_only::exempt(api.replace("a", &parameters, &created))).await.is_some());
    }
}
