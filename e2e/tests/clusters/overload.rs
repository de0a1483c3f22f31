//! Verdicts on a bad day: slow and failing API servers, and controllers that are starved of CPU.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use crds::Phase;
use e2e::api_proxy::{self, Upstream};
use e2e::control_plane::ControlPlane;
use e2e::harness::TestDir;
use e2e::node::Isolation;
use e2e::playground::{Options, Playground};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde_json::json;

use crate::common::{
    EAST, V2, WEST, apply, controllers, eventually, kubectl_on, members_with, rollout, rollout_of, start_fleet, status,
    stop_fleet,
};
use crate::hooks::config;

const LATENCY: Duration = Duration::from_secs(2);
const ERROR_RATE: f64 = 0.2;
const RUN_TIMEOUT: Duration = Duration::from_mins(10);

/// The time that a saturated API server takes for each request, one after another.
const SERVICE_TIME: Duration = Duration::from_millis(80);

/// What is wrong with the API servers.
#[derive(Default)]
struct Faults {
    /// The source of random errors and latency.
    random: Mutex<Option<StdRng>>,
    is_saturated: AtomicBool,
    queue: tokio::sync::Mutex<()>,
    fails_renewals: AtomicBool,
    /// The number of requests that have been served while saturated.
    served: AtomicUsize,
}

type Overload = Arc<Faults>;

struct Proxy {
    upstream: Upstream,
    overload: Overload,
}

impl Proxy {
    /// Restarts the parts behind a proxy for their cluster's API server.
    async fn insert(playground: &Playground, plane: &ControlPlane, parts: &[String], overload: &Overload) {
        let overload = Arc::clone(overload);
        let respond = move |upstream, request| Self { upstream, overload: Arc::clone(&overload) }.respond(request);
        api_proxy::insert(playground, plane, parts, respond).await.unwrap();
    }

    async fn respond(self, request: Request) -> Response {
        if self.overload.fails_renewals.load(Ordering::Relaxed) && request.uri().path().contains("/leases/") {
            return StatusCode::SERVICE_UNAVAILABLE.into_response();
        }
        if self.overload.is_saturated.load(Ordering::Relaxed) {
            let _turn = self.overload.queue.lock().await;
            tokio::time::sleep(SERVICE_TIME).await;
            self.overload.served.fetch_add(1, Ordering::Relaxed);
        }
        let fault = self
            .overload
            .random
            .lock()
            .as_mut()
            .map(|random| random.random_bool(ERROR_RATE).then(|| [429, 500, 503, 504][random.random_range(0..4)]));
        if fault.is_some() {
            tokio::time::sleep(LATENCY).await;
        }
        let Some(code) = fault.flatten() else {
            return self.upstream.forward(request).await;
        };
        if code == 504 {
            // A write that timed out may still have happened.
            drop(self.upstream.forward(request).await);
        }
        let status =
            json!({"apiVersion": "v1", "kind": "Status", "status": "Failure", "code": code, "message": "overloaded"});
        (StatusCode::from_u16(code).unwrap(), axum::Json(status)).into_response()
    }
}

/// Stops one controller after another for 500ms, each of them every 3s.
async fn starve(playground: &Playground) {
    for name in controllers::ids(playground).iter().cycle() {
        let pid = Pid::from_raw(playground.pid(name).unwrap().unwrap().cast_signed());
        // In its own task, so that no controller stays stopped.
        let pause = tokio::spawn(async move {
            for signal in [Signal::SIGSTOP, Signal::SIGCONT] {
                kill(pid, signal).unwrap();
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        });
        pause.await.unwrap();
    }
}

fn count_in_logs(playground: &Playground, parts: &[String], text: &str) -> usize {
    let read = |part: &String| std::fs::read_to_string(playground.slot(part).unwrap().part.log()).unwrap();
    parts.iter().map(|part| read(part).matches(text).count()).sum()
}

async fn wait_for_end(playground: &Playground, name: &str, run: i64, phase: Phase) -> anyhow::Result<()> {
    let started = Instant::now();
    e2e::harness::wait_for(&format!("run {run} of {name} to be {phase:?}"), RUN_TIMEOUT, || async {
        let status = status(playground, name).await?;
        Ok(if (status.run, status.phase) == (run, Some(phase)) { Ok(()) } else { Err(format!("{status:?}")) })
    })
    .await?;
    eprintln!("run {run} of {name} was {phase:?} after {}s", started.elapsed().as_secs());
    Ok(())
}

async fn release_images(playground: &Playground) -> anyhow::Result<()> {
    let strategy = "{canary: {steps: [{setWeight: 50, pause: 60}], soak: 30}}";
    for (run, image, phase) in
        [(1, V2, Phase::Succeeded), (2, "registry.example.com/checkout:v3-e200", Phase::RolledBack)]
    {
        apply(playground, &rollout("checkout", &format!("targetClusters: [{EAST}, {WEST}]"), image, strategy)).await;
        wait_for_end(playground, "checkout", run, phase).await?;
        assert_eq!(members_with(playground, V2).await, [EAST, WEST]);
    }
    Ok(())
}

async fn release_manifests(playground: &Playground) -> anyhow::Result<()> {
    for (run, value) in [(1, "good"), (2, "bad")] {
        let mut objects = [config("settings", value), config(value, "")];
        for object in &mut objects {
            object["metadata"]["namespace"] = json!("shop");
        }
        let payload = format!("manifests: {}", json!(objects));
        let strategy = "{canary: {steps: [{setWeight: 100}]}}";
        apply(playground, &rollout_of("settings", &format!("targetClusters: [{EAST}]"), &payload, strategy)).await;
        wait_for_end(playground, "settings", run, Phase::Succeeded).await?;
    }
    playground.plugin().ok(&["rollback", "settings", "--reason=test", "--wait=300"]).await?;
    wait_for_end(playground, "settings", 2, Phase::RolledBack).await?;
    let get = [
        "get",
        "-n=shop",
        "configmap",
        "settings",
        "good",
        "bad",
        "--ignore-not-found",
        "-o=jsonpath={.items[*].metadata.name} {.items[0].data.value}",
    ];
    assert_eq!(kubectl_on(playground, EAST, &get).await, "settings good good");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn good_release_succeeds_and_bad_one_rolls_back_under_overload() {
    let dir = TestDir::new("overload").unwrap();
    let rules = json!([{"apiGroups": [""], "resources": ["configmaps"]}]);
    let options = Options::new(dir.path(), 2, 3).named(&[EAST, WEST]).with_prometheus().with_manifests("shop", rules);
    let playground = start_fleet(Options { isolation: Isolation::Machine, ..options }).await;
    let overload = Overload::default();
    let replicas = controllers::ids(&playground);
    let agents = [EAST, WEST].map(|member| format!("{member}/agent"));
    for text in [" ERROR ", "page not found", "recover"] {
        let count = count_in_logs(&playground, &[&replicas[..], &agents].concat(), text);
        assert_eq!(count, 0, "a first installation logged {text}");
    }
    Proxy::insert(&playground, playground.hub(), &replicas, &overload).await;
    for (member, agent) in [EAST, WEST].into_iter().zip(agents.chunks(1)) {
        Proxy::insert(&playground, playground.member(member).unwrap(), agent, &overload).await;
    }
    let earlier_elections = count_in_logs(&playground, &replicas, "became leader");

    *overload.random.lock() = Some(StdRng::seed_from_u64(1));
    let results = tokio::select! {
        results = futures::future::join(release_images(&playground), release_manifests(&playground)) => results,
        () = starve(&playground) => panic!("there are no controllers"),
    };
    assert_ne!(overload.random.lock().take(), Some(StdRng::seed_from_u64(1)), "no request used a proxy");
    let elections = count_in_logs(&playground, &replicas, "became leader") - earlier_elections;
    eprintln!("{elections} elections, {} Lease losses", count_in_logs(&playground, &agents, "lost the Lease;"));
    assert!(matches!(results, (Ok(()), Ok(()))), "{results:?}");
    assert_eq!(count_in_logs(&playground, &agents, "Rejected"), 0);
    stop_fleet(playground).await;
}

/// More charts than the agent has workers arrive on an API server that serves one request at a time.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn rule_62_rollback_overtakes_installations_and_a_late_renewal_repeats_nothing() {
    const CHARTS: usize = 18;
    let dir = TestDir::new("saturated").unwrap();
    let rules = json!([{"apiGroups": [""], "resources": ["configmaps"]}]);
    let options = Options::new(dir.path(), 1, 1).named(&[EAST]).with_manifests("shop", rules);
    let playground = start_fleet(Options { isolation: Isolation::Machine, ..options }).await;
    let (overload, agent) = (Overload::default(), [format!("{EAST}/agent")]);
    Proxy::insert(&playground, playground.member(EAST).unwrap(), &agent, &overload).await;
    let (targets, strategy) = (format!("targetClusters: [{EAST}]"), "{canary: {steps: [{setWeight: 100}]}}");
    apply(&playground, &rollout("checkout", &targets, V2, strategy)).await;
    wait_for_end(&playground, "checkout", 1, Phase::Succeeded).await.unwrap();

    overload.is_saturated.store(true, Ordering::Relaxed);
    let charts = (0..CHARTS).map(|chart| {
        let mut objects: Vec<_> = (0..40).map(|index| config(&format!("chart-{chart}-{index}"), "")).collect();
        for object in &mut objects {
            object["metadata"]["namespace"] = json!("shop");
        }
        rollout_of(&format!("chart-{chart}"), &targets, &format!("manifests: {}", json!(objects)), strategy)
    });
    apply(&playground, &charts.collect::<Vec<_>>().join("---\n")).await;
    let served = || overload.served.load(Ordering::Relaxed);
    eventually("the charts to arrive", || async {
        Ok(if served() > 400 { Ok(()) } else { Err(served().to_string()) })
    })
    .await;
    playground.plugin().ok(&["rollback", "checkout", "--reason=test"]).await.unwrap();
    let before = served();
    // Observing the charts takes more than 2,000 requests.
    while !members_with(&playground, V2).await.is_empty() && served() - before < 1500 {
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    let requests = served() - before;
    let restarts = || count_in_logs(&playground, &agent, "lost the Lease;");
    let late_renewals = || count_in_logs(&playground, &agent, "renewed the Lease late");
    eprintln!("rollback after {requests} requests, {} restarts, {} late renewals", restarts(), late_renewals());
    assert!(requests < 300, "the rollback waited for {requests} requests");

    overload.is_saturated.store(false, Ordering::Relaxed);
    overload.fails_renewals.store(true, Ordering::Relaxed);
    // Longer than the renew deadline.
    tokio::time::sleep(Duration::from_secs(14)).await;
    overload.fails_renewals.store(false, Ordering::Relaxed);
    for chart in 0..CHARTS {
        wait_for_end(&playground, &format!("chart-{chart}"), 1, Phase::Succeeded).await.unwrap();
    }
    assert!(late_renewals() > 0 && restarts() == 0, "{} restarts", restarts());
    stop_fleet(playground).await;
}
