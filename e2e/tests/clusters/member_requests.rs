//! What an agent sends to its member's API server: how many requests, and no write that another cluster accepts.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::Method;
use axum::http::header::AUTHORIZATION;
use axum::response::Response;
use crds::{Phase, WorkloadKind};
use e2e::api_proxy::{self, Upstream};
use e2e::harness::TestDir;
use e2e::node::Isolation;
use e2e::playground::{Options, Playground, samples};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::common::{
    BAD, EAST, WEST, apply, eventually, kubectl_on, rollout, rollout_of, shared, start_fleet, stop_fleet,
    wait_for_image, wait_for_output, wait_for_phase, wait_for_run, wait_for_status,
};

/// The requests for one change of three objects, without those for the Lease and for watches, which follow the clock.
/// A quiet machine needs 50. The rest allows for a busy one, on which the update repeats the eight requests that it otherwise
/// takes from the observation, and for the checks that an agent makes every ten seconds.
const MAX_REQUESTS: usize = 62;
const AT_ONCE: &str = "{canary: {steps: [{setWeight: 100}], soak: 0}}";

/// The cluster that answers at the address of `EAST`.
#[derive(Clone, Copy, Default, PartialEq)]
enum Route {
    #[default]
    East,
    EastUntilObjectWrite,
    West,
}

/// The state of the proxy in front of `EAST`.
#[derive(Default)]
struct Proxy {
    route: Route,
    west: Option<Upstream>,
    requests: Vec<String>,
    /// The writes that `WEST` has accepted.
    stray_writes: Vec<String>,
}

async fn respond(east: Upstream, mut request: Request, proxy: Arc<Mutex<Proxy>>) -> Response {
    let description = format!("{} {}", request.method(), request.uri());
    let is_write = request.method() != Method::GET && !description.contains("dryRun");
    let west = {
        let mut proxy = proxy.lock();
        if !api_proxy::is_watch(&request) && !description.contains("/leases") {
            proxy.requests.push(description.clone());
        }
        let west = proxy.west.clone().filter(|_| proxy.route == Route::West);
        if proxy.route == Route::EastUntilObjectWrite && is_write && description.contains("/namespaces/shop/") {
            proxy.route = Route::West;
        }
        west
    };
    let Some(west) = west else { return east.forward(request).await };
    // The other cluster grants the same permissions.
    request.headers_mut().remove(AUTHORIZATION);
    let response = west.forward(request).await;
    if is_write && response.status().is_success() {
        proxy.lock().stray_writes.push(description);
    }
    response
}

async fn insert_proxy(playground: &Playground) -> Arc<Mutex<Proxy>> {
    let proxy = Arc::<Mutex<Proxy>>::default();
    let shared = Arc::clone(&proxy);
    let capture = move |upstream: Upstream, request| {
        shared.lock().west = Some(upstream.clone());
        async move { upstream.forward(request).await }
    };
    let shared = Arc::clone(&proxy);
    let route = move |upstream, request| respond(upstream, request, Arc::clone(&shared));
    let [east, west] = [EAST, WEST].map(|member| [format!("{member}/agent")]);
    tokio::try_join!(
        api_proxy::insert(playground, playground.member(EAST).unwrap(), &east, route),
        api_proxy::insert(playground, playground.member(WEST).unwrap(), &west, capture),
    )
    .unwrap();
    proxy
}

/// Starts a run that changes a `ConfigMap`, a Service and a Deployment on both members.
async fn release(playground: &Playground, run: i64) {
    let version = format!("v{run}");
    let mut deployment: Value =
        crds::yaml::from_str(&samples::workload(WorkloadKind::Deployment, "web", &version)).unwrap();
    deployment["spec"]["replicas"] = json!(1);
    let metadata = json!({"namespace": "shop", "name": "web", "annotations": {"example.com/version": version}});
    let ports = json!({"selector": {"app": "web"}, "ports": [{"port": 80}]});
    let manifests = json!([
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"version": version}},
        {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": ports},
        deployment,
    ]);
    let targets = format!("targetClusters: [{EAST}, {WEST}]");
    apply(playground, &rollout_of("web", &targets, &format!("manifests: {manifests}"), AT_ONCE)).await;
}

/// Both parts share a fleet, because a proxy cannot be added to a shared one.
#[tokio::test(flavor = "multi_thread")]
async fn rule_53_change_takes_few_requests_and_none_writes_to_another_cluster() {
    let dir = TestDir::new("member-requests").unwrap();
    let rules = json!([
        {"apiGroups": [""], "resources": ["configmaps", "services"]},
        {"apiGroups": ["apps"], "resources": ["deployments"]},
    ]);
    let options = Options::new(dir.path(), 2, 1).named(&[EAST, WEST]).with_manifests("shop", rules);
    let playground = start_fleet(Options { isolation: Isolation::Machine, ..options }).await;
    let proxy = insert_proxy(&playground).await;
    release(&playground, 1).await;
    wait_for_run(&playground, "web", 1, Phase::Succeeded).await;
    let last_run = change_takes_few_requests(&playground, &proxy).await;
    address_leads_elsewhere_between_two_writes(&playground, &proxy, last_run + 1).await;
    stop_fleet(playground).await;
}

/// On a busy machine, a change takes more passes, and they reuse less. One of several changes must therefore meet the
/// bound. Returns its run.
async fn change_takes_few_requests(playground: &Playground, proxy: &Mutex<Proxy>) -> i64 {
    for run in 2..=6 {
        proxy.lock().requests.clear();
        release(playground, run).await;
        wait_for_run(playground, "web", run, Phase::Succeeded).await;
        let requests = std::mem::take(&mut proxy.lock().requests);
        eprintln!("run {run} took {} requests: {requests:#?}", requests.len());
        if requests.len() <= MAX_REQUESTS {
            return run;
        }
    }
    panic!("every change took more than {MAX_REQUESTS} requests");
}

/// `WEST` has objects, records and an assignment with the same names.
async fn address_leads_elsewhere_between_two_writes(playground: &Playground, proxy: &Mutex<Proxy>, run: i64) {
    proxy.lock().route = Route::EastUntilObjectWrite;
    release(playground, run).await;
    let agent = format!("{EAST}/agent");
    eventually("the agent to exit", || async {
        Ok(playground.pid(&agent)?.map_or(Ok(()), |pid| Err(format!("it runs as process {pid}"))))
    })
    .await;
    assert_eq!(proxy.lock().stray_writes, [""; 0]);
    let log = std::fs::read_to_string(playground.slot(&agent).unwrap().part.log()).unwrap();
    assert!(log.contains("whose ID has changed"), "{log}");
    let get = ["get", "-n=shop", "configmap/web", "deployment/web", "-o=jsonpath={..data.version} {..image}"];
    let halfway = format!("v{run} {}", samples::image("web", &format!("v{}", run - 1)));
    assert_eq!(kubectl_on(playground, EAST, &get).await, halfway);

    proxy.lock().route = Route::East;
    playground.start_part(&agent).await.unwrap();
    wait_for_run(playground, "web", run, Phase::Succeeded).await;
}

#[test]
fn rule_53_kubeconfig_that_changes_during_an_update_writes_nothing_to_the_other_cluster() {
    shared::HALF_AGENTLESS.run(async |playground| {
        let stored = [
            "get",
            "deployments,configmaps,rolloutassignments,leases",
            "-A",
            "-o=jsonpath={.items[*].metadata.uid} {.items[*].metadata.generation} {..holderIdentity} {..fences\\.json}",
        ];
        apply(playground, &rollout("checkout", &format!("targetClusters: [{EAST}]"), BAD, AT_ONCE)).await;
        wait_for_image(playground, EAST, BAD).await;
        let before = kubectl_on(playground, WEST, &stored).await;

        let secret = ["secret", &format!("{EAST}-kubeconfig"), "-n=rollout-members"];
        let hub = playground.kubectl();
        let own = hub.ok(&[&["get"], &secret[..], &["-o=jsonpath={.data.kubeconfig}"]].concat()).await.unwrap();
        let patch = async |patch: Value| {
            hub.ok(&[&["patch"], &secret[..], &["--type=merge", "-p", &patch.to_string()]].concat()).await.unwrap();
        };
        let other = std::fs::read_to_string(playground.member_kubeconfig(WEST).unwrap()).unwrap();
        patch(json!({"stringData": {"kubeconfig": other}})).await;
        let bound = ["get", "membercluster", EAST, r#"-o=jsonpath={.status.conditions[?(@.type=="Bound")].reason}"#];
        wait_for_output(&hub, &bound, "ClusterChanged").await;
        // A rollback is the most urgent thing to write.
        playground.plugin().ok(&["abort", "checkout", "--reason=test"]).await.unwrap();
        wait_for_status(playground, "checkout", "to be aborted", |status| {
            matches!(status.phase, Some(Phase::RollingBack | Phase::Failed))
        })
        .await;
        assert_eq!(kubectl_on(playground, WEST, &stored).await, before);

        patch(json!({"data": {"kubeconfig": own}})).await;
        wait_for_phase(playground, "checkout", Phase::RolledBack).await;
        assert_eq!(kubectl_on(playground, WEST, &stored).await, before);
    });
}
