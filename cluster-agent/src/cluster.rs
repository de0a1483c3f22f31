//! Access to the member cluster: the client for its API server, with a timeout on every request, and the objects that
//! the agent reads and writes there.
//!
//! The remote agent and the inventory sync use the same client code for the hub's API server.

pub mod assignment;
pub mod assignment_cache;
pub(crate) mod autoscalers;
pub mod chunks;
pub mod claims;
pub mod crd_install;
pub mod discovery;
pub mod gitops;
pub mod id;
pub(crate) mod json_object;
pub(crate) mod kubeconfig;
pub mod lease;
pub mod limits;
pub(crate) mod list;
pub mod objects;
pub mod permissions;
pub(crate) mod pods;
mod preconditions;
pub mod read_only;
pub mod replica_sets;
pub mod request_gate;
pub mod response_cache;
pub(crate) mod scale;
pub mod secrets;
pub mod watch_scopes;
pub mod workload;
mod write_mode;

use std::path::Path;
use std::time::Duration;

use k8s_openapi::api::core::v1::ConfigMap;
use kube::client::ClientBuilder;
use kube::config::Kubeconfig;
use kube::core::response::StatusCause;
use kube::core::{ApiResource, DynamicResourceScope};
use kube::{Api, Client, Config, Resource, ResourceExt as _};

use self::limits::LimitError;
use self::limits::layer::LimitLayer;

/// The timeout of one request, with its retries. An overloaded API server queues a request for up to 15s.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout of one write to a rollout's objects, including dry runs. The API server waits up to 30s for a webhook,
/// and then either names the one that timed out or continues without it.
pub const MUTATION_TIMEOUT: Duration = Duration::from_secs(32);
/// The connection timeout. It equals the TLS handshake timeout of client-go.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The idle time after which a connection is considered dead. API servers send a bookmark on each watch about once a
/// minute, and this is 1.5 times that interval.
const READ_TIMEOUT: Duration = Duration::from_secs(90);
/// The timeout for sending a request. Requests are at most 1.5 MiB.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// An error from a request to the API server.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The request timed out.
    #[error("failed to {operation}: timed out after {}s", within.as_secs())]
    Timeout {
        /// The operation that failed.
        operation: &'static str,
        /// The timeout.
        within: Duration,
    },
    /// The API server returned an error status.
    #[error("failed to {operation}: {message} ({code})")]
    Status {
        /// The operation that failed.
        operation: &'static str,
        /// The HTTP status code.
        code: u16,
        /// The API server's message.
        message: String,
        /// The causes in the status details.
        causes: Vec<StatusCause>,
    },
    /// The API server was unreachable, or its response was malformed.
    #[error("failed to {operation}")]
    Transport {
        /// The operation that failed.
        operation: &'static str,
        /// The underlying error.
        source: Box<kube::Error>,
    },
    /// The API server is not, or cannot be shown to be, that of the expected cluster.
    #[error("the API server does not show cluster ID {expected}")]
    WrongCluster {
        /// The ID of the expected cluster.
        expected: String,
    },
    /// The response exceeds one of the [`limits`].
    #[error("failed to {operation}")]
    TooLarge {
        /// The operation that failed.
        operation: &'static str,
        /// The limit.
        source: LimitError,
    },
    /// A record that an agent has written is damaged, or has a newer format.
    #[error("cannot read {record}")]
    Unreadable {
        /// The record's display name.
        record: String,
        /// The reason, and the next step.
        source: crds::UnreadableRecord,
    },
    /// The kubeconfig is invalid.
    #[error("the kubeconfig cannot be used")]
    Kubeconfig(#[from] ::kubeconfig::Error),
    /// No kubeconfig was given, and the process is not running in a pod.
    #[error("failed to load in-cluster configuration; use --kubeconfig outside a pod with a service account")]
    NotInCluster(#[source] Box<kube::config::InClusterError>),
}

impl Error {
    /// Returns an [`Self::Unreadable`] error for one of the agent's `ConfigMap`s.
    pub fn unreadable_config_map(object: &ConfigMap, source: crds::UnreadableRecord) -> Self {
        let record = format!("ConfigMap {}/{}", object.namespace().unwrap_or_default(), object.name_any());
        Self::Unreadable { record, source }
    }

    /// Returns an [`Self::Unreadable`] error for the pod canary annotation of a workload.
    pub fn unreadable_canary(workload: &dyn std::fmt::Display, source: crds::UnreadableRecord) -> Self {
        Self::Unreadable {
            record: format!("annotation {} of {workload}", field_ownership::pod_canary::ANNOTATION),
            source,
        }
    }

    /// Returns true if the object was modified concurrently or already exists.
    pub fn is_conflict(&self) -> bool {
        matches!(self, Self::Status { code: 409, .. }) && self.field_conflicts().is_empty()
    }

    /// Returns the applied fields that another field manager owns.
    pub fn field_conflicts(&self) -> Vec<FieldConflict> {
        let Self::Status { code: 409, causes, .. } = self else { return Vec::new() };
        let conflicts = causes.iter().filter(|cause| cause.reason == "FieldManagerConflict");
        conflicts
            .map(|cause| FieldConflict { field: cause.field.clone(), manager: parse_manager(&cause.message) })
            .collect()
    }

    /// Returns the API server's message if an applied object has fields that do not match its schema. The API server
    /// reports this as an internal error.
    pub fn schema_mismatch(&self) -> Option<&str> {
        match self {
            Self::Status { code: 500, message, .. }
                if SCHEMA_MISMATCH_MESSAGES.iter().any(|fragment| message.contains(fragment)) =>
            {
                Some(message)
            }
            _ => None,
        }
    }

    /// Returns the API server's message if its call to an admission or conversion webhook failed.
    pub fn webhook_failure(&self) -> Option<&str> {
        match self {
            Self::Status { code: 500.., message, .. }
                if WEBHOOK_FAILURE_MESSAGES.iter().any(|fragment| message.contains(fragment)) =>
            {
                Some(message)
            }
            _ => None,
        }
    }

    /// Returns true if the request was forbidden, by RBAC or by another part of the API server.
    pub fn is_forbidden(&self) -> bool {
        matches!(self, Self::Status { code: 403, .. })
    }

    /// Returns true if the error may persist for a while, although a retry can succeed: a timeout, an oversized
    /// response, or an internal error in the API server or one of its webhooks.
    pub fn may_persist(&self) -> bool {
        matches!(self, Self::Status { code: 500.., .. } | Self::Timeout { .. } | Self::TooLarge { .. })
    }

    /// Returns true if the API server is slow or failing, which says nothing about the change.
    pub fn is_overload(&self) -> bool {
        matches!(self, Self::Status { code: 408 | 429 | 500.., .. } | Self::Timeout { .. } | Self::Transport { .. })
            && self.webhook_failure().is_none()
            && self.schema_mismatch().is_none()
    }

    /// Returns true if this response alone exceeds the [`limits`], whatever else the agent is doing.
    pub fn is_oversized(&self) -> bool {
        matches!(self, Self::TooLarge { source, .. } if source.is_per_response())
    }

    /// Returns true if a field is invalid, as opposed to denied by an admission webhook or policy.
    pub fn fails_validation(&self) -> bool {
        matches!(self, Self::Status { code: 422, causes, .. } if causes.iter().any(|cause| !cause.field.is_empty()))
    }

    /// Returns true if the object does not exist.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Status { code: 404, .. })
    }

    /// Returns the API server's message if it rejected the request, so that a retry fails until something changes.
    /// Conflicts, timeouts and throttling are not rejections.
    pub fn rejection(&self) -> Option<&str> {
        match self {
            Self::Status { code, message, .. } if (400..500).contains(code) && ![408, 409, 429].contains(code) => {
                Some(message)
            }
            _ => None,
        }
    }

    /// Returns the API server's message if the object itself is malformed, too large or invalid. Rejections that may be
    /// temporary are excluded, such as a role that is not bound yet, a CRD that is being replaced, or an admission
    /// webhook.
    pub fn invalid_object(&self) -> Option<&str> {
        match self {
            Self::Status { code: 400 | 413 | 422, .. } => self.rejection(),
            _ => None,
        }
    }
}

/// Substrings that identify an API server message about fields that are not in the schema of a kind or version.
const SCHEMA_MISMATCH_MESSAGES: [&str; 2] = ["failed to create typed", "field not declared in schema"];

/// Substrings that identify an API server message about a failed webhook call.
const WEBHOOK_FAILURE_MESSAGES: [&str; 2] = ["failed calling webhook", "conversion webhook for"];

/// A field that another field manager owns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldConflict {
    /// The path of the field in the API server's format, such as ".spec.replicas".
    pub field: String,
    /// The field manager that owns the field.
    pub manager: String,
}

/// Extracts the manager name from `conflict with "kubectl-edit" using apps/v1 at …`. Falls back to the whole message.
fn parse_manager(message: &str) -> String {
    message.split('"').nth(1).unwrap_or(message).to_owned()
}

/// Awaits a request for at most [`REQUEST_TIMEOUT`].
pub async fn call<T>(operation: &'static str, call: impl Future<Output = Result<T, kube::Error>>) -> Result<T, Error> {
    call_with_timeout(REQUEST_TIMEOUT, operation, call).await
}

/// Awaits a write or dry run on a rollout's object for at most [`MUTATION_TIMEOUT`].
pub async fn call_mutation<T>(
    operation: &'static str,
    call: impl Future<Output = Result<T, kube::Error>>,
) -> Result<T, Error> {
    call_with_timeout(MUTATION_TIMEOUT, operation, call).await
}

async fn call_with_timeout<T>(
    timeout: Duration,
    operation: &'static str,
    call: impl Future<Output = Result<T, kube::Error>>,
) -> Result<T, Error> {
    let _permit = request_gate::wait().await;
    // A write may read the cluster ID, which must not need a second permit.
    match tokio::time::timeout(timeout, request_gate::skip(call)).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(kube::Error::Api(status))) => {
            let mut causes = status.details.map_or_else(Vec::new, |details| details.causes);
            for cause in &mut causes {
                cause.message = crds::one_line(&cause.message);
            }
            Err(Error::Status { operation, code: status.code, message: crds::one_line(&status.message), causes })
        }
        Ok(Err(source)) => Err(match LimitError::from_client_error(&source) {
            Some(source) => Error::TooLarge { operation, source },
            None => Error::Transport { operation, source: Box::new(source) },
        }),
        Err(_) => Err(Error::Timeout { operation, within: timeout }),
    }
}

/// Creates a client for the hub from a kubeconfig file or from the pod's service account. It does not connect yet.
pub async fn create_client(kubeconfig: Option<&Path>) -> Result<Client, Error> {
    Ok(client_builder(load_config(kubeconfig)?).await?.with_layer(&telemetry::propagation_layer()).build())
}

/// Like [`create_client`], for a member. Its responses are subject to the [`limits`].
pub async fn create_member_client(kubeconfig: Option<&Path>) -> Result<Client, Error> {
    build_member_client(load_config(kubeconfig)?).await
}

/// Creates a client for the member in the current context of a kubeconfig. Its responses are subject to the [`limits`].
pub async fn client_from_kubeconfig(kubeconfig: &Kubeconfig) -> Result<Client, Error> {
    build_member_client(::kubeconfig::to_config(kubeconfig)?).await
}

/// Returns the `ApiResource` of a kind that has no Rust type. The core group is the empty string.
pub fn resource(group: &str, version: &str, kind: &str, plural: &str) -> ApiResource {
    let api_version = if group.is_empty() { version.to_owned() } else { format!("{group}/{version}") };
    let text = |text: &str| text.to_owned();
    ApiResource { group: text(group), version: text(version), api_version, kind: text(kind), plural: text(plural) }
}

/// Returns the API for a resource in a namespace, or in all namespaces if `namespace` is empty.
pub fn api<K>(client: &Client, resource: &ApiResource, namespace: &str) -> Api<K>
where
    K: Resource<DynamicType = ApiResource, Scope = DynamicResourceScope>,
{
    match namespace {
        "" => Api::all_with(client.clone(), resource),
        namespace => Api::namespaced_with(client.clone(), namespace, resource),
    }
}

async fn build_member_client(config: Config) -> Result<Client, Error> {
    Ok(client_builder(config).await?.with_layer(&telemetry::propagation_layer()).with_layer(&LimitLayer).build())
}

/// Returns a client builder with the agent's timeouts.
async fn client_builder(mut config: Config) -> Result<ClientBuilder<::kubeconfig::Service>, Error> {
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    config.read_timeout = Some(READ_TIMEOUT);
    config.write_timeout = Some(WRITE_TIMEOUT);
    // Otherwise, the idle time of a pooled connection counts against the read timeout of the next response.
    config.reset_reader_on_write = true;
    Ok(::kubeconfig::connect(config).await?)
}

fn load_config(path: Option<&Path>) -> Result<Config, Error> {
    let Some(path) = path else { return Config::incluster().map_err(|source| Error::NotInCluster(Box::new(source))) };
    Ok(::kubeconfig::load(Some(path), None)?)
}

/// Returns an API error for tests, as if an apply had failed with this status and message.
#[cfg(test)]
pub(crate) fn api_error(code: u16, message: &str) -> Error {
    Error::Status { operation: "apply an object", code, message: message.to_owned(), causes: Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn rejection_is_one_line_with_changed_diff_lines() {
        let reason = "spec: Forbidden: spec is immutable after creation";
        let text = format!("{reason}\n@@ -10,7 +10,7 @@\n- \"StorageClassName\": \"a\",\n");
        let status = serde_json::json!({
            "status": "Failure", "code": 422, "reason": "Invalid", "message": text,
            "details": {"causes": [{"reason": "FieldValueForbidden", "field": "spec", "message": text}]},
        });
        let rejected = kube::Error::Api(serde_json::from_value(status).unwrap());
        let error = call("apply", async { Err::<(), _>(rejected) }).await.unwrap_err();
        let expected = format!("{reason} (- \"StorageClassName\": \"a\")");
        assert_eq!(error.rejection(), Some(expected.as_str()));
        assert!(matches!(&error, Error::Status { causes, .. } if causes[0].message == expected));
    }

    #[test]
    fn field_manager_conflict_differs_from_version_conflict() {
        let cause = |reason: &str, field: &str, message: &str| StatusCause {
            reason: reason.to_owned(),
            message: message.to_owned(),
            field: field.to_owned(),
        };
        let causes = vec![
            cause(
                "FieldManagerConflict",
                ".spec.replicas",
                r#"conflict with "hpa" with subresource "scale" using apps/v1"#,
            ),
            cause(
                "FieldManagerConflict",
                ".data.a",
                r#"conflict with "kubectl-edit" using v1 at 2026-01-01T00:00:00Z"#,
            ),
        ];
        let error = Error::Status { operation: "apply", code: 409, message: "2 conflicts".to_owned(), causes };
        assert!(!error.is_conflict());
        let conflicts: Vec<_> =
            error.field_conflicts().into_iter().map(|conflict| (conflict.field, conflict.manager)).collect();
        let pair = |field: &str, manager: &str| (field.to_owned(), manager.to_owned());
        assert_eq!(conflicts, [pair(".spec.replicas", "hpa"), pair(".data.a", "kubectl-edit")]);
        assert!(api_error(409, "no").field_conflicts().is_empty());
    }

    #[test]
    fn mutation_timeout_exceeds_webhook_timeout() {
        // The maximum webhook timeout, after which the API server returns the message below.
        let timeout = Duration::from_secs(30);
        assert!(MUTATION_TIMEOUT > timeout);
        let message = "Internal error occurred: failed calling webhook \"rules.example.com\": failed to call webhook: Post \
                       \"https://rules.shop.svc:443/?timeout=30s\": context deadline exceeded";
        let error = api_error(500, message);
        assert_eq!((error.webhook_failure(), error.may_persist()), (Some(message), true));
        assert_eq!((api_error(500, "no").webhook_failure(), api_error(403, "no").webhook_failure()), (None, None));
    }

    #[test]
    fn only_permanent_errors_are_rejections() {
        for code in [400, 403, 404, 422] {
            assert_eq!(api_error(code, "no").rejection(), Some("no"), "{code}");
        }
        for code in [408, 409, 429, 500, 503] {
            assert_eq!(api_error(code, "no").rejection(), None, "{code}");
        }
        for code in [400, 413, 422] {
            assert_eq!(api_error(code, "no").invalid_object(), Some("no"), "{code}");
        }
        for code in [401, 403, 404, 408, 409, 429, 500, 503] {
            assert_eq!(api_error(code, "no").invalid_object(), None, "{code}");
        }
        assert!(api_error(409, "no").is_conflict());
        assert!(api_error(404, "no").is_not_found());
    }
}
