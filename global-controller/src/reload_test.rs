//! The parts of a changed configuration that take effect at once.

use tokio::time::Instant;

use super::*;
use crate::measure::{Failure, PrometheusAnswer};
use crate::test_replica::Replica;

fn config(data_dir: &str, more: &str) -> Config {
    let fixed = "
listen: {agents: '127.0.0.1:1', people: '127.0.0.1:2', operations: '127.0.0.1:3'}
tls: {dir: /tls}
store: {cluster: test, replicas: [{id: c, number: 1, url: 'https://127.0.0.1:1'}]}";
    Config::parse(&format!("{fixed}\ndataDir: {data_dir}\n{more}"), Some("c"), None).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_46_sources_and_origins_come_and_go_with_the_file_also_beside_a_change_that_needs_a_restart() {
    let replica = Replica::unread().await;
    let servers = "
prometheus: {sources: [{name: central, address: 'http://127.0.0.1:1'}]}
gates: {allowedPrometheusOrigins: ['http://127.0.0.1:2']}";
    let (without, with) = (config("/data", ""), config("/elsewhere", servers));
    let mut changes = replica.pictures.bus.subscribe();
    changes.take_dirty();
    for (before, now, refused) in [(&without, &with, false), (&with, &without, true)] {
        take(&replica.pictures, &replica.sources, before, now);
        assert_eq!(*replica.pictures.settings(), now.settings);
        assert!(changes.take_dirty().everything, "a rollout may wait for the source");
        for source in ["central", "http://127.0.0.1:2"] {
            let answer = replica.sources.ask(source, "up", 0, Instant::now()).await;
            let is_refusal =
                matches!(answer, PrometheusAnswer::Failed(Failure::UnknownSource(_) | Failure::Misconfigured(_)));
            assert_eq!(is_refusal, refused, "{source}: {answer:?}");
        }
    }
    replica.close().await;
}
