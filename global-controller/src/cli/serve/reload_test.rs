//! Tests for the settings that a reload applies immediately.

use tokio::time::Instant;

use super::*;
use crate::analysis::{QueryFailure, QueryOutput};
use crate::testing::replica::TestReplica;

fn config(data_dir: &str, extra: &str) -> Config {
    let base_yaml = "
listen: {agents: '127.0.0.1:1', dashboard: '127.0.0.1:2', operations: '127.0.0.1:3'}
tls: {dir: /tls}
store: {cluster: test, replicas: [{id: c, number: 1, url: 'https://127.0.0.1:1'}]}";
    Config::parse(&format!("{base_yaml}\ndataDir: {data_dir}\n{extra}"), Some("c"), None).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_46_reload_applies_sources_and_origins_despite_restart_only_changes() {
    let replica = TestReplica::unsynced().await;
    let sources_yaml = "
prometheus: {sources: [{name: central, address: 'http://127.0.0.1:1'}]}
gates: {allowedPrometheusOrigins: ['http://127.0.0.1:2']}";
    let (without_sources, with_sources) = (config("/data", ""), config("/elsewhere", sources_yaml));
    let mut changes = replica.caches.bus.subscribe(|_| true);
    changes.take_dirty();
    for (before, after, rejected) in [(&without_sources, &with_sources, false), (&with_sources, &without_sources, true)]
    {
        apply_config(&replica.caches.settings, &replica.sources, before, after);
        assert_eq!(*replica.caches.settings.get(), after.settings);
        assert!(changes.take_dirty().everything, "a rollout may be waiting for the source");
        for source in ["central", "http://127.0.0.1:2"] {
            let result = replica.sources.query(source, "", "up", 0, Instant::now()).await;
            let is_rejected =
                matches!(result, QueryOutput::Failed(QueryFailure::UnknownSource(_) | QueryFailure::Misconfigured(_)));
            assert_eq!(is_rejected, rejected, "{source}: {result:?}");
        }
    }
    replica.close().await;
}
