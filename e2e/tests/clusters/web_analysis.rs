//! Web checks through the service proxy of real API servers, and against sources of the hub.
//!
//! One HTTP server stands in for the simulated pods and for the sources. Another is a source with HTTPS.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::sync::{Arc, LazyLock};

use axum::Json;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse as _, Redirect, Response};
use crds::Phase;
use e2e::playground::{Options, Playground};
use futures::future::join_all;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::common::shared::{Group, SharedFleet};
use crate::common::{
    EAST, V2, WEST, apply, assert_contains_all, assert_fails, controllers, eventually, kubectl_on, label_member,
    member_kubectl, members_with, rollout_of, wait_for_phase, wait_for_status,
};
use crate::history::assert_check_is_shown;

const API_KEY: &str = "key-of-the-source";
const IS_OK: &str = "result.status == 'ok'";

/// No other fleet allows web checks.
static FLEET: SharedFleet = SharedFleet::new("web-analysis", |dir| {
    let options = Options::new(dir, 2, 3).named(&[EAST, WEST]).with_agentless(&[WEST], 1);
    Options { analysis_web: json!({"enabled": true}), ..options }
});
static WEB: Group = Group::new(&FLEET).with_set_up(|playground| Box::pin(start_server(playground)));
static SERVER: LazyLock<Server> = LazyLock::new(Server::default);

#[derive(Default)]
struct Server {
    /// The number of requests, by query string.
    requests: Mutex<BTreeMap<String, usize>>,
    /// While this is false, `/blocked` does not respond.
    released: watch::Sender<bool>,
}

impl Server {
    fn count(&self, query: &str) -> usize {
        self.requests.lock().get(query).copied().unwrap_or_default()
    }

    async fn wait_for_request(&self, query: &str) {
        let before = self.count(query);
        let check = || async { Ok(if self.count(query) > before { Ok(()) } else { Err("none".to_owned()) }) };
        eventually(&format!("a request for {query}"), check).await;
    }
}

async fn respond(method: Method, uri: Uri, headers: HeaderMap, body: String) -> Response {
    *SERVER.requests.lock().entry(uri.query().unwrap_or_default().to_owned()).or_default() += 1;
    if uri.path().starts_with("/base/") && headers.get("x-api-key").is_none_or(|key| key != API_KEY) {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    let status = |text: &str| Json(json!({"status": text})).into_response();
    match uri.path().trim_start_matches("/base") {
        "/health" => status("ok"),
        "/degraded" => status("degraded"),
        "/unavailable" => (StatusCode::SERVICE_UNAVAILABLE, status("down")).into_response(),
        "/malformed" => r#"{"status": "ok""#.into_response(),
        "/redirect" => Redirect::temporary("/health?redirected").into_response(),
        "/large" => " ".repeat(1_100_000).into_response(),
        "/hangs" => std::future::pending().await,
        "/blocked" => {
            SERVER.released.subscribe().wait_for(|released| *released).await.unwrap();
            status("ok")
        }
        "/echo" => {
            let headers: BTreeMap<_, _> =
                headers.iter().map(|(key, value)| (key.as_str(), value.to_str().ok())).collect();
            Json(json!({"method": method.as_str(), "headers": headers, "body": body})).into_response()
        }
        _ => StatusCode::NOT_FOUND.into_response(),
    }
}

/// Creates the Services of a member. The playground has no endpoint controllers.
async fn create_services(playground: &Playground, member: &str, name: &str) {
    create_deployment(playground, member, name).await;
    let arguments = ["-n", "shop", "get", "pods", "-l", &format!("app={name}"), "-o", "jsonpath={.items[0]}"];
    let pod: Value = serde_json::from_str(&kubectl_on(playground, member, &arguments).await).unwrap();
    let target = json!({"kind": "Pod", "namespace": "shop", "name": pod["metadata"]["name"]});
    let (ip, ports) = (&pod["status"]["podIP"], json!([{"name": "web", "port": 8080}]));
    let metadata =
        |name: &str| json!({"namespace": "shop", "name": name, "labels": {"kubernetes.io/service-name": name}});
    let service = |name, spec| json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata(name), "spec": spec});
    let items = [
        service("checkout", json!({"selector": {"app": name}, "ports": ports})),
        service("no-pods", json!({"selector": {"app": "none"}, "ports": ports})),
        service("no-selector", json!({"ports": ports})),
        service("external", json!({"type": "ExternalName", "externalName": "localhost", "ports": ports})),
        json!({"apiVersion": "v1", "kind": "Endpoints", "metadata": metadata("checkout"),
            "subsets": [{"addresses": [{"ip": ip, "targetRef": target}], "ports": ports}]}),
        json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata("checkout"),
            "addressType": "IPv4", "endpoints": [{"addresses": [ip], "targetRef": target}], "ports": ports}),
    ];
    let list = json!({"apiVersion": "v1", "kind": "List", "items": items});
    member_kubectl(playground, member).apply_unvalidated(&list.to_string()).await.unwrap();
}

async fn create_deployment(playground: &Playground, member: &str, name: &str) {
    kubectl_on(
        playground,
        member,
        &["-n", "shop", "create", "deployment", name, "--image=registry.example.com/app:v1"],
    )
    .await;
    kubectl_on(playground, member, &["-n", "shop", "rollout", "status", "deployment", name]).await;
}

/// Returns a certificate like that of `openssl req -x509`, which has `CA:TRUE`, and its key.
fn create_self_signed() -> (rcgen::Certificate, rcgen::KeyPair) {
    let key = rcgen::KeyPair::generate().unwrap();
    let mut parameters = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    parameters.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    (parameters.self_signed(&key).unwrap(), key)
}

/// Responds to every HTTPS request with `0.97`. Returns the address and the self-signed certificate.
fn start_https_server() -> (String, String) {
    let (certificate, key) = create_self_signed();
    let config = rustls::ServerConfig::builder().with_no_client_auth();
    let config = config.with_single_cert(vec![certificate.der().clone()], key.serialize_der().try_into().unwrap());
    let config = Arc::new(config.unwrap());
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("https://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        while let Ok((socket, _)) = listener.accept() {
            let connection = rustls::ServerConnection::new(Arc::clone(&config)).unwrap();
            let mut stream = rustls::StreamOwned::new(connection, socket);
            if stream.read(&mut [0; 4096]).is_ok_and(|count| count > 0) {
                let _ = stream.write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 4\r\n\r\n0.97");
            }
        }
    });
    (address, certificate.pem())
}

async fn start_server(playground: &Playground) {
    let router = axum::Router::new().fallback(respond);
    let address_of = |member| playground.member(member).unwrap().pod_network_address();
    for member in [EAST, WEST] {
        let listener = TcpListener::bind(address_of(member)).await.unwrap();
        tokio::spawn(axum::serve(listener, router.clone()).into_future());
        create_services(playground, member, "backend").await;
    }
    for command in [
        &format!("create secret generic web --from-literal=key={API_KEY}"),
        "label secret web rollout.example.com/credentials=web",
        "create role web --verb=get --resource=secrets --resource-name=web",
        "create rolebinding web --role=web --group=system:serviceaccounts:rollout-system",
    ] {
        let arguments: Vec<_> = command.split(' ').chain(["-n", "rollout-system"]).collect();
        playground.kubectl().ok(&arguments).await.unwrap();
    }
    let (https, certificate) = start_https_server();
    // The controllers already mount this Secret, so they need no restart.
    let files = json!({"stringData": {"own.crt": certificate, "other.crt": create_self_signed().0.pem()}}).to_string();
    playground.kubectl().ok(&["-n", "rollout-system", "patch", "secret", "alerts", "-p", &files]).await.unwrap();
    let address = format!("http://{}/base/", address_of(EAST));
    let headers = json!({"X-Api-Key": {"secretRef": {"name": "web", "key": "key"}}});
    let sources = json!([
        {"name": "api", "address": address, "headers": headers, "methods": ["GET", "POST"], "namespaces": ["shop"]},
        {"name": "anonymous", "address": address},
        {"name": "self-signed", "address": https, "tls": {"caFile": "/etc/global-controller/alerts/own.crt"}},
        {"name": "wrong-ca", "address": https, "tls": {"caFile": "/etc/global-controller/alerts/other.crt"}},
    ]);
    playground.configure(|config| config["web"]["sources"] = sources).await.unwrap();
}

/// Returns a request to a Service, or for a path, to the source `api`.
fn request(url: &str) -> Value {
    if url.starts_with('/') { json!({"source": "api", "url": url}) } else { json!({"url": url}) }
}

fn with(mut request: Value, field: &str, value: impl Into<Value>) -> Value {
    request[field] = value.into();
    request
}

/// Returns a rollout to the Deployment `name`, with the metrics `check-0` and so on.
fn manifest(name: &str, member: &str, checks: &[(Value, &str)]) -> String {
    let metrics = checks.iter().enumerate().map(|(index, (web, condition))| {
        json!({"name": format!("check-{index}"), "web": web, "successCondition": condition})
    });
    let targets =
        format!("targetClusters: [{member}]\n  analysis: {{interval: 5, metrics: {}}}", metrics.collect::<Value>());
    let payload = format!("workload: {{kind: Deployment, namespace: shop, name: {name}, images: {{app: '{V2}'}}}}");
    rollout_of(name, &targets, &payload, "{canary: {steps: [{setWeight: 100, pause: 5}], soak: 0}}")
}

async fn start(playground: &Playground, name: &str, member: &str, checks: &[(Value, &str)]) {
    create_deployment(playground, member, name).await;
    apply(playground, &manifest(name, member, checks)).await;
}

/// Waits until the history has each piece of evidence in the line that follows the name of its metric.
async fn wait_for_history(playground: &Playground, name: &str, verdict: &str, evidence: &[&str]) {
    eventually(&format!("the history of {name} to have {evidence:?}"), || async {
        let history = playground.plugin().ok(&["history", name, "--run", "1"]).await?;
        let is_complete = evidence.iter().enumerate().all(|(index, text)| {
            let mut lines = history.lines().skip_while(|line| !line.contains(&format!("Metric check-{index}")));
            lines.nth(1).is_some_and(|line| line.contains(verdict) && line.contains(text))
        });
        Ok(if is_complete { Ok(()) } else { Err(history) })
    })
    .await;
}

#[test]
fn rule_69_example_succeeds() {
    WEB.run(async |playground| {
        join_all([EAST, WEST].map(|member| label_member(playground, member, "env=prod"))).await;
        let example = include_str!("../../../examples/web-analysis.yaml").replace("5m", "5s").replace("30s", "5s");
        apply(playground, &example.replace("canary:", "canary:\n      soak: 5")).await;
        wait_for_phase(playground, "checkout", Phase::Succeeded).await;
        assert_eq!(members_with(playground, V2).await, [EAST, WEST]);
    });
}

#[test]
fn rule_69_posts_arrive_without_exposing_credentials() {
    WEB.run(async |playground| {
        let post = |url| {
            let post = with(with(request(url), "method", "POST"), "jsonBody", json!({"on": "{{cluster}}"}));
            with(post, "headers", json!([{"key": "Revision", "value": "{{revision}}"}]))
        };
        let condition = format!(
            r#"result.headers[?'x-api-key'].orValue('') != '{API_KEY}' && result.body == '{{"on":"{WEST}"}}' && result.method == 'POST'
            && result.headers.revision == '{{{{revision}}}}' && !has(result.headers.authorization)"#
        );
        let checks =
            ["http://checkout.shop.svc.cluster.local:web/echo", "/echo"].map(|url| (post(url), condition.as_str()));
        start(playground, "post", WEST, &checks).await;
        wait_for_phase(playground, "post", Phase::Succeeded).await;
        wait_for_history(playground, "post", "Pass", &[r#"result.method = "POST""#, "REDACTED"]).await;
    });
}

#[test]
fn rule_69_false_conditions_roll_back() {
    WEB.run(async |playground| {
        let cases = [
            ("service-fails", "http://checkout:8080/degraded", IS_OK, r#"result.status = "degraded""#),
            ("source-fails", "/degraded", IS_OK, r#"result.status = "degraded""#),
            ("status-fails", "http://checkout/unavailable?once", "statusCode == 200", "HTTP 503"),
        ];
        join_all(cases.map(async |(name, url, condition, evidence)| {
            start(playground, name, EAST, &[(request(url), condition)]).await;
            wait_for_phase(playground, name, Phase::RolledBack).await;
            wait_for_history(playground, name, "Fail", &[evidence]).await;
        }))
        .await;
        assert_check_is_shown(playground, "service-fails", r#"result.status = "degraded""#).await;
        assert!(SERVER.count("once") < 4, "the Kubernetes client must not retry the 503 of a Service");
    });
}

#[test]
fn rule_69_errors_hold_the_run() {
    WEB.run(async |playground| {
        let targets = [
            ("service-errors", "http://checkout", request("http://no-pods"), "service proxy"),
            ("source-errors", "", with(request("/health"), "source", "anonymous"), "HTTP 401"),
        ];
        join_all(targets.map(async |(name, base, rejected, rejection)| {
            let get = |path: &str| request(&format!("{base}{path}"));
            let (checks, evidence): (Vec<_>, Vec<_>) = [
                ((with(get("/hangs"), "timeout", "1s"), IS_OK), "timed out after 1s"),
                ((get("/malformed"), IS_OK), "not JSON"),
                ((get("/redirect"), "statusCode == 200"), "redirects are not followed"),
                ((get("/large?watch=1"), IS_OK), "longer than"),
                ((get("/unavailable"), if base.is_empty() { "statusCode == 200" } else { IS_OK }), "HTTP 503"),
                ((rejected, "statusCode == 200"), rejection),
            ]
            .into_iter()
            .unzip();
            start(playground, name, WEST, &checks).await;
            wait_for_hold(playground, name, "GateInconclusive").await;
            wait_for_history(playground, name, "Inconclusive", &evidence).await;
            playground.kubectl().ok(&["delete", "csro", name]).await.unwrap();
        }))
        .await;
        assert_eq!(SERVER.count("redirected"), 0);
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_69_source_holds_before_any_change_until_its_ca_is_right() {
    WEB.run(async |playground| {
        let checks = |source: &str| [(with(request("/number"), "source", source), "result >= 0.95")];
        start(playground, "tls", EAST, &checks("wrong-ca")).await;
        let held = wait_for_hold(playground, "tls", "SourceUnreachable").await;
        assert_contains_all(&held.waiting_on.unwrap().message, &["not signed by"]);
        assert_eq!(held.counts.assigned, 0);
        apply(playground, &manifest("tls", EAST, &checks("self-signed"))).await;
        wait_for_phase(playground, "tls", Phase::Succeeded).await;
    });
}

async fn wait_for_hold(playground: &Playground, name: &str, reason: &str) -> crds::ClusterScopeRolloutStatus {
    wait_for_status(playground, name, &format!("to hold with {reason}"), |status| {
        assert!(!matches!(status.phase, Some(Phase::Succeeded | Phase::RolledBack)), "{status:#?}");
        status.waiting_on.as_ref().is_some_and(|waiting| waiting.reason.as_str() == reason)
    })
    .await
}

#[test]
fn rule_69_agent_token_cannot_call_system_namespaces() {
    WEB.run(async |playground| {
        for namespace in ["kube-system", "rollout-system", "rollout-members"] {
            let kubectl = member_kubectl(playground, EAST);
            kubectl.run(&["create", "namespace", namespace]).await.unwrap();
            let path = format!("--raw=/api/v1/namespaces/{namespace}/services/any/proxy/");
            let output = kubectl.run(&["get", &path, "--as=system:serviceaccount:rollout-system:cluster-agent"]).await;
            assert_fails(&output.unwrap(), &["the agent may not call Services"]);
        }
    });
}

#[test]
fn rule_69_preflight_rejects_targets_and_sends_nothing() {
    WEB.run(async |playground| {
        create_deployment(playground, EAST, "held").await;
        let plan = async |checks: &[(Value, &str)]| {
            let output = playground
                .plugin()
                .run_with_input(&["plan", "--verbose", "-f", "-"], &manifest("held", EAST, checks))
                .await
                .unwrap();
            output.stdout + &output.stderr
        };
        let mut checks =
            ["http://checkout/health?dry", "/health?dry", "http://not-yet"].map(|url| (request(url), IS_OK));
        let planned = plan(&checks).await;
        assert_contains_all(&planned, &["check-0", "GET http://checkout/health?dry", "on web source api", IS_OK]);
        assert!(!planned.contains("would not start") && !planned.contains("not checked"), "{planned}");
        for (web, condition, expected) in [
            (request("http://no-selector"), IS_OK, "has no selector"),
            (request("https://example.com/health"), IS_OK, "web.sources"),
            (request("/health?dry"), "true", "must use result or statusCode"),
            (with(request("/"), "source", "absent"), IS_OK, "SourceMissing"),
            (json!({"source": "anonymous", "url": "/?dry", "method": "POST"}), IS_OK, "does not allow POST"),
            (with(request("/?dry"), "headers", json!([{"key": "x_api_key", "value": "a"}])), IS_OK, "sets the header"),
        ] {
            assert_contains_all(&plan(&[(web, condition)]).await, &[expected]);
        }
        let get_with_body = manifest("held", EAST, &[(with(request("/"), "jsonBody", json!({"a": 1})), IS_OK)]);
        assert_fails(&playground.kubectl().apply(&get_with_body).await.unwrap(), &["requires method: POST"]);
        checks[2].0 = request("http://external");
        apply(playground, &manifest("held", EAST, &checks)).await;
        let held = wait_for_hold(playground, "held", "QueryRejected").await;
        assert_contains_all(&held.waiting_on.unwrap().message, &["check-2", "ExternalName"]);
        assert_eq!((held.counts.assigned, SERVER.count("dry")), (0, 0));
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_69_killed_agent_and_leader_repeat_the_request() {
    WEB.run_alone(async |playground| {
        let checks =
            ["http://checkout/blocked?service", "/blocked?source"].map(|url| (request(url), "statusCode == 200"));
        start(playground, "killed", EAST, &checks).await;
        for part in [controllers::leader(playground).await, format!("{EAST}/agent")] {
            tokio::join!(SERVER.wait_for_request("service"), SERVER.wait_for_request("source"));
            playground.kill_part(&part).await.unwrap();
            playground.start_part(&part).await.unwrap();
        }
        wait_for_hold(playground, "killed", "GateInconclusive").await;
        SERVER.released.send_replace(true);
        wait_for_phase(playground, "killed", Phase::Succeeded).await;
    });
}
