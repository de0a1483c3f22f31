//! Runs the jobs in `examples/ci/` with the credential from the CI guide, which has only the roles of `examples/rbac.yaml`.

use std::path::PathBuf;

use crds::Manifest;
use e2e::playground::Playground;
use e2e::repository;
use serde_json::{Value, json};

use crate::common::docs::{Shell, shell_blocks};
use crate::common::{
    BAD, EAST, V2, V3, V4, WEST, assert_contains_all, members_with, rollout, rollout_of, shared, status,
    wait_for_approval,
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
        std::fs::create_dir_all(&dir).unwrap();
        std::fs::write(dir.join("rollout.yaml"), rollout).unwrap();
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
fn ci_examples_diff_apply_and_wait_as_the_team() {
    shared::TWO.run(async |playground| {
        let (hub, dir) = (playground.kubectl(), playground.dir().join("ci"));
        std::fs::create_dir_all(&dir).unwrap();
        let shell = Shell::with_tools(&dir).await.with_env("GOGC", "off");
        let admin = shell.with_env("KUBECONFIG", playground.hub().kubeconfig());
        hub.apply_server_side(&read("examples/rbac.yaml")).await.unwrap();
        let guide = read("docs/guides/ci.md");
        assert_contains_all(&guide, &[&read(GITHUB), &read(GITLAB)]);
        let block = |text: &str| shell_blocks(&guide).into_iter().find(|block| block.contains(text)).unwrap();
        admin.run(block("ci.kubeconfig")).await;
        admin.run(block("create clusterrole rollout-reader")).await;

        let commit = |file: &str, rollout: &str| Pipeline::new(&shell, playground, file, rollout);
        check_images(playground, commit).await;
        check_artifacts_in_a_pipeline(playground, commit).await;

        let release = commit(GITLAB, &image_rollout(V2, 600, 0));
        let diff = "kubectl clusterrollout diff -f rollout.yaml --as system:serviceaccount:rollout-ci:shop-review";
        let reader = Pipeline { shell: admin, ..release };
        reader.run(diff, 2, &["--dry-run=client"]).await;
        reader.run(&format!("{diff} --dry-run=client"), 1, &[&format!("-   {V4}\n+   {V2}\n")]).await;
        hub.ok_with_input(&["delete", "-f", "-"], &read("examples/rbac.yaml")).await.unwrap();
    });
}

fn image_rollout(image: &str, deadline: u32, soak: u32) -> String {
    let canary = format!("{{steps: [{{setWeight: 100}}], soakSeconds: {soak}}}");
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
    first.run("kubectl clusterrollout plan -f rollout.yaml", 1, &["clusterrollout diff -f", "pods/portforward"]).await;

    let unchanged = commit(GITLAB, &image_rollout(V2, 600, 0));
    unchanged.run("kubectl clusterrollout diff -f rollout.yaml", 0, &["ci-images: no changes\n\n"]).await;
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

    let (earlier, later) = (commit(GITHUB, &image_rollout(V3, 600, 3600)), commit(GITHUB, &image_rollout(V4, 600, 0)));
    earlier.job("apply", 0, &[]).await;
    later.job("apply", 0, &[]).await;
    later.job("wait", 0, &[]).await;
    earlier.job("wait", 4, &["superseded"]).await;
    // The later success hides neither outcome, also for files that are not the output of kubectl apply.
    earlier.run("kubectl clusterrollout wait -f rollout.yaml", 4, &["superseded"]).await;
    bad.job("wait", 1, &["quarantined"]).await;
    assert_eq!(members_with(playground, V4).await, [EAST, WEST]);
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

    let diff = "kubectl clusterrollout diff -f rollout.yaml";
    blue.run(diff, 2, &["spec.artifact.digest", "was not fully compared", "failed to pull"]).await;
    let changes = ["may not be what the clusters run", "shop/ci-artifact (changed)\n  data.color\n-   red\n+   blue\n"];
    blue.run(&format!("{diff} --plain-http"), 1, &changes).await;
    blue.job("apply", 0, &[]).await;
    playground.plugin().ok(&["approve", name, "--revision", revision.as_str()]).await.unwrap();
    red.job("wait", 0, &[&format!("revision {} succeeded", revision.short())]).await;
    blue.run("kubectl clusterrollout wait -f applied.json --stage qa", 0, &["passed stage qa"]).await;
    blue.run("kubectl clusterrollout wait -f applied.json --timeout 1s", 3, &[]).await;
}
