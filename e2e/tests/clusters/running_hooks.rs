//! A hook that is still running when the next change arrives.

use crds::{Phase, ReportOutcome};
use serde_json::{Value, json};

use crate::common::shared::{self, Group};
use crate::common::wait_for_describe;
use crate::hooks::{Release, config, hook, object};

const UPGRADE: &str = "pre-upgrade";
const UID: &str = ".metadata.uid";

/// Returns a revision whose hook `name` reads the hook `script`. A suspended Job runs until the test lets it finish.
fn revision(value: &str, name: &str, is_suspended: bool) -> Vec<Value> {
    let container = json!({"name": "app", "image": "registry.example.com/app:v1"});
    let pod = json!({"restartPolicy": "Never", "containers": [container]});
    let job = object("batch/v1", "Job", name, json!({"spec": {"suspend": is_suspended, "template": {"spec": pod}}}));
    vec![config("app", value), hook(config("script", value), UPGRADE), hook(job, UPGRADE)]
}

/// Installs v1, and starts the hook of v2. Returns the UID of that hook.
async fn start_migration(release: &Release<'_>) -> String {
    release.roll_out(&[config("app", "v1")], 1, Phase::Succeeded).await;
    release.apply(&revision("v2", "migrate", true), "").await;
    release.wait_for_report(ReportOutcome::Progressing, "pre-upgrade hook Job").await;
    release.get("job/migrate", UID).await
}

async fn assert_waits(release: &Release<'_>, uid: &str) {
    release.wait_for_report(ReportOutcome::WaitingForHook, &format!("hook Job {}/migrate", release.name)).await;
    assert_eq!(release.get("jobs", &format!(".items[*]{UID}")).await, uid);
    assert_eq!(release.get("configmap/script", ".data.value").await, "v2");
    assert_eq!(release.get("configmap/app", ".data.value").await, "v1");
}

async fn finish_migration(release: &Release<'_>) {
    release.kubectl(&["patch", "job/migrate", "-p", r#"{"spec":{"suspend":false}}"#]).await;
}

#[test]
fn rule_64_new_revision_waits_for_a_running_hook_until_an_abort() {
    shared::ONE.run(async |playground| {
        let [same, aborted] = ["hooks-running", "hooks-aborted"].map(|name| Release { playground, name });
        let (first, second) = tokio::join!(start_migration(&same), start_migration(&aborted));
        same.apply(&revision("v3", "migrate", false), "").await;
        aborted.apply(&revision("v3", "migrate-v3", false), "").await;
        tokio::join!(assert_waits(&same, &first), assert_waits(&aborted, &second));
        wait_for_describe(playground, same.name, &["hook Job hooks-running/migrate"]).await;

        playground.stop_part("prod-us-east/agent").await.unwrap();
        playground.start_part("prod-us-east/agent").await.unwrap();
        playground.plugin().ok(&["abort", aborted.name, "--reason", "the migration hangs"]).await.unwrap();
        aborted.wait_for_run(3, Phase::RolledBack).await;
        aborted.wait_for("jobs,configmaps", ".items[*].data.value", "v1").await;
        aborted.wait_for("jobs", ".items[*].kind", "").await;

        assert_waits(&same, &first).await;
        finish_migration(&same).await;
        same.wait_for_run(3, Phase::Succeeded).await;
        same.wait_for_jobs("migrate migrate").await;
    });
}

static RUNNING_HOOKS: Group = Group::new(&shared::ONE);

#[test]
#[ignore = "make test-long"]
fn rule_64_revert_lets_a_running_hook_finish_with_its_objects() {
    RUNNING_HOOKS.run(async |playground| {
        let release = Release { playground, name: "hooks-reverted" };
        let uid = start_migration(&release).await;
        release.apply(&[config("app", "v1")], "").await;
        assert_waits(&release, &uid).await;
        finish_migration(&release).await;
        release.wait_for_run(3, Phase::Succeeded).await;
        assert_eq!(release.get("configmap/script", ".kind").await, "");
        assert_eq!(release.get("job/migrate", UID).await, uid);
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_64_overdue_hook_is_stopped_before_the_next_revision() {
    RUNNING_HOOKS.run(async |playground| {
        let release = Release { playground, name: "hooks-overdue" };
        start_migration(&release).await;
        let patch = r#"{"spec":{"rolloutStrategy":{"progressDeadlineSeconds":5,"minReadySeconds":0}}}"#;
        playground.kubectl().ok(&["patch", "csro", release.name, "--type=merge", "-p", patch]).await.unwrap();
        release.wait_for_run(2, Phase::RolledBack).await;
        assert_eq!(release.get("job/migrate", ".kind").await, "Job");
        release.apply(&[config("app", "v3")], "").await;
        release.wait_for("configmap/app", ".data.value", "v3").await;
        assert_eq!(release.get("job/migrate", ".kind").await, "");
    });
}
