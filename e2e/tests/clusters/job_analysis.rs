//! Analysis Jobs (rule 68). The Job controller is real, and the pods are simulated: they complete at once, fail with the
//! tag `fails`, and keep running with the tag `never-ready`.

use crds::Phase;
use crds::permissions::jobs::JobRules;
use e2e::kubectl::Kubectl;
use e2e::playground::Playground;
use serde_json::{Value, json};

use crate::common::agent_token::StolenToken;
use crate::common::agent_token::Write::{Create, Delete, Patch};
use crate::common::shared::Group;
use crate::common::{
    EAST, V1, V2, V3, WEST, apply, assert_contains_all, controllers, eventually, label_member, member_kubectl,
    members_with, rollout_of, shared, wait_for_output, wait_for_phase, wait_for_reason, wait_for_run, wait_for_status,
    with_served_policy_version,
};
use crate::history::assert_check_is_shown;

const AGENT: &str = "prod-us-east/agent";
const STRATEGY: &str = "{canary: {steps: [{setWeight: 100}], soak: 5}}";
const KEEPS_RUNNING: &str = "never-ready";

/// Returns a `JobSpec`. The arguments are further fields of the Job and of its pod, as flow-style YAML.
fn job(tag: &str, job: &str, pod: &str) -> String {
    format!("{{template: {{spec: {{containers: [{{name: test, image: 'tests:{tag}'}}], {pod}}}}}, {job}}}")
}

/// A rollout of a Deployment in a namespace of the same name.
struct Scenario<'a> {
    playground: &'a Playground,
    member: &'a str,
    name: &'a str,
    kubectl: Kubectl,
}

impl<'a> Scenario<'a> {
    async fn new(playground: &'a Playground, member: &'a str, name: &'a str) -> Self {
        let scenario = Self { playground, member, name, kubectl: member_kubectl(playground, member) };
        scenario.run(&["create", "namespace", name]).await;
        scenario.run(&["create", "deployment", "checkout", "--image", V1]).await;
        scenario
    }

    async fn start(playground: &'a Playground, name: &'a str, job: &str) -> Self {
        let scenario = Self::new(playground, EAST, name).await;
        apply(playground, &scenario.manifest(V2, Some(job))).await;
        scenario
    }

    fn manifest(&self, image: &str, job: Option<&str>) -> String {
        let Self { name, member, .. } = self;
        let analysis = job.map(|job| format!("analysis: {{metrics: [{{name: smoke, job: {{spec: {job}}}}}]}}"));
        let payload = format!(
            "workload: {{kind: Deployment, namespace: {name}, name: checkout, images: {{checkout: '{image}'}}}}\n  {}",
            analysis.unwrap_or_default()
        );
        rollout_of(name, &format!("targetClusters: [{member}]"), &payload, STRATEGY)
    }

    async fn run(&self, arguments: &[&str]) -> String {
        self.kubectl.ok(&[&["-n", self.name], arguments].concat()).await.unwrap()
    }

    async fn act(&self, action: &str) {
        self.playground.plugin().ok(&[action, self.name, "--reason", "test"]).await.unwrap();
    }

    async fn wait_for(&self, phase: Phase) {
        wait_for_phase(self.playground, self.name, phase).await;
    }

    async fn wait_for_hold(&self, reason: &str, evidence: &str) {
        wait_for_status(self.playground, self.name, &format!("to wait for {reason}: {evidence}"), |status| {
            assert_ne!(status.phase, Some(Phase::RolledBack), "{status:#?}");
            status.waiting_on.as_ref().is_some_and(|waiting| {
                waiting.reason.as_str() == reason && waiting.message_with_steps().contains(evidence)
            })
        })
        .await;
    }

    /// Waits until the hub knows that a Job is running, and returns the name of its pod.
    async fn wait_for_pod(&self) -> String {
        wait_for_status(self.playground, self.name, "to run its Job", |status| {
            format!("{status:?}").contains("is running")
        })
        .await;
        eventually("the Job's pod to run", || async {
            let get = [
                "get",
                "pods",
                "-l=job-name",
                "--field-selector=status.phase=Running",
                "-o=jsonpath={.items[*].metadata.name}",
            ];
            let name = self.run(&get).await;
            Ok(if name.is_empty() { Err("no pod".to_owned()) } else { Ok(name) })
        })
        .await
    }

    /// The kubelet simulator completes a Job's pod once it is ready.
    async fn complete(&self, pod: &str) {
        let ready = r#"{"status": {"conditions": [{"type": "Ready", "status": "True"}]}}"#;
        self.run(&["patch", "pod", pod, "--subresource=status", "-p", ready]).await;
    }

    /// Waits for a running test container and ends it, but not the injected proxy. Returns the name of its pod.
    async fn end_test_container(&self, exit_code: i32) -> String {
        let pod = eventually("a test container to run", || async {
            let list: Value = serde_json::from_str(&self.run(&["get", "pods", "-l=job-name", "-o=json"]).await)?;
            let mut pods = list["items"].as_array().unwrap().iter();
            let pod = pods.find(|pod| pod.pointer("/status/containerStatuses/0/state/running").is_some());
            Ok(pod.cloned().ok_or_else(|| list.to_string()))
        })
        .await;
        assert_eq!(pod["status"]["containerStatuses"][1]["name"], "proxy");
        let name = pod["metadata"]["name"].as_str().unwrap();
        let state = json!({"terminated": {"exitCode": exit_code}});
        let patch = json!([{"op": "replace", "path": "/status/containerStatuses/0/state", "value": state}]).to_string();
        self.run(&["patch", "pod", name, "--subresource=status", "--type=json", "-p", &patch]).await;
        name.to_owned()
    }

    async fn job_uids(&self) -> String {
        self.run(&["get", "jobs", "-o=jsonpath={.items[*].metadata.uid}"]).await
    }

    /// Waits until the Events show exactly these Jobs as having created a pod, including Jobs that no longer exist.
    async fn assert_only_ran(&self, uids: &str) {
        let selector = "--field-selector=involvedObject.kind=Job,reason=SuccessfulCreate";
        let get = ["get", "events", "-n", self.name, selector, "-o=jsonpath={.items[*].involvedObject.uid}"];
        wait_for_output(&self.kubectl, &get, uids).await;
    }

    async fn wait_for_cleanup(&self) {
        wait_for_output(
            &self.kubectl,
            &["get", "jobs,pods", "-n", self.name, "-l=rollout.example.com/analysis", "-o=name"],
            "",
        )
        .await;
    }

    /// Asserts that `plan` and then the run reject a Job before any change.
    async fn assert_rejects(&self, job: &str, evidence: &str) {
        let manifest = self.manifest(V2, Some(job));
        assert_contains_all(&plan(self.playground, &manifest).await, &["would not start: QueryRejected", evidence]);
        apply(self.playground, &manifest).await;
        self.wait_for_hold("QueryRejected", evidence).await;
        assert_eq!(self.run(&["get", "deployments,jobs", "-o=jsonpath={..image}"]).await, V1);
    }
}

async fn plan(playground: &Playground, manifest: &str) -> String {
    let output = playground.plugin().run_with_input(&["plan", "--verbose", "-f", "-"], manifest).await.unwrap();
    assert_eq!(output.success, !output.stdout.contains("would not start: QueryRejected"), "{output:?}");
    output.stdout
}

static JOBS: Group = Group::new(&shared::REPLICATED);

#[test]
#[ignore = "make test-long"]
fn rule_68_sidecar_does_not_delay_a_verdict_or_a_retry() {
    shared::REPLICATED.run(async |playground| {
        let kubectl = member_kubectl(playground, EAST);
        let policy = with_served_policy_version(include_str!("cases/job-sidecar.yaml")).await;
        kubectl.apply_unvalidated(&policy).await.unwrap();
        let label = "--labels=rollout.example.com/analysis=sidecar-fails";
        let output = "-o=jsonpath={.spec.containers[*].name}";
        let probe = ["run", "test", "-n", "shop", "--image=a", "--dry-run=server", label, output];
        wait_for_output(&kubectl, &probe, "test proxy").await;

        let ((failed, pod), ..) = tokio::join!(
            Box::pin(sidecar_job_fails(playground)),
            Box::pin(sidecar_job_passes(playground, "sidecar-passes", "completions: 2", [0, 0])),
            Box::pin(sidecar_job_passes(playground, "sidecar-retries", "backoffLimit: 1", [1, 0])),
        );
        // The retry took 10s, in which a cleanup would have deleted the failed Job.
        let name = failed.run(&["get", "pod", &pod, "-o=jsonpath={.metadata.ownerReferences[0].name}"]).await;
        assert_eq!(failed.run(&["get", "job", &name, "-o=jsonpath={.spec.activeDeadlineSeconds}"]).await, "");

        let token = StolenToken::of(playground.member(EAST).unwrap(), "rollout-system", "cluster-agent").await;
        for patch in [json!({"spec": {"backoffLimit": 9}}), json!({"metadata": {"finalizers": ["example.com/a"]}})] {
            let write = Patch("/apis/batch/v1/namespaces/sidecar-fails/jobs", &name, patch);
            token.assert_denied(write, "only change the deadline").await;
        }
        kubectl.ok_with_input(&["delete", "-f", "-"], &policy).await.unwrap();
    });
}

async fn sidecar_job_fails(playground: &Playground) -> (Scenario<'_>, String) {
    let scenario = Scenario::start(playground, "sidecar-fails", &job(KEEPS_RUNNING, "", "")).await;
    let pod = scenario.end_test_container(1).await;
    let status = wait_for_phase(playground, scenario.name, Phase::RolledBack).await;
    assert_contains_all(&format!("{status:?}"), &["exit code 1", &pod]);
    (scenario, pod)
}

async fn sidecar_job_passes(playground: &Playground, name: &str, fields: &str, exit_codes: [i32; 2]) {
    let scenario = Scenario::start(playground, name, &job(KEEPS_RUNNING, fields, "")).await;
    for exit_code in exit_codes {
        scenario.end_test_container(exit_code).await;
    }
    scenario.wait_for(Phase::Succeeded).await;
    scenario.wait_for_cleanup().await;
}

#[test]
fn rule_68_failure_rolls_back() {
    JOBS.run(async |playground| {
        let spec = job("fails", "ttlSecondsAfterFinished: 0", "restartPolicy: OnFailure");
        let scenario = Scenario::start(playground, "job-fails", &spec).await;
        let status = wait_for_phase(playground, scenario.name, Phase::RolledBack).await;
        let pod = scenario.run(&["get", "pods", "-l=job-name", "-o=jsonpath={.items[0].metadata.name}"]).await;
        let evidence = ["metric smoke failed", "exit code 1", &format!("kubectl logs -n job-fails {pod} -c test")];
        assert_contains_all(&format!("{status:?}"), &evidence);
        eventually("the history to keep the pod", || async {
            let text = playground.plugin().ok(&["history", scenario.name, "--run", "1"]).await?;
            Ok(if text.contains(&format!("Pod job-fails/{pod}")) { Ok(()) } else { Err(text) })
        })
        .await;
        assert_contains_all(&playground.plugin().ok(&["history", scenario.name]).await.unwrap(), &evidence);
        assert_check_is_shown(playground, scenario.name, "exit code 1").await;
    });
}

#[test]
fn rule_68_example_tests_staging_before_production() {
    JOBS.run(async |playground| {
        let example =
            include_str!("../../../examples/job-analysis.yaml").replacen("name: checkout", "name: job-example", 1);
        label_member(playground, EAST, "env=staging").await;
        let planned = plan(playground, &example).await;
        assert_contains_all(&planned, &["smoke-test", "Job in namespace"]);
        assert!(!planned.contains("would not start"), "{planned}");

        apply(playground, &example.replace(": 5m", ": 5s").replace("tests:v3", "tests:never-ready")).await;
        let staging = Scenario { playground, member: EAST, name: "shop", kubectl: member_kubectl(playground, EAST) };
        let get = ["get", "pods", "-n", "shop", "-l=rollout.example.com/analysis=job-example"];
        let state = [&get[..], &["-o=jsonpath={..phase} {..args[0]}"]].concat();
        wait_for_output(&staging.kubectl, &state, "Running --url=http://checkout.shop").await;
        assert_eq!(members_with(playground, V2).await, [EAST]);
        staging.complete(&staging.run(&[&get[..], &["-o=jsonpath={.items[0].metadata.name}"]].concat()).await).await;
        wait_for_phase(playground, "job-example", Phase::Succeeded).await;
        assert_eq!(members_with(playground, V2).await, [EAST, WEST]);
        staging.wait_for_cleanup().await;
        label_member(playground, EAST, "env=prod").await;
        eventually("the history to show the Job", || async {
            let text = playground.plugin().ok(&["history", "job-example", "--run", "1"]).await?;
            Ok(if text.contains("Pass on cluster prod-us-east: Job shop/rollout-analysis-smoke-test") {
                Ok(())
            } else {
                Err(text)
            })
        })
        .await;
    });
}

#[test]
fn rule_68_timeout_holds() {
    JOBS.run(async |playground| {
        let scenario =
            Scenario::start(playground, "job-timeout", &job(KEEPS_RUNNING, "activeDeadlineSeconds: 3", "")).await;
        scenario.wait_for_hold("GateInconclusive", "exceeded its deadline of 3s").await;
        playground.kubectl().ok(&["delete", "csro", scenario.name]).await.unwrap();
        scenario.wait_for_cleanup().await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_68_evicted_test_runs_again_and_a_deleted_one_holds_until_retry() {
    JOBS.run(async |playground| {
        let scenario = Scenario::start(playground, "job-evicted", &job(KEEPS_RUNNING, "", "")).await;
        let pod = scenario.wait_for_pod().await;
        let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}).to_string();
        let path = format!("/api/v1/namespaces/job-evicted/pods/{pod}/eviction");
        scenario.kubectl.ok_with_input(&["create", "--raw", &path, "-f", "-"], &eviction).await.unwrap();
        scenario.run(&["wait", "--for=delete", "pod", &pod, "--timeout=100s"]).await;
        scenario.complete(&scenario.wait_for_pod().await).await;
        wait_for_run(playground, scenario.name, 1, Phase::Succeeded).await;

        apply(playground, &scenario.manifest(V3, Some(&job(KEEPS_RUNNING, "", "")))).await;
        scenario.run(&["delete", "pod", &scenario.wait_for_pod().await]).await;
        scenario.wait_for_hold("GateInconclusive", "has no result").await;
        scenario.act("retry").await;
        scenario.complete(&scenario.wait_for_pod().await).await;
        wait_for_run(playground, scenario.name, 2, Phase::Succeeded).await;
    });
}

#[test]
fn rule_68_abort_cancels_a_job_that_cannot_start() {
    JOBS.run(async |playground| {
        let scenario = Scenario::start(playground, "job-aborted", &job("v1", "", "nodeSelector: {pool: absent}")).await;
        let has_cause =
            |status: &crds::ClusterScopeRolloutStatus| format!("{status:?}").contains("cannot be scheduled");
        wait_for_status(playground, scenario.name, "to report why its Job cannot start", has_cause).await;
        scenario.act("abort").await;
        scenario.wait_for_cleanup().await;
    });
}

/// The replacement has the name and the metadata of the analysis Job, and completes.
#[test]
#[ignore = "make test-long"]
fn rule_68_deleted_job_is_not_repeated() {
    JOBS.run(async |playground| {
        let scenario = Scenario::start(playground, "job-replaced", &job(KEEPS_RUNNING, "", "")).await;
        scenario.wait_for_pod().await;
        let mut list: Value = serde_json::from_str(&scenario.run(&["get", "jobs", "-o=json"]).await).unwrap();
        list["items"][0]["spec"] = crds::yaml::from_str(&job("v1", "", "restartPolicy: Never")).unwrap();
        scenario
            .kubectl
            .ok_with_input(&["replace", "--force", "--validate=false", "-f", "-"], &list.to_string())
            .await
            .unwrap();
        let foreign = scenario.job_uids().await;
        scenario.wait_for_hold("GateInconclusive", "was deleted").await;
        // The hub cancels the first check before it starts the second.
        scenario.act("retry").await;
        scenario.wait_for_pod().await;
        playground.kubectl().ok(&["delete", "csro", scenario.name]).await.unwrap();
        let get = ["get", "jobs", "-n", scenario.name, "-o=jsonpath={.items[*].metadata.uid}"];
        wait_for_output(&scenario.kubectl, &get, &foreign).await;
    });
}

#[test]
fn rule_68_preflight_only_dry_runs() {
    JOBS.run(async |playground| {
        let scenario = Scenario::new(playground, EAST, "job-malformed").await;
        let valid = plan(playground, &scenario.manifest(V2, Some(&job("v1", "", "")))).await;
        assert!(!valid.contains("would not start") && !valid.contains("not checked"), "{valid}");
        scenario.assert_rejects(&job("v1", "backofLimit: 1", ""), "spec.backofLimit").await;
        scenario.assert_rejects(&job("v1", "", "serviceAccountName: admin"), "analysis.jobs.serviceAccounts").await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_68_restarts_neither_repeat_a_running_job_nor_delete_a_failed_one() {
    JOBS.run_alone(async |playground| {
        let spec = job("fails", "ttlSecondsAfterFinished: 0", "restartPolicy: OnFailure");
        let failed = Scenario::start(playground, "job-kept", &spec).await;
        failed.wait_for(Phase::RolledBack).await;
        let kept = failed.job_uids().await;

        let scenario = Scenario::start(playground, "job-once", &job(KEEPS_RUNNING, "", "")).await;
        let (pod, uid) = (scenario.wait_for_pod().await, scenario.job_uids().await);
        for part in [AGENT, &controllers::leader(playground).await] {
            playground.kill_part(part).await.unwrap();
            playground.start_part(part).await.unwrap();
        }
        scenario.complete(&pod).await;
        scenario.wait_for(Phase::Succeeded).await;
        scenario.wait_for_cleanup().await;
        scenario.assert_only_ran(&uid).await;

        assert!(!kept.is_empty() && failed.job_uids().await == kept, "the failed Job is kept");
        // The restarted agent did not create the Job, and the next run has none.
        apply(playground, &failed.manifest(V3, None)).await;
        failed.wait_for_cleanup().await;
    });
}

#[test]
fn rule_68_agent_and_admission_policy_restrict_the_same_pods() {
    JOBS.run(async |playground| {
        let token = StolenToken::of(playground.member(WEST).unwrap(), "rollout-system", "cluster-agent").await;
        let rules = JobRules::parse(&shared::job_rules().to_string()).unwrap();
        let path = |namespace: &str| format!("/apis/batch/v1/namespaces/{namespace}/jobs");
        let object = |name: &str, template: &Value| json!({"metadata": {"name": name}, "spec": {"template": template}});
        let cases: Vec<Value> = crds::yaml::from_str(include_str!("cases/job-pods.yaml")).unwrap();
        let templates: Vec<Value> = cases.iter().map(pod_template).collect();
        for (case, template) in cases.iter().zip(&templates) {
            let (needs, job) = (case["needs"].as_str(), object("rollout-analysis-a", template));
            assert_eq!(
                rules.find_missing("default", template).first().map(|missing| missing.grant.key()),
                needs,
                "{case}"
            );
            match needs {
                Some(key) => {
                    token.assert_denied(Create(&path("default"), job.clone()), &format!("analysis.jobs.{key}")).await;
                }
                None => token.assert_allowed(Create(&path("default"), job.clone())).await,
            }
            // Manifests may create Deployments in the first namespace, and the values list the second.
            for namespace in ["shop", "kube-public"] {
                token.assert_allowed(Create(&path(namespace), job.clone())).await;
            }
        }
        for namespace in ["kube-system", "rollout-system"] {
            token
                .assert_denied(
                    Create(&path(namespace), object("rollout-analysis-a", &templates[0])),
                    "only run Jobs where",
                )
                .await;
        }
        member_kubectl(playground, WEST).ok(&["-n", "default", "create", "job", "foreign", "--image=a"]).await.unwrap();
        let scale = json!({"spec": {"parallelism": 2}});
        token.assert_denied(Patch(&path("default"), "foreign", scale), "only write analysis Jobs").await;
        token.assert_denied(Delete(&path("default"), "foreign"), "only write analysis Jobs").await;
        token.assert_denied(Create(&path("shop"), object("other", &templates[0])), "only write analysis Jobs").await;
    });
}

fn pod_template(case: &Value) -> Value {
    let (mut pod, mut container) = (case["pod"].clone(), case["container"].clone());
    (container["name"], container["image"]) = (json!("test"), json!("tests:v1"));
    (pod["containers"], pod["restartPolicy"]) = (json!([container]), json!("Never"));
    pod["automountServiceAccountToken"] = json!(pod["automountServiceAccountToken"] == true);
    json!({"metadata": case["metadata"], "spec": pod})
}

#[test]
#[ignore = "make test-long"]
fn rule_68_member_without_jobs_holds_before_any_change() {
    shared::TWO.run(async |playground| {
        let scenario = Scenario::new(playground, EAST, "job-disabled").await;
        scenario.assert_rejects(&job("v1", "", ""), "analysis.jobs.enabled").await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_68_job_uses_the_namespace_and_account_that_its_revision_creates() {
    shared::ONE.run(async |playground| {
        let manifest = |extra: &str| {
            let payload = format!(
                "manifests: [{{apiVersion: v1, kind: Namespace, metadata: {{name: job-new}}}},
    {{apiVersion: v1, kind: ServiceAccount, metadata: {{namespace: job-new, name: tester}}}}, {extra}]
  analysis: {{metrics: [{{name: smoke, job: {{spec: {}}}}}]}}",
                job("v1", "", "serviceAccountName: tester")
            );
            rollout_of("job-new", &format!("targetClusters: [{EAST}]"), &payload, STRATEGY)
        };
        apply(playground, &manifest("")).await;
        wait_for_phase(playground, "job-new", Phase::Succeeded).await;
        let get = [
            "get",
            "events",
            "-n",
            "job-new",
            "--field-selector=reason=Completed",
            "-o=jsonpath={..involvedObject.kind}",
        ];
        wait_for_output(&member_kubectl(playground, EAST), &get, "Job").await;

        apply(
            playground,
            &manifest("{apiVersion: batch/v1, kind: Job, metadata: {namespace: job-new, name: rollout-analysis-a}}"),
        )
        .await;
        let waiting = wait_for_reason(playground, "job-new", "Rejected").await.waiting_on.unwrap();
        assert_contains_all(&waiting.message, &["reserved for analysis Jobs"]);
    });
}

/// Runs on an agentless member whose kubeconfig belongs to an administrator.
pub async fn remote_agent_runs_jobs(playground: &Playground, member: &str) {
    let scenario = Scenario::new(playground, member, "job-agentless").await;
    let in_system =
        scenario.manifest(V2, Some(&job("v1", "", ""))).replace("namespace: job-agentless", "namespace: kube-system");
    assert_contains_all(&plan(playground, &in_system).await, &["QueryRejected", "remoteAgents.workloadNamespaces"]);
    apply(playground, &scenario.manifest(V2, Some(&job(KEEPS_RUNNING, "", "")))).await;
    scenario.complete(&scenario.wait_for_pod().await).await;
    scenario.wait_for(Phase::Succeeded).await;
    scenario.wait_for_cleanup().await;
}
