//! `GET /api/v1/health` and `GET /api/v1/sources`: what `check` cannot read from the hub's objects.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{ConnectInfo, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::get;
use axum::{Extension, Json, Router};
use crds::{ControllerHealth, QueryLanguage, Scopes, SourceData, SourceHealth, truncate_middle};
use mtls::Identity;
use rollout_client::HubClient;
use rollout_core::{GateSettings, Instrumentation, MemberName, quote_label};
use store::Store;
use tokio::time::{Instant, timeout};

use super::plan::authorize_source;
use crate::analysis::{PLAN_TENANT, QueryOutput, Sources};
use crate::cache::Caches;
use crate::common::records::format::NewerFormat;
use crate::common::{clock, keys};
use crate::context::Context;
use crate::server::ErrorResponse;
use crate::server::guard::is_local;

/// Timeout of the read that confirms the quorum. It outlasts an election.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of all queries to one source.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of unreadable keys that are listed.
const MAX_KEYS: usize = 5;
/// Maximum number of label values that name no member, and maximum length of each.
const MAX_OTHER_VALUES: usize = 100;
const MAX_VALUE_CHARS: usize = 80;
/// OpenTelemetry's request counter in VictoriaMetrics, which has no `target_info`.
const DOTTED_COUNTER: &str = r#"{__name__="http.server.request.duration_count"}"#;

#[derive(Clone)]
struct Inspector {
    replica_id: String,
    caches: Arc<Caches>,
    store: Store,
    sources: Arc<Sources>,
    identity: Arc<Identity>,
}

/// Returns the routes. `identity` holds this replica's certificate.
pub(super) fn routes(context: &Context, identity: &Arc<Identity>) -> Router {
    let inspector = Inspector {
        replica_id: context.id.clone(),
        caches: Arc::clone(&context.caches),
        store: context.store.clone(),
        sources: Arc::clone(&context.sources),
        identity: Arc::clone(identity),
    };
    Router::new()
        .route("/api/v1/health", get(get_health))
        .route("/api/v1/sources", get(get_sources))
        .with_state(inspector)
}

async fn get_health(State(inspector): State<Inspector>) -> Result<Json<ControllerHealth>, ErrorResponse> {
    let Inspector { replica_id, caches, store, identity, .. } = inspector;
    let (read, unwritable) = tokio::join!(timeout(STORE_TIMEOUT, store.get(keys::EPOCH)), store.unwritable_replicas());
    let store_error = match read {
        Ok(result) => result.err().map(|error| error.to_string()),
        Err(_) => Some(format!("a read timed out after {}s", STORE_TIMEOUT.as_secs())),
    };
    // Empty caches would report no problem. An error of the store explains why they are empty.
    if store_error.is_none() {
        crate::server::guard::check_synced(&caches)?;
    }
    let leader = store.leadership().borrow().leader.clone();
    let credentials = identity.credentials();
    let reported_certificate = |name: &MemberName| {
        let certificate = caches.mirror.read().member(name)?.info.as_ref()?.certificate?;
        Some((name.to_string(), certificate))
    };
    let reported_namespaces = |name: &MemberName| {
        let namespaces = caches.mirror.read().member(name)?.info.as_ref()?.privileged_namespaces.clone();
        (!namespaces.is_empty()).then(|| (name.to_string(), namespaces))
    };
    let unreadable = caches.mirror.read().count_unreadable();
    let unreadable_keys = caches.mirror.read().unreadable.iter().take(MAX_KEYS).map(|(key, _)| key.clone()).collect();
    Ok(Json(ControllerHealth {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        replica: replica_id,
        leader,
        store_error,
        newer_format: unreadable.err().map(NewerFormat::evidence),
        unreadable_records: unreadable.unwrap_or(0),
        unreadable_keys,
        unwritable_replicas: unwritable.into_iter().map(|replica| (replica.id, replica.reason)).collect(),
        measured_from: caches.settings.get().gates.from,
        certificate: credentials.as_ref().map(|own| {
            let (not_before, not_after) = own.validity_seconds();
            crds::CertificateValidity { not_before, not_after }
        }),
        ca_not_after: credentials.and_then(|own| own.ca_expiry_seconds()),
        member_certificates: caches.member_facts().keys().filter_map(reported_certificate).collect(),
        privileged_namespaces: caches.member_facts().keys().filter_map(reported_namespaces).collect(),
    }))
}

/// Queries every source. Like a preflight, this reveals data that only the controller's credentials can read.
async fn get_sources(
    State(inspector): State<Inspector>,
    ConnectInfo(client_address): ConnectInfo<SocketAddr>,
    user_client: Option<Extension<HubClient>>,
    headers: HeaderMap,
) -> Result<Json<Vec<SourceHealth>>, ErrorResponse> {
    if !is_local(client_address, &headers) {
        return Err((StatusCode::FORBIDDEN, "sources are only checked through a port-forward".to_owned()));
    }
    let gates = inspector.caches.settings.get().gates.clone();
    let checks = gates.sources.iter().map(|name| async {
        SourceHealth {
            name: name.clone(),
            cluster_label: gates.labels_in(name).cluster.clone(),
            needs_cluster_label: gates.from.is_hub()
                && gates.sources.first() == Some(name)
                && gates.success_rate.queries.is_none(),
            data: inspector.query_source(name, &gates, user_client.as_deref()).await,
        }
    });
    Ok(Json(futures::future::join_all(checks).await))
}

impl Inspector {
    /// Compares the values of the cluster label with those of the members.
    async fn query_source(&self, source: &str, gates: &GateSettings, user_client: Option<&HubClient>) -> SourceData {
        let namespaces = gates.namespaces.get(source).cloned().unwrap_or_default();
        let scopes = Scopes { namespaces, ..Scopes::default() };
        if let Err((_, reason)) = authorize_source(&self.caches, source, &scopes, user_client).await {
            return SourceData::Skipped(reason);
        }
        if gates.query_languages.get(source) == Some(&QueryLanguage::Other) {
            return SourceData::Skipped("its queryLanguage is Other".to_owned());
        }
        let deadline = Instant::now() + SOURCE_TIMEOUT;
        let labels = gates.labels_in(source);
        let facts = self.caches.member_facts();
        let members: Vec<_> =
            facts.iter().map(|(name, info)| (name, labels.cluster_value(name, &info.labels))).collect();
        let is_found =
            |value: Option<&str>, values: &BTreeSet<String>| value.is_some_and(|value| values.contains(value));
        let mut values = BTreeSet::new();
        // `up` has few series, but pushed or federated metrics come without it.
        let counter = Instrumentation::most_common(gates.success_rate.convention).counter();
        for metric in ["up", counter, "target_info", DOTTED_COUNTER] {
            let query = format!("count by ({}) ({metric})", quote_label(&labels.cluster));
            let now = clock::now().as_millis();
            match self.sources.query(source, PLAN_TENANT, &query, now, deadline).await {
                QueryOutput::Vector(series) => {
                    values.extend(
                        series.into_iter().map(|(mut found, _)| found.remove(&labels.cluster).unwrap_or_default()),
                    );
                }
                QueryOutput::Failed(failure) => {
                    let address = self.sources.address(source).unwrap_or_default();
                    return SourceData::Failed(format!("{failure} (address: {address})"));
                }
                QueryOutput::Scalar(_) | QueryOutput::Range(_) => {
                    return SourceData::Failed(format!("{query} returned no vector"));
                }
            }
            if members.iter().all(|(_, value)| is_found(*value, &values)) {
                break;
            }
        }
        let (matched, missing): (Vec<_>, Vec<_>) = members.iter().partition(|(_, value)| is_found(*value, &values));
        let known: BTreeSet<&str> = matched.iter().filter_map(|(_, value)| *value).collect();
        let others = values.iter().filter(|value| !known.contains(value.as_str())).take(MAX_OTHER_VALUES);
        SourceData::Found {
            matched: matched.len(),
            missing: missing.iter().map(|(name, _)| name.to_string()).collect(),
            other_values: others.map(|value| truncate_middle(value, MAX_VALUE_CHARS)).collect(),
        }
    }
}
