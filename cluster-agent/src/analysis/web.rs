//! The provider for web checks of a Service, which it calls through the API server's service proxy (rule 69).
//!
//! The proxy also works for a remote agent, and connects only to the addresses of pods.

use std::time::Duration;

use analysis_provider::Provider;
use analysis_provider::web::{check_condition, evaluate_response, request_headers, with_timeout};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, Request, StatusCode};
use crds::{QueryResult, ServiceUrl, WebCheck};
use k8s_openapi::api::core::v1::{Service, ServiceSpec};
use kube::client::Body;
use kube::{Api, Client};
use prometheus_query::with_causes;
use serde::Deserialize;

use crate::apply::policy::Policy;
use crate::cluster::call;
use crate::cluster::limits::LimitError;

/// The maximum length of an API server's message in a result, in characters.
const MAX_MESSAGE_CHARS: usize = 300;

/// Calls Services for one rollout.
pub(super) struct WebProvider<'a> {
    pub client: &'a Client,
    pub policy: &'a Policy,
    pub rollout: &'a str,
    /// The time until the hub needs the result.
    pub timeout: Duration,
}

/// A request that the agent's policy allows.
struct Target<'a> {
    url: ServiceUrl<'a>,
    namespace: &'a str,
    headers: HeaderMap,
    /// `None` if the Service does not exist.
    service: Option<ServiceSpec>,
}

impl Provider<WebCheck> for WebProvider<'_> {
    async fn start(&self, check: &WebCheck) -> QueryResult {
        let measure = async {
            let (status, body) = self.send(check).await?;
            Ok(evaluate_response(self.rollout, check, status, body).await)
        };
        with_timeout(self.timeout, measure).await.unwrap_or_else(|error| error)
    }

    /// The revision can add the Service or its port, so neither is required yet.
    async fn dry_run(&self, check: &WebCheck) -> QueryResult {
        let verify = async {
            self.resolve_target(check).await?;
            Ok(check_condition(self.rollout, check).await)
        };
        with_timeout(self.timeout, verify).await.unwrap_or_else(|error| error)
    }
}

impl WebProvider<'_> {
    async fn resolve_target<'c>(&self, check: &'c WebCheck) -> Result<Target<'c>, QueryResult> {
        let url = ServiceUrl::parse(&check.url).map_err(|error| QueryResult::Failed(format!("web.url {error}")))?;
        let namespace = check.namespace().unwrap_or_default();
        let headers = request_headers(check)?;
        if let Err(denied) = self.policy.check_web(namespace, url.name) {
            return Err(QueryResult::Failed(denied.to_string()));
        }
        let services: Api<Service> = Api::namespaced(self.client.clone(), namespace);
        let service = call("read the Service", services.get_opt(url.name)).await.map_err(|error| {
            let message = crds::shorten_message(&with_causes(&error), MAX_MESSAGE_CHARS);
            if error.is_forbidden() { QueryResult::Failed(message) } else { QueryResult::Unavailable(message) }
        })?;
        let service = service.and_then(|service| service.spec);
        // Both kinds can point outside the namespace.
        let problem = match &service {
            Some(spec) if spec.type_.as_deref() == Some("ExternalName") => "has type ExternalName",
            Some(spec) if spec.selector.iter().flatten().next().is_none() => "has no selector",
            _ => return Ok(Target { url, namespace, headers, service }),
        };
        Err(QueryResult::Failed(format!("Service {namespace}/{} {problem}; {}", url.name, crds::EXTERNAL_URL_HINT)))
    }

    async fn send(&self, check: &WebCheck) -> Result<(StatusCode, Vec<u8>), QueryResult> {
        let Target { url, namespace, headers, service } = self.resolve_target(check).await?;
        let ServiceUrl { scheme, name, path, .. } = &url;
        let service = service.ok_or_else(|| QueryResult::Failed(format!("Service {namespace}/{name} not found")))?;
        let port = select_port(&url, &service).ok_or_else(|| {
            let ports: Vec<_> = service.ports.iter().flatten().map(|port| port.port).collect();
            QueryResult::Failed(format!("web.url must name a TCP port of Service {namespace}/{name}: {ports:?}"))
        })?;
        let mut request = Request::builder()
            .method(check.method.as_str())
            .uri(format!("/api/v1/namespaces/{namespace}/services/{scheme}:{name}:{port}/proxy{path}"))
            .extension(kubeconfig::ProxiedRequest)
            .body(Body::from(check.body.clone().into_bytes()))
            .map_err(|error| QueryResult::Failed(format!("web.url: {error}")))?;
        *request.headers_mut() = headers;
        let to_result = |error: kube::Error| match LimitError::from_client_error(&error) {
            Some(limit) => QueryResult::Failed(limit.to_string()),
            None => QueryResult::Unavailable(crds::shorten_message(&with_causes(&error), MAX_MESSAGE_CHARS)),
        };
        let exchange = async {
            let (parts, body) = self.client.send(request).await.map_err(to_result)?.into_parts();
            Ok((parts, body.collect_bytes().await.map_err(to_result)?))
        };
        let (parts, body) = with_timeout(Duration::from_secs(check.timeout_seconds.into()), exchange).await?;
        match find_proxy_error(parts.status, &parts.headers, &body) {
            Some(message) => Err(QueryResult::Unavailable(format!("service proxy: {message}"))),
            None => Ok((parts.status, body.into())),
        }
    }
}

/// Returns the port that the URL names. The default is the Service's only port, or else that of the scheme.
fn select_port(url: &ServiceUrl<'_>, service: &ServiceSpec) -> Option<i32> {
    let ports = service.ports.iter().flatten().filter(|port| port.protocol.as_deref().is_none_or(|name| name == "TCP"));
    let ports: Vec<_> = ports.collect();
    let wanted = match (url.port, ports.as_slice()) {
        (Some(port), _) => port,
        (None, [only]) => return Some(only.port),
        (None, _) if url.scheme == "https" => "443",
        (None, _) => "80",
    };
    ports
        .iter()
        .find(|port| port.name.as_deref() == Some(wanted) || wanted.parse() == Ok(port.port))
        .map(|port| port.port)
}

/// Returns a message if an error response may come from the API server or from a load balancer before it. Such a
/// response says nothing about the Service, even if the condition uses `statusCode`.
fn find_proxy_error(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct Status {
        kind: String,
        #[serde(default)]
        message: String,
    }
    if status.is_success() || status.is_redirection() {
        return None;
    }
    if let Some(error) = serde_json::from_slice::<Status>(body).ok().filter(|error| error.kind == "Status") {
        return Some(format!("{} ({status})", crds::shorten_message(&error.message, MAX_MESSAGE_CHARS)));
    }
    // The API server encodes a Status as the check's Accept header asks, and throttles with plain text. It adds an
    // audit ID to every response.
    let media_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let is_encoded = ["/yaml", "/cbor", "/vnd.kubernetes"].iter().any(|subtype| media_type.contains(subtype));
    (is_encoded || status == StatusCode::TOO_MANY_REQUESTS || !headers.contains_key("audit-id"))
        .then(|| format!("HTTP {status}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn port_is_selected_by_number_name_or_default() {
        let one = json!([{"port": 8080}]);
        let several = json!([{"port": 9000, "name": "admin"}, {"port": 80}]);
        for (url, ports, expected) in [
            ("http://app", &one, Some(8080)),
            ("http://app:80", &one, None),
            ("http://app", &several, Some(80)),
            ("https://app", &several, None),
            ("http://app:admin", &several, Some(9000)),
        ] {
            let service = serde_json::from_value(json!({"ports": ports})).unwrap();
            assert_eq!(select_port(&ServiceUrl::parse(url).unwrap(), &service), expected, "{url}");
        }
    }

    #[test]
    fn rule_69_throttling_and_load_balancer_errors_are_not_responses_of_the_service() {
        let audited = HeaderMap::from_iter([("audit-id".parse().unwrap(), "1".parse().unwrap())]);
        assert!(find_proxy_error(StatusCode::BAD_GATEWAY, &audited, b"down").is_none());
        assert!(find_proxy_error(StatusCode::BAD_GATEWAY, &HeaderMap::new(), b"down").is_some());
        assert!(find_proxy_error(StatusCode::TOO_MANY_REQUESTS, &audited, b"Too many requests").is_some());
    }
}
