//! Tests of the content of pages, of what a change recomputes, and of watching.

use axum::extract::Query;
use crds::{Fence, MemberCluster, Report, ReportOutcome, RolloutAssignmentStatus, WorkloadObservation};
use rollout_core::{MemberPhase, RunId, RunNumber, Timestamp};

use super::query::{DisplayState, Grouping};
use super::*;
use crate::cache::hub::{HubRollout, RawObject};
use crate::common::keys;
use crate::common::records::put;
use crate::server::auth::visibility::Visibility;
use crate::testing::environment::{caches, commit, member_names, wait_until, with_timeout};

/// A hub with the reachable members `m000` and `m001` in the region `eu`, and `m002` in `eu-north`.
struct TestHub {
    caches: Arc<Caches>,
    index: Index,
    visibility: Visibility,
}

impl TestHub {
    fn new() -> Self {
        let caches = caches(&member_names(3));
        commit(&caches, Vec::new());
        caches.liveness.lock().begin_term(Instant::now());
        let hub = Self { index: Index::new(Arc::clone(&caches)), caches, visibility: Visibility::All };
        for (member, region) in [("m000", "eu"), ("m001", "eu"), ("m002", "eu-north")] {
            hub.label(member, &json!({"region": region}));
            hub.caches.liveness.record_local_heartbeat(member);
        }
        hub
    }

    fn label(&self, name: &str, labels: &Value) {
        let mut member = MemberCluster::clone(self.caches.hub.read().member(name).unwrap());
        member.metadata.labels = serde_json::from_value(labels.clone()).unwrap();
        member.metadata.resource_version = Some(labels.to_string());
        self.caches.hub.update(|hub| hub.put(member));
    }

    fn request(&self, kind: PageKind, query: &str) -> PageRequest {
        let Query(query) = Query::try_from_uri(&format!("/?{query}").parse().unwrap()).unwrap();
        PageRequest { kind, query, visibility: self.visibility.clone() }
    }

    /// Returns a page, or null if it is not found. Checks that cached results give the same page as a new index.
    fn page(&mut self, kind: PageKind, query: &str) -> Value {
        let request = self.request(kind, query);
        let [cached, fresh] = [&mut self.index, &mut Index::new(Arc::clone(&self.caches))].map(|index| {
            index.apply_changes();
            pages::render(index, &request).map(|page| page.body).unwrap_or_default()
        });
        assert_eq!(cached, fresh);
        cached
    }

    fn names(&mut self, kind: PageKind, query: &str) -> String {
        let page = self.page(kind, query);
        let names: Vec<_> =
            page["items"].as_array().unwrap().iter().map(|item| item["name"].as_str().unwrap()).collect();
        names.join(" ")
    }

    /// Adds a rollout whose UID is its name, whether or not its spec parses.
    fn apply(&self, name: &str, spec: &Value) {
        let labels = json!({"team": format!("{name}-team")});
        let metadata = json!({"name": name, "uid": name, "resourceVersion": "1", "generation": 1, "labels": labels});
        let item = RawObject::from_json(&json!({"metadata": metadata, "spec": spec}).to_string()).unwrap();
        let rollout = HubRollout::read(&item).unwrap_or_else(|problem| HubRollout::unreadable(&item, problem));
        self.caches.hub.update(|hub| hub.put(rollout.validated()));
    }

    fn assign(&self, rollout: &str, member: &str) {
        let spec = json!({
            "member": member, "rollout": {"name": rollout, "uid": rollout, "run": 1}, "revision": "7a", "intent": "Apply",
            "fence": Fence { epoch: 1, generation: 0 }, "deadlineSeconds": 600,
        });
        commit(&self.caches, vec![put(keys::assignment(member, rollout), &spec).unwrap()]);
    }

    /// Adds a rollout with an assignment for the member, and a report for that assignment.
    fn report(&self, rollout: &str, member: &str, image: &str, outcome: ReportOutcome) {
        self.apply(rollout, &spec(rollout, "m000"));
        self.assign(rollout, member);
        let spec = self.caches.mirror.read().assignment(member, rollout).unwrap().clone();
        let status = RolloutAssignmentStatus {
            fence: spec.fence,
            outcome,
            workload: Some(WorkloadObservation { images: [("app".into(), image.into())].into(), ..Default::default() }),
            ..RolloutAssignmentStatus::default()
        };
        commit(&self.caches, vec![put(keys::report(member, rollout), &Report::new(&spec, status)).unwrap()]);
    }
}

/// Returns the data of `update` if the event is named `name`. Parses line by line, as a browser does.
fn event_data(update: &Update, name: &str) -> Option<Value> {
    let text = String::from_utf8(update.uncompressed().to_vec()).unwrap();
    let line = text.strip_prefix(&format!("event: {name}\ndata: "))?.split(['\r', '\n']).next()?;
    Some(serde_json::from_str(line).unwrap())
}

fn spec(name: &str, member: &str) -> Value {
    json!({
        "targetClusters": [member],
        "workload": {"kind": "Deployment", "namespace": "shop", "name": name, "images": {"app": "v2"}},
        "rolloutStrategy": {"canary": {"steps": [{"setWeight": 10}]}},
    })
}

fn checkout() -> PageKind {
    PageKind::Rollout("checkout".to_owned())
}

#[test]
fn rollouts_are_searched_sorted_and_paged_with_attention_first() {
    let mut hub = TestHub::new();
    for name in ["app-10", "app-9", "basket"] {
        hub.apply(name, &spec(name, "m000"));
    }
    hub.apply("unparsable", &json!({"workload": 7}));
    for (query, names) in [
        ("", "unparsable app-9 app-10 basket"),
        ("state=attention", "unparsable"),
        ("sort=name&reverse=true&limit=2&offset=1", "basket app-10"),
        ("search=SHOP/+app-", "app-9 app-10"),
        ("offset=9", ""),
    ] {
        assert_eq!(hub.names(PageKind::Rollouts, query), names, "{query}");
    }
    let page = hub.page(PageKind::Rollouts, "state=attention&limit=9999");
    assert_eq!(json!([page["total"], page["limit"], page["states"]]), json!([1, 100, {"attention": 1, "pending": 3}]));
    assert!(page["items"][0]["waitingOn"].to_string().contains("spec.workload"), "{page}");
}

#[test]
fn list_that_runs_out_of_time_uses_the_hub_status_until_the_next_refresh() {
    for (observed_generation, first_state) in [(2, DisplayState::Paused), (1, DisplayState::Pending)] {
        let caches = caches(&member_names(1));
        let metadata = json!({"name": "checkout", "uid": "u", "resourceVersion": "1", "generation": 2});
        let status = crds::ClusterScopeRolloutStatus {
            observed_generation,
            phase: Some(crds::Phase::Paused),
            ..Default::default()
        };
        let object = json!({"metadata": metadata, "spec": spec("checkout", "m000"), "status": status});
        let rollout = HubRollout::read(&RawObject::from_json(&object.to_string()).unwrap()).unwrap();
        caches.hub.update(|hub| hub.put(rollout.validated()));
        let mut index = Index::new(caches);
        let [first, second] = [Duration::ZERO, Duration::MAX].map(|limit| {
            index.apply_changes();
            (index.generation_of(&PageKind::Rollouts), index.rollouts(&Visibility::All, limit)[0].state)
        });
        assert_eq!([first.1, second.1], [first_state, DisplayState::Pending]);
        assert_eq!(first.0 == second.0, first.1 == second.1, "only an incomplete list is computed again");
    }
}

#[test]
fn rolled_back_rollout_needs_attention_unless_it_only_waits_in_quarantine() {
    let hub = TestHub::new();
    for (name, reason) in [("fixed-badly", "Invalid"), ("outage", "RetryRequired"), ("rejected", "Quarantined")] {
        let stalled = json!({
            "type": "Stalled", "status": "True", "reason": reason, "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z",
        });
        let mut status = json!(crds::ClusterScopeRolloutStatus::default());
        status["phase"] = json!("RolledBack");
        status["conditions"] = json!([stalled]);
        status["waitingOn"] = json!({"reason": reason, "message": ""});
        hub.apply(name, &spec(name, "m000"));
        let object = hub.caches.hub.read().rollout(name).cloned().unwrap();
        let view = types::RolloutView::of(&object, None, serde_json::from_value(status).unwrap(), &[]);
        assert_eq!(view.state == DisplayState::Attention, reason != "Quarantined", "{reason}");
    }
}

/// Returns the view of a rollout whose status has these fields.
fn view_with_status(fields: &Value) -> types::RolloutView {
    let hub = TestHub::new();
    hub.apply("checkout", &spec("checkout", "m000"));
    let object = hub.caches.hub.read().rollout("checkout").cloned().unwrap();
    types::RolloutView::of(&object, None, serde_json::from_value(fields.clone()).unwrap(), &[])
}

fn latest_run(view: &types::RolloutView) -> Value {
    verdict::RunFocus::of_rollout(view).to_json("v2", &[])
}

#[test]
fn first_next_step_of_a_hold_is_its_button_or_its_second_sentence() {
    let resume = json!({"description": "Run", "command": "kubectl clusterrollout resume r --reason REASON"});
    let catch_up = "kubectl clusterrollout retry r --catch-up --reason REASON";
    let edit = json!({"description": "Set timerOnly"});
    for (steps, buttons, sentence) in [
        (json!([edit, resume]), json!([]), "None. Set timerOnly.".to_owned()),
        (json!([resume, edit]), json!(["Resume"]), "None.".to_owned()),
        (json!([{"description": "Run", "command": catch_up}]), json!([]), format!("None. Run: {catch_up}")),
    ] {
        let waiting = json!({"reason": "NoRequestMetrics", "message": "None.", "nextSteps": steps});
        let run = latest_run(&view_with_status(&json!({"phase": "Holding", "waitingOn": waiting})));
        assert_eq!(run["advice"], json!({"subject": "No request metrics", "sentence": [sentence], "buttons": buttons}));
        assert_eq!(json!([run["details"]["title"], run["details"]["lines"]]), json!(["Next steps", []]));
    }
}

#[test]
fn abort_is_the_button_while_users_may_be_affected() {
    let step =
        |verb| json!({"description": "Run", "command": format!("kubectl clusterrollout {verb} r --reason REASON")});
    let message = "Users may be affected.";
    for (phase, reason) in [("Holding", "PodCanaryNoTraffic"), ("Paused", "Paused")] {
        let waiting = json!({"reason": reason, "message": message, "nextSteps": [step("abort"), step("resume")]});
        let advice = &latest_run(&view_with_status(&json!({"phase": phase, "waitingOn": waiting})))["advice"];
        assert_eq!(json!([advice["sentence"], advice["buttons"]]), json!([[message], ["Abort"]]), "{reason}");
    }
}

/// Returns the view of a run that is slower than its baseline.
fn view_at_risk() -> types::RolloutView {
    let slow = rollout_core::Outlook::Metric { metric: "mean-duration".into(), message: "m000 is slow".into() };
    view_with_status(&json!({"phase": "Verifying", "run": 1}))
        .with_outlooks([(RunNumber::new(1), slow)].into(), &[].into())
}

#[test]
fn banner_shows_a_pause_beside_any_other_verdict() {
    for view in [view_at_risk(), view_with_status(&json!({"phase": "Succeeded", "run": 1}))] {
        let advice = &latest_run(&types::RolloutView { paused: true, ..view })["advice"];
        assert!(advice["sentence"][0].as_str().unwrap().contains("The rollout is paused"), "{advice}");
        assert_eq!(advice["buttons"].as_array().unwrap().last().unwrap(), "Continue");
    }
}

#[test]
fn risk_asks_for_a_person_only_if_rollback_is_manual() {
    for (rollback_mode, start) in
        [(crds::RollbackMode::Manual, "Rollback is manual"), (crds::RollbackMode::Automatic, "You need not act")]
    {
        let advice = &latest_run(&types::RolloutView { rollback_mode, ..view_at_risk() })["advice"];
        assert!(advice["sentence"][0].as_str().unwrap().starts_with(start), "{advice}");
    }
}

#[test]
fn rule_44_unreadable_rollout_offers_the_resume_that_rebuilds_it() {
    let waiting = json!({"reason": "RecordsUnreadable", "message": "Unreadable."});
    let view =
        view_with_status(&json!({"run": 1, "revision": "7a", "waitingOn": waiting, "availableActions": ["Resume"]}));
    let offers = json!(actions::Offers { rollout: &view, snapshot: None }.list(1));
    let resume = offers.as_array().unwrap().last().unwrap();
    assert_eq!(
        json!([resume["button"], resume["request"]["revision"], resume["request"]["effect"]]),
        json!(["Resume", "7a", ""])
    );
}

#[test]
fn rule_44_change_to_the_spec_is_pending_until_a_decision_has_seen_it() {
    let mut hub = TestHub::new();
    hub.apply("checkout", &spec("checkout", "m000"));
    hub.index.apply_changes();
    let view = hub.index.rollout("checkout").unwrap();
    let mut snapshot = hub.index.snapshot("checkout").unwrap();
    for (generation, pending) in [(0, 1), (1, 0)] {
        let spec = snapshot.inputs.hub.spec.clone().unwrap();
        snapshot.state.header.seen = Some(rollout_core::SeenSpec { generation, spec, accepted: 0 });
        assert_eq!(actions::Offers { rollout: &view, snapshot: Some(&snapshot) }.list_pending().len(), pending);
    }
}

#[test]
fn success_names_what_the_gate_skipped() {
    let run = latest_run(&view_with_status(&json!({"phase": "Succeeded", "run": 1, "unmeasured": ["alerts"]})));
    assert_eq!(run["advice"]["sentence"], json!(["Not measured: alerts."]));
}

#[test]
fn only_passing_measurements_make_a_run_green() {
    use rollout_core::Outlook;
    let slow = Outlook::Metric { metric: "mean-duration".into(), message: "m000 is slow".into() };
    for (outlook, expected) in [
        (Outlook::Passing, json!(["passing", "Going well", ""])),
        (Outlook::Unknown, json!(["verifying", "Verifying", ""])),
        (slow, json!(["atRisk", "At risk", "Mean duration"])),
        (Outlook::Retry { cluster: "m000".into() }, json!(["atRisk", "At risk", "Cluster m000 failed once"])),
    ] {
        let status =
            json!({"phase": "Verifying", "run": 1, "waitingOn": {"reason": "Pause", "message": "In a pause."}});
        let outlooks = [(RunNumber::new(1), outlook)].into();
        let run = latest_run(&view_with_status(&status).with_outlooks(outlooks, &[].into()));
        assert_eq!(json!([run["verdict"]["style"], run["verdict"]["text"], run["advice"]["subject"]]), expected);
    }
}

#[test]
fn rollback_by_the_gate_leaves_its_numbers_to_the_charts() {
    let status = json!({"phase": "RolledBack", "run": 1, "gate": {"verdict": "Fail", "message": ""}});
    let mut view = view_with_status(&status);
    let cause = "metric success-rate failed on cluster m000 (96%, minimum 99.5%)".to_owned();
    view.rejected_runs.push(types::RejectedRun { run: RunNumber::new(1), phase: crds::Phase::RolledBack, cause });
    let run = latest_run(&view);
    assert_eq!(run["advice"]["subject"], "Metric success-rate failed on cluster m000");
    assert_eq!(
        json!([run["verdict"]["text"], run["hasFailed"], run["arePassesGood"]]),
        json!(["Rolled back", true, false])
    );
}

#[test]
fn list_shows_the_title_of_the_reason_and_the_position() {
    let status = json!({
        "phase": "Verifying", "run": 1, "stage": "prod", "step": 1, "stepSummary": "1/2",
        "counts": {"total": 3, "healthy": 1, "partial": 1}, "waitingOn": {"reason": "Pause", "message": "In a pause."},
    });
    let view = Arc::new(view_with_status(&status));
    let row = types::RolloutRow { view, images: Arc::default(), versions: Arc::default() };
    let item = list::build_list_item(&row, &TestHub::new().request(PageKind::Rollouts, "").query.search);
    assert_eq!(item["status"], json!({"titles": ["Waiting for the step to end · prod · step 1/2"], "message": [""]}));
    assert_eq!(item["progress"]["text"], "canary in 1 of 3");
}

#[test]
fn unreachable_members_hide_a_groups_progress_only_if_they_have_another_version() {
    use DisplayState::{Pending, Unreachable, Updated, Updating};
    for (states, versions, expected) in [
        ([Unreachable, Updated], 1, Updated),
        ([Unreachable, Updated], 2, Unreachable),
        ([Pending, Updated], 2, Updating),
    ] {
        assert_eq!(placement::group_state(&states.map(|state| (state, 1)).into(), versions), expected);
    }
}

#[test]
fn rule_08_page_changes_when_an_awaited_member_joins() {
    let mut hub = TestHub::new();
    hub.apply("checkout", &spec("checkout", "latecomer"));
    let before = hub.page(checkout(), "")["rollout"]["waitingOn"].clone();
    assert!(before.to_string().contains("latecomer"), "{before}");
    hub.caches.hub.update(|hub| hub.add_member("latecomer"));
    assert_ne!(hub.page(checkout(), "")["rollout"]["waitingOn"], before);
}

#[test]
fn matrix_follows_reports_labels_and_removed_members() {
    let mut hub = TestHub::new();
    let versions = |hub: &mut TestHub| -> Value {
        let page = hub.page(PageKind::Matrix, "group=label:region");
        let groups = page["items"][0]["groups"].as_array().unwrap().iter();
        groups.map(|group| (group["value"].as_str().unwrap(), group["versions"].clone())).collect()
    };
    hub.report("checkout", "m000", "registry:5000/app:v1", ReportOutcome::Healthy);
    hub.assign("checkout", "m002");
    assert_eq!(versions(&mut hub), json!({"eu": [["v1", 1]], "eu-north": [[null, 1]]}));
    hub.report("checkout", "m002", "app:v2@sha256:0123456789abcdef", ReportOutcome::Healthy);
    assert_eq!(versions(&mut hub)["eu-north"], json!([["v2@0123456789ab", 1]]));
    for query in ["search=region%3Deu", "search=version%3Dv1", "group=label:region&value=eu"] {
        assert_eq!(hub.names(checkout(), query), "m000", "{query}");
    }
    hub.caches.hub.update(|hub| hub.remove_member("m002"));
    assert_eq!(versions(&mut hub), json!({"eu": [["v1", 1]]}));
    hub.label("m000", &json!({"region": "us"}));
    assert_eq!(versions(&mut hub), json!({"us": [["v1", 1]]}));
}

#[test]
fn matrix_of_a_small_fleet_has_one_column_per_cluster() {
    let mut hub = TestHub::new();
    hub.report("checkout", "m000", "app:v1", ReportOutcome::Healthy);
    hub.report("checkout", "m001", "app:v2", ReportOutcome::Healthy);
    let page = hub.page(PageKind::Matrix, "");
    let groups = page["items"][0]["groups"].as_array().unwrap().iter();
    let columns: Value = groups.map(|group| json!([group["value"], group["versions"][0][0]])).collect();
    assert_eq!(columns, json!([["m000", "v1"], ["m001", "v2"]]));
    for number in 0..60 {
        hub.caches.hub.update(|hub| hub.add_member(&format!("added-{number}")));
    }
    assert_ne!(hub.page(PageKind::Matrix, "group=cluster")["group"], "cluster");
}

#[test]
fn rollouts_are_filtered_by_a_namespace_that_the_user_sees() {
    let mut hub = TestHub::new();
    let mut billing = spec("billing", "m000");
    billing["workload"]["namespace"] = json!("pay");
    hub.apply("billing", &billing);
    hub.apply("checkout", &spec("checkout", "m000"));
    for kind in [PageKind::Rollouts, PageKind::Matrix] {
        hub.visibility = Visibility::All;
        assert_eq!(hub.names(kind.clone(), "namespace=pay"), "billing");
        assert_eq!(hub.page(kind.clone(), "namespace=pay")["namespaces"], json!(["pay", "shop"]));
        hub.visibility = Visibility::Only(Arc::new([("checkout".to_owned(), None)].into()));
        assert_eq!(hub.page(kind, "")["namespaces"], json!(["shop"]));
    }
}

#[test]
fn unrelated_changes_recompute_no_rollout() {
    let mut hub = TestHub::new();
    hub.report("checkout", "m000", "v1", ReportOutcome::Healthy);
    let results = |index: &mut Index| {
        index.apply_changes();
        let totals = index.totals("checkout", &Grouping::Label("region".to_owned()));
        (index.generation_of(&checkout()), index.rollout("checkout").unwrap(), totals)
    };
    let (generation, view, totals) = results(&mut hub.index);
    hub.caches.liveness.record_local_heartbeat("m000");
    hub.report("basket", "m000", "v1", ReportOutcome::Healthy);
    assert_eq!(results(&mut hub.index).0, generation);
    hub.label("m000", &json!({"region": "eu", "owner": "ada"}));
    let after = results(&mut hub.index);
    assert!(Arc::ptr_eq(&view, &after.1) && Arc::ptr_eq(&totals, &after.2));
}

#[test]
fn member_is_updated_only_if_it_is_healthy_in_the_latest_run() {
    let healthy = Some(ReportOutcome::Healthy);
    for (phase, outcome, state) in [
        (MemberPhase::Healthy { since: Timestamp::EPOCH }, healthy, DisplayState::Updated),
        (MemberPhase::Healthy { since: Timestamp::EPOCH }, None, DisplayState::Updating),
        (MemberPhase::Healthy { since: Timestamp::EPOCH }, Some(ReportOutcome::Drifted), DisplayState::Attention),
        (MemberPhase::Planned, healthy, DisplayState::Pending),
        (MemberPhase::RolledBack { since: Timestamp::EPOCH }, healthy, DisplayState::RolledBack),
        (MemberPhase::Skipped, Some(ReportOutcome::WorkloadMissing), DisplayState::Pending),
    ] {
        assert_eq!(placement::progress_state(phase, outcome), state, "{phase:?} {outcome:?}");
    }
}

#[test]
fn rule_92_member_waits_only_while_its_run_can_update_it() {
    let mut state = crate::testing::objects::pipeline_state(&[json!({})]);
    for (attempt, phase, expected) in [
        ("first", state.runs[0].phase, None),
        ("postponed", state.runs[0].phase, Some(DisplayState::Postponed)),
        ("rolledBack", state.runs[0].phase, Some(DisplayState::AwaitingRetry)),
        ("rolledBack", rollout_core::RunPhase::RollingBack, None),
        ("rolledBack", rollout_core::RunPhase::Succeeded, None),
    ] {
        let mut record = rollout_core::MemberRecord::new(RunId::starting_with(RunNumber::new(1)));
        record.attempt = serde_json::from_value(json!({"name": attempt, "since": Timestamp::EPOCH})).unwrap();
        state.members.insert("m1".into(), record);
        state.runs[0].phase = phase;
        assert_eq!(placement::waiting_state(&state, &"m1".into()), expected, "{attempt} {phase:?}");
    }
}

#[test]
fn rule_79_member_has_its_phase_in_an_earlier_run_until_that_run_ends() {
    let mut state = crate::testing::objects::pipeline_state(&[json!({}), json!({})]);
    let phase = MemberPhase::Unhealthy { since: Timestamp::from_millis(1) };
    state.members.insert(
        "m1".into(),
        rollout_core::MemberRecord {
            phase,
            ..rollout_core::MemberRecord::new(RunId::starting_with(RunNumber::new(1)))
        },
    );
    assert_eq!(placement::current_phase(&state, &"m1".into()), phase);
    state.runs[0].phase = rollout_core::RunPhase::Succeeded;
    assert_eq!(placement::current_phase(&state, &"m1".into()), MemberPhase::Planned);
}

#[test]
fn failed_member_lists_each_reported_problem_once() {
    let mut hub = TestHub::new();
    hub.report("checkout", "m000", "v2", ReportOutcome::Healthy);
    assert_eq!(hub.page(checkout(), "")["items"][0]["problems"], json!([]));
    let spec = hub.caches.mirror.read().assignment("m000", "checkout").unwrap().clone();
    let status = json!({
        "fence": spec.fence, "outcome": "Reverted", "message": "Deployment shop/a: pod 'a-1' crashes; Job shop/b: failed",
        "cause": {"message": "pod 'a-1' crashes", "since": "2026-01-01T00:00:00Z"},
    });
    let report = Report::new(&spec, serde_json::from_value(status).unwrap());
    commit(&hub.caches, vec![put(keys::report("m000", "checkout"), &report).unwrap()]);
    let expected = json!(["Deployment shop/a: pod 'a-1' crashes", "Job shop/b: failed"]);
    assert_eq!(hub.page(checkout(), "")["items"][0]["problems"], expected);
}

#[test]
fn report_for_an_earlier_assignment_gives_only_the_version() {
    let mut hub = TestHub::new();
    hub.report("checkout", "m001", "v1", ReportOutcome::Rejected);
    assert_eq!(hub.names(PageKind::Clusters, "state=attention"), "m001");
    hub.assign("checkout", "m001");
    assert_eq!(hub.names(PageKind::Clusters, "state=attention"), "");
    let row = &hub.page(PageKind::Cluster("m001".to_owned()), "")["items"][0];
    assert_eq!(json!([row["name"], row["outcome"], row["version"]]), json!(["checkout", null, "v1"]));
}

#[test]
fn tenant_sees_only_its_rollouts_and_their_members() {
    let mut hub = TestHub::new();
    hub.report("checkout", "m000", "v1", ReportOutcome::Healthy);
    hub.report("secret", "m000", "secret", ReportOutcome::Rejected);
    hub.label("m001", &json!({"secret": "true"}));
    for kind in [PageKind::Rollouts, PageKind::Matrix, PageKind::Clusters, checkout(), PageKind::Cluster("m000".into())]
    {
        hub.visibility = Visibility::All;
        assert!(hub.page(kind.clone(), "").to_string().contains("secret"));
        hub.visibility = Visibility::Only(Arc::new([("checkout".to_owned(), None)].into()));
        let page = hub.page(kind, "group=label:secret");
        assert_eq!(json!([page["total"], page["fleet"]["total"]]), json!([1, 1]));
        assert!(!["secret", "m001", "attention"].iter().any(|word| page.to_string().contains(word)), "{page}");
    }
    for kind in [PageKind::Rollout("secret".into()), PageKind::Cluster("m001".into())] {
        assert_eq!(hub.page(kind, ""), Value::Null);
    }
    commit(&hub.caches, vec![store::Op::Delete { key: keys::assignment("m000", "checkout") }]);
    assert_eq!(hub.names(PageKind::Clusters, ""), "");
}

#[tokio::test]
async fn viewers_share_a_feed_that_ends_with_the_last_one() {
    let hub = TestHub::new();
    let view = DashboardView::new(Arc::clone(&hub.caches), watch::Sender::default().subscribe(), "fleet".to_owned());
    let [stalled, reading] =
        ["eve", "ada"].map(|user| Arc::clone(&view).watch(hub.request(checkout(), ""), user.into()));
    assert_eq!(view.feeds.lock().values().map(Weak::strong_count).collect::<Vec<_>>(), [2]);
    let mut pages = reading.filter_map(|update| std::future::ready(event_data(&update, "page"))).boxed();
    assert!(with_timeout(pages.next()).await.unwrap()["error"].is_string());
    let forged = "\r\n\nevent: page\ndata: {}\n\n";
    hub.report("checkout", "m000", forged, ReportOutcome::Healthy);
    while with_timeout(pages.next()).await.unwrap()["items"][0]["images"][0] != forged {}
    drop((stalled, pages));
    wait_until("the feed to end", || Arc::strong_count(&view) == 1).await;
}

#[test]
fn continuous_requests_get_a_fixed_share_of_the_time() {
    let (start, job) = (Instant::now(), Duration::from_millis(100));
    let (mut now, mut budget) = (start, TimeBudget { full_at: start });
    for _ in 0..1_000 {
        budget.charge(now, job);
        now += job + budget.delay(now + job);
    }
    assert_eq!(now - start + BURST * TIME_SHARE, job * 1_000 * TIME_SHARE);
}

#[test]
fn rule_81_image_search_covers_manifests_and_reports_and_names_its_gaps() {
    let mut hub = TestHub::new();
    let pod = json!({"initContainers": [{"name": "init", "image": "vault:2"}], "containers": [{"name": "app", "image": "app:1"}]});
    let manifest = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"namespace": "shop", "name": "web"},
                          "spec": {"template": {"spec": pod}}});
    let strategy = &spec("chart", "m000")["rolloutStrategy"];
    hub.apply("chart", &json!({"targetClusters": ["m000"], "manifests": [manifest], "rolloutStrategy": strategy}));
    hub.apply("unparsable", &json!({"workload": 7}));
    hub.report("checkout", "m000", "vault:1", ReportOutcome::Healthy);
    assert_eq!(hub.names(PageKind::Rollouts, "search=docker.io/library/vault&sort=name"), "chart checkout");
    let found = hub.page(PageKind::Images, "search=vault")["rollouts"].take();
    assert_eq!(found["chart"]["images"][0]["inSpec"], true);
    assert_eq!(found["checkout"]["images"][0]["running"], json!({"count": 1, "names": ["m000"]}));
    assert!(found["unparsable"]["unknown"].is_string());
    hub.report("checkout", "m000", "other:1", ReportOutcome::Healthy);
    assert_eq!(hub.names(PageKind::Rollouts, "search=vault"), "chart");
}

#[test]
fn rule_81_search_by_digest_ignores_the_name_and_cannot_rule_out_a_tag() {
    let mut hub = TestHub::new();
    hub.report("checkout", "m000", "mirror/vault:1@sha256:ab", ReportOutcome::Healthy);
    let found = hub.page(PageKind::Images, "search=vault@sha256:ab")["rollouts"]["checkout"].take();
    assert_eq!(found["images"][0]["running"]["count"], 1);
    assert_eq!(found["unknown"], "the digest of v2 is unknown; search by tag");
    hub.visibility = Visibility::Only(Arc::new([("other".to_owned(), None)].into()));
    let page = hub.page(PageKind::Images, "search=vault");
    assert_eq!((&page["rollouts"], &page["restricted"]), (&json!({}), &json!(true)));
}

#[test]
fn rule_81_cluster_with_a_sidecar_shows_the_version_of_its_revision() {
    let mut hub = TestHub::new();
    hub.report("checkout", "m000", "shop:v1", ReportOutcome::Healthy);
    hub.index.apply_changes();
    let mut snapshot = hub.index.snapshot("checkout").unwrap();
    let images = |proxy: &str| json!({"app": "shop:v1", "proxy": format!("envoy:{proxy}")});
    let workload = json!({"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": images("1.31")});
    let mut payload: crds::Payload = serde_json::from_value(workload).unwrap();
    payload.info.version = "1.31".to_owned();
    snapshot.state.history.payloads.insert(crds::Revision::of(&payload), payload);
    for (proxy, expected) in [("1.31", "1.31"), ("1.30", "v1")] {
        let observed =
            WorkloadObservation { images: serde_json::from_value(images(proxy)).unwrap(), ..Default::default() };
        let report = RolloutAssignmentStatus { workload: Some(observed), ..Default::default() };
        snapshot.inputs.reports.insert("m000".into(), report);
        assert_eq!(placement::Placement::of(&snapshot, "m000").unwrap().to_json(None)["version"], expected);
    }
}

#[test]
fn rule_81_workloads_are_totaled_by_image() {
    let hub = TestHub::new();
    let reported = [("m000", "app:1"), ("m001", "app:1"), ("m002", "app:2")];
    for (member, image) in reported {
        hub.report("checkout", member, image, ReportOutcome::Healthy);
    }
    let mut snapshot = hub.index.snapshot("checkout").unwrap();
    for (member, image) in reported {
        let summary = json!([{"name": "web", "images": [image], "ready": 2, "desired": 3}]);
        let workloads = serde_json::from_value(summary).unwrap();
        let workload = Some(WorkloadObservation { workloads, ..Default::default() });
        snapshot.inputs.reports.insert(member.into(), RolloutAssignmentStatus { workload, ..Default::default() });
    }
    let expected = json!([
        {"name": "web", "images": ["app:1"], "ready": 4, "desired": 6, "clusters": {"count": 2, "names": ["m000", "m001"]}},
        {"name": "web", "images": ["app:2"], "ready": 2, "desired": 3, "clusters": {"count": 1, "names": ["m002"]}},
    ]);
    assert_eq!(json!(images::RolloutImages::of(Some(&snapshot)).workloads()), expected);
}

#[test]
fn rule_81_revisions_with_the_same_images_have_their_own_workload_rows() {
    let hub = TestHub::new();
    hub.report("checkout", "m000", "app:1", ReportOutcome::Healthy);
    hub.report("checkout", "m001", "app:1", ReportOutcome::Healthy);
    let mut snapshot = hub.index.snapshot("checkout").unwrap();
    for (member, revision) in [("m000", "aaaa"), ("m001", "bbbb")] {
        let spec = json!({
            "member": member, "rollout": {"name": "checkout", "uid": "u", "run": 1}, "revision": revision, "intent": "Apply",
            "fence": {"epoch": 1, "generation": 1}, "manifests": {"hash": revision}, "deadlineSeconds": 600,
        });
        let spec: crds::RolloutAssignmentSpec = serde_json::from_value(spec).unwrap();
        let summary = json!([{"name": "web", "images": ["app:1"], "ready": 1, "desired": 1}]);
        let workloads = serde_json::from_value(summary).unwrap();
        let workload = Some(WorkloadObservation { workloads, ..Default::default() });
        let outcome = ReportOutcome::Healthy;
        let report = RolloutAssignmentStatus { fence: spec.fence, outcome, workload, ..Default::default() };
        snapshot.inputs.reports.insert(member.into(), report);
        snapshot.inputs.assignments.insert(member.into(), spec);
    }
    let totals = images::RolloutImages::of(Some(&snapshot));
    let versions: Vec<_> = totals.workloads().into_iter().map(|row| row.version.as_deref()).collect();
    assert_eq!(versions, [Some("aaaa"), Some("bbbb")]);
}

#[test]
fn rule_81_cluster_may_run_an_image_until_it_has_left_its_revision() {
    let hub = TestHub::new();
    hub.report("checkout", "m000", "v1", ReportOutcome::Progressing);
    let mut snapshot = hub.index.snapshot("checkout").unwrap();
    let revision = snapshot.inputs.desired.rollout().unwrap().payload.as_ref().unwrap().revision.clone();
    let search = hub.request(PageKind::Images, "search=v2").query.search;
    for (content, possible) in [
        (rollout_core::ClusterContent::Changing { from: Some(revision), to: crds::Revision("7a".into()) }, 1),
        (rollout_core::ClusterContent::Restored { since: Timestamp::EPOCH }, 0),
    ] {
        snapshot.state.members.insert("m000".into(), rollout_core::MemberRecord { content, ..Default::default() });
        let found = images::RolloutImages::of(Some(&snapshot)).find(&search);
        assert_eq!((found.images[0].running.count, found.images[0].possible.count), (0, possible));
    }
}

#[test]
fn rollouts_are_found_by_label_and_by_any_version_on_their_members() {
    let mut hub = TestHub::new();
    hub.report("basket", "m000", "basket:v2", ReportOutcome::Healthy);
    hub.report("checkout", "m000", "checkout:v2", ReportOutcome::Healthy);
    hub.report("checkout", "m001", "checkout:v1", ReportOutcome::Healthy);
    for kind in [PageKind::Rollouts, PageKind::Matrix, PageKind::Cluster("m000".into())] {
        assert_eq!(hub.names(kind.clone(), "search=team%3Dbasket-team"), "basket");
        assert_eq!(hub.names(kind, "search=team%3Dbasket"), "");
    }
    assert_eq!(hub.names(PageKind::Rollouts, "search=version%3Dv1"), "checkout");
    hub.report("checkout", "m001", "checkout:v2", ReportOutcome::Healthy);
    assert_eq!(hub.names(PageKind::Rollouts, "search=version%3Dv1"), "");
}

#[test]
fn rule_81_clusters_are_found_by_the_images_of_visible_rollouts() {
    let mut hub = TestHub::new();
    hub.report("checkout", "m000", "prometheus:1.3", ReportOutcome::Healthy);
    hub.report("checkout", "m001", "prometheus:1.3.1", ReportOutcome::Healthy);
    hub.report("checkout", "m002", "app:1", ReportOutcome::Healthy);
    hub.report("secret", "m002", "prometheus:1.3", ReportOutcome::Healthy);
    hub.label("m001", &json!({"region": "us"}));
    for (search, names) in [
        ("prometheus:1.3", "m000 m001 m002"),
        ("image%3Dprometheus:1.3", "m000 m002"),
        ("prometheus+region%3Deu", "m000"),
        ("eu", "m000 m002"),
    ] {
        assert_eq!(hub.names(PageKind::Clusters, &format!("sort=name&search={search}")), names, "{search}");
    }
    assert_eq!(hub.names(PageKind::Rollouts, "search=image%3Dprometheus:1.3.1"), "checkout");
    hub.visibility = Visibility::Only(Arc::new([("checkout".to_owned(), None)].into()));
    let page = hub.page(PageKind::Clusters, "search=image%3Dprometheus:1.3");
    let expected = json!([{"rollout": "checkout", "image": "prometheus:1.3", "isRunning": true}]);
    assert_eq!(
        json!([page["total"], page["items"][0]["images"], page["fleet"]["restricted"]]),
        json!([1, expected, true])
    );
    assert!(!page.to_string().contains("secret"), "{page}");
}

#[test]
fn rule_81_search_warns_only_about_rollouts_that_its_filters_include() {
    let mut hub = TestHub::new();
    for name in ["one", "other"] {
        hub.apply(name, &json!({"workload": 7}));
    }
    for (kind, query, count) in [
        (PageKind::Rollouts, "search=vault", 2),
        (PageKind::Rollouts, "search=vault+team%3Done-team", 1),
        (PageKind::Rollouts, "search=vault&state=paused", 0),
        (PageKind::Clusters, "search=vault", 2),
        (PageKind::Clusters, "search=m001", 0),
    ] {
        assert_eq!(hub.page(kind, query)["unknownImages"]["total"], count, "{query}");
    }
}

#[test]
fn rule_81_unreached_member_is_a_gap_only_until_it_answers() {
    let mut hub = TestHub::new();
    hub.apply("checkout", &spec("checkout", "m000"));
    hub.index.apply_changes();
    let mut snapshot = hub.index.snapshot("checkout").unwrap();
    snapshot.state.plan = Arc::new(vec!["m000".into()]);
    let search = hub.request(PageKind::Images, "search=vault").query.search;
    let is_gap = |snapshot: &crate::cache::Snapshot| {
        images::RolloutImages::of(Some(snapshot)).describe_gap(&search).is_some_and(|reason| reason.contains("m000"))
    };
    assert!(is_gap(&snapshot));
    snapshot.inputs.evidence.images.insert("m000".into(), rollout_core::LiveImages { images: None });
    assert!(!is_gap(&snapshot), "a cluster without the workload runs none of its images");
}

#[tokio::test]
async fn page_waits_for_the_store_and_for_the_lists_of_a_new_leader() {
    use futures::FutureExt as _;
    let caches = caches(&member_names(1));
    let view = DashboardView::new(Arc::clone(&caches), watch::Sender::default().subscribe(), "fleet".to_owned());
    let mut page = view.get(TestHub::new().request(PageKind::Clusters, ""), "").boxed();
    assert!(!view.has_current_caches() && page.as_mut().now_or_never().is_none());
    commit(&caches, Vec::new());
    caches.begin_term();
    assert!(!view.has_current_caches());
    caches.hub.update(|hub| hub.populate(Vec::new(), &member_names(2)));
    assert_eq!(with_timeout(page).await.unwrap()["total"], 2);
}
