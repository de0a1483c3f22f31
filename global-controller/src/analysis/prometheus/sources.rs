//! The registry of sources, which are the Prometheus servers that gates may query. A rollout refers to a configured
//! source by name, or to an ad hoc one by an address with an allowed origin. A reload only replaces the sources whose
//! configuration changed.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use gate_query::Batcher;
use parking_lot::Mutex;
use prometheus_query::{QueryFailure, QueryOutput, QueryRequest};
use rollout_core::{Address, Origin};
use tokio::time::Instant;

use super::client::{Source, TimeLimit};
use crate::common::metrics::QueryMetrics;
use crate::config::SourceConfig;
use server_client::Secrets;

/// Maximum number of cached ad hoc servers. Origins are few, but rollouts can choose any path.
const MAX_ADDRESSES: usize = 256;

/// The Prometheus servers that gates may query.
pub struct Sources {
    by_name: ArcSwap<BTreeMap<String, Arc<Source>>>,
    allowed_origins: ArcSwap<Vec<Origin>>,
    /// Ad hoc servers by address, created on first use.
    by_address: Mutex<BTreeMap<String, Arc<Source>>>,
    pub(super) batcher: Arc<Batcher>,
    secrets: Secrets,
    metrics: QueryMetrics,
}

impl Sources {
    /// Creates clients for the configured servers without connecting to them.
    pub fn new(configs: &[SourceConfig], secrets: Secrets, metrics: QueryMetrics) -> Self {
        let current = ArcSwap::default();
        let allowed = ArcSwap::default();
        let by_address = Mutex::default();
        let sources =
            Self { by_name: current, allowed_origins: allowed, by_address, batcher: Arc::default(), secrets, metrics };
        sources.replace(configs);
        sources
    }

    /// Applies a new configuration. An unchanged server keeps its connections. Queries in
    /// flight finish with the old configuration.
    pub fn replace(&self, configs: &[SourceConfig]) {
        let before = self.by_name.load_full();
        let after: BTreeMap<_, _> =
            configs.iter().map(|config| (config.name.clone(), self.reuse_or_create(&before, config))).collect();
        self.by_name.store(Arc::new(after));
    }

    /// Replaces the origins whose servers may be queried by address.
    pub fn set_allowed_origins(&self, origins: &[Origin]) {
        self.allowed_origins.store(Arc::new(origins.to_vec()));
    }

    /// Returns the address of a configured server, without credentials.
    pub fn address(&self, name: &str) -> Option<String> {
        self.by_name.load().get(name).map(|source| source.config().address.to_string())
    }

    /// Returns the server at an address, if its origin is currently allowed.
    fn source_for_address(&self, address: &str) -> Result<Arc<Source>, QueryFailure> {
        let parsed = address.parse::<Address>();
        if !parsed.is_ok_and(|address| address.has_origin_in(&self.allowed_origins.load())) {
            let reason = format!("the origin of '{address}' is not in gates.allowedPrometheusOrigins");
            return Err(QueryFailure::Misconfigured(reason));
        }
        let mut by_address = self.by_address.lock();
        if let Some(source) = by_address.get(address) {
            return Ok(Arc::clone(source));
        }
        if by_address.len() >= MAX_ADDRESSES {
            // Servers that are still in use are recreated, with new connections.
            by_address.clear();
        }
        let parsed = prometheus_query::Address::parse(address);
        let parsed = parsed.map_err(|error| QueryFailure::Misconfigured(format!("the address {error}")))?;
        let config = SourceConfig::new(address, parsed);
        let source = Arc::new(Source::new(config, self.secrets.clone(), self.metrics.clone()));
        by_address.insert(address.to_owned(), Arc::clone(&source));
        Ok(source)
    }

    fn reuse_or_create(&self, before: &BTreeMap<String, Arc<Source>>, config: &SourceConfig) -> Arc<Source> {
        match before.get(&config.name) {
            Some(source) if source.config() == config => Arc::clone(source),
            _ => Arc::new(Source::new(config.clone(), self.secrets.clone(), self.metrics.clone())),
        }
    }

    /// Runs an instant query at `at_millis` (Unix milliseconds) against a server, given by name or address. Retries
    /// until `deadline` and never waits longer. No server response can cause a panic.
    pub async fn query(
        &self,
        source: &str,
        tenant: &str,
        query: &str,
        at_millis: i64,
        deadline: Instant,
    ) -> QueryOutput {
        self.query_within(source, tenant, QueryRequest { query, at_millis, range: None }, TimeLimit::Deadline(deadline))
            .await
    }

    /// Runs a query for a chart. All charts share one tenant, so they take no gate's share.
    pub(crate) async fn query_for_chart(
        &self,
        source: &str,
        request: QueryRequest<'_>,
        deadline: Instant,
    ) -> QueryOutput {
        self.query_within(source, "(charts)", request, TimeLimit::Deadline(deadline)).await
    }

    /// Runs a query for a replay. All replays share one tenant, so they get at most half of the source's permits.
    pub(crate) async fn query_for_replay(
        &self,
        source: &str,
        request: QueryRequest<'_>,
        deadline: Instant,
    ) -> QueryOutput {
        self.query_within(source, "(replays)", request, TimeLimit::Deadline(deadline)).await
    }

    pub(super) async fn query_within(
        &self,
        source: &str,
        tenant: &str,
        request: QueryRequest<'_>,
        limit: TimeLimit,
    ) -> QueryOutput {
        match self.resolve(source) {
            Ok(source) => source.query(tenant, request, limit).await,
            Err(failure) => QueryOutput::Failed(failure),
        }
    }

    /// Returns the `maxConcurrent` of a source, unless it cannot be queried.
    pub(crate) fn max_concurrent(&self, source: &str) -> Option<usize> {
        self.resolve(source).ok().map(|source| source.config().max_concurrent)
    }

    /// Returns whether a source has responded to no query lately, although some have waited `since` then.
    pub(crate) fn is_silent(&self, source: &str, since: Instant) -> bool {
        self.resolve(source).is_ok_and(|source| source.is_silent(since))
    }

    fn resolve(&self, source: &str) -> Result<Arc<Source>, QueryFailure> {
        // Only an address contains `://`, because a source name cannot contain a colon.
        if source.contains("://") {
            return self.source_for_address(source);
        }
        self.by_name.load().get(source).cloned().ok_or_else(|| QueryFailure::UnknownSource(source.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(name: &str, address: &str) -> SourceConfig {
        SourceConfig::new(name, prometheus_query::Address::parse(address).unwrap())
    }

    #[tokio::test]
    async fn reload_keeps_unchanged_sources() {
        let configs = [config("a", "http://a"), config("b", "http://b")];
        let sources = Sources::new(&configs, Secrets::none(), QueryMetrics::default());
        let get = |name: &str| sources.by_name.load().get(name).cloned();
        let a = get("a").unwrap();
        let b = get("b").unwrap();
        sources.replace(&[config("a", "http://a"), config("b", "http://other")]);
        assert!(Arc::ptr_eq(&a, &get("a").unwrap()));
        assert!(!Arc::ptr_eq(&b, &get("b").unwrap()));
        sources.replace(&[]);
        let result = sources.query("a", "", "up", 0, Instant::now()).await;
        assert_eq!(result, QueryOutput::Failed(QueryFailure::UnknownSource("a".to_owned())));
    }

    #[tokio::test]
    async fn rule_46_address_is_queried_only_while_origin_is_allowed() {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let sources = Sources::new(&[], Secrets::none(), QueryMetrics::default());
        let query = || sources.query("http://127.0.0.1:1/base", "", "up", 0, Instant::now());
        assert!(
            matches!(query().await, QueryOutput::Failed(QueryFailure::Misconfigured(reason)) if reason.contains("127.0.0.1:1"))
        );
        sources.set_allowed_origins(&["http://127.0.0.1:1".parse().unwrap()]);
        assert!(matches!(query().await, QueryOutput::Failed(QueryFailure::Timeout | QueryFailure::Unreachable(_))));
        sources.set_allowed_origins(&["http://127.0.0.1:2".parse().unwrap()]);
        assert!(
            matches!(query().await, QueryOutput::Failed(QueryFailure::Misconfigured(_))),
            "an earlier query does not keep it allowed"
        );
    }

    #[tokio::test]
    async fn address_cache_is_bounded() {
        let sources = Sources::new(&[], Secrets::none(), QueryMetrics::default());
        sources.set_allowed_origins(&["http://127.0.0.1:1".parse().unwrap()]);
        for number in 0..=MAX_ADDRESSES {
            assert!(sources.source_for_address(&format!("http://127.0.0.1:1/{number}")).is_ok());
        }
        assert_eq!(sources.by_address.lock().len(), 1);
    }
}
