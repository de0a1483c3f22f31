//! Generated histories in a running server, and replays of them.

use e2e::binaries::ProductBinaries;
use e2e::capacity::{self, Reservation};
use e2e::harness::TestDir;
use e2e::history::{Backend, History, Plugin, Report, Server};
use e2e::kubectl::Output;
use e2e::progress::Progress;

/// Histories of different namespaces. Fields drop in declaration order, so the server stops before its directory is removed.
pub struct Past {
    pub histories: Vec<History>,
    pub server: Server,
    pub plugin: Plugin,
    pub dir: TestDir,
    _reservation: Reservation,
}

impl Past {
    /// Waits for the capacity of one cluster, and starts a server with the histories.
    pub async fn load(backend: Backend, histories: Vec<History>) -> Self {
        let reservation = capacity::reserve(1).await;
        let dir = TestDir::new("replay").unwrap();
        let progress = Progress::stderr();
        let binaries = ProductBinaries::ensure(dir.path(), &progress).await.unwrap();
        let server = Server::start(backend, &dir.path().join("server"), &histories, &progress).await.unwrap();
        Self { histories, server, plugin: Plugin::new(&binaries.plugin, dir.path()), dir, _reservation: reservation }
    }

    pub fn history(&self, namespace: &str) -> &History {
        self.histories.iter().find(|history| history.spec.namespace == namespace).unwrap()
    }

    /// Replays the whole history of a namespace.
    pub async fn run(&self, namespace: &str, arguments: &[&str]) -> Output {
        self.plugin.run(self.server.url(), &self.history(namespace).spec, arguments).await.unwrap()
    }

    /// Like [`Self::run`], and returns the report.
    pub async fn replay(&self, namespace: &str, arguments: &[&str]) -> Report {
        Report::parse(&self.run(namespace, &[arguments, &["-o", "json"]].concat()).await).unwrap()
    }

    /// Like [`Self::replay`], and asserts that the report has exactly the releases of the history, with the right verdicts.
    pub async fn assert_replayed(&self, namespace: &str, arguments: &[&str]) -> Report {
        let report = self.replay(namespace, arguments).await;
        let history = self.history(namespace);
        assert!(!history.releases.is_empty(), "{namespace} has no release");
        report.compare(history).check().unwrap_or_else(|error| panic!("{namespace}: {error}"));
        report
    }
}
