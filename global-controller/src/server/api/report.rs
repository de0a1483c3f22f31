//! `/api/v1/report`: the counts of the releases in a period (rule 101).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use crds::{ReleaseReport, RunRecord};
use rollout_core::{TimeDelta, Timestamp};
use serde::Deserialize;

use super::changes::describe_store_reset;
use super::{RouteState, read_error_response};
use crate::cache::{SharedHub, SharedMirror};
use crate::common::clock;
use crate::server::ErrorResponse;
use crate::server::auth::visibility::{Grants, Visibility};
use crate::status::history::report::selection::{GroupBy, Selection};
use crate::status::history::report::{Viewer, build_report};

/// The default period: 30 days.
const DEFAULT_SECONDS: u32 = 30 * 86_400;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct ReportQuery {
    /// The length of the period, which ends now.
    since_seconds: Option<u32>,
    /// `rollout`, `namespace` or a label key.
    by: Option<String>,
    /// Only rollouts with one of these comma-separated names.
    rollout: Option<String>,
    /// Only revisions that change one of these comma-separated namespaces.
    namespace: Option<String>,
    /// Only rollouts that match this label selector.
    selector: Option<String>,
}

impl ReportQuery {
    fn parse_selection(&self) -> Result<Selection, String> {
        Ok(Selection {
            by: self.by.as_deref().map(str::parse::<GroupBy>).transpose()?.unwrap_or_default(),
            rollouts: split_names(self.rollout.as_deref()),
            namespaces: split_names(self.namespace.as_deref()),
            selector: self.selector.as_deref().map(crds::parse_selector).transpose()?,
        })
    }
}

fn split_names(list: Option<&str>) -> BTreeSet<String> {
    list.unwrap_or_default().split(',').filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// The user of a request, with the caches that decide what the user sees.
struct Caller<'a> {
    hub: &'a SharedHub,
    mirror: &'a SharedMirror,
    grants: &'a Grants,
    visibility: &'a Visibility,
}

impl Viewer for Caller<'_> {
    fn sees_rollout(&self, name: &str) -> bool {
        self.visibility.includes(name)
    }

    fn may_read(&self, record: &RunRecord) -> bool {
        self.grants.may_read(self.hub, self.mirror, &record.into())
    }

    fn current_labels(&self, record: &RunRecord) -> BTreeMap<String, String> {
        // The rollout may have moved to the namespaces of another team since the run.
        if !self.visibility.includes_uid(&record.rollout, &record.uid) {
            return BTreeMap::new();
        }
        let hub = self.hub.read();
        hub.rollout_by_uid(&record.uid).and_then(|rollout| rollout.metadata.labels.clone()).unwrap_or_default()
    }
}

pub(super) async fn get_report(
    State(RouteState { hub, mirror, store, report_permits, .. }): State<RouteState>,
    Extension(visibility): Extension<Visibility>,
    Extension(grants): Extension<Arc<Grants>>,
    Query(query): Query<ReportQuery>,
) -> Result<Json<ReleaseReport>, ErrorResponse> {
    let selection = query.parse_selection().map_err(|problem| (StatusCode::BAD_REQUEST, problem))?;
    // The semaphore is never closed.
    let _permit = report_permits.acquire().await;
    let now = clock::now();
    let period = TimeDelta::from_secs(query.since_seconds.unwrap_or(DEFAULT_SECONDS).into());
    let since = (now - period).max(Timestamp::EPOCH);
    let caller = Caller { hub: &hub, mirror: &mirror, grants: &grants, visibility: &visibility };
    let mut report =
        build_report(&mirror, &store, &selection, &caller, since, now).await.map_err(read_error_response)?;
    let reset = describe_store_reset(&mirror.read(), since);
    report.warnings.extend(reset.map(|reset| format!("{reset}, so earlier releases may be missing.")));
    Ok(Json(report))
}
