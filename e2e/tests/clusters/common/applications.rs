//! Runs a real process for each ready pod of a monitoring stack's workloads, and sends it real requests.

use std::collections::BTreeMap;
use std::time::Duration;

use e2e::playground::Playground;
use e2e::ports::Port;
use e2e::process::{Launch, Process};
use parking_lot::Mutex;

use super::pods::{PodView, Pods, TEMPORARY};
use super::stack::MEMBERS;

/// The time between two requests to a workload on a member.
const REQUEST_INTERVAL: Duration = Duration::from_millis(100);
/// The time after which a client gives up.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);

/// What runs as each pod.
pub trait Application {
    /// Returns the command of a pod's process, which must listen on this port of 127.0.0.1.
    fn launch(&self, member: &str, pod: &PodView, port: u16) -> Launch;

    /// Tells the monitoring stack which pods run.
    fn announce(&self, running: &[&RunningPod]);

    /// Returns the path of a pod's latest request, which decides whether it fails.
    fn choose_path(&self, running: &RunningPod) -> &'static str;
}

/// The process of a ready pod.
pub struct RunningPod {
    pub member: &'static str,
    pub pod: PodView,
    /// The number of requests that the pod has got.
    pub requests: u32,
    port: Port,
    _process: Process,
}

impl RunningPod {
    fn start(application: &impl Application, playground: &Playground, member: &'static str, pod: PodView) -> Self {
        let port = Port::reserve().unwrap();
        let launch = application.launch(member, &pod, port.number());
        let process = Process::start(&launch, &playground.dir().join("applications.log")).unwrap();
        Self { member, pod, requests: 0, port, _process: process }
    }

    /// Returns the `host:port` of the process.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port.number())
    }
}

/// The processes by the UID of their pod.
type Running = Mutex<BTreeMap<String, RunningPod>>;

/// Runs the application until `test` has ended.
pub async fn serve_during(application: &impl Application, playground: &Playground, test: impl Future<Output = ()>) {
    let running = Running::default();
    tokio::select! {
        () = follow_pods(application, playground, &running) => {}
        () = send_requests(application, &running) => {}
        () = test => {}
    }
}

async fn follow_pods(application: &impl Application, playground: &Playground, running: &Running) {
    loop {
        for member in MEMBERS {
            let Ok(pods) = Pods::select(playground, member, TEMPORARY).await.list().await else { continue };
            let mut running = running.lock();
            running.retain(|uid, one| one.member != member || pods.iter().any(|pod| pod.uid == *uid));
            for pod in pods.into_iter().filter(PodView::is_ready) {
                running
                    .entry(pod.uid.clone())
                    .or_insert_with(|| RunningPod::start(application, playground, member, pod));
            }
            application.announce(&running.values().collect::<Vec<_>>());
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
}

/// Sends requests to each workload's pods in turn.
async fn send_requests(application: &impl Application, running: &Running) {
    let client = reqwest::Client::builder().no_proxy().timeout(CLIENT_TIMEOUT).build().unwrap();
    let mut ticks = tokio::time::interval(REQUEST_INTERVAL);
    for turn in 0_usize.. {
        ticks.tick().await;
        let mut running = running.lock();
        let mut workloads: BTreeMap<_, Vec<&mut RunningPod>> = BTreeMap::new();
        for one in running.values_mut() {
            workloads.entry((one.member, one.pod.app.clone())).or_default().push(one);
        }
        for mut pods in workloads.into_values() {
            let one = pods.swap_remove(turn % pods.len());
            one.requests += 1;
            tokio::spawn(client.get(format!("http://{}{}", one.address(), application.choose_path(one))).send());
        }
    }
}
