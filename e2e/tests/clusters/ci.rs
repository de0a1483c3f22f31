//! Runs the jobs in `examples/ci/` with the credential from the CI guide, which has only the roles of `examples/rbac.yaml`.

use std::path::PathBuf;

use crds::{Manifest, Phase};
use e2e::playground::Playground;
use e2e::repository;
use serde_json::{Value, json};

use crate::common::docs::{Shell, shell_blocks};
use crate::common::{
    BAD, EAST, V2, V3, V4, WEST, assert_contains_all, members_with, rollout, rollout_of, shared, status,
    wait_for_approval, wait_for_phase, wait_for_reason,
};

const GITHUB: &str = "examples/ci/github-actions.yaml";
const GITLAB: &str = "examples/ci/gitlab-ci.yaml";

fn read(file: &str) -> String {
    std::fs::read_to_string(repository().join(file)).unwrap()
}

/// The jobs of one CI system for one commit, in their own directory.
struct Pipeline {
    shell: Shell,
    dir: PathBuf,
    definition: Value,
}

impl Pipeline {
    /// Checks out a commit with this rollout.
    fn new(shell: &Shell, playground: &Playground, file: &str, rollout: &str) -> Self {
        let dir = playground.dir().join("ci").join(crds::short_sha256(&format!("{file}{rollout}")));
        std::fs::create_dir_all(dir.join("rollouts")).unwrap();
        std::fs::write(dir.join("rollouts/rollout.yaml"), rollout).unwrap();
        let credential = std::fs::read_to_string(playground.dir().join("ci/ci.kubeconfig")).unwrap();
        if file == GITLAB {
            std::fs::write(dir.join("kubeconfig"), &credential).unwrap();
        }
        let shell = shell.with_env("HUB_KUBECONFIG", credential).with_env("KUBECONFIG", dir.join("kubeconfig"));
        Self { shell, dir, definition: crds::yaml::from_str(&read(file)).unwrap() }
    }

    /// Runs the commands of a job, and asserts its exit code and output.
    async fn job(&self, name: &str, code: i32, output: &[&str]) {
        let lines: Vec<&str> = match self.definition["jobs"][name]["steps"].as_array() {
            Some(steps) => steps.iter().filter_map(|step| step["run"].as_str()).collect(),
            None => self.definition[name]["script"].as_array().unwrap().iter().filter_map(Value::as_str).collect(),
        };
        self.run(&lines.join("\n"), code, output).await;
    }

    async fn run(&self, script: &str, code: i32, output: &[&str]) {
        std::fs::write(self.dir.join("job.sh"), script).unwrap();
        let command = format!("cd '{}'; set +e; sh -ex job.sh; echo \"job exited with $?.\"", self.dir.display());
        let printed = self.shell.run(&command).await;
        assert_contains_all(&printed, &[&format!("job exited with {code}.")]);
        assert_contains_all(&printed, output);
    }
}

#[test]
#[ignore = "make test-long"]
fn ci_examples_diff_apply_and_wait_as_the_team() {
    shared::TWO.run(async |playground| {
        let (hub, dir) = (playground.kubectl(), playground.dir().join("ci"));
        std::fs::create_dir_all(&dir).unwrap();
        let shell = Shell::with_tools(&dir).await.with_env("GOGC", "off");
        let admin = shell.with_env("KUBECONFIG", playground.hub().kubeconfig());
        let names = "[checkout, ci-images, ci-foreign, ci-a, ci-b, ci-artifact]";
        hub.apply_server_side(&read("examples/rbac.yaml").replace("[checkout, cart]", names)).await.unwrap();
        let guide = read("docs/guides/ci.md");
        assert_contains_all(&guide, &[&read(GITHUB), &read(GITLAB)]);
        let block = |text: &str| shell_blocks(&guide).into_iter().find(|block| block.contains(text)).unwrap();
        admin.run(block("ci.kubeconfig")).await;
        admin.run(&block("create clusterrole rollout-reader").replace("checkout", "ci-images")).await;

        let commit = |file: &str, rollout: &str| Pipeline::new(&shell, playground, file, rollout);
        check_images(playground, commit).await;
        check_artifacts_in_a_pipeline(playground, commit).await;

        let release = commit(GITLAB, &image_rollout(V2, 600, 0));
        let diff = "kubectl clusterrollout diff -f rollouts --as system:serviceaccount:rollout-ci:shop-review";
        let reader = Pipeline { shell: admin, ..release };
        reader.run(diff, 2, &["--dry-run=client"]).await;
        reader.run(&format!("{diff} --dry-run=client"), 1, &[&format!("-   {V4}\n+   {V2}\n")]).await;
        check_image_automation(playground, &commit(GITLAB, &read("examples/image-automation.yaml"))).await;
        hub.ok_with_input(&["delete", "-f", "-"], &read("examples/rbac.yaml")).await.unwrap();
    });
}

#[test]
fn wait_includes_the_rollouts_that_an_apply_has_unblocked() {
    shared::TWO.run(async |playground| {
        let dir = playground.dir().join("unblocked");
        std::fs::create_dir_all(&dir).unwrap();
        let shell = Shell::with_tools(&dir).await.with_env("KUBECONFIG", playground.hub().kubeconfig());
        let job = Pipeline { shell, dir: dir.clone(), definition: Value::Null };
        let write = |name: &str, color: &str, mut spec: Value| {
            let metadata = json!({"namespace": "shop", "name": format!("unblocked-{name}")});
            spec["manifests"] =
                json!([{"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"color": color}}]);
            spec["targetClusters"] = json!([EAST]);
            let object = json!({"apiVersion": "rollout.example.com/v1alpha1", "kind": "ClusterScopeRollout",
                                "metadata": {"name": name}, "spec": spec});
            std::fs::write(dir.join(format!("{name}.json")), object.to_string()).unwrap();
        };
        let steps = |soak: u32| json!({"minReadySeconds": 0, "canary": {"steps": [{"setWeight": 100}], "soak": soak}});
        write("front", "red", json!({"rolloutStrategy": steps(0), "dependsOn": [{"name": "orders"}]}));
        write("orders", "red", json!({"rolloutStrategy": steps(3600)}));
        write("reports", "red", json!({"strategyRef": {"name": "unblocked"}}));
        job.run("kubectl apply -f .", 0, &[]).await;
        wait_for_reason(playground, "orders", "Soak").await;
        playground.plugin().ok(&["abort", "orders", "--reason=test"]).await.unwrap();
        wait_for_reason(playground, "front", "DependencyFailed").await;
        wait_for_reason(playground, "reports", "StrategyMissing").await;

        // The fix leaves the file of the frontend alone.
        write("orders", "blue", json!({"rolloutStrategy": steps(0)}));
        let pipe = "kubectl apply -f . -o json | kubectl clusterrollout wait -f -";
        job.run(pipe, 0, &["Skipped 1 unchanged: reports", "has unblocked: front", "front: revision", "RESULT"]).await;
        assert!(status(playground, "front").await.unwrap().accepted_revision.is_some());
    });
}

/// Validates the example of the guide, and runs its commands on the rollout of [`check_images`].
async fn check_image_automation(playground: &Playground, build: &Pipeline) {
    let guide = read("docs/guides/image-automation.md");
    assert_contains_all(&guide, &[&read("examples/flux-image-automation/automation.yaml")]);
    let commands = shell_blocks(&guide)[0].replace(" checkout ", " ci-images ");
    let script = format!("kubectl apply --dry-run=server -f rollouts\nTAG=v3\n{commands}");
    build.run(&script, 0, &["succeeded"]).await;
    assert_eq!(members_with(playground, V3).await, [EAST, WEST]);
}

fn image_rollout(image: &str, deadline: u32, soak: u32) -> String {
    let canary = format!("{{steps: [{{setWeight: 100}}], soak: {soak}}}");
    let strategy =
        format!("{{minReadySeconds: 0, maxConcurrency: 2, progressDeadlineSeconds: {deadline}, canary: {canary}}}");
    rollout("ci-images", &format!("targetClusters: [{EAST}, {WEST}]"), image, &strategy)
}

async fn check_images(playground: &Playground, commit: impl Fn(&str, &str) -> Pipeline) {
    let first = commit(GITHUB, &image_rollout(V2, 600, 0));
    first.job("diff", 0, &["ci-images: new rollout", V2]).await;
    first.job("apply", 0, &[]).await;
    first.job("wait", 0, &["succeeded"]).await;
    assert_eq!(members_with(playground, V2).await, [EAST, WEST]);
    first.run("kubectl clusterrollout plan -f rollouts", 1, &["clusterrollout diff -f", "pods/portforward"]).await;

    let unchanged = commit(GITLAB, &image_rollout(V2, 600, 0));
    unchanged.run("kubectl clusterrollout diff -f rollouts", 0, &["ci-images: no changes\n\n"]).await;
    unchanged.job("apply", 0, &[]).await;
    unchanged.job("wait", 0, &[]).await;

    let foreign = image_rollout(V2, 600, 0).replace("shop", "payments").replace("ci-images", "ci-foreign");
    for file in [GITHUB, GITLAB] {
        commit(file, &foreign).job("diff", 1, &["deploy", "payments"]).await;
    }
    commit(GITHUB, &foreign).job("apply", 1, &["deploy", "payments"]).await;

    let bad = commit(GITLAB, &image_rollout(BAD, 5, 0));
    bad.job("diff", 0, &[&format!("-   {V2}\n+   {BAD}\n"), "progressDeadlineSeconds\n-   600\n+   5\n"]).await;
    bad.job("apply", 0, &[]).await;
    bad.job("wait", 1, &[]).await;
    bad.job("diff", 0, &["is quarantined", "may not be what the clusters run", "accepted revision is v2"]).await;
    check_directory(playground, &commit).await;

    let (earlier, later) = (commit(GITHUB, &image_rollout(V3, 600, 3600)), commit(GITHUB, &image_rollout(V4, 600, 0)));
    earlier.job("apply", 0, &[]).await;
    later.job("apply", 0, &[]).await;
    later.job("wait", 0, &[]).await;
    earlier.job("wait", 4, &["superseded"]).await;
    // The later success hides neither outcome, also for files that are not the output of kubectl apply.
    earlier.run("kubectl clusterrollout wait -f rollouts", 4, &["superseded"]).await;
    bad.job("wait", 1, &["quarantined"]).await;
    assert_eq!(members_with(playground, V4).await, [EAST, WEST]);
}

/// Releases two rollouts from a directory that also has the unchanged, quarantined `ci-images`.
async fn check_directory(playground: &Playground, commit: impl Fn(&str, &str) -> Pipeline) {
    let directory = |color: &str| {
        let rollouts = ["ci-a", "ci-b"].map(|name| {
            let metadata = json!({"namespace": "shop", "name": name});
            let object =
                json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"color": color}});
            let stage = json!({"name": "prod", "targetClusters": [EAST], "approvalBefore": "Required"});
            let strategy = json!({"minReadySeconds": 0, "stages": [stage]});
            rollout_of(name, "", &format!("manifests: [{object}]"), &strategy.to_string())
        });
        commit(GITHUB, &format!("{}\n---\n{}", rollouts.join("\n---\n"), image_rollout(BAD, 5, 0)))
    };
    let red = directory("red");
    red.job("apply", 0, &[]).await;
    red.job("wait", 5, &["Skipped 1 unchanged: ci-images", "ci-a needs a user (Approval)", "ci-b needs a user"]).await;
    red.run("kubectl clusterrollout approve ci-a ci-b", 1, &["approve stage prod, step 0", "--yes"]).await;
    red.run("kubectl clusterrollout approve ci-a ci-b ci-images --yes", 1, &["1 of 3 rollouts: ci-images"]).await;
    red.job("wait", 0, &["skipped rollout ci-images is RolledBack"]).await;

    let pipe = "kubectl apply -f rollouts -o json | kubectl clusterrollout wait -f -";
    red.run(pipe, 0, &["Skipped 3 unchanged", "changed no rollout"]).await;
    red.run(&format!("echo '{{' > rollouts/broken.yaml; {pipe}"), 2, &["broken.yaml"]).await;

    // A rollback before the wait starts must not make a changed rollout look unchanged.
    let blue = directory("blue");
    blue.job("apply", 0, &[]).await;
    wait_for_approval(playground, "ci-a", "prod", 0).await;
    playground.plugin().ok(&["abort", "ci-a", "--reason=test"]).await.unwrap();
    wait_for_phase(playground, "ci-a", Phase::RolledBack).await;
    blue.job("wait", 1, &["rollout ci-a"]).await;
    blue.run("kubectl clusterrollout wait -f rollouts", 1, &["Skipped 1 unchanged: ci-images"]).await;
    blue.run("kubectl clusterrollout retry ci-a ci-b --reason test --yes", 1, &["retry ci-a", "1 of 2 rollouts: ci-b"])
        .await;
}

async fn check_artifacts_in_a_pipeline(playground: &Playground, commit: impl Fn(&str, &str) -> Pipeline) {
    let name = "ci-artifact";
    let release = async |color: &str| {
        let metadata = json!({"namespace": "shop", "name": name});
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"color": color}});
        let artifact = playground.registry().push("shop/ci", &[Manifest(object)]).await.unwrap();
        let stages = json!([{"name": "qa", "targetClusters": [EAST]},
                            {"name": "prod", "targetClusters": [WEST], "approvalBefore": "Required"}]);
        let strategy = json!({"onNewRevision": "Pipeline", "minReadySeconds": 0, "stages": stages});
        commit(GITLAB, &rollout_of(name, "", &format!("artifact: {}", json!(artifact)), &strategy.to_string()))
    };
    let (red, blue) = (release("red").await, release("blue").await);
    red.job("apply", 0, &[]).await;
    wait_for_approval(playground, name, "prod", 0).await;
    let revision = status(playground, name).await.unwrap().revision.unwrap();

    let diff = "kubectl clusterrollout diff -f rollouts";
    blue.run(diff, 2, &["spec.artifact.digest", "was not fully compared", "failed to pull"]).await;
    let changes = ["may not be what the clusters run", "shop/ci-artifact (changed)\n  data.color\n-   red\n+   blue\n"];
    blue.run(&format!("{diff} --plain-http"), 1, &changes).await;
    blue.job("apply", 0, &[]).await;
    playground.plugin().ok(&["approve", name, "--revision", revision.as_str()]).await.unwrap();
    red.job("wait", 0, &[&format!("revision {} succeeded", revision.short())]).await;
    blue.run("kubectl clusterrollout wait -f applied.json --stage qa", 0, &["passed stage qa"]).await;
    blue.run("kubectl clusterrollout wait -f applied.json --wait-on-hold --timeout 1s", 3, &[]).await;
}
