//! `POST /api/v1/plan`: previews a rollout and runs its preflight. The rollout need not exist on the hub, and nothing
//! is modified.

mod agents;
mod diff;
mod payloads;
mod planner;
mod resolution;
mod stage_diff;
mod strategy;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;
use std::time::Duration;

use axum::extract::rejection::JsonRejection;
use axum::extract::{ConnectInfo, DefaultBodyLimit, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get, post};
use axum::{Extension, Json};
use crds::{FullPayload, ManifestBundle, Payload, PlanRequest, PlanResponse, Revision, Scopes};
use kube::ResourceExt as _;
use rollout_client::HubClient;
use rollout_core::{
    AlertReadings, DesiredState, Evidence, FieldLimit, JsonSize, MemberName, PlanPreflight, QueryTarget, Transition,
    preview, record_results, transitions,
};
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::time::timeout;

use self::agents::AgentCheck;
use self::payloads::PayloadReader;
use self::planner::Planner;
use self::resolution::{read_applied, resolve_with};
use crate::analysis::{PLAN_TENANT, PartialResults, run_ready_requests};
use crate::cache::Caches;
use crate::cache::hub::HubRollout;
use crate::cache::hub::policies::HubPolicy;
use crate::cache::hub::raw_object::check_spec_size;
use crate::context::Context;
use crate::server::ErrorResponse;
use crate::server::auth::login::auth_error_response;
use crate::server::auth::visibility::Visibility;
use crate::server::guard::is_local;

/// Maximum body size. A Kubernetes object is at most 1.5 MiB.
const MAX_BODY_BYTES: usize = 2 * 1024 * 1024;
/// Maximum size of a whole request: the largest spec, and thousands of members.
const REQUEST_LIMIT: FieldLimit<'static> = FieldLimit {
    field: "request body",
    size: JsonSize::kibibytes(MAX_BODY_BYTES / 1024, 24 * 1024),
    fix: "send fewer members and no managedFields",
};
/// Maximum number of policies in a request. Computing the windows of one can take milliseconds.
const MAX_POLICIES: usize = 64;
/// Timeout of a preflight, including the wait for its turn. It is longer than the timeout of one query.
const PREFLIGHT_TIMEOUT: Duration = Duration::from_secs(40);

/// A plan, and the queries that complete it.
struct Preview {
    response: PlanResponse,
    preflight: Option<PlanPreflight>,
    /// The members by their change, if a diff was requested.
    transitions: BTreeMap<Transition, Vec<MemberName>>,
    agent_check: AgentCheck,
    /// The progress deadline of the resolved strategy.
    deadline_seconds: i64,
}

/// The query parameters of a plan.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PlanOptions {
    /// Omits the [`AgentCheck`], for a client that reads only what the plan says about the gate.
    skip_agents: bool,
}

/// The path to the spec in a [`PlanRequest`].
#[derive(Deserialize)]
struct RawRequest<'a> {
    #[serde(borrow)]
    rollout: RawRollout<'a>,
}

#[derive(Deserialize)]
struct RawRollout<'a> {
    #[serde(borrow)]
    spec: &'a RawValue,
}

/// Returns the plan route.
pub(super) fn route(context: &Context) -> MethodRouter<()> {
    post(post_plan).layer(DefaultBodyLimit::max(MAX_BODY_BYTES)).with_state(Planner::new(context))
}

/// Returns the route of a run's diff. It has its own limits, so that viewers cannot delay plans.
pub(super) fn diff_route(context: &Context) -> MethodRouter<()> {
    get(stage_diff::get_diff).with_state(Planner::new(context))
}

/// Returns the route that previews a strategy. It has its own limits, because it plans many rollouts.
pub(super) fn strategy_route(context: &Context) -> MethodRouter<()> {
    post(strategy::post_preview).with_state(Planner::new(context))
}

async fn post_plan(
    State(planner): State<Planner>,
    ConnectInfo(client_address): ConnectInfo<SocketAddr>,
    user_client: Option<Extension<HubClient>>,
    Extension(visibility): Extension<Visibility>,
    Query(options): Query<PlanOptions>,
    headers: HeaderMap,
    request: Result<Json<Box<RawValue>>, JsonRejection>,
) -> Response {
    let request = match request {
        Ok(Json(request)) => request,
        Err(rejection) => return (rejection.status(), rejection.body_text()).into_response(),
    };
    if visibility != Visibility::All
        && let Err(rejection) = authorize_plan(&planner, &visibility, user_client.as_deref(), request.clone()).await
    {
        return rejection.into_response();
    }
    match build_plan(&planner, is_local(client_address, &headers), user_client.as_deref(), request, options).await {
        Ok(response) => Json(response).into_response(),
        Err(rejection) => rejection.into_response(),
    }
}

/// Lets a user who sees only some rollouts plan what that user could apply.
async fn authorize_plan(
    planner: &Planner,
    visibility: &Visibility,
    user_client: Option<&HubClient>,
    json: Box<RawValue>,
) -> Result<(), ErrorResponse> {
    let caches = Arc::clone(&planner.measurer.caches);
    let identify = move || {
        let rollout = parse_request(json.get())?.rollout;
        Ok::<_, ErrorResponse>((planned_scopes(&caches, &rollout), rollout.uid().unwrap_or_default()))
    };
    let (scopes, uid) = planner.pool.run(&[], identify).await?;
    // The plan describes the runs that are stored under the UID, which the user can choose freely.
    let stored_name = planner.measurer.caches.mirror.read().rollout(&uid).map(|one| one.state.header.name.to_string());
    let denied = |message: String| Err((StatusCode::FORBIDDEN, message));
    if stored_name.is_some_and(|name| !visibility.includes_uid(&name, &uid)) {
        return denied("you cannot plan this rollout, because you cannot view it".to_owned());
    }
    let Some(hub) = user_client else { return denied("planning requires a login".to_owned()) };
    if !hub.can_in_scopes("deploy", &scopes).await.map_err(|error| auth_error_response(&error))? {
        return denied(format!("planning this rollout requires the deploy verb on {scopes}"));
    }
    Ok(())
}

/// Returns the scopes of a planned rollout, and those of the objects that it would delete.
fn planned_scopes(caches: &Caches, rollout: &crds::ClusterScopeRollout) -> Scopes {
    let scopes = Scopes::from_spec(&rollout.spec);
    let hub = caches.hub.read();
    scopes.with_deployed(hub.rollout_by_uid(&rollout.uid().unwrap_or_default()).and_then(|one| one.status.as_ref()))
}

async fn build_plan(
    planner: &Planner,
    is_local: bool,
    user_client: Option<&HubClient>,
    json: Box<RawValue>,
    options: PlanOptions,
) -> Result<PlanResponse, ErrorResponse> {
    let caches = Arc::clone(&planner.measurer.caches);
    let json = Arc::<RawValue>::from(json);
    let unparsed = Arc::clone(&json);
    let parse = move || {
        let request = parse_request(json.get())?;
        let scopes = planned_scopes(&caches, &request.rollout);
        // Other requests finish here, so that they never wait in their parsed form.
        Ok((preview_without_payloads(&caches, request)?, scopes))
    };
    let (step, scopes) = planner.pool.run(&[], parse).await?;
    let Preview { mut response, preflight, agent_check, deadline_seconds, .. } = match step {
        Break(preview) => preview,
        Continue(request) => match planner.reserve_payload_read() {
            Ok(_permit) => {
                Box::pin(preview_with_payloads(planner, &planner.reader(user_client, is_local), request)).await?
            }
            Err(busy) if request.diff || request.rollout.spec.artifact.is_some() => return Err(busy),
            Err((_, busy)) => {
                drop(request);
                let caches = Arc::clone(&planner.measurer.caches);
                let preview = move || preview_rollout(&caches, parse_request(unparsed.get())?, None);
                let mut preview = planner.pool.run(&[], preview).await?;
                preview.response.warnings.push(describe_missing_comparison(&busy));
                preview
            }
        },
    };
    if let Some(mut preflight) = preflight {
        let (results, alerts) = tokio::join!(
            run_preflight(planner, &preflight, is_local, &scopes, user_client, &mut response.leader),
            read_alerts(planner, &preflight, is_local),
        );
        response.preflight_error = results.as_ref().err().or(alerts.as_ref().err()).cloned();
        match alerts {
            Ok(readings) => preflight.set_alerts(&readings),
            Err(reason) => response.warnings.push(format!("Alertmanager was not checked: {reason}")),
        }
        let evidence = results.unwrap_or_else(|reason| {
            response.warnings.push(format!("the queries were not checked: {reason}"));
            Evidence::default()
        });
        preflight.report(&evidence, &mut response);
    }
    if !options.skip_agents {
        let reader = planner.reader(user_client, is_local);
        agent_check.run(planner, &reader, &scopes, deadline_seconds, &mut response).await;
    }
    Ok(response)
}

/// Previews a rollout, or returns the request if its plan needs the payloads.
fn preview_without_payloads(
    caches: &Caches,
    request: PlanRequest,
) -> Result<ControlFlow<Preview, PlanRequest>, ErrorResponse> {
    if request.diff || request.rollout.spec.workload.is_none() {
        return Ok(Continue(request));
    }
    preview_rollout(caches, request, None).map(Break)
}

fn describe_missing_comparison(cause: &str) -> String {
    format!("the manifests were not compared, so deletions are not listed: {cause}")
}

fn has_pod_canary(plan: &PlanResponse) -> bool {
    plan.steps.iter().any(|step| step.pods.is_some())
}

fn may_have_config_maps(spec: &crds::ClusterScopeRolloutSpec) -> bool {
    spec.artifact.is_some() || spec.manifests.iter().any(|manifest| manifest.object().is_config_map())
}

/// Previews a rollout and compares it with what the members run. Unless a diff was requested, only the deletions and
/// the warnings of that comparison are returned, and only to a user who may see it.
async fn preview_with_payloads(
    planner: &Planner,
    reader: &PayloadReader<'_>,
    mut request: PlanRequest,
) -> Result<Preview, ErrorResponse> {
    let shows_diff = std::mem::replace(&mut request.diff, true);
    let spec = &request.rollout.spec;
    let uid = request.rollout.uid().unwrap_or_default();
    let needs_diffs = shows_diff || may_have_config_maps(spec);
    let bundle = reader.read_artifact(&request.rollout).await?;
    let mut payloads = diff::Payloads::new();
    if let Some(payload) = Payload::from_spec(spec) {
        if shows_diff {
            reader.authorize(&planned_scopes(&planner.measurer.caches, &request.rollout), None).await?;
        }
        payloads.insert(
            Revision::of(&payload),
            (Arc::new(FullPayload { payload, manifests: spec.manifests.to_vec() }), bundle.clone()),
        );
    }
    let caches = Arc::clone(&planner.measurer.caches);
    let mut preview = planner.pool.run(&[], move || preview_rollout(&caches, request, bundle.as_ref())).await?;
    let transitions = std::mem::take(&mut preview.transitions);
    let previous = diff::previous_revisions(&transitions);
    if transitions.is_empty() || (previous.is_empty() && !shows_diff && !has_pod_canary(&preview.response)) {
        return Ok(preview);
    }
    match reader.read_revisions(&uid, previous, &mut payloads).await {
        Err((_, cause)) if !shows_diff => {
            preview.response.warnings.push(describe_missing_comparison(&cause));
            return Ok(preview);
        }
        result => result?,
    }
    let compare = move || {
        preview.agent_check.updated_sets =
            diff::pod_canary::add_findings(&transitions, &payloads, &mut preview.response);
        diff::deletions::add_deletions(&transitions, &payloads, &mut preview.response);
        (preview, if needs_diffs { diff::compute_diffs(transitions, &payloads) } else { Vec::new() })
    };
    let (mut preview, diffs) = planner.pool.run(&[], compare).await;
    let objects = diffs.iter().flat_map(|diff| diff.objects.iter().flatten());
    preview.response.warnings.extend(objects.filter_map(|object| object.warning.clone()).collect::<BTreeSet<_>>());
    if shows_diff {
        preview.response.diffs = diffs;
    }
    Ok(preview)
}

/// Runs the queries of a preflight, or returns the reason why they did not run. A preflight sends arbitrary queries
/// with the controller's credentials, so it is limited to users who have permission to port-forward. Sets `leader` if only
/// that replica can run the queries.
async fn run_preflight(
    planner: &Planner,
    preflight: &PlanPreflight,
    is_local: bool,
    scopes: &Scopes,
    user_client: Option<&HubClient>,
    leader: &mut Option<String>,
) -> Result<Evidence, String> {
    let measurer = &planner.measurer;
    let requests = preflight.requests(&Evidence::default());
    if requests.is_empty() {
        return Ok(Evidence::default());
    }
    if !is_local {
        return Err("the controller runs them only for a port-forward".to_owned());
    }
    let mut sources = BTreeSet::new();
    let mut queries_members = false;
    for query in requests.iter().flat_map(|request| &request.queries) {
        match &query.target {
            // The dry run of a check sends nothing to its source.
            QueryTarget::Source(_) if query.check.is_some() => {}
            QueryTarget::Source(source) => drop(sources.insert(source)),
            QueryTarget::Member(_) => queries_members = true,
        }
    }
    for source in sources {
        authorize_source(&measurer.caches, source, scopes, user_client).await.map_err(|(_, reason)| reason)?;
    }
    let current = measurer.store.leadership().borrow().leader.clone();
    if queries_members && current.as_ref() != Some(&planner.replica_id) {
        *leader = current;
        return Err("only the leader can query the agents, and this replica is not the leader".to_owned());
    }
    let run = async {
        let _permit = planner.preflight_permits.acquire().await;
        let mut evidence = Evidence::default();
        for _ in 0..PlanPreflight::MAX_ROUNDS {
            let due = preflight.requests(&evidence);
            if due.is_empty() {
                break;
            }
            let PartialResults { requests, results, data_ends } = run_ready_requests(measurer, PLAN_TENANT, due).await;
            evidence.extend(data_ends);
            let answered = requests.iter().zip(&results);
            evidence.extend(
                answered.filter_map(|(request, results)| record_results(request, &Evidence::default(), results)),
            );
        }
        evidence
    };
    let timed_out = |_| format!("timed out after {}s", PREFLIGHT_TIMEOUT.as_secs());
    timeout(PREFLIGHT_TIMEOUT, run).await.map_err(timed_out)
}

/// Reads the alerts for a plan's gates, with the same limits as its queries.
async fn read_alerts(planner: &Planner, preflight: &PlanPreflight, is_local: bool) -> Result<AlertReadings, String> {
    let queries = preflight.alert_queries();
    if queries.is_empty() {
        return Ok(AlertReadings::new());
    }
    if !is_local {
        return Err("the controller reads it only for a port-forward".to_owned());
    }
    let read = async {
        let _permit = planner.preflight_permits.acquire().await;
        planner.alertmanagers.read_once(&queries).await
    };
    timeout(PREFLIGHT_TIMEOUT, read).await.map_err(|_| format!("timed out after {}s", PREFLIGHT_TIMEOUT.as_secs()))
}

/// Allows a preflight against a source that is restricted to namespaces only if the user could run the same rollout.
/// The hub has not admitted the submitted rollout, so its namespaces prove nothing.
pub(super) async fn authorize_source(
    caches: &Caches,
    source: &str,
    scopes: &Scopes,
    user_client: Option<&HubClient>,
) -> Result<(), ErrorResponse> {
    let Some(allowed) = caches.settings.get().gates.namespaces.get(source).cloned() else { return Ok(()) };
    let denied = |status, problem: &str| {
        (status, format!("Prometheus source \"{source}\" is restricted to namespaces: {problem}"))
    };
    if !scopes.kinds.is_empty() || !scopes.namespaces.is_subset(&allowed) {
        return Err(denied(StatusCode::FORBIDDEN, &format!("a rollout that changes {scopes} cannot use it")));
    }
    let hub = user_client.ok_or_else(|| denied(StatusCode::UNAUTHORIZED, "querying it requires a login"))?;
    match hub.can_in_scopes("deploy", scopes).await {
        Ok(true) => Ok(()),
        Ok(false) => Err(denied(StatusCode::FORBIDDEN, &format!("querying it requires the deploy verb on {scopes}"))),
        Err(error) => Err(auth_error_response(&error)),
    }
}

/// Parses a request after checking its size. The spec has the same limit as on the hub.
fn parse_request(json: &str) -> Result<PlanRequest, ErrorResponse> {
    let raw_request = serde_json::from_str::<RawRequest<'_>>(json).ok();
    let spec_problem = raw_request.and_then(|request| check_spec_size(request.rollout.spec.get()));
    if let Some(problem) = spec_problem.or_else(|| REQUEST_LIMIT.check(JsonSize::of(json))) {
        return Err((StatusCode::UNPROCESSABLE_ENTITY, problem.to_string()));
    }
    let Json(request) = Json::from_bytes(json.as_bytes()).map_err(|error| (error.status(), error.body_text()))?;
    Ok(request)
}

/// Returns the plan of the rollout. `bundle` holds the manifests of its artifact.
fn preview_rollout(
    caches: &Caches,
    request: PlanRequest,
    bundle: Option<&ManifestBundle>,
) -> Result<Preview, ErrorResponse> {
    let PlanRequest { rollout: object, members: extra_members, templates, strategies, policies, diff } = request;
    crate::server::guard::check_synced(caches)?;
    let mut members = caches.member_facts();
    members.extend(extra_members.iter().map(|member| (member.name_any().into(), caches.facts_of(member))));
    let agent_check = AgentCheck::new(&object.spec, bundle);
    let has_manifests = object.spec.workload.is_none();
    let uid = object.metadata.uid.clone().unwrap_or_default();
    let object = HubRollout::validate(object, bundle);
    let object = resolve_with(caches, &object, &read_applied(&templates, &strategies)).unwrap_or(object);
    let rollout = match object.desired_with(&caches.settings.get().gates) {
        DesiredState::Present { rollout } => rollout,
        DesiredState::Invalid { problems, .. } => {
            let lines: Vec<String> =
                problems.iter().map(|problem| problem.with_member_names(&members).to_string()).collect();
            return Err((StatusCode::UNPROCESSABLE_ENTITY, lines.join("\n")));
        }
        DesiredState::Deleted { .. } => {
            return Err((StatusCode::UNPROCESSABLE_ENTITY, "the rollout is being deleted".to_owned()));
        }
    };
    let deadline_seconds = rollout.failures.progress_deadline_seconds;
    if policies.len() > MAX_POLICIES {
        let message =
            format!("policies: {}: must be at most {MAX_POLICIES}; submit only the changed ones", policies.len());
        return Err((StatusCode::UNPROCESSABLE_ENTITY, message));
    }
    if let Some(hold) = caches.unreadable_hold(&uid) {
        return Err((StatusCode::CONFLICT, format!("the rollout is on hold ({}); see its status", hold.reason())));
    }
    let mut snapshot = caches.snapshot_with(&uid, Some(&object), &members);
    snapshot.inputs.hub.policies = preview_policies(caches, &policies)
        .map_err(|message| (StatusCode::UNPROCESSABLE_ENTITY, message))?
        .effective_at(snapshot.inputs.now);
    let mut response = preview(&snapshot.state, rollout, &snapshot.inputs);
    let preflight = PlanPreflight::of(&response, &snapshot.state, rollout, &snapshot.inputs);
    let transitions = if diff { transitions(&snapshot.state, rollout, &snapshot.inputs) } else { BTreeMap::new() };
    // A member without an assignment is new to the rollout, and has nothing to delete.
    let unknown = transitions.iter().filter(|(transition, _)| transition.before.is_none()).flat_map(|(_, all)| all);
    let unsettled = unknown.filter(|member| snapshot.inputs.assignments.contains_key(*member)).count();
    if unsettled > 0 && has_manifests {
        response.notes.push(format!(
            "deletions are not listed for {unsettled} of the clusters, because the hub does not know what they run now"
        ));
    }
    Ok(Preview { response, preflight, transitions, agent_check, deadline_seconds })
}

/// Returns the policies as they would be if the `applied` ones were on the hub. The error describes an unreadable one.
fn preview_policies(caches: &Caches, applied: &[crds::RolloutPolicy]) -> Result<rollout_core::Policies, String> {
    let mut parsed = Vec::new();
    for policy in applied {
        let result = HubPolicy::parse(&policy.metadata, &serde_json::json!(policy.spec).to_string());
        parsed.push(result.map_err(|problem| format!("RolloutPolicy {}: {problem}", policy.name_any()))?);
    }
    let mut index = caches.hub.read().policies.clone();
    index.put(parsed);
    Ok(index.current().clone())
}

#[cfg(test)]
#[path = "plan_test.rs"]
mod tests;
