//! `POST /api/v1/plan`: a preview of what a rollout would do, on the hub or not, and how its gates would have done in
//! the past. It changes nothing.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::rejection::JsonRejection;
use axum::extract::{ConnectInfo, DefaultBodyLimit, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, post};
use crds::{BackTest, ClusterScopeRollout, MemberCluster, PlanAnswer, PlanRequest};
use kube::ResourceExt as _;
use rollout_core::{DesiredState, Rehearsal, preview, rehearsals};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::ErrorAnswer;
use super::guard::is_local;
use crate::back_test::{self, MAX_MEASUREMENTS, MAX_MEMBERS};
use crate::clock;
use crate::hub::HubRollout;
use crate::measure::Sources;
use crate::pictures::Pictures;

/// Largest body: an object of the hub has at most 1.5 MiB.
const MAX_BODY_BYTES: usize = 2 * 1024 * 1024;
/// Seconds that can be looked back.
const BACK_TEST: std::ops::RangeInclusive<i64> = 60..=30 * 24 * 60 * 60;
/// The time that a back-test may take; then it is given up, and says so.
const PATIENCE: Duration = Duration::from_mins(2);

/// A back-test puts whatever queries it is given, with the controller's credentials. Who may forward a port may do
/// that.
const NOT_FROM_AFAR: &str =
    "a back-test is answered to this host alone: use kubectl port-forward, which the hub lets only some people do";

#[derive(Clone)]
struct Planner {
    pictures: Arc<Pictures>,
    sources: Arc<Sources>,
    /// One back-test at a time: it may ask thousands of questions of servers that gates depend on.
    place: Arc<Semaphore>,
}

/// The route.
pub(super) fn route(pictures: Arc<Pictures>, sources: Arc<Sources>) -> MethodRouter<()> {
    let planner = Planner { pictures, sources, place: Arc::new(Semaphore::new(1)) };
    post(plan).layer(DefaultBodyLimit::max(MAX_BODY_BYTES)).with_state(planner)
}

async fn plan(
    State(planner): State<Planner>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    headers: HeaderMap,
    request: Result<Json<PlanRequest>, JsonRejection>,
) -> Response {
    let request = match request {
        Ok(Json(request)) => request,
        Err(rejection) => return (rejection.status(), rejection.body_text()).into_response(),
    };
    match answer(&planner, is_local(peer, &headers), request).await {
        Ok(answer) => Json(answer).into_response(),
        Err(refused) => refused.into_response(),
    }
}

async fn answer(planner: &Planner, is_local: bool, request: PlanRequest) -> Result<PlanAnswer, ErrorAnswer> {
    let PlanRequest { rollout, members, back_test_seconds } = request;
    let seconds = back_test_seconds.map(fitting).transpose()?;
    if seconds.is_some() && !is_local {
        return Err((StatusCode::FORBIDDEN, NOT_FROM_AFAR.to_owned()));
    }
    let (mut answer, gates) = look(&planner.pictures, rollout, &members, seconds.is_some())?;
    if let Some(seconds) = seconds {
        answer.back_test = Some(test(planner, gates, seconds).await?);
    }
    Ok(answer)
}

fn fitting(seconds: i64) -> Result<i64, ErrorAnswer> {
    let (least, most) = (BACK_TEST.start(), BACK_TEST.end());
    let unfit = || (StatusCode::UNPROCESSABLE_ENTITY, format!("backTestSeconds: {seconds}: must be {least} to {most}"));
    BACK_TEST.contains(&seconds).then_some(seconds).ok_or_else(unfit)
}

/// The plan of the rollout; and its gates, where they are to be tried.
fn look(
    pictures: &Pictures,
    object: ClusterScopeRollout,
    beside: &[MemberCluster],
    is_tried: bool,
) -> Result<(PlanAnswer, Vec<(usize, Rehearsal)>), ErrorAnswer> {
    if !pictures.hub().is_complete() || !pictures.is_mirrored() {
        let why = "this replica has not read the hub and the store yet".to_owned();
        return Err((StatusCode::SERVICE_UNAVAILABLE, why));
    }
    let mut members = pictures.member_facts();
    members.extend(beside.iter().map(|member| (member.name_any(), pictures.facts_of(member))));
    let uid = object.metadata.uid.clone().unwrap_or_default();
    let object = HubRollout::new(object);
    let rollout = match object.desired() {
        DesiredState::Present { rollout } => rollout,
        DesiredState::Invalid { problems, .. } => {
            let lines: Vec<String> = problems.iter().map(|problem| problem.naming(&members).to_string()).collect();
            return Err((StatusCode::UNPROCESSABLE_ENTITY, lines.join("\n")));
        }
        DesiredState::Deleted { .. } => {
            return Err((StatusCode::UNPROCESSABLE_ENTITY, "it is being deleted".to_owned()));
        }
    };
    let look = pictures.look_as(&uid, Some(&object), &members);
    let answer = preview(&look.state, rollout, &look.inputs);
    let gates = is_tried.then(|| rehearsals(rollout, &look.inputs, (MAX_MEMBERS, MAX_MEASUREMENTS)));
    Ok((answer, gates.unwrap_or_default()))
}

async fn test(planner: &Planner, gates: Vec<(usize, Rehearsal)>, seconds: i64) -> Result<BackTest, ErrorAnswer> {
    let busy = || (StatusCode::TOO_MANY_REQUESTS, "another back-test is under way: try again in a while".to_owned());
    let _place = planner.place.try_acquire().map_err(|_| busy())?;
    let tested = timeout(PATIENCE, back_test::run(&planner.sources, gates, seconds, clock::now_millis())).await;
    tested.map_err(|_| {
        let seconds = PATIENCE.as_secs();
        (StatusCode::GATEWAY_TIMEOUT, format!("Prometheus took more than {seconds} s: look at a shorter time"))
    })
}

#[cfg(test)]
#[path = "plan_test.rs"]
mod tests;
