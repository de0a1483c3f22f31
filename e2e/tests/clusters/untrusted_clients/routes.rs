//! The access matrix of routes and callers.

use std::collections::BTreeSet;

use crds::{
    AGENT_API_LEVEL, AgentInfo, Heartbeat, Heartbeats, MemberQueryResponse, Phase, RegisterRequest, RenewRequest,
    Report, Reports, Upload,
};
use e2e::pki::{CertificateAuthority, MEMBER_ORGANIZATION, REMOTE_AGENT_ORGANIZATION, REPLICA_ORGANIZATION};
use e2e::playground::Playground;
use futures::stream;
use mtls::{create_csr, generate_key};
use reqwest::{Body, Client, Method, RequestBuilder, StatusCode};
use serde::Serialize;
use serde_json::{Value, json};

use super::{MEMBER, OTHER, flood};
use crate::common::{V2, accounts, apply, rollout, wait_for_phase};

/// Placeholder status for an authorized caller whose response depends on the request body.
const AUTHORIZED: u16 = 0;

/// A route and its expected status for each caller, in column order.
struct Route<const CALLERS: usize> {
    method: Method,
    path: &'static str,
    body: Option<Value>,
    statuses: [u16; CALLERS],
}

fn get<const CALLERS: usize>(path: &'static str, statuses: [u16; CALLERS]) -> Route<CALLERS> {
    Route { method: Method::GET, path, body: None, statuses }
}

fn post<const CALLERS: usize>(path: &'static str, body: impl Serialize, statuses: [u16; CALLERS]) -> Route<CALLERS> {
    Route { method: Method::POST, path, body: Some(serde_json::to_value(body).unwrap()), statuses }
}

/// Returns the routes of the agent listener. Every request concerns [`MEMBER`].
fn agent_routes() -> Vec<Route<4>> {
    let member = || MEMBER.to_owned();
    let report = Report {
        member: member(),
        rollout: "made-up".to_owned(),
        rollout_uid: "made-up".to_owned(),
        run: 1,
        on_behalf_of: None,
        status: crds::RolloutAssignmentStatus::default(),
    };
    let info = AgentInfo { api_level: AGENT_API_LEVEL, ..AgentInfo::default() };
    let renew = RenewRequest { request: create_csr(&generate_key().unwrap(), MEMBER).unwrap() };
    // Columns: the member itself, another member, a replica, and a remote agent (this member has its own agent).
    vec![
        post("/v1/register", RegisterRequest { member: member(), info }, [204, 403, 403, 403]),
        post(
            "/v1/heartbeats",
            Heartbeats { heartbeats: vec![Heartbeat { member: member(), age_millis: 0 }] },
            [204, 403, 200, 403],
        ),
        post("/v1/problems", json!({"member": member()}), [204, 403, 403, 403]),
        post("/v1/bind", json!({"member": member(), "clusterID": "not a UID"}), [422, 403, 403, 403]),
        post("/v1/reports", Reports { reports: vec![report] }, [204, 403, 403, 403]),
        post(
            "/v1/bundles",
            json!({"member": member(), "rollout": "made-up", "revision": "a", "overrides": []}),
            [503, 403, 403, 403],
        ),
        post("/v1/uploads", Upload { member: member(), ..Upload::default() }, [204, 403, 403, 403]),
        post(
            "/v1/samples",
            MemberQueryResponse { member: member(), id: "none".to_owned(), results: Vec::new() },
            [204, 403, AUTHORIZED, 403],
        ),
        // Each member receives only its own assignments.
        post("/v1/assignments", json!({}), [200, 200, 403, 403]),
        post("/v1/discard", "retained/", [403, 403, 200, 403]),
        get("/v1/time", [403, 403, 200, 403]),
        post("/raft/hello", json!({}), [403, 403, AUTHORIZED, 403]),
        post("/raft/stream", json!({}), [403, 403, AUTHORIZED, 403]),
        post("/raft/txn", json!({}), [403, 403, AUTHORIZED, 403]),
        post("/raft/members", json!({}), [403, 403, AUTHORIZED, 403]),
        post("/raft/snapshot", json!({}), [403, 403, AUTHORIZED, 403]),
        post("/raft/backup", json!({}), [403, 403, AUTHORIZED, 403]),
        post("/raft/journal/held", json!({}), [403, 403, AUTHORIZED, 403]),
        post("/raft/journal/file", json!({}), [403, 403, AUTHORIZED, 403]),
        // These routes are disabled with an external issuer. The `certificates` test covers them.
        post("/v1/renew", renew, [404; 4]),
        post("/v1/enroll", json!({}), [404; 4]),
        post("/v1/enroll-problem", json!({}), [404; 4]),
        post("/v1/enroll-remote-agent", json!({}), [404; 4]),
    ]
}

/// Returns the dashboard API routes. Columns: no token, an invalid token, a hub token without permissions, and one that
/// may list rollouts.
fn dashboard_routes(rollout: &Value) -> Vec<Route<4>> {
    let read_access = [401, 401, 403, 200];
    let action = json!({"rollout": "checkout", "button": "Retry", "run": 1, "step": 1});
    let mut routes: Vec<_> = ["/", "/app.js", "/api/v1/me", "/api/v1/leader"].map(|path| get(path, [200; 4])).into();
    routes.extend(
        [
            "/api/v1/rollouts",
            "/api/v1/rollouts/{name}",
            "/api/v1/rollouts/{name}/history",
            "/api/v1/rollouts/{name}/payloads/{revision}",
            "/api/v1/rollouts/{name}/permissions",
            "/api/v1/rollouts/{name}/runs/{run}/charts/{kind}",
            "/api/v1/clusters",
            "/api/v1/clusters/{cluster}",
            "/api/v1/clusters/{cluster}/changes",
            "/api/v1/decisions",
            "/api/v1/health",
            "/api/v1/sources",
            "/api/v1/receivers",
            "/api/v1/images",
            "/api/v1/matrix",
            "/api/v1/report",
            "/api/v1/runs",
            "/api/v1/runs/{uid}/{run}",
        ]
        .map(|path| get(path, read_access)),
    );
    routes.extend([
        // The run is no longer in progress.
        get("/api/v1/rollouts/{name}/runs/{run}/diff", [401, 401, 403, 404]),
        post("/api/v1/plan", json!({"rollout": rollout}), read_access),
        post("/api/v1/plan/strategy", json!({"strategy": {"metadata": {"name": "s"}, "spec": {}}}), read_access),
        // A replay requires the deploy verb.
        get("/api/v1/replay/source", [401, 401, 403, 403]),
        post("/api/v1/replay/query", json!({"source": "a", "query": "up", "atMillis": 0}), [401, 401, 403, 403]),
        // A test requires the deploy verb.
        post("/api/v1/receivers/test", json!({}), [401, 401, 403, 403]),
        post("/api/v1/rollouts/{name}/receivers/test", json!({}), [401, 401, 403, 403]),
        // The user may view rollouts, but the API server rejects the action.
        post("/api/v1/actions", action, [401, 401, 403, 422]),
        post("/api/v1/login", json!({"token": "{token}"}), [400, 401, 403, 204]),
    ]);
    routes
}

/// Returns the routes of the operations listener. The last caller may read metrics.
fn operations_routes() -> Vec<Route<4>> {
    let metrics_access = [401, 401, 403, 200];
    vec![
        get("/healthz", [200; 4]),
        get("/readyz", [200; 4]),
        get("/metrics", metrics_access),
        get("/debug/consistency", metrics_access),
    ]
}

/// Fails if a route is missing from the matrices above.
#[test]
fn matrix_covers_every_route() {
    let mut routes = crate::common::routes::list_routes();
    // Static dashboard files are served from a list and all behave the same.
    routes.extend(["/", "/app.js"].map(str::to_owned));
    let mut matrix_routes: BTreeSet<_> = agent_routes().iter().map(|route| route.path.to_owned()).collect();
    matrix_routes
        .extend(dashboard_routes(&json!({})).iter().chain(&operations_routes()).map(|route| route.path.to_owned()));
    assert_eq!(routes, matrix_routes);
}

/// Sends every request as every caller and fails with a list of all unexpected responses.
async fn check_matrix<const CALLERS: usize>(
    routes: Vec<Route<CALLERS>>,
    callers: [&str; CALLERS],
    build_request: impl AsyncFn(&Route<CALLERS>, usize) -> RequestBuilder,
) {
    let mut mismatches = Vec::new();
    for route in &routes {
        for (number, (caller, expected)) in callers.iter().zip(route.statuses).enumerate() {
            let response = build_request(route, number).await.send().await.unwrap();
            let status = response.status().as_u16();
            let is_expected =
                if expected == AUTHORIZED { !matches!(status, 401 | 403 | 404) } else { status == expected };
            eprintln!("{:>4} {:<44} {caller}: {status}", route.method, route.path);
            if !is_expected {
                // Do not read successful bodies, because streams never end.
                let text = if status < 300 { String::new() } else { response.text().await.unwrap() };
                mismatches.push(format!(
                    "{} {} as {caller}: got {status}, expected {expected}: {text}",
                    route.method, route.path
                ));
            }
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

fn route_request<const CALLERS: usize>(client: &Client, url: &str, route: &Route<CALLERS>) -> RequestBuilder {
    let builder = client.request(route.method.clone(), url).timeout(std::time::Duration::from_secs(20));
    match &route.body {
        Some(body) => builder.json(body),
        None => builder,
    }
}

pub async fn check_agent_listener(playground: &Playground) {
    let (id, _) = playground.controllers().swap_remove(0);
    let controller_url = playground.agents_url(&id).unwrap();
    let ca = playground.ca();
    let client = |organization, name| ca.client(&ca.issue(organization, name).unwrap()).unwrap();
    let callers = [
        client(MEMBER_ORGANIZATION, MEMBER),
        client(MEMBER_ORGANIZATION, OTHER),
        client(REPLICA_ORGANIZATION, "controller-2"),
        client(REMOTE_AGENT_ORGANIZATION, "host-1"),
    ];
    let names = ["the member", "another member", "a replica", "a remote agent"];
    let binding = crate::common::binding_of(playground, MEMBER).await;
    check_matrix(agent_routes(), names, async |route, caller| {
        let request = route_request(&callers[caller], &format!("{controller_url}{}", route.path), route);
        if caller == 0 { request.header(crds::BINDING_HEADER, &binding) } else { request }
    })
    .await;

    // An unauthorized caller is rejected before the body is read. This body never arrives.
    let response = callers[0].post(format!("{controller_url}/raft/txn")).body(pending_body()).send().await.unwrap();
    assert_eq!(response.status(), StatusCode::FORBIDDEN);

    // These callers fail the TLS handshake before reaching a route.
    let untrusted_ca = CertificateAuthority::new("untrusted CA").unwrap();
    let foreign = untrusted_ca.issue(MEMBER_ORGANIZATION, MEMBER).unwrap();
    let expired = ca.issue_expired(MEMBER_ORGANIZATION, MEMBER).unwrap();
    let unknown_role = ca.issue("system:masters", MEMBER).unwrap();
    let rejected = [
        ("a client without a certificate", ca.anonymous_client().unwrap()),
        ("a certificate from an untrusted CA", ca.client(&foreign).unwrap()),
        ("an expired certificate", ca.client(&expired).unwrap()),
        ("a certificate with an unknown role", ca.client(&unknown_role).unwrap()),
    ];
    for route in agent_routes() {
        for (caller, client) in &rejected {
            let response = route_request(client, &format!("{controller_url}{}", route.path), &route).send().await;
            assert!(response.is_err(), "{} accepted {caller}: {response:?}", route.path);
        }
    }
}

/// Additionally allows Vera to read metrics.
const METRICS_RBAC: &str = "---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: metrics-reader}
rules:
- {nonResourceURLs: [/metrics, /debug/consistency], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: metrics-reader}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: metrics-reader}
subjects: [{kind: ServiceAccount, name: vera, namespace: users}]
";

pub async fn check_dashboard_and_operations_listeners(playground: &Playground) {
    let kubectl = playground.kubectl();
    kubectl.apply_server_side(&format!("{}{METRICS_RBAC}", accounts::USERS)).await.unwrap();
    let strategy = "{canary: {steps: [{setWeight: 100}], soak: 0}}";
    apply(playground, &rollout("checkout", &format!("targetClusters: [{MEMBER}]"), V2, strategy)).await;
    let revision = wait_for_phase(playground, "checkout", Phase::Succeeded).await.revision.unwrap().0;
    let object = kubectl.ok(&["get", "csro", "checkout", "-o", "json"]).await.unwrap();
    let object: Value = serde_json::from_str(&object).unwrap();
    let uid = object["metadata"]["uid"].as_str().unwrap();
    let token = async |name| accounts::token(&kubectl, name).await;
    let tokens = [String::new(), "made-up".to_owned(), token("nemo").await, token("vera").await];

    // Require login on one controller, even for local clients.
    let (id, url) = playground.controllers().swap_remove(0);
    let operations_url = format!("http://{}", playground.slot(&id).unwrap().operations_address());
    restart_with_login(playground, &id, true).await;

    let client = Client::new();
    let build_request = async |route: &Route<4>, caller: usize, url: &str| {
        let path = route.path.replace("{name}", "checkout").replace("{revision}", &revision);
        let path = path.replace("{uid}", uid).replace("{run}", "1").replace("{kind}", "measurements");
        let path = path.replace("{cluster}", super::NOISY);
        let token = &tokens[caller];
        let body = route.body.as_ref().map(|body| body.to_string().replace("{token}", token));
        let route = Route { method: route.method.clone(), path: "", body: None, statuses: route.statuses };
        let mut builder = route_request(&client, &format!("{url}{path}"), &route).header("x-rollout-page", "1");
        if let Some(body) = body {
            builder = builder.header("content-type", "application/json").body(body);
        }
        if token.is_empty() { builder } else { builder.bearer_auth(token) }
    };
    let names = ["no token", "an invalid token", "a user without permissions", "a user with read access"];
    check_matrix(dashboard_routes(&object), names, async |route, caller| build_request(route, caller, &url).await)
        .await;
    check_matrix(operations_routes(), names, async |route, caller| build_request(route, caller, &operations_url).await)
        .await;
    let remote = client.get(format!("{url}/api/v1/sources")).header("host", "rollouts.example.com");
    let status = remote.bearer_auth(&tokens[3]).send().await.unwrap().status();
    assert_eq!(status, StatusCode::FORBIDDEN, "sources are only checked through a port-forward");
    flood::check_stalled_bodies_delay_no_request(&url, &tokens[3]).await;
    restart_with_login(playground, &id, false).await;
}

/// Returns a request body that never arrives.
fn pending_body() -> Body {
    Body::wrap_stream(stream::pending::<Result<&str, std::io::Error>>())
}

async fn restart_with_login(playground: &Playground, controller: &str, with_login: bool) {
    let change = |config: &mut Value| {
        config["dashboard"]["login"] = json!(if with_login { "Always" } else { "Exposed" });
        config["operations"]["login"] = json!(with_login);
    };
    playground.configure(change).await.unwrap();
    playground.stop_part(controller).await.unwrap();
    playground.start_part(controller).await.unwrap();
}
