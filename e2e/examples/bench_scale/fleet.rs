//! The playground under test, and waiting for its conditions.

use std::cell::RefCell;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use crds::MemberCluster;
use e2e::assets::{Assets, Tool};
use e2e::binaries::ProductBinaries;
use e2e::commit_build::CommitBuild;
use e2e::harness::TestDir;
use e2e::part::{Part, Readiness};
use e2e::playground::fakes::{self, Behavior, Ledger};
use e2e::playground::{ALL_MEMBERS, Options, Playground};
use e2e::ports::Port;
use e2e::process::Launch;
use e2e::progress::Progress;
use futures::{StreamExt as _, TryStreamExt as _};
use kube::api::{Patch, PatchParams};
use kube::{Api, Client};
use serde_json::json;
use tokio::time::sleep;

use crate::meter::{Meter, Usage, print_row, reset_peak};
use crate::options::Arguments;

/// Number of concurrent requests to an API server.
const CONCURRENCY: usize = 32;
/// Interval between reads of the fakes' ledger, and so the resolution of all times.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// CPU usage of the hub's API server below which the controller is no longer writing statuses.
const SETTLED_PERCENT: f64 = 10.0;
const MAX_SETTLE_SECONDS: usize = 60;

/// Fields drop in declaration order, so the directory is removed last.
pub struct Fleet {
    pub arguments: Arguments,
    pub playground: Playground,
    pub client: Client,
    /// The hub's name for the user of `client`.
    pub user: String,
    /// What the current phase is waiting for.
    pub waiting_for: RefCell<String>,
    etcd: Option<Etcd>,
    _dir: TestDir,
}

impl Fleet {
    pub async fn start(arguments: Arguments, configure: impl FnOnce(Options) -> Options) -> Result<Self> {
        let dir = TestDir::new("bench-scale")?;
        let etcd = if arguments.etcd { Some(Etcd::start(dir.path()).await?) } else { None };
        let options = configure(Options {
            fakes: arguments.members.get(),
            controller_memory_limit: arguments.memory_limit.clone(),
            etcd_endpoints: etcd.iter().map(|etcd| etcd.url.clone()).collect(),
            commit: find_prebuilt_charts(dir.path()).await?,
            // No phase sends alerts, and the charts of earlier commits reject the playground's settings for them.
            hub_values: [("alerts".to_owned(), json!({}))].into_iter().collect(),
            ..Options::new(dir.path(), 0, arguments.controllers)
        });
        let (members, store) = (options.fakes, if arguments.etcd { "etcd" } else { "embedded" });
        println!(
            "\nFakes: {members}, real members: {}, replicas: {}, store: {store}",
            options.members.len(),
            options.controllers
        );
        let pids = RefCell::new(Vec::new());
        let meter = Meter::start(|| pids.borrow().clone());
        let playground = Box::pin(Playground::up(options, Progress::stderr())).await?;
        let client = playground.hub().client().await?;
        let user = playground.kubectl().ok(&["auth", "whoami", "-o=jsonpath={.status.userInfo.username}"]).await?;
        let fleet = Self { arguments, playground, client, user, waiting_for: RefCell::default(), etcd, _dir: dir };
        pids.replace(fleet.controller_pids());
        print_row("install and join", meter.read());
        fleet.print_addresses();
        if members > 0 {
            let behavior = Behavior { delay_millis: fleet.arguments.delay_millis, ..Behavior::default() };
            fleet.playground.fakes().set_behaviors(&[(ALL_MEMBERS, behavior)]).await?;
        }
        let selected = fleet.arguments.selected();
        if selected < members {
            for_each_index(members, |index| fleet.label_member(index, "group", index / selected)).await?;
        }
        fleet.apply_policies().await?;
        Ok(fleet)
    }

    pub fn ledger(&self) -> &Ledger {
        self.playground.fakes().ledger()
    }

    /// Starts measuring the controllers.
    pub fn meter(&self) -> Meter<impl Fn() -> Vec<u32>> {
        Meter::start(|| self.controller_pids())
    }

    /// Starts measuring the etcd backend, if there is one.
    pub fn etcd_meter(&self) -> Option<Meter<impl Fn() -> Vec<u32>>> {
        self.etcd.as_ref().map(|etcd| Meter::start(|| Vec::from_iter(etcd.part.pid())))
    }

    /// Starts measuring one part of the playground.
    pub fn part_meter(&self, part: &'static str) -> Meter<impl Fn() -> Vec<u32>> {
        Meter::start(move || Vec::from_iter(self.playground.pid(part).unwrap()))
    }

    /// Measures the controllers for the length of the window.
    pub async fn measure_window(&self) -> Usage {
        self.waiting_for.replace("the end of the window".to_owned());
        let meter = self.meter();
        sleep(Duration::from_secs(self.arguments.window)).await;
        meter.read()
    }

    /// Waits for the status writes of the previous phase to end, so that the next phase does not pay for them.
    pub async fn settle(&self) {
        for _ in 0..MAX_SETTLE_SECONDS {
            let meter = self.part_meter("hub/apiserver");
            sleep(Duration::from_secs(1)).await;
            if meter.read().cpu_percent() < SETTLED_PERCENT {
                return;
            }
        }
        print_row("warning", "the hub's API server is still busy");
    }

    /// Runs a phase until it ends, it times out or a container exceeds its memory limit.
    pub async fn supervise(&self, phase: impl Future<Output = Result<()>>) -> Result<()> {
        self.controller_pids().into_iter().for_each(reset_peak);
        let (meter, mut phase) = (self.meter(), std::pin::pin!(phase));
        loop {
            let result = tokio::time::timeout(Duration::from_secs(1), &mut phase).await;
            if let Some(kill) = self.playground.oom_killer().kills().first() {
                bail!("{kill}");
            }
            let usage = meter.read();
            match result {
                Ok(Ok(())) if self.controller_pids().len() < self.arguments.controllers => {
                    bail!("a controller is down")
                }
                Ok(result) => return result,
                Err(_) if usage.seconds < self.arguments.timeout as f64 => {}
                Err(_) => bail!("{usage}; waiting for {}", self.waiting_for.borrow()),
            }
        }
    }

    /// Waits until `count` returns at least `target`. The deadline is that of the phase.
    pub async fn wait_for_count(&self, description: &str, target: usize, count: impl Fn() -> usize) {
        while let Some(count) = Some(count()).filter(|count| *count < target) {
            self.waiting_for.replace(format!("{description} ({count} of {target})"));
            sleep(POLL_INTERVAL).await;
        }
    }

    pub async fn wait_until_connected(&self) {
        self.wait_for_count("fakes to connect", self.arguments.members.get(), || self.ledger().connected()).await;
    }

    pub async fn label_member(&self, index: usize, key: &str, value: usize) -> Result<()> {
        let patch = Patch::Merge(json!({"metadata": {"labels": {key: value.to_string()}}}));
        let members: Api<MemberCluster> = Api::all(self.client.clone());
        members.patch(&fakes::name(index), &PatchParams::default(), &patch).await?;
        Ok(())
    }

    pub async fn keep_if_requested(&self) {
        if self.arguments.keep {
            self.print_addresses();
            eprintln!("Running until Ctrl-C");
            std::future::pending::<()>().await;
        }
    }

    fn print_addresses(&self) {
        eprintln!("Benchmark and fakes: PID {}, directory {}", std::process::id(), self.playground.dir().display());
        for controller in self.playground.state().controllers {
            let pid = controller.pid.map_or("none".to_owned(), |pid| pid.to_string());
            eprintln!("{}: PID {pid}, {}", controller.id, controller.url);
        }
    }

    fn controller_pids(&self) -> Vec<u32> {
        self.playground.state().controllers.iter().filter_map(|controller| controller.pid).collect()
    }
}

/// Returns the binaries with the charts beside them, if there are any. A controller rejects the configuration of a later chart.
async fn find_prebuilt_charts(logs: &Path) -> Result<Option<CommitBuild>> {
    let Some(dir) = std::env::var_os("PROGRAMS") else { return Ok(None) };
    let deploy = Path::new(&dir).join("deploy");
    if !deploy.exists() {
        return Ok(None);
    }
    eprintln!("Using the charts in {}", deploy.display());
    Ok(Some(CommitBuild { binaries: ProductBinaries::ensure(logs, &Progress::stderr()).await?, deploy }))
}

/// Sends a request for each index below `count`, several at a time.
pub async fn for_each_index<F: Future<Output = Result<()>>>(count: usize, request: impl Fn(usize) -> F) -> Result<()> {
    futures::stream::iter(0..count).map(request).buffer_unordered(CONCURRENCY).try_collect().await
}

/// A one-member etcd that syncs to disk, as the embedded store does.
struct Etcd {
    part: Arc<Part>,
    url: String,
    _ports: [Port; 2],
}

impl Etcd {
    async fn start(dir: &Path) -> Result<Self> {
        let assets = Assets::ensure(&[Tool::Etcd], &Progress::stderr()).await?;
        let ports = [Port::reserve()?, Port::reserve()?];
        let [url, peer] = ports.each_ref().map(|port| format!("http://127.0.0.1:{}", port.number()));
        let launch = Launch::new(assets.path(Tool::Etcd))
            .arg("--data-dir")
            .arg(dir.join("store"))
            .args(["--initial-cluster", &format!("default={peer}"), "--log-level", "warn"])
            .args(["--listen-client-urls", &url, "--advertise-client-urls", &url])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        let part = Part::new("store", launch, dir, Readiness::Http { url: format!("{url}/health"), ca: None });
        part.start().await?;
        Ok(Self { part, url, _ports: ports })
    }
}
