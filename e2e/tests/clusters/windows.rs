//! Runs the examples with deployment windows. Their schedules are replaced, so that no result depends on the date.

use crds::Phase;
use e2e::playground::{ALL_MEMBERS, Playground};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use crate::common::{
    EAST, HIGH_TRAFFIC, MARS, V1, V2, WEST, apply, assert_contains_all, assert_fails, controllers, eventually,
    fake_alertmanager, label_member, members_with, shared, wait_for_phase, wait_for_reason, wait_for_run,
    wait_for_status,
};

fn read_example(file: &str) -> String {
    std::fs::read_to_string(e2e::repository().join("examples").join(file)).unwrap()
}

/// Plans an unchanged example, and returns its objects.
async fn plan_example<const N: usize>(playground: &Playground, text: &str, expected: &[&str]) -> [Value; N] {
    let url = controllers::dashboard_url(playground);
    let plan = eventually("the plan to have the labeled members", || async {
        let plan = playground.plugin().ok_with_input(&["plan", "-f", "-", "--controller", &url], text).await?;
        Ok(if expected.iter().all(|part| plan.contains(part)) { Ok(plan) } else { Err(plan) })
    })
    .await;
    assert_contains_all(&plan, &["EARLIEST-START"]);
    crds::yaml::documents::<Value>(text).unwrap().try_into().unwrap()
}

/// Applies a policy whose first window is always active, or else starts in a week (Allow) or two (Deny).
async fn apply_window(playground: &Playground, policy: &Value, is_active: bool) {
    let days = if policy["spec"]["windows"][0]["kind"] == "Allow" { 7 } else { 14 };
    let later = (Timestamp::now() + SignedDuration::from_hours(days * 24)).strftime("0 9 %-d %-m *").to_string();
    let mut policy = policy.clone();
    policy["spec"]["windows"][0]["schedule"] = json!(if is_active { "* * * * *" } else { &later });
    apply(playground, &policy.to_string()).await;
}

async fn wait_for_window(playground: &Playground, text: &str) {
    wait_for_status(playground, "checkout", &format!("to wait for {text}"), |status| {
        status
            .waiting_on
            .as_ref()
            .is_some_and(|waiting| waiting.reason.as_str() == "WindowClosed" && waiting.message.contains(text))
    })
    .await;
}

async fn check_invalid_windows(playground: &Playground, mut policy: Value) {
    for (window, message) in [
        ("schedule: '@daily'", "must be set together"),
        ("schedule: '0 0 9 * * 1', duration: 1h", "five fields"),
        ("schedule: '@daily', duration: 0s", "must be 1s to 30d"),
        ("schedule: '@daily', duration: 1h, timeZone: Europe/Bonn", "IANA time zone"),
        ("schedule: '@daily', duration: 1h, end: '2027-01-01T00:00:00Z'", "set either"),
        ("start: '2027-01-02T00:00:00Z', end: '2027-01-01T00:00:00Z'", "end must be after start"),
        ("end: '2027-01-01T00:00:00Z', timeZone: UTC", "timeZone requires schedule"),
    ] {
        policy["spec"]["windows"] = crds::yaml::from_str(&format!("[{{kind: Deny, {window}}}]")).unwrap();
        assert_fails(&playground.kubectl().apply(&policy.to_string()).await.unwrap(), &[message]);
    }
    policy["spec"] = json!({"windows": [{"kind": "Deny", "schedule": "0 25 * * *", "duration": "1h"}]});
    apply(playground, &policy.to_string()).await;
    eventually("an Event about the policy", || async {
        let text = playground.kubectl().ok(&["describe", "ropol", "holidays"]).await?;
        Ok(if text.contains("must be a cron expression") { Ok(()) } else { Err(text) })
    })
    .await;
    let metrics = playground.metrics(&controllers::leader(playground).await).await.unwrap();
    assert_contains_all(&metrics, &[r#"hub_objects_unreadable{kind="RolloutPolicy",name="holidays"} 1"#]);
}

#[test]
#[ignore = "make test-long"]
fn rule_74_stages_wait_for_their_windows_across_a_leader_change() {
    shared::REPLICATED.run(async |playground| {
        label_member(playground, EAST, "env=dev").await;
        label_member(playground, WEST, "env=staging").await;
        let expected = [r#"Policy staging-tuesdays: allows updates at "0 9 * * TUE" America/New_York for 8h"#];
        let [dev, mut staging, holidays, rollout] =
            plan_example(playground, &read_example("deployment-windows.yaml"), &expected).await;
        apply_window(playground, &dev, true).await;
        apply_window(playground, &staging, false).await;
        check_invalid_windows(playground, holidays.clone()).await;
        apply(playground, &rollout.to_string()).await;
        wait_for_reason(playground, "checkout", "PolicyUnreadable").await;
        apply_window(playground, &holidays, true).await;
        wait_for_window(playground, "holidays: Christmas). No window opens before").await;
        assert_eq!(members_with(playground, V1).await, [EAST, WEST]);
        apply_window(playground, &holidays, false).await;
        wait_for_window(playground, "staging-tuesdays). The next window opens at").await;
        assert_eq!(members_with(playground, V2).await, [EAST]);
        let explanation = playground.plugin().ok(&["explain", "checkout"]).await.unwrap();
        assert_contains_all(&explanation, &["dev-weekdays: allows updates", "holidays: denies updates"]);

        // The window opens at about the time of the election, and nothing on the hub changes then.
        let leader = controllers::leader(playground).await;
        let opens_at = Timestamp::from_second(Timestamp::now().as_second() + 4).unwrap();
        staging["spec"]["windows"] = json!([{"kind": "Allow", "start": opens_at.to_string()}]);
        apply(playground, &staging.to_string()).await;
        playground.kill_part(&leader).await.unwrap();
        let status = wait_for_phase(playground, "checkout", Phase::Succeeded).await;
        assert!(status.finished_at.unwrap().0 >= opens_at);
        assert_eq!(members_with(playground, V2).await, [EAST, WEST]);
        playground.start_part(&leader).await.unwrap();
        playground.kubectl().ok(&["label", "membercluster", "--all", "env=prod", "--overwrite"]).await.unwrap();
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_74_regions_wait_for_office_hours_and_an_alert_rolls_back_at_night() {
    shared::THREE_WITH_PROMETHEUS.run(async |playground| {
        let hub = playground.kubectl();
        playground.set_traffic_rules(&[(ALL_MEMBERS, HIGH_TRAFFIC)]).unwrap();
        for (member, geo, wave) in [(EAST, "geo=us", "wave=1"), (WEST, "geo=us", "wave=2"), (MARS, "geo=eu", "wave=3")]
        {
            hub.ok(&["label", "membercluster", member, "env=prod", geo, wave, "--overwrite"]).await.unwrap();
        }
        let text = ["policy.yaml", "hands-off.yaml"].map(read_example).join("---\n");
        let [_, eu, us, mut rollout] =
            plan_example(playground, &text, &["Policy office-hours-eu", "(Sale); expedite allowed"]).await;
        rollout["spec"]["analysis"]["interval"] = json!("5s");
        rollout["spec"]["workload"]["images"]["app"] = json!(format!("{V2}-e0"));
        for stage in &mut rollout["spec"]["rolloutStrategy"]["stages"].as_array_mut().unwrap()[..2] {
            stage["soak"] = json!("5s");
        }
        apply_window(playground, &eu, false).await;
        apply_window(playground, &us, true).await;
        apply(playground, &rollout.to_string()).await;
        wait_for_window(playground, "office-hours-eu").await;
        assert_eq!(members_with(playground, V1).await, [MARS]);
        apply_window(playground, &us, false).await;
        apply_window(playground, &eu, true).await;
        wait_for_status(playground, "checkout", "to update the last wave", |status| status.counts.healthy == 3).await;

        rollout["spec"]["workload"]["images"]["app"] = json!(format!("{V2}-fix"));
        apply(playground, &rollout.to_string()).await;
        // The fix waits for the window of the first wave, while the last wave soaks the earlier revision.
        wait_for_status(playground, "checkout", "to start the fix", |status| status.runs.len() == 2).await;
        wait_for_window(playground, "office-hours-us").await;
        let alert = fake_alertmanager::fire(json!({"alertname": "Errors", "severity": "critical", "cluster": MARS}));
        wait_for_reason(playground, "checkout", "EarlierRevisionRejected").await;
        playground.plugin().ok(&["resume", "checkout", "--reason", "this is the fix"]).await.unwrap();
        wait_for_run(playground, "checkout", 2, Phase::Progressing).await;
        wait_for_window(playground, "office-hours-us").await;
        assert_eq!(members_with(playground, V1).await.len(), 3);
        drop(alert);
        hub.ok(&["delete", "csro", "checkout"]).await.unwrap();
        hub.ok(&["label", "membercluster", "--all", "geo-", "wave-"]).await.unwrap();
    });
}
