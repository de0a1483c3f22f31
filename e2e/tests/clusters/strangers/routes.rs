//! The matrix of routes and callers.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crds::{
    AGENT_API_LEVEL, AgentInfo, Finding, Heartbeat, Heartbeats, Phase, Register, Renew, Report, Reports, Upload,
};
use e2e::pki::{Authority, HOST_ORGANIZATION, MEMBER_ORGANIZATION, REPLICA_ORGANIZATION};
use e2e::playground::Playground;
use futures::stream;
use mutual_tls::{new_key, request};
use reqwest::{Body, Client, Method, RequestBuilder, StatusCode};
use serde::Serialize;
use serde_json::{Value, json};

use super::{MEMBER, OTHER};
use crate::common::{V2, accounts, apply, rollout, until_phase};

/// The caller gets in; what it hears then depends on what it has sent.
const IN: u16 = 0;

/// A route, and its answer to each caller in the order of the columns.
struct Route<const CALLERS: usize> {
    method: Method,
    path: &'static str,
    body: Option<Value>,
    answers: [u16; CALLERS],
}

fn get<const CALLERS: usize>(path: &'static str, answers: [u16; CALLERS]) -> Route<CALLERS> {
    Route { method: Method::GET, path, body: None, answers }
}

fn post<const CALLERS: usize>(path: &'static str, body: impl Serialize, answers: [u16; CALLERS]) -> Route<CALLERS> {
    Route { method: Method::POST, path, body: Some(serde_json::to_value(body).unwrap()), answers }
}

/// The routes of the listener for agents; what is sent is always about [`MEMBER`].
fn agents() -> Vec<Route<4>> {
    let member = || MEMBER.to_owned();
    let report = Report {
        member: member(),
        rollout: "made-up".to_owned(),
        rollout_uid: "made-up".to_owned(),
        run: 1,
        stands_for: None,
        status: crds::RolloutAssignmentStatus::default(),
    };
    let info = AgentInfo { api_level: AGENT_API_LEVEL, ..AgentInfo::default() };
    let renew = Renew { request: request(&new_key().unwrap(), MEMBER).unwrap() };
    // The member itself, another member, a replica, a host: this member has an agent of its own.
    vec![
        post("/v1/register", Register { member: member(), info }, [204, 403, 403, 403]),
        post(
            "/v1/heartbeats",
            Heartbeats { heartbeats: vec![Heartbeat { member: member(), age_millis: 0 }] },
            [204, 403, 200, 403],
        ),
        post("/v1/reports", Reports { reports: vec![report] }, [204, 403, 403, 403]),
        post("/v1/uploads", Upload { member: member(), ..Upload::default() }, [204, 403, 403, 403]),
        post(
            "/v1/samples",
            Finding { member: member(), id: "none".to_owned(), answers: Vec::new() },
            [204, 403, IN, 403],
        ),
        // Each hears what is for itself.
        get("/v1/assignments", [200, 200, 403, 403]),
        get("/v1/time", [403, 403, 200, 403]),
        post("/raft/hello", json!({}), [403, 403, IN, 403]),
        post("/raft/stream", json!({}), [403, 403, IN, 403]),
        post("/raft/txn", json!({}), [403, 403, IN, 403]),
        post("/raft/members", json!({}), [403, 403, IN, 403]),
        post("/raft/snapshot", json!({}), [403, 403, IN, 403]),
        post("/raft/backup", json!({}), [403, 403, IN, 403]),
        post("/raft/inspect", json!({}), [403, 403, IN, 403]),
        post("/raft/journal/held", json!({}), [403, 403, IN, 403]),
        post("/raft/journal/file", json!({}), [403, 403, IN, 403]),
        // The playground signs certificates itself, so that these lead nowhere here: see `certificates`.
        post("/v1/renew", renew, [404; 4]),
        post("/v1/enrol", json!({}), [404; 4]),
        post("/v1/enrol-host", json!({}), [404; 4]),
    ]
}

/// The routes for people. The callers: nobody, somebody with a made-up token, with one of the hub and no rights, and with the
/// right to list rollouts.
fn people(rollout: &Value) -> Vec<Route<4>> {
    let seen = [401, 401, 403, 200];
    let press = json!({"rollout": "checkout", "button": "Retry", "run": 1, "step": 1});
    let mut routes: Vec<_> = ["/", "/app.js", "/api/v1/me", "/api/v1/leader"].map(|path| get(path, [200; 4])).into();
    routes.extend(
        [
            "/api/v1/rollouts",
            "/api/v1/rollouts/{name}/history",
            "/api/v1/rollouts/{name}/payloads/{revision}",
            "/api/v1/rollouts/{name}/rights",
            "/api/v1/clusters",
            "/api/v1/decisions",
            "/api/v1/decisions/replay",
            "/api/v1/events",
            "/api/v1/runs",
            "/api/v1/runs/{uid}/{run}",
        ]
        .map(|path| get(path, seen)),
    );
    routes.extend([
        post("/api/v1/plan", json!({"rollout": rollout}), seen),
        // She may look, and the API server refuses her action.
        post("/api/v1/press", press, [401, 401, 403, 422]),
        post("/api/v1/login", json!({"token": "{token}"}), [400, 401, 403, 204]),
        // An Alertmanager has a token of its own.
        post("/api/v1/alerts", json!({}), [401; 4]),
    ]);
    routes
}

/// The routes of the listener for operations. The last caller may read figures.
fn operations() -> Vec<Route<4>> {
    let figures = [401, 401, 403, 200];
    vec![
        get("/healthz", [200; 4]),
        get("/readyz", [200; 4]),
        get("/metrics", figures),
        get("/debug/consistency", figures),
        post("/api/v1/alerts", json!({}), [401; 4]),
    ]
}

/// A new route needs a line above, or this fails.
#[test]
fn the_matrix_has_every_route() {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("../global-controller");
    let mut routes = BTreeSet::new();
    for part in ["src", "people/src", "store/src"] {
        for file in files(&sources.join(part)) {
            let text = std::fs::read_to_string(&file).unwrap();
            routes.extend(text.split(".route(\"").skip(1).filter_map(|rest| Some(rest.split_once('"')?.0.to_owned())));
        }
    }
    assert!(routes.len() > 30, "{routes:?}");
    // Files of the page come from a list, and are all alike.
    routes.extend(["/", "/app.js"].map(str::to_owned));
    let mut named: BTreeSet<_> = agents().iter().map(|route| route.path.to_owned()).collect();
    named.extend(people(&json!({})).iter().chain(&operations()).map(|route| route.path.to_owned()));
    assert_eq!(routes, named);
}

/// The sources in a folder, without tests.
fn files(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs")
            && !path.to_string_lossy().ends_with("_test.rs")
        {
            found.push(path);
        }
    }
    found
}

/// Puts each question, and says all that was answered in another way than it should.
async fn check<const CALLERS: usize>(
    routes: Vec<Route<CALLERS>>,
    callers: [&str; CALLERS],
    ask: impl AsyncFn(&Route<CALLERS>, usize) -> RequestBuilder,
) {
    let mut wrong = Vec::new();
    for route in &routes {
        for (number, (caller, wanted)) in callers.iter().zip(route.answers).enumerate() {
            let answer = ask(route, number).await.send().await.unwrap();
            let status = answer.status().as_u16();
            let fits = if wanted == IN { !matches!(status, 401 | 403 | 404) } else { status == wanted };
            eprintln!("{:>4} {:<44} {caller}: {status}", route.method, route.path);
            if !fits {
                // A stream never ends.
                let text = if status < 300 { String::new() } else { answer.text().await.unwrap() };
                wrong.push(format!("{} {} to {caller}: {status} and not {wanted}: {text}", route.method, route.path));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn request_of<const CALLERS: usize>(client: &Client, url: &str, route: &Route<CALLERS>) -> RequestBuilder {
    let asked = client.request(route.method.clone(), url).timeout(std::time::Duration::from_secs(20));
    match &route.body {
        Some(body) => asked.json(body),
        None => asked,
    }
}

pub async fn of_agents(playground: &Playground) {
    let (id, _) = playground.controllers().swap_remove(0);
    let hub = playground.agents_url(&id).unwrap();
    let ours = playground.authority();
    let client = |organization, name| ours.client(&ours.issue(organization, name).unwrap()).unwrap();
    let callers = [
        client(MEMBER_ORGANIZATION, MEMBER),
        client(MEMBER_ORGANIZATION, OTHER),
        client(REPLICA_ORGANIZATION, "controller-2"),
        client(HOST_ORGANIZATION, "host-1"),
    ];
    let names = ["the member", "another member", "a replica", "a host"];
    check(agents(), names, async |route, caller| request_of(&callers[caller], &format!("{hub}{}", route.path), route))
        .await;

    // Who may not is refused before the body is read, which never comes here.
    let answer = callers[0].post(format!("{hub}/raft/txn")).body(never()).send().await.unwrap();
    assert_eq!(answer.status(), StatusCode::FORBIDDEN);

    // They don't come as far as to a route.
    let theirs = Authority::new("somebody else").unwrap();
    let foreign = theirs.issue(MEMBER_ORGANIZATION, MEMBER).unwrap();
    let expired = ours.issue_expired(MEMBER_ORGANIZATION, MEMBER).unwrap();
    let unnamed = ours.issue("system:masters", MEMBER).unwrap();
    let refused = [
        ("nobody", ours.stranger().unwrap()),
        ("a stranger", ours.client(&foreign).unwrap()),
        ("one whose certificate has ended", ours.client(&expired).unwrap()),
        ("one of no known role", ours.client(&unnamed).unwrap()),
    ];
    for route in agents() {
        for (caller, client) in &refused {
            let answer = request_of(client, &format!("{hub}{}", route.path), &route).send().await;
            assert!(answer.is_err(), "{} answers {caller}: {answer:?}", route.path);
        }
    }
}

/// Vera may read figures, too.
const FIGURES: &str = "---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: figures}
rules:
- {nonResourceURLs: [/metrics, /debug/consistency], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: figures}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: figures}
subjects: [{kind: ServiceAccount, name: vera, namespace: people}]
";

pub async fn of_people_and_operations(playground: &Playground) {
    let kubectl = playground.kubectl();
    kubectl.apply_server_side(&format!("{}{FIGURES}", accounts::PEOPLE)).await.unwrap();
    let strategy = "{canary: {steps: [{setWeight: 100}], soakSeconds: 0}}";
    apply(playground, &rollout("checkout", &format!("targetClusters: [{MEMBER}]"), V2, strategy)).await;
    let revision = until_phase(playground, "checkout", Phase::Succeeded).await.revision.unwrap().0;
    let object = kubectl.ok(&["get", "csro", "checkout", "-o", "json"]).await.unwrap();
    let object: Value = serde_json::from_str(&object).unwrap();
    let uid = object["metadata"]["uid"].as_str().unwrap();
    let token = async |name| accounts::token(&kubectl, name).await;
    let tokens = [String::new(), "made-up".to_owned(), token("nemo").await, token("vera").await];

    // One controller asks for a login, whoever it is that comes.
    let (id, url) = playground.controllers().swap_remove(0);
    let operations_url = format!("http://{}", playground.slot(&id).unwrap().operations());
    restart(playground, &id, true).await;

    let client = Client::new();
    let ask = async |route: &Route<4>, caller: usize, url: &str| {
        let path = route.path.replace("{name}", "checkout").replace("{revision}", &revision);
        let path = path.replace("/replay", "/replay?rollout=checkout").replace("{uid}/{run}", &format!("{uid}/1"));
        let token = &tokens[caller];
        let body = route.body.as_ref().map(|body| body.to_string().replace("{token}", token));
        let route = Route { method: route.method.clone(), path: "", body: None, answers: route.answers };
        let mut asked = request_of(&client, &format!("{url}{path}"), &route).header("x-rollout-page", "1");
        if let Some(body) = body {
            asked = asked.header("content-type", "application/json").body(body);
        }
        if token.is_empty() { asked } else { asked.bearer_auth(token) }
    };
    let names = ["nobody", "a made-up token", "a person without rights", "a person who may look"];
    check(people(&object), names, async |route, caller| ask(route, caller, &url).await).await;
    check(operations(), names, async |route, caller| ask(route, caller, &operations_url).await).await;
    for url in [&url, &operations_url] {
        let asked = client.post(format!("{url}/api/v1/alerts")).body(never()).send().await.unwrap();
        assert_eq!(asked.status(), StatusCode::UNAUTHORIZED, "before the body is read");
    }
    restart(playground, &id, false).await;
}

/// A body that never comes.
fn never() -> Body {
    Body::wrap_stream(stream::pending::<Result<&str, std::io::Error>>())
}

async fn restart(playground: &Playground, controller: &str, with_login: bool) {
    let change = |config: &mut Value| {
        config["people"]["login"] = json!(if with_login { "Always" } else { "Exposed" });
        config["operations"]["login"] = json!(with_login);
    };
    playground.configure(change).await.unwrap();
    playground.stop_part(controller).await.unwrap();
    playground.start_part(controller).await.unwrap();
}
