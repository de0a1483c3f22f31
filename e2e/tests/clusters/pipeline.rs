//! Several revisions in the stages of one rollout, and the variants of a revision.

use crds::{ClusterScopeRolloutStatus, Phase};
use e2e::harness::{CHECKOUT, TestDir};
use e2e::playground::{ALL_MEMBERS, Playground, Rule, samples};
use serde_json::{Value, json};

use crate::common::browser::{Browser, Theme};
use crate::common::{
    EAST, HIGH_TRAFFIC, MARS, V2, V3, WEST, apply, assert_contains_all, assert_fails, assert_wait_exits,
    checkout_states, controllers, eventually, kubectl_on, label_member, member_kubectl, rollout, shared,
    wait_for_output, wait_for_phase, wait_for_rolled_out, wait_for_status,
};

const NAME: &str = "checkout";
/// The members in the order of their stages.
const MEMBERS: [&str; 3] = [EAST, WEST, MARS];
/// The tag of an image that fails half of its requests, except with [`NO_ERRORS`].
const FAULTY: &str = "v3-e500";
const NO_ERRORS: Rule = Rule { error_permille: Some(0.0), ..HIGH_TRAFFIC };

/// Waits until the runs in progress have these versions, stages and waiting reasons, oldest first.
async fn wait_for_runs(playground: &Playground, expected: &[[&str; 3]]) -> ClusterScopeRolloutStatus {
    wait_for_status(playground, NAME, &format!("to have the runs {expected:?}"), |status| {
        let runs =
            status.runs.iter().map(|run| [run.version.as_str(), run.stage.as_str(), run.waiting_on.reason.as_str()]);
        runs.eq(expected.iter().copied())
    })
    .await
}

/// Asserts the image tag of each of the [`MEMBERS`] according to its own API server, once its pods have that image.
async fn assert_tags(playground: &Playground, tags: [&str; 3]) {
    wait_for_rolled_out(playground, None, CHECKOUT).await;
    let states = checkout_states(playground).await;
    let images = MEMBERS.map(|member| states.iter().find(|(name, ..)| name == member).unwrap().1.clone());
    assert_eq!(images, tags.map(|tag| samples::image("checkout", tag)));
}

async fn approve(playground: &Playground, version: &str, stage: &str) {
    playground.plugin().ok(&["approve", NAME, "--revision", version, "--stage", stage]).await.unwrap();
}

/// Releases an image to three stages, each of which keeps a revision until it is approved there.
async fn release(playground: &Playground, tag: &str) {
    let steps = "steps: [{setWeight: 100, approval: Required}], soak: 1s";
    let strategy = format!(
        "
    onNewRevision: Pipeline
    minReadySeconds: 0
    stages:
    - {{name: dev, targetClusters: [{EAST}], {steps}}}
    - {{name: qa, targetClusters: [{WEST}], {steps}}}
    - {{name: prod, targetClusters: [{MARS}], {steps}}}"
    );
    let analysis = "analysis: {interval: 5s, successRate: {minimum: 99%}}";
    apply(playground, &rollout(NAME, analysis, &samples::image("checkout", tag), &strategy)).await;
}

/// Brings three revisions into three stages, and returns the hash of the middle one.
async fn fill_stages(playground: &Playground) -> String {
    release(playground, "v2").await;
    wait_for_runs(playground, &[["v2", "dev", "Approval"]]).await;
    approve(playground, "v2", "dev").await;
    release(playground, FAULTY).await;
    wait_for_runs(playground, &[["v2", "qa", "Approval"], [FAULTY, "dev", "Approval"]]).await;
    approve(playground, "v2", "qa").await;
    approve(playground, FAULTY, "dev").await;
    release(playground, "v4").await;
    let runs = [["v2", "prod", "Approval"], [FAULTY, "qa", "Approval"], ["v4", "dev", "Approval"]];
    let status = wait_for_runs(playground, &runs).await;
    assert_tags(playground, ["v4", FAULTY, "v2"]).await;
    let table = playground.plugin().ok(&["get", NAME]).await.unwrap();
    let words = table.split_whitespace().collect::<Vec<_>>().join(" ");
    assert_contains_all(&words, &["dev v4 (", &format!("qa {FAULTY} ("), "prod v2 ("]);
    status.runs[1].revision.to_string()
}

#[test]
fn rule_79_failure_in_the_middle_spares_the_oldest_and_holds_the_newest_across_a_leader_crash() {
    shared::THREE_WITH_PROMETHEUS.run(async |playground| {
        playground.set_traffic_rules(&[(ALL_MEMBERS, NO_ERRORS)]).unwrap();
        let faulty_hash = fill_stages(playground).await;
        assert_wait_exits(playground, &[NAME, "--revision", "v2", "--stage", "qa"], 0).await;
        // After this approval, only the middle revision keeps the newest one out of the second stage.
        approve(playground, "v4", "dev").await;
        let runs = [["v2", "prod", "Approval"], [FAULTY, "qa", "Approval"], ["v4", "qa", "StageBusy"]];
        wait_for_runs(playground, &runs).await;
        let mut before = checkout_states(playground).await;
        before.retain(|(member, ..)| member != WEST);

        // The errors start after the crash, so it is the next leader that measures them.
        playground.kill_part(&controllers::leader(playground).await).await.unwrap();
        playground.set_traffic_rules(&[(ALL_MEMBERS, NO_ERRORS), (WEST, HIGH_TRAFFIC)]).unwrap();
        let held = ["v4", "qa", "EarlierRevisionRejected"];
        let status = wait_for_runs(playground, &[["v2", "prod", "Approval"], held]).await;
        assert_eq!(status.quarantined_revisions.iter().map(ToString::to_string).collect::<Vec<_>>(), [&*faulty_hash]);
        assert_wait_exits(playground, &[NAME, "--revision", &faulty_hash], 1).await;
        assert_tags(playground, ["v4", "v2", "v2"]).await;

        approve(playground, "v2", "prod").await;
        assert_wait_exits(playground, &[NAME, "--revision", "v2"], 0).await;
        let accepted = wait_for_runs(playground, &[held]).await.accepted_revision;
        assert_eq!(accepted.as_ref(), Some(&status.runs[0].revision));
        assert_tags(playground, ["v4", "v2", "v2"]).await;
        let after = checkout_states(playground).await;
        assert!(before.iter().all(|state| after.contains(state)), "another stage was changed: {before:?}, {after:?}");

        playground.plugin().ok(&["resume", NAME, "--reason", "not affected"]).await.unwrap();
        for stage in ["qa", "prod"] {
            wait_for_runs(playground, &[["v4", stage, "Approval"]]).await;
            approve(playground, "v4", stage).await;
        }
        assert_wait_exits(playground, &[NAME, "--revision", "v4"], 0).await;
        assert_tags(playground, ["v4"; 3]).await;
    });
}

/// Applies `examples/pipeline.yaml` with another image. A run keeps the soaks that it started with.
async fn apply_example(playground: &Playground, tag: &str, soak: &str) {
    let text = std::fs::read_to_string(e2e::repository().join("examples/pipeline.yaml")).unwrap();
    let mut rollout: Value = crds::yaml::from_str(&text).unwrap();
    let spec = &mut rollout["spec"];
    spec["workload"]["images"]["app"] = json!(samples::image("checkout", tag));
    spec["analysis"]["interval"] = json!("5s");
    spec["rolloutStrategy"]["minReadySeconds"] = json!(0);
    for stage in spec["rolloutStrategy"]["stages"].as_array_mut().unwrap() {
        stage["soak"] = json!(soak);
    }
    apply(playground, &rollout.to_string()).await;
}

#[test]
#[ignore = "make test-long"]
fn rule_79_each_revision_needs_its_own_approval_which_the_dashboard_offers() {
    shared::THREE_WITH_PROMETHEUS.run(async |playground| {
        playground.set_traffic_rules(&[(ALL_MEMBERS, HIGH_TRAFFIC)]).unwrap();
        label_member(playground, EAST, "env=staging").await;
        label_member(playground, WEST, "env=canary").await;
        apply_example(playground, "v2", "1s").await;
        assert_wait_exits(playground, &[NAME, "--revision", "v2", "--stage", "staging"], 0).await;
        apply_example(playground, "v3", "1s").await;
        wait_for_runs(playground, &[["v2", "prod", "Approval"], ["v3", "prod", "Approval"]]).await;
        assert_tags(playground, ["v3", "v3", "v1"]).await;
        check_unreached_member(playground).await;

        let ambiguous = playground.plugin().run(&["approve", NAME]).await.unwrap();
        assert_fails(&ambiguous, &["v2 (", "v3 (", "--revision"]);
        approve(playground, "v2", "prod").await;
        apply_example(playground, "v4", "1h").await;
        assert_wait_exits(playground, &[NAME, "--revision", "v2"], 0).await;
        wait_for_runs(playground, &[["v3", "prod", "Approval"], ["v4", "staging", "Soak"]]).await;
        assert_tags(playground, ["v4", "v3", "v2"]).await;

        let dir = TestDir::new("pipeline").unwrap();
        for theme in [Theme::Dark, Theme::Light] {
            let (_proxy, url) = e2e::demo::serve_dashboard(playground).await.unwrap();
            let browser = Browser::open_with(dir.path(), theme).await;
            browser.page.goto(&url).await.unwrap();
            check_page(&browser, theme).await;
            if theme == Theme::Light {
                open_review(&browser).await;
                crate::dashboard::press_confirm(&browser).await;
                browser.wait_until("no dialog", "return !document.getElementById('action-dialog').open;").await;
            }
            browser.page.clone().close().await.unwrap();
        }
        assert_wait_exits(playground, &[NAME, "--revision", "v3"], 0).await;
        assert_tags(playground, ["v4", "v3", "v3"]).await;
        playground.kubectl().ok(&["delete", "csro", NAME]).await.unwrap();
        label_member(playground, "--all", "env=prod").await;
    });
}

/// Checks that the last stage shows its image and a complete diff, although it has not been sent anything.
async fn check_unreached_member(playground: &Playground) {
    let url = format!("{}/api/v1/rollouts/{NAME}", controllers::dashboard_url(playground));
    eventually("the version of the unreached member", || async {
        let page: Value = reqwest::get(&url).await?.json().await?;
        let prod = &page["stageTotals"][2];
        Ok(if prod["versions"] == json!([["v1", 1]]) { Ok(()) } else { Err(prod.to_string()) })
    })
    .await;
    let diff = reqwest::get(format!("{url}/runs/1/diff")).await.unwrap().text().await.unwrap();
    assert_contains_all(&diff, &[&format!("-   {}", samples::image("checkout", "v1")), &format!("+   {V2}")]);
    let assignments = kubectl_on(playground, MARS, &["get", "rolloutassignments", "-A", "-o", "name"]).await;
    assert!(!assignments.contains(NAME), "{assignments}");
}

const APPROVE_BUTTON: &str = "document.querySelector('#verdict [data-action=Approve]')";

/// Checks the pipeline and the review of the approval on a phone and on a wide screen, and saves their screenshots.
async fn check_page(browser: &Browser, theme: Theme) {
    browser.run(&format!("location.hash = '#rollout={NAME}';")).await.unwrap();
    let is_rendered = format!(
        "const versions = [...document.querySelectorAll('[data-stage] .version')].map((node) => node.textContent);
        return versions.join() === 'v4,v3,v2' && {APPROVE_BUTTON} !== null;"
    );
    browser.wait_until("a version in each stage", &is_rendered).await;
    for (width, device) in [(390, "phone"), (1280, "wide")] {
        let name = format!("{theme:?}-{device}").to_lowercase();
        browser.page.set_window_size(width, 960).await.unwrap();
        assert_eq!(browser.accessibility_violations(&format!("pipeline-{name}")).await, [""; 0]);
        browser.save_screenshot(&format!("pipeline-{name}")).await;
        open_review(browser).await;
        assert_eq!(browser.accessibility_violations(&format!("review-{name}")).await, [""; 0]);
        browser.save_screenshot(&format!("review-{name}")).await;
        browser.run("document.getElementById('action-dialog').close();").await.unwrap();
    }
}

/// Opens the approval dialog, and waits for the diff of the last stage and the evidence from the earlier ones.
async fn open_review(browser: &Browser) {
    // Find and click in one script, because the page may re-render the buttons at any time.
    let click = format!("const button = {APPROVE_BUTTON}; button?.click(); return button !== null;");
    browser.wait_until("the Approve button", &click).await;
    let is_loaded = format!(
        "const texts = (selector) => [...document.querySelectorAll(selector)].map((node) => node.textContent).join();
        return texts('#review .removed').includes('{V2}') && texts('#review .added').includes('{V3}')
            && /Success rate.* on {EAST},/.test(texts('[data-measured=staging]'))
            && /Success rate.* on {WEST},/.test(texts('[data-measured=canary]'))
            && texts('[data-measured=prod]').endsWith('nothing was measured');"
    );
    browser.wait_until("the diff and the evidence", &is_loaded).await;
}

const VARIANTS: &str = "variants";

/// Returns a rollout whose variants share one object, differ in another, and each have one of their own.
fn with_variants(version: &str) -> String {
    let config_map = |name: &str, variant: &str| {
        let mut metadata =
            json!({"namespace": "shop", "name": format!("variants-{name}"), "labels": {"app": VARIANTS}});
        if variant != "all" {
            metadata["annotations"] = json!({crds::VARIANTS_ANNOTATION: variant});
        }
        let data = json!({"value": format!("{variant}-{version}")});
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data})
    };
    let objects =
        [("common", "all"), ("settings", "small"), ("settings", "large"), ("debug", "small"), ("cache", "large")];
    let variant = |name: &str| json!({"name": name, "clusterSelector": {"matchLabels": {"size": name}}});
    let stages = json!([{"name": "staging", "targetClusters": [EAST]}, {"name": "prod", "targetClusters": [WEST]}]);
    let rollout = json!({
        "apiVersion": "rollout.example.com/v1alpha1",
        "kind": "ClusterScopeRollout",
        "metadata": {"name": VARIANTS, "annotations": {crds::VERSION_ANNOTATION: version}},
        "spec": {
            "manifests": objects.map(|(name, variant)| config_map(name, variant)),
            "variants": [variant("small"), variant("large")],
            "rolloutStrategy": {"onNewRevision": "Pipeline", "minReadySeconds": 0, "stages": stages},
        },
    });
    rollout.to_string()
}

const LIST_OBJECTS: [&str; 5] = [
    "get",
    "configmaps",
    "--namespace=shop",
    "--selector=app=variants",
    "--output=jsonpath={range .items[*]}{.metadata.name}={.data.value};{end}",
];

/// Waits until the members named `small` and `large` have exactly the objects of these variants.
async fn wait_for_variants(playground: &Playground, small: &str, large: &str, version: &str) {
    let small_objects = [("common", "all"), ("debug", "small"), ("settings", "small")];
    let large_objects = [("cache", "large"), ("common", "all"), ("settings", "large")];
    for (member, objects) in [(small, small_objects), (large, large_objects)] {
        let expected = objects.map(|(name, variant)| format!("variants-{name}={variant}-{version};")).concat();
        wait_for_output(&member_kubectl(playground, member), &LIST_OBJECTS, &expected).await;
    }
}

#[test]
#[ignore = "make test-long"]
fn rule_80_members_keep_their_variants_through_relabeling_an_upgrade_and_a_rollback() {
    shared::TWO.run(async |playground| {
        label_member(playground, EAST, "size=small").await;
        apply(playground, &with_variants("1.0.0")).await;
        wait_for_status(playground, VARIANTS, "to name only the member without a variant", |status| {
            let waiting = status.waiting_on.as_ref().filter(|waiting| waiting.reason.as_str() == "VariantMissing");
            waiting.is_some_and(|waiting| waiting.message.contains(WEST) && !waiting.message.contains(EAST))
        })
        .await;
        assert_eq!(kubectl_on(playground, EAST, &LIST_OBJECTS).await, "", "the first stage must wait too");
        label_member(playground, WEST, "size=large").await;
        assert_wait_exits(playground, &[VARIANTS, "--revision", "1.0.0"], 0).await;
        wait_for_variants(playground, EAST, WEST, "1.0.0").await;

        // Each member gains one object, loses one, and has one changed.
        label_member(playground, EAST, "size=large").await;
        label_member(playground, WEST, "size=small").await;
        wait_for_variants(playground, WEST, EAST, "1.0.0").await;
        assert_wait_exits(playground, &[VARIANTS], 0).await;

        apply(playground, &with_variants("2.0.0")).await;
        assert_wait_exits(playground, &[VARIANTS, "--revision", "2.0.0"], 0).await;
        wait_for_variants(playground, WEST, EAST, "2.0.0").await;
        playground.plugin().ok(&["rollback", VARIANTS, "--revision", "2.0.0", "--reason", "test"]).await.unwrap();
        wait_for_phase(playground, VARIANTS, Phase::RolledBack).await;
        wait_for_variants(playground, WEST, EAST, "1.0.0").await;
        playground.kubectl().ok(&["delete", "csro", VARIANTS]).await.unwrap();
        label_member(playground, "--all", "size-").await;
    });
}
