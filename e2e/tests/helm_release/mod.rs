//! `render --helm-release` with the real source-controller and helm-controller.

use crds::Phase;
use e2e::harness::TestDir;
use e2e::playground::Options;
use serde_json::{Value, json};

use crate::Flux;
use crate::common::docs::{operations_blocks, shell_blocks};
use crate::common::helm::HelmApp;
use crate::common::pods::{PodView, Pods};
use crate::common::{
    EAST, assert_contains_all, start_fleet, stop_fleet, wait_for_reason, wait_for_run, wait_for_status,
};

const APPLY: &str = "kubectl apply --server-side -f rollout.yaml";
/// The flag that `examples/flux-controllers` gives to helm-controller.
pub const DEFAULT_ACCOUNT: &str = "--default-service-account=helm-release";

#[tokio::test(flavor = "multi_thread")]
async fn rule_88_helm_release_is_taken_over_upgraded_rolled_back_and_handed_back() {
    let dir = TestDir::new("helm-release").unwrap();
    let rules = json!([
        {"apiGroups": ["source.toolkit.fluxcd.io"], "resources": ["helmrepositories"]},
        {"apiGroups": ["helm.toolkit.fluxcd.io"], "resources": ["helmreleases"]},
        {"apiGroups": [""], "resources": ["configmaps"]},
    ]);
    let options = Options::new(dir.path(), 0, 1).named(&[EAST]).with_manifests("shop", rules).with_prometheus();
    let playground = start_fleet(Options { nodes: 3, ..options }).await;
    let flux = Flux::start_with(&playground, dir.path(), &[DEFAULT_ACCOUNT]).await;
    let new = async |name| Release { app: HelmApp::new(&playground, dir.path(), name).await, registry: &flux.registry };
    let charts = new("charts").await;
    tokio::join!(charts.push_charts(), charts.grant_namespace());
    let names = ["client", "server", "ledger", "first", "blocked", "measured", "fresh", "tenant", "vault"];
    let [client, server, ledger, first, blocked, measured, fresh, tenant, vault] =
        futures::future::join_all(names.map(new)).await.try_into().ok().unwrap();
    tokio::join!(
        client.round_trip(false),
        server.round_trip(true),
        ledger.stuck_pod_and_failed_upgrade_do_not_block_the_rollback(),
        first.adopted_release_is_never_uninstalled(),
        blocked.old_fault_does_not_fail_the_takeover(),
        fresh.own_release_is_uninstalled_without_its_secret(),
        measured.gate_measures_the_workloads(),
        tenant.other_namespace_is_frozen_and_forbidden(),
        vault.dropped_stateful_set_keeps_its_claims(),
    );
    flux.parts[0].stop().await;
    ledger.registry_outage_is_no_fault().await;
    flux.stop().await;
    stop_fleet(playground).await;
}

struct Release<'a> {
    app: HelmApp<'a>,
    registry: &'a str,
}

impl Release<'_> {
    async fn push_charts(&self) {
        for (version, tag) in [("1.0.0", "v1"), ("2.0.0", "v2"), ("3.0.0", "never-ready"), ("4.0.0", "v4-e50")] {
            self.check_out(version, tag).await;
            let push =
                format!("helm package chart; helm push app-{version}.tgz oci://{}/charts --plain-http", self.registry);
            self.app.run(&push).await;
        }
    }

    async fn grant_namespace(&self) {
        let (_, section) = include_str!("../../../docs/guides/gitops.md").split_once("### Grant a namespace").unwrap();
        self.app.run(shell_blocks(section)[0]).await;
        // The playground does not aggregate these roles into `admin`.
        let bind = "for role in admin edit view; do kubectl --context prod-eu -n shop create rolebinding helm-$role \
                    --clusterrole=system:aggregate-to-$role --serviceaccount=shop:helm-release; done";
        self.app.run(bind).await;
    }

    /// Makes `./chart` this version.
    async fn check_out(&self, version: &str, tag: &str) {
        self.app.run(&format!("sed -i 's/^version:.*/version: {version}/; s/^tag:.*/tag: {tag}/' chart/*.yaml")).await;
    }

    async fn add_value(&self, line: &str) {
        self.app.run(&format!("echo '{line}' >> values.yaml")).await;
    }

    /// Runs the page's `render` with more flags.
    async fn render(&self, flags: &str) {
        let commands = operations_blocks("adopt-and-leave", "Adopting with a Flux HelmRelease").concat();
        let (render, _) = commands.split_once(APPLY).unwrap();
        let flags = format!("1.0.0 {flags} -- --plain-http");
        self.app.run(&render.replace("registry.example.com", self.registry).replace("1.0.0", &flags)).await;
    }

    /// Follows the page without analysis, and shortens the deadline of later revisions.
    async fn adopt(&self) {
        self.render("--no-analysis").await;
        self.app.run(&format!("{APPLY}; kubectl clusterrollout wait greeter")).await;
        self.edit(r"s/  rolloutStrategy:/&\n    progressDeadlineSeconds: 60/").await;
    }

    async fn edit(&self, expression: &str) {
        self.app.run(&format!("sed -i '{expression}' rollout.yaml")).await;
    }

    async fn update(&self, version: &str) {
        let render = "kubectl clusterrollout render";
        let update = format!("{render} --update rollout.yaml --version {version} -- --plain-http");
        self.app.run(&format!("{update}; {render} --check rollout.yaml -- --plain-http")).await;
    }

    /// Applies the file, and returns the status as JSON once the run has ended in `phase`.
    async fn roll_out(&self, run: i64, phase: Phase) -> String {
        let HelmApp { playground, name, .. } = &self.app;
        self.app.run(APPLY).await;
        let has_ended = |now| now == phase || now == Phase::RollingBack;
        wait_for_status(playground, name, "to end", |status| status.run == run && status.phase.is_some_and(has_ended))
            .await;
        json!(wait_for_run(playground, name, run, phase).await).to_string()
    }

    async fn pods(&self) -> Pods {
        Pods::of_workload(self.app.playground, EAST, &self.app.name).await
    }

    /// Checks the pods, and that `helm list` agrees with them.
    async fn assert_runs(&self, version: &str, tag: &str) {
        let pods = self.pods().await.list().await.unwrap();
        assert!(pods.len() == 2 && pods.iter().all(|pod| pod.tag == tag && pod.is_ready()), "{pods:?}");
        assert_contains_all(&self.app.helm("list --filter greeter").await, &["deployed", &format!("app-{version}")]);
    }

    async fn round_trip(&self, is_server_side: bool) {
        let app = &self.app;
        if is_server_side {
            // Flux waits for the Job, but not for the pods.
            self.add_value("job: {restartPolicy: Never, annotations: {}}").await;
        }
        let password = app.install(is_server_side).await;
        let installed = app.spec().await;
        self.adopt().await;
        assert_eq!(app.spec().await, installed);
        self.assert_runs("1.0.0", "v1").await;

        // A null removes the chart's default.
        self.add_value("debug: null").await;
        self.update("2.0.0").await;
        self.roll_out(2, Phase::Succeeded).await;
        self.assert_runs("2.0.0", "v2").await;
        let running = app.spec().await;
        assert!(!running.to_string().contains("DEBUG") && app.get("service").await.is_null(), "{running}");

        self.update("3.0.0").await;
        assert_contains_all(&self.roll_out(3, Phase::RolledBack).await, &[&format!("Deployment shop/{}", app.name)]);
        self.assert_runs("2.0.0", "v2").await;

        app.follow("Deleting the rollout").await;
        app.follow("Removing the HelmRelease").await;
        self.assert_runs("2.0.0", "v2").await;
        self.check_out("2.0.0", "v2").await;
        app.return_to_helm(&running).await;
        assert_eq!(app.password().await, password);
    }

    async fn stuck_pod_and_failed_upgrade_do_not_block_the_rollback(&self) {
        self.add_value("kind: StatefulSet").await;
        self.adopt().await;
        self.assert_runs("1.0.0", "v1").await;
        self.update("3.0.0").await;
        self.roll_out(2, Phase::RolledBack).await;
        self.assert_runs("1.0.0", "v1").await;
        // The hook fails after Helm has added a ServiceAccount and a port.
        self.add_value("debug: false\nhostPort: 7202").await;
        self.add_value("job: {restartPolicy: Invalid, annotations: {helm.sh/hook: post-upgrade}}").await;
        self.update("2.0.0").await;
        assert_contains_all(&self.roll_out(3, Phase::RolledBack).await, &["post-upgrade"]);
        assert!(self.app.get("serviceaccount").await.is_null());
        assert!(!self.app.get("statefulset").await["spec"].to_string().contains("7202"));
        self.assert_runs("1.0.0", "v1").await;
        self.edit("s/Invalid/Never/").await;
        self.roll_out(4, Phase::Succeeded).await;
    }

    async fn registry_outage_is_no_fault(&self) {
        let member = "kubectl --context prod-eu -n shop";
        let fail = format!(
            "{member} delete helmchart shop-greeter
             {member} annotate helmrelease greeter reconcile.fluxcd.io/requestedAt=now
             {member} wait helmrelease greeter --for=condition=Ready=False"
        );
        self.app.run(&fail).await;
        // A new revision makes the agent judge the release again.
        self.edit(r"s/^      annotations:/&\n        example.com\/note: new/").await;
        self.roll_out(5, Phase::Succeeded).await;
    }

    async fn adopted_release_is_never_uninstalled(&self) {
        let app = &self.app;
        let password = app.install(true).await;
        self.adopt().await;
        app.run(
            "kubectl --context prod-eu -n shop annotate helmrelease greeter rollout.example.com/allow-data-loss=true",
        )
        .await;
        app.run("kubectl clusterrollout rollback greeter --uninstall --reason=test").await;
        self.wait_for_text("deleting it would uninstall the release").await;
        self.update("2.0.0").await;
        self.roll_out(2, Phase::Succeeded).await;
        self.edit("/^  manifests:/,$c\\  manifests: [{apiVersion: v1, kind: ConfigMap, metadata: {namespace: shop, name: other}}]").await;
        self.confirm_deletion().await;
        let status = self.roll_out(3, Phase::Succeeded).await;
        assert_contains_all(&status, &["not pruned: HelmRelease shop/first, HelmRepository shop/rollout-first"]);
        self.assert_runs("2.0.0", "v2").await;
        assert_eq!(app.password().await, password);
    }

    async fn own_release_is_uninstalled_without_its_secret(&self) {
        self.adopt().await;
        let password = self.app.password().await;
        self.app.run("kubectl clusterrollout rollback greeter --uninstall --reason=test").await;
        wait_for_run(self.app.playground, &self.app.name, 1, Phase::RolledBack).await;
        self.wait_for_text("kept by Helm: Secret shop/fresh").await;
        assert!(self.app.get("deployment").await.is_null());
        assert_eq!(self.app.password().await, password);
    }

    /// Four pods need a host port on three nodes.
    async fn old_fault_does_not_fail_the_takeover(&self) {
        self.add_value("replicas: 4\nhostPort: 7201").await;
        self.app.helm("install greeter ./chart -f values.yaml").await;
        self.pods().await.wait_for(1, "unschedulable", PodView::is_unschedulable).await;
        self.pods().await.wait_for(3, "ready", PodView::is_ready).await;
        self.adopt().await;
        self.wait_for_text("Excused").await;
        self.edit("/releaseName: /d").await;
        self.app.run(APPLY).await;
        self.wait_for_text("uninstalls its release").await;
    }

    async fn gate_measures_the_workloads(&self) {
        self.app.install(true).await;
        self.adopt().await;
        // The default strategy has a gate.
        self.app.run("rm rollout.yaml").await;
        self.render("").await;
        self.edit(r#"s/pause: "5m"/pause: 1m/; s/  rolloutStrategy:/&\n    progressDeadlineSeconds: 60/"#).await;
        self.update("4.0.0").await;
        let status: Value = self.roll_out(2, Phase::RolledBack).await.parse().unwrap();
        assert_eq!(status["gate"]["verdict"], "Fail");
        self.assert_runs("1.0.0", "v1").await;
        self.edit("s/4.0.0/5.0.0/").await;
        assert_contains_all(&self.roll_out(3, Phase::RolledBack).await, &["HelmChart"]);
        self.assert_runs("1.0.0", "v1").await;
    }

    async fn other_namespace_is_frozen_and_forbidden(&self) {
        let app = &self.app;
        self.render("--no-analysis").await;
        self.edit("s/targetNamespace: shop/targetNamespace: kube-system/").await;
        assert_contains_all(&app.run("kubectl clusterrollout permissions -f rollout.yaml").await, &["cluster-admin"]);
        app.run("kubectl clusterrollout freeze --all -n kube-system --reason=test").await;
        self.app.run(APPLY).await;
        wait_for_reason(app.playground, &app.name, "Frozen").await;
        assert!(app.get("helmrelease").await.is_null());
        app.run("kubectl clusterrollout unfreeze --all").await;
        self.wait_for_text("forbidden").await;
        let get = "kubectl --context prod-eu -n kube-system get deployment greeter --ignore-not-found";
        assert_eq!(app.run(get).await.trim(), "");
    }

    /// Without replicas, the test needs no volumes.
    async fn dropped_stateful_set_keeps_its_claims(&self) {
        self.add_value("kind: StatefulSet\nreplicas: 0\nclaims: true").await;
        self.adopt().await;
        self.app.run("printf 'replicas: 0\\ntag: v2\\n' > values.yaml").await;
        self.update("1.0.0").await;
        self.confirm_deletion().await;
        let status: Value = self.roll_out(2, Phase::Succeeded).await.parse().unwrap();
        assert_eq!(status["version"], "v2");
        self.wait_for_text("kept by Helm: StatefulSet shop/vault").await;
        assert!(self.app.get("statefulset").await.is_object());
    }

    /// Applies a file that drops all workloads, and confirms that.
    async fn confirm_deletion(&self) {
        self.app.run(APPLY).await;
        crate::common::confirm_deletion(self.app.playground, &self.app.name).await;
    }

    async fn wait_for_text(&self, text: &str) {
        wait_for_status(self.app.playground, &self.app.name, text, |status| json!(status).to_string().contains(text))
            .await;
    }
}
