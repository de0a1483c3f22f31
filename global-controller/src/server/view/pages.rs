//! Builds the JSON of each page. Every page has one table, and contains only what its user may see.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use kube::ResourceExt as _;
use serde_json::{Value, json};

use super::actions::Offers;
use super::index::{Fleet, Index, MAX_GROUPS};
use super::ladder::build_ladder;
use super::list::build_list_item;
use super::membership::has_member;
use super::placement::{Placement, placements};
use super::query::{
    DisplayState, Grouping, PageKind, PageLimits, PageQuery, PageRequest, ROW_LIMITS, Row as _, Search, Table,
};
use super::text::Text;
use super::types::{ClusterRow, RolloutRow, RolloutView};
use super::verdict::RunFocus;
use crate::cache::Snapshot;
use crate::server::auth::visibility::Visibility;

/// Default and maximum number of rollouts in the matrix. Each one that changed costs a pass over its members.
const MATRIX_LIMITS: PageLimits = PageLimits { default: 25, max: 25 };
/// The largest fleet for which the matrix has one column per cluster by default, and as many rows as a list.
const SMALL_FLEET: usize = 10;
/// Time that a list spends on computing statuses. Short enough for a first view within 1s.
const STATUS_TIME_LIMIT: Duration = Duration::from_millis(150);

pub(super) struct Page {
    pub body: Value,
    /// The members whose heartbeat ages the page shows.
    pub members: Vec<String>,
}

/// The object does not exist, or the user may not see it.
#[derive(Debug, thiserror::Error)]
#[error("{0} '{1}' not found")]
pub(crate) struct NotFound(&'static str, String);

pub(super) fn render(index: &mut Index, request: &PageRequest) -> Result<Page, NotFound> {
    let fleet = index.fleet(&request.visibility);
    let mut page = match &request.kind {
        PageKind::Rollouts => rollout_list(index, request),
        PageKind::Matrix => matrix(index, request, &fleet),
        PageKind::Images => image_search(index, request),
        PageKind::Clusters => cluster_list(index, request, &fleet),
        PageKind::Rollout(name) => {
            rollout(index, request, &fleet, name).ok_or_else(|| NotFound("rollout", name.clone()))?
        }
        PageKind::Cluster(name) => {
            cluster(index, request, &fleet, name).ok_or_else(|| NotFound("cluster", name.clone()))?
        }
    };
    page.body["fleet"] = json!(*fleet);
    Ok(page)
}

fn rollout_rows(index: &mut Index, search: &Search, visibility: &Visibility) -> Vec<RolloutRow> {
    let rows = index.rollouts(visibility, STATUS_TIME_LIMIT).into_iter().map(|view| {
        let images = if search.may_match_images() { index.images(&view.uid) } else { Arc::default() };
        let versions = if search.has_version() { index.versions(&view.uid) } else { Arc::default() };
        RolloutRow { view, images, versions }
    });
    rows.collect()
}

/// Keeps the rollouts of the requested namespace. Returns the namespaces of all, for the user to choose from.
fn filter_by_namespace(rows: &mut Vec<RolloutRow>, query: &PageQuery) -> Value {
    let all = json!(rows.iter().flat_map(|row| &row.view.namespaces).collect::<BTreeSet<_>>());
    rows.retain(|row| query.namespace.as_ref().is_none_or(|namespace| row.view.namespaces.contains(namespace)));
    all
}

/// Lists the rollouts in which a search may have missed an image. Those that its other filters exclude cannot have been missed.
fn list_unknown_images(rows: &[RolloutRow], search: &Search, state: Option<DisplayState>) -> Value {
    let labels = search.without_image_words();
    let unknown = rows.iter().filter_map(|row| {
        let reason = row.images.describe_gap(search)?;
        let is_searched = state.is_none_or(|state| state == row.state()) && labels.matches(row);
        is_searched.then(|| json!({"name": row.view.name, "reason": reason}))
    });
    let items: Vec<_> = unknown.clone().take(ROW_LIMITS.default).collect();
    json!({"total": unknown.count(), "items": items})
}

fn image_search(index: &mut Index, PageRequest { query, visibility, .. }: &PageRequest) -> Page {
    let search = &query.search;
    let matches = index.objects(visibility).into_iter().filter_map(|object| {
        let images = if search.may_match_images() { index.images(&object.uid()?) } else { Arc::default() };
        Some((object.name_any(), images.find(search)))
    });
    let rollouts = matches.collect();
    Page {
        body: json!(crds::ImageSearch { rollouts, restricted: *visibility != Visibility::All }),
        members: Vec::new(),
    }
}

fn rollout_list(index: &mut Index, PageRequest { query, visibility, .. }: &PageRequest) -> Page {
    let mut rollouts = rollout_rows(index, &query.search, visibility);
    let namespaces = filter_by_namespace(&mut rollouts, query);
    let unknown = list_unknown_images(&rollouts, &query.search, query.state);
    let mut body = Table::select(rollouts, query, ROW_LIMITS).to_json(|row| build_list_item(row, &query.search));
    body["unknownImages"] = unknown;
    body["namespaces"] = namespaces;
    Page { body, members: Vec::new() }
}

fn matrix(index: &mut Index, PageRequest { query, visibility, .. }: &PageRequest, fleet: &Fleet) -> Page {
    let mut rollouts = rollout_rows(index, &query.search, visibility);
    let namespaces = filter_by_namespace(&mut rollouts, query);
    let unknown = list_unknown_images(&rollouts, &query.search, query.state);
    let staged = rollouts.iter().filter(|row| !row.view.stages.is_empty()).count();
    let grouping = select_grouping(query, fleet, staged * 2 > rollouts.len());
    let limits = if fleet.total <= SMALL_FLEET { ROW_LIMITS } else { MATRIX_LIMITS };
    let mut body = Table::select(rollouts, query, limits).to_json(|row| {
        let mut item = build_list_item(row, &query.search);
        item["groups"] = json!(*index.totals(&row.view.uid, &grouping));
        item
    });
    body["unknownImages"] = unknown;
    body["namespaces"] = namespaces;
    body["group"] = json!(grouping);
    Page { body, members: Vec::new() }
}

fn rollout(index: &mut Index, request: &PageRequest, fleet: &Fleet, name: &str) -> Option<Page> {
    let PageRequest { query, visibility, .. } = request;
    let view = index.rollout(name)?;
    if !visibility.includes(name) {
        return None;
    }
    let snapshot = index.snapshot(&view.uid);
    let grouping = select_grouping(query, fleet, !view.stages.is_empty());
    let rows: Vec<_> = snapshot.iter().flat_map(placements).collect();
    let states: BTreeMap<_, _> = rows.iter().map(|row| (row.name, row.state())).collect();
    let (runs, default_run) = list_runs(&view);
    let runs: Value = runs.iter().map(|focus| describe_run(focus, snapshot.as_ref(), &states)).collect();
    let rows = rows.into_iter().filter(|row| query.value.as_ref().is_none_or(|value| value == row.group(&grouping)));
    let table = Table::select(rows, query, ROW_LIMITS);
    let mut body = table.to_json(|row| {
        // The rollout's status knows why a cluster waits, for example for a cordon or a claim.
        let listed = view.clusters.iter().find(|cluster| cluster.name == row.name);
        row.to_json(listed.map(|cluster| cluster.message.as_str()))
    });
    body["rollout"] = json!(*view);
    let offers = Offers { rollout: &view, snapshot: snapshot.as_ref() };
    body["bulkActions"] = offers.list_bulk();
    body["pendingActions"] = json!(offers.list_pending());
    body["outcomes"] = offers.list_outcomes();
    body["restore"] =
        json!(query.restore.as_ref().map(|revision| offers.offer_restore(&crds::Revision(revision.as_str().into()))));
    let policies = view.policies.iter().map(|one| json!(Text(format!("Policy {}: {}", one.name, one.requirements))));
    body["policyTexts"] = policies.collect();
    let images = index.images(&view.uid);
    body["workloads"] = json!(images.workloads());
    body["workloadsTruncated"] = json!(images.workloads_truncated);
    body["runViews"] = runs;
    body["defaultRun"] = json!(default_run);
    if !view.stages.is_empty() {
        body["stageTotals"] = json!(*index.totals(&view.uid, &Grouping::Stage));
    }
    body["group"] = json!(grouping);
    Some(Page { body, members: table.names() })
}

/// Returns the runs that have a tab, oldest first, and the number of the latest one that explains the rollout's state.
fn list_runs(view: &RolloutView) -> (Vec<RunFocus<'_>>, i64) {
    let rejected = view.rejected_runs.iter().map(|rejected| rejected.run.get());
    let measured = view.outlooks.keys().map(|number| number.get());
    let numbers: BTreeSet<i64> = rejected.chain(measured).chain([view.run]).collect();
    let mut runs: Vec<_> = numbers.into_iter().map(|number| RunFocus::of_run(view, number)).collect();
    if let Some(number) = runs.iter().rfind(|run| run.state == view.state).map(|run| run.number) {
        return (runs, number);
    }
    // The state is about the rollout as a whole, such as a new spec that is invalid.
    if let Some(latest) = runs.iter_mut().find(|run| run.number == view.run) {
        latest.state = view.state;
    }
    (runs, view.run)
}

fn describe_run(focus: &RunFocus<'_>, snapshot: Option<&Snapshot>, states: &BTreeMap<&str, DisplayState>) -> Value {
    let run = snapshot.and_then(|snapshot| snapshot.state.runs.iter().find(|run| run.number.get() == focus.number));
    let offers = Offers { rollout: focus.rollout, snapshot }.list(focus.number);
    let Some((run, snapshot)) = run.zip(snapshot) else {
        return focus.to_json(focus.rollout.version.as_deref().unwrap_or_default(), &offers);
    };
    let version = focus.rollout.version_of(&run.revision);
    let mut item = focus.to_json(if version.is_empty() { run.revision.short() } else { version }, &offers);
    item["revision"] = json!(run.revision);
    item["ladder"] = build_ladder(run, focus, snapshot, states);
    item
}

fn cluster_list(index: &mut Index, PageRequest { query, visibility, .. }: &PageRequest, fleet: &Fleet) -> Page {
    let members = index.members.clone();
    let mut rows = index.clusters(members.iter().filter(|(name, _)| fleet.includes(name)), visibility);
    let image_search = query.search.image_words_beyond(&rows);
    let rollouts =
        if image_search.may_match_images() { rollout_rows(index, &image_search, visibility) } else { Vec::new() };
    add_images(&mut rows, &rollouts, &image_search);
    let table = Table::select(rows, query, ROW_LIMITS);
    let mut body = table.to_json(|row| row.to_json(&index.caches.mirror.read()));
    body["unknownImages"] = list_unknown_images(&rollouts, &image_search, None);
    Page { body, members: table.names() }
}

/// Adds to each cluster the matching images that these rollouts have there.
fn add_images<'a>(clusters: &mut [ClusterRow<'a>], rollouts: &'a [RolloutRow], search: &Search) {
    let mut by_member = HashMap::<&str, Vec<_>>::new();
    for (member, image) in rollouts.iter().flat_map(|row| row.images.find_members(&row.view.name, search)) {
        by_member.entry(member).or_default().push(image);
    }
    for cluster in clusters {
        cluster.images = by_member.remove(cluster.name).unwrap_or_default();
    }
}

fn cluster(index: &mut Index, request: &PageRequest, fleet: &Fleet, name: &str) -> Option<Page> {
    let PageRequest { query, visibility, .. } = request;
    let members = index.members.clone();
    let member = members.get_key_value(name).filter(|_| fleet.includes(name));
    let cluster = index.clusters(member.into_iter(), visibility).pop()?;
    let rollouts = index.objects(visibility).into_iter().filter_map(|object| {
        let uid = object.uid().filter(|uid| has_member(&index.caches.mirror.read(), uid, name))?;
        Some((index.snapshot(&uid)?, object))
    });
    let rollouts: Vec<_> = rollouts.collect();
    let rows = rollouts.iter().filter_map(|(snapshot, object)| {
        let mut row = Placement::of(snapshot, name)?;
        row.name = &snapshot.state.header.name;
        row.labels = object.labels();
        Some(row)
    });
    let mut body = Table::select(rows, query, ROW_LIMITS).to_json(|row| row.to_json(None));
    body["cluster"] = cluster.to_json(&index.caches.mirror.read());
    Some(Page { body, members: vec![name.to_owned()] })
}

/// Returns the requested grouping, or the default if there is none or its label has too many values.
fn select_grouping(query: &PageQuery, fleet: &Fleet, prefer_stages: bool) -> Grouping {
    match &query.group {
        Some(Grouping::Stage) => Grouping::Stage,
        Some(Grouping::Label(key)) if fleet.labels.contains(key) => Grouping::Label(key.clone()),
        Some(Grouping::Cluster) if fleet.total <= MAX_GROUPS => Grouping::Cluster,
        _ if fleet.total <= SMALL_FLEET => Grouping::Cluster,
        _ if prefer_stages => Grouping::Stage,
        _ => fleet.labels.first().cloned().map_or(Grouping::Stage, Grouping::Label),
    }
}
