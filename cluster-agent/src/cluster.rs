//! The member's API server: one client, and a deadline on each call.

use std::path::Path;
use std::time::Duration;

use kube::client::ClientBuilder;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::core::response::StatusCause;
use kube::core::{ApiResource, DynamicResourceScope};
use kube::{Api, Client, Config, Resource};

/// Deadline of one call. Objects here are small; an API server that takes longer is in trouble, and the caller
/// tries again.
pub const DEADLINE: Duration = Duration::from_secs(5);
/// Deadline of one change to objects of rollouts, also of one that is only tried. The API server asks webhooks about it,
/// which may take 30 s at most, and then says which one has not answered, or goes on without it.
pub const CHANGE_DEADLINE: Duration = Duration::from_secs(32);
/// The time that a handshake may take. It is a few round trips within a cluster.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The time of silence after which a connection counts as dead. API servers send a bookmark on each watch about once a
/// minute; half as much again means a dead connection.
const READ_TIMEOUT: Duration = Duration::from_secs(90);
/// The time that sending a request may take. Requests are at most a megabyte.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason why something could not be had from the API server.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No answer in time.
    #[error("failed to {what}: no answer within {} s", within.as_secs())]
    Deadline {
        /// The action that failed.
        what: &'static str,
        /// The time that it had.
        within: Duration,
    },
    /// The API server said no.
    #[error("failed to {what}: {message} ({code})")]
    Answer {
        /// The action that failed.
        what: &'static str,
        /// HTTP status.
        code: u16,
        /// The API server's message.
        message: String,
        /// Details of the message.
        causes: Vec<StatusCause>,
    },
    /// The API server was not reached, or its answer makes no sense.
    #[error("failed to {what}")]
    Call {
        /// The action that failed.
        what: &'static str,
        /// The underlying error.
        source: Box<kube::Error>,
    },
    /// The kubeconfig is unusable.
    #[error("failed to use the kubeconfig '{path}'")]
    Kubeconfig {
        /// The file.
        path: String,
        /// The underlying error.
        source: Box<kube::config::KubeconfigError>,
    },
    /// There is no kubeconfig, and this is no pod either.
    #[error("failed to find the API server: no --kubeconfig is given and this is no pod with a service account")]
    NotInCluster(#[source] Box<kube::config::InClusterError>),
}

impl Error {
    /// True if the object was changed by somebody else in between, or exists already.
    pub fn is_conflict(&self) -> bool {
        matches!(self, Self::Answer { code: 409, .. }) && self.contested().is_empty()
    }

    /// Fields that were to be applied, and that belong to somebody else.
    pub fn contested(&self) -> Vec<ContestedField> {
        let Self::Answer { code: 409, causes, .. } = self else { return Vec::new() };
        let ours = causes.iter().filter(|cause| cause.reason == "FieldManagerConflict");
        ours.map(|cause| ContestedField { field: cause.field.clone(), manager: manager_in(&cause.message) }).collect()
    }

    /// The API server's message when fields of a body that was to be applied are not those of its kind. The API server
    /// calls that its own error.
    pub fn untyped(&self) -> Option<&str> {
        match self {
            Self::Answer { code: 500, message, .. } if UNTYPED.iter().any(|words| message.contains(words)) => {
                Some(message)
            }
            _ => None,
        }
    }

    /// The API server's message when somebody whom it asks doesn't answer it, or not as he should: a webhook of admission,
    /// or one that converts objects from one version of their kind to another.
    pub fn unanswered(&self) -> Option<&str> {
        match self {
            Self::Answer { code: 500.., message, .. } if ASKED.iter().any(|words| message.contains(words)) => {
                Some(message)
            }
            _ => None,
        }
    }

    /// True if the agent has no right to do what it tried, or something else in the API server forbids it.
    pub fn is_forbidden(&self) -> bool {
        matches!(self, Self::Answer { code: 403, .. })
    }

    /// True if the error may last for more than a moment, although another try may go well: an error within the API
    /// server or of somebody whom it asks, such as a webhook, or no answer in time.
    pub fn may_last(&self) -> bool {
        matches!(self, Self::Answer { code: 500.., .. } | Self::Deadline { .. })
    }

    /// True if the object does not exist.
    pub fn is_missing(&self) -> bool {
        matches!(self, Self::Answer { code: 404, .. })
    }

    /// The API server's message when it refuses the request as such: trying the same again is of no use until somebody
    /// changes something. Conflicts, timeouts and throttling are no refusals.
    pub fn refusal(&self) -> Option<&str> {
        match self {
            Self::Answer { code, message, .. } if (400..500).contains(code) && ![408, 409, 429].contains(code) => {
                Some(message)
            }
            _ => None,
        }
    }

    /// The API server's message when it finds the object itself unfit: malformed, too large or invalid. What else it
    /// may refuse for a while (a role that is not bound yet, a CRD that is being replaced, an admission webhook) does
    /// not count.
    pub fn unfit(&self) -> Option<&str> {
        self.refusal().filter(|_| matches!(self, Self::Answer { code: 400 | 413 | 422, .. }))
    }
}

/// The texts by which an API server's message is known to be about fields that are not those of a kind, or of a version
/// of it.
const UNTYPED: [&str; 2] = ["failed to create typed", "field not declared in schema"];

/// The texts by which an API server's message is known to be about a webhook that it could not ask.
const ASKED: [&str; 2] = ["failed calling webhook", "conversion webhook for"];

/// A field that belongs to another field manager.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContestedField {
    /// The path of the field, as the API server writes it: ".spec.replicas".
    pub field: String,
    /// The field manager that owns the field.
    pub manager: String,
}

/// The name in `conflict with "kubectl-edit" using apps/v1 at …`; all of the text where there is none.
fn manager_in(message: &str) -> String {
    message.split('"').nth(1).unwrap_or(message).to_owned()
}

/// Waits for one call, at most [`DEADLINE`].
pub async fn call<T>(what: &'static str, call: impl Future<Output = Result<T, kube::Error>>) -> Result<T, Error> {
    call_within(DEADLINE, what, call).await
}

/// Waits for one change to an object of a rollout, or for the trial of one, at most [`CHANGE_DEADLINE`].
pub async fn change<T>(what: &'static str, call: impl Future<Output = Result<T, kube::Error>>) -> Result<T, Error> {
    call_within(CHANGE_DEADLINE, what, call).await
}

async fn call_within<T>(
    within: Duration,
    what: &'static str,
    call: impl Future<Output = Result<T, kube::Error>>,
) -> Result<T, Error> {
    match tokio::time::timeout(within, call).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(kube::Error::Api(status))) => {
            let mut causes = status.details.map_or_else(Vec::new, |details| details.causes);
            for cause in &mut causes {
                cause.message = crds::one_line(&cause.message);
            }
            Err(Error::Answer { what, code: status.code, message: crds::one_line(&status.message), causes })
        }
        Ok(Err(source)) => Err(Error::Call { what, source: Box::new(source) }),
        Err(_) => Err(Error::Deadline { what, within }),
    }
}

/// Makes the client: from a kubeconfig, or from the service account of the pod. Connects to nothing yet.
pub async fn client(kubeconfig: Option<&Path>) -> Result<Client, Error> {
    let config = match kubeconfig {
        Some(path) => from_file(path).await?,
        None => Config::incluster().map_err(|source| Error::NotInCluster(Box::new(source)))?,
    };
    patient(config)
}

/// Makes the client for the present context of a kubeconfig.
pub async fn client_of(kubeconfig: &Kubeconfig) -> Result<Client, Error> {
    let wrong = |source| Error::Kubeconfig { path: "of the member".to_owned(), source: Box::new(source) };
    let options = KubeConfigOptions::default();
    patient(Config::from_custom_kubeconfig(kubeconfig.clone(), &options).await.map_err(wrong)?)
}

/// The resource of a kind for which there is no type here; the core group is empty.
pub fn resource(group: &str, version: &str, kind: &str, plural: &str) -> ApiResource {
    let api_version = if group.is_empty() { version.to_owned() } else { format!("{group}/{version}") };
    let text = |text: &str| text.to_owned();
    ApiResource { group: text(group), version: text(version), api_version, kind: text(kind), plural: text(plural) }
}

/// The API for the objects of a resource in a namespace; with an empty one, for all of them.
pub fn api<K>(client: &Client, resource: &ApiResource, namespace: &str) -> Api<K>
where
    K: Resource<DynamicType = ApiResource, Scope = DynamicResourceScope>,
{
    match namespace {
        "" => Api::all_with(client.clone(), resource),
        namespace => Api::namespaced_with(client.clone(), namespace, resource),
    }
}

/// A client with deadlines of ours.
fn patient(mut config: Config) -> Result<Client, Error> {
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    config.read_timeout = Some(READ_TIMEOUT);
    config.write_timeout = Some(WRITE_TIMEOUT);
    // Otherwise the idle time of a pooled connection counts against the next answer.
    config.reset_reader_on_write = true;
    let wrong = |source| Error::Call { what: "set up the client", source: Box::new(source) };
    Ok(ClientBuilder::try_from(config).map_err(wrong)?.with_layer(&telemetry::carry()).build())
}

async fn from_file(path: &Path) -> Result<Config, Error> {
    let wrong = |source| Error::Kubeconfig { path: path.display().to_string(), source: Box::new(source) };
    let kubeconfig = Kubeconfig::read_from(path).map_err(wrong)?;
    Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await.map_err(wrong)
}

/// A test's error: the API server has answered an apply with this status and message.
#[cfg(test)]
pub(crate) fn api_error(code: u16, message: &str) -> Error {
    Error::Answer { what: "apply an object", code, message: message.to_owned(), causes: Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_refusal_is_one_line_with_what_differs() {
        let reason = "spec: Forbidden: spec is immutable after creation";
        let text = format!("{reason}\n@@ -10,7 +10,7 @@\n- \"StorageClassName\": \"a\",\n");
        let status = serde_json::json!({
            "status": "Failure", "code": 422, "reason": "Invalid", "message": text,
            "details": {"causes": [{"reason": "FieldValueForbidden", "field": "spec", "message": text}]},
        });
        let refused = kube::Error::Api(serde_json::from_value(status).unwrap());
        let error = call("apply", async { Err::<(), _>(refused) }).await.unwrap_err();
        let said = format!("{reason} (- \"StorageClassName\": \"a\")");
        assert_eq!(error.refusal(), Some(said.as_str()));
        assert!(matches!(&error, Error::Answer { causes, .. } if causes[0].message == said));
    }

    #[test]
    fn a_conflict_of_field_managers_is_told_from_a_change_in_between() {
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
        let error = Error::Answer { what: "apply", code: 409, message: "2 conflicts".to_owned(), causes };
        assert!(!error.is_conflict());
        let contested: Vec<_> = error.contested().into_iter().map(|one| (one.field, one.manager)).collect();
        let pair = |field: &str, manager: &str| (field.to_owned(), manager.to_owned());
        assert_eq!(contested, [pair(".spec.replicas", "hpa"), pair(".data.a", "kubectl-edit")]);
        assert!(api_error(409, "no").contested().is_empty());
    }

    #[test]
    fn a_webhook_that_never_answers_is_named_before_the_agent_hangs_up() {
        // The most that a webhook may have. Then the API server says:
        let timeout = Duration::from_secs(30);
        assert!(CHANGE_DEADLINE > timeout);
        let message = "Internal error occurred: failed calling webhook \"rules.example.com\": failed to call webhook: Post \
                       \"https://rules.shop.svc:443/?timeout=30s\": context deadline exceeded";
        let said = api_error(500, message);
        assert_eq!((said.unanswered(), said.may_last()), (Some(message), true));
        assert_eq!((api_error(500, "no").unanswered(), api_error(403, "no").unanswered()), (None, None));
    }

    #[test]
    fn only_answers_that_stay_the_same_are_refusals() {
        for code in [400, 403, 404, 422] {
            assert_eq!(api_error(code, "no").refusal(), Some("no"), "{code}");
        }
        for code in [408, 409, 429, 500, 503] {
            assert_eq!(api_error(code, "no").refusal(), None, "{code}");
        }
        for code in [400, 413, 422] {
            assert_eq!(api_error(code, "no").unfit(), Some("no"), "{code}");
        }
        for code in [401, 403, 404, 408, 409, 429, 500, 503] {
            assert_eq!(api_error(code, "no").unfit(), None, "{code}");
        }
        assert!(api_error(409, "no").is_conflict());
        assert!(api_error(404, "no").is_missing());
    }
}
