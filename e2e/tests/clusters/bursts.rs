//! One cluster's errors during a good release, under the default gate: what the members run, and what the status reports.

use std::time::{Duration, Instant};

use crds::{ClusterScopeRolloutStatus, Phase};
use e2e::harness::{CHECKOUT, TestDir, wait_for};
use e2e::playground::{Options, Playground, Rule};
use serde_json::{Value, json};

use crate::common::browser::Browser;
use crate::common::docs::Shell;
use crate::common::{
    EAST, MARS, TIMEOUT, V1, V2, WEST, apply, assert_contains_all, checkout_states, controllers, eventually,
    members_with, rollout, shared, start_fleet_early, stop_fleet, wait_for_describe, wait_for_image, wait_for_phase,
    wait_for_reason, wait_for_rolled_out, wait_minutes_for_phase,
};
use crate::default_gate::wait_for_baseline;

const BURST: Rule = Rule { error_permille: Some(200.0), ..Rule::NONE };
/// How long a cluster must be healthy before its second update.
const HEALTHY_FOR: Duration = Duration::from_mins(5);

fn checkout(soak_seconds: u32) -> String {
    let strategy =
        format!("{{maxConcurrency: 2, canary: {{steps: [{{setWeight: 10, pause: 15}}], soak: {soak_seconds}}}}}");
    rollout("checkout", &format!("targetClusters: [{EAST}, {WEST}, {MARS}]"), V2, &strategy)
}

/// Has its own fleet, because it would keep a shared one for nine minutes.
#[tokio::test(flavor = "multi_thread")]
async fn rule_92_cluster_with_a_burst_is_rolled_back_and_updated_again_by_the_next_leader() {
    let dir = TestDir::new("burst").unwrap();
    let options = Options::new(dir.path().join("playground"), 3, 3).named(&[EAST, WEST, MARS]).with_prometheus();
    let fleet = start_fleet_early(options).await;
    let before = checkout_states(&fleet).await;
    wait_for_baseline(&fleet).await;
    apply(&fleet, &checkout(60)).await;

    wait_for_image(&fleet, MARS, V2).await;
    fleet.set_traffic_rules(&[(MARS, BURST)]).unwrap();
    let burst_started = Instant::now();
    wait_for_image(&fleet, MARS, V1).await;
    fleet.set_traffic_rules(&[]).unwrap();
    wait_for_rolled_out(&fleet, None, CHECKOUT).await;
    assert_eq!(members_with(&fleet, V2).await, [EAST, WEST]);
    let waiting = wait_for_reason(&fleet, "checkout", "MemberRetry").await;
    assert_eq!(listed_clusters(&waiting), [(MARS, "Retrying")]);
    assert_plugin_shows(&fleet, &["MemberRetry", MARS, "updated again"], &["MemberRetryPlanned", MARS]).await;
    let view = View { member: MARS, state: "awaitingRetry", label: "Awaiting retry", event: "MemberRetryPlanned" };
    view.assert_shown(&fleet, "retry-waiting").await;

    replace_leader(&fleet).await;
    assert_eq!(members_with(&fleet, V1).await, [MARS], "the leader must die between the two updates");
    wait_for("the second update", HEALTHY_FOR + TIMEOUT, || async {
        let updated = members_with(&fleet, V2).await;
        Ok(if updated.len() == 3 { Ok(()) } else { Err(format!("{updated:?}")) })
    })
    .await
    .unwrap();
    assert!(burst_started.elapsed() >= HEALTHY_FOR, "updated again after {:?}", burst_started.elapsed());

    let done = wait_minutes_for_phase(&fleet, "checkout", Phase::Succeeded, 2).await;
    assert_eq!((done.run, done.counts.healthy, done.counts.failed), (1, 3, 0));
    assert_eq!((done.clusters, done.quarantined_revisions), (vec![], vec![]));
    for ((member, _, old), (_, image, new)) in before.iter().zip(checkout_states(&fleet).await) {
        assert_eq!((image.as_str(), new - old), (V2, if member == MARS { 3 } else { 1 }), "{member}");
    }
    let story = ["MemberRetryPlanned", "MemberRetryStarted", "MemberRetryPassed", "1 passed on retry"];
    wait_for_describe(&fleet, "checkout", &story).await;
    assert_plugin_shows(&fleet, &["Succeeded"], &story).await;
    let view = View { member: MARS, state: "updated", label: "Updated", event: "MemberRetryPassed" };
    view.assert_shown(&fleet, "retry-succeeded").await;
    stop_fleet(fleet).await;
}

#[test]
#[ignore = "make test-long"]
fn rule_91_failing_cluster_is_postponed_until_a_resume() {
    shared::THREE_WITH_PROMETHEUS.run(async |playground| {
        playground.set_traffic_rules(&[(MARS, BURST)]).unwrap();
        wait_for_errors(playground, MARS).await;
        apply(playground, &checkout(15)).await;
        wait_for_image(playground, WEST, V2).await;
        let waiting = wait_for_reason(playground, "checkout", "BaselineFailing").await;
        assert!(listed_clusters(&waiting).contains(&(MARS, "BaselineFailing")), "{waiting:#?}");
        let explanation = ["BaselineFailing", MARS, "minimum 99.5%"];
        assert_plugin_shows(playground, &explanation, &["MemberPostponed", MARS]).await;
        let view = View { member: MARS, state: "postponed", label: "Postponed", event: "MemberPostponed" };
        view.assert_shown(playground, "postponed").await;
        assert_eq!(members_with(playground, V1).await, [MARS]);

        playground.set_traffic_rules(&[]).unwrap();
        playground.plugin().ok(&["resume", "checkout", "--reason", "the incident is over"]).await.unwrap();
        wait_for_phase(playground, "checkout", Phase::Succeeded).await;
        assert_eq!(members_with(playground, V2).await.len(), 3);
    });
}

/// Waits until 2% of a member's requests in the last two minutes have failed.
async fn wait_for_errors(playground: &Playground, member: &str) {
    let count = |codes: &str| {
        format!(r#"sum(increase(http_requests_total{{cluster="{member}",workload="checkout",code=~"{codes}"}}[2m]))"#)
    };
    let query = format!("{} / {}", count("5.."), count(".+"));
    eventually(&format!("errors on {member}"), || async {
        let series = playground.prometheus()?.query(&query).await?;
        Ok(if series.iter().any(|one| one.value > 0.02) { Ok(()) } else { Err(format!("{series:?}")) })
    })
    .await;
}

fn listed_clusters(status: &ClusterScopeRolloutStatus) -> Vec<(&str, &str)> {
    status.clusters.iter().map(|cluster| (cluster.name.as_str(), cluster.state.as_str())).collect()
}

/// Kills the leader, and restarts it once another replica leads.
async fn replace_leader(playground: &Playground) {
    let leader = controllers::leader(playground).await;
    playground.kill_part(&leader).await.unwrap();
    eventually("another leader", || async {
        let next = playground.leader().await?.id;
        Ok(if next.as_ref().is_some_and(|next| *next != leader) { Ok(()) } else { Err(format!("{next:?}")) })
    })
    .await;
    playground.start_part(&leader).await.unwrap();
}

/// Asserts that `explain` and `watch` print all of `current`, and `history` all of `past`.
async fn assert_plugin_shows(playground: &Playground, current: &[&str], past: &[&str]) {
    let dir = TestDir::new("burst-plugin").unwrap();
    let shell = Shell::new(dir.path(), &[playground.dir()]);
    // `script` provides a terminal. The first frame ends with a cluster, or with the counts.
    let watch = "exec 3< <(exec script --quiet --flush /dev/null \
                 --command 'stty cols 250 rows 40; exec kubectl clusterrollout watch checkout' 2>&1)
                 sed '/└─ .*\\(prod-\\|healthy\\)/q' <&3; kill $! 2>/dev/null || true";
    for (command, expected) in [
        ("kubectl clusterrollout explain checkout", current),
        (watch, current),
        ("kubectl clusterrollout history checkout --run 1", past),
    ] {
        let output = shell.run(command).await;
        // Long lines are wrapped.
        assert_contains_all(&output.split_whitespace().collect::<Vec<_>>().join(" "), expected);
    }
}

/// What the dashboard shows about a member.
struct View {
    member: &'static str,
    /// Its state in the API.
    state: &'static str,
    /// Its state in the tables.
    label: &'static str,
    /// The reason of an Event on the page of the run.
    event: &'static str,
}

impl View {
    /// Checks the API and the pages of the rollout, the cluster and the run. The screenshots start with `name`.
    async fn assert_shown(&self, playground: &Playground, name: &str) {
        let Self { member, state, label, event } = self;
        let url = controllers::dashboard_url(playground);
        let uid = eventually(&format!("the API to show {member} as {state}"), || async {
            let page: Value =
                reqwest::get(format!("{url}/api/v1/rollouts/checkout?search={member}")).await?.json().await?;
            let is_shown = page["items"][0]["state"] == json!(state);
            Ok(page["rollout"]["uid"].as_str().filter(|_| is_shown).map(str::to_owned).ok_or_else(|| page.to_string()))
        })
        .await;
        let browser = Browser::open(playground.dir()).await;
        let has_row = |page: &str, row: &str| {
            format!(
                "return document.body.dataset.page === '{page}' && [...document.querySelectorAll('tbody tr')]
                    .some(({{innerText}}) => innerText.includes('{row}') && innerText.includes('{label}'));"
            )
        };
        let has_event = format!(
            "return document.querySelector('#run-events [data-reason={event}]')?.innerText.includes('{member}');"
        );
        let has_step = format!("return document.querySelector('.step [data-state={state}][href$={member}]') !== null;");
        for (page, fragment, script) in [
            ("ladder", "rollout=checkout".to_owned(), has_step),
            ("rollout", "rollout=checkout&sort=state".to_owned(), has_row("rollout", member)),
            ("cluster", format!("cluster={member}"), has_row("cluster", "checkout")),
            ("run", format!("run={uid}/1"), has_event),
        ] {
            browser.page.set_window_size(1280, 1400).await.unwrap();
            browser.page.goto(&format!("{url}/#{fragment}")).await.unwrap();
            browser.wait_until(&format!("{member} on the {page} page"), &script).await;
            browser.save_screenshot(&format!("{name}-{page}")).await;
            assert_eq!(browser.accessibility_violations(page).await, [""; 0]);
        }
        browser.page.clone().close().await.unwrap();
    }
}
