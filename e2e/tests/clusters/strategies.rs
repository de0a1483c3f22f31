//! Runs `examples/required-strategy.yaml` as a tenant who has only the `deploy` verb.

use crds::Phase;
use e2e::kubectl::Output;
use e2e::playground::Playground;
use e2e::repository;
use futures::future::join_all;

use crate::common::{
    apply, assert_contains_all, assert_fails, assert_wait_exits, controllers, eventually, shared, wait_for_approval,
    wait_for_reason, wait_for_run, wait_for_status,
};

const NAME: &str = "governed";
const REFERENCE: &str = "strategyRef: {name: standard}";
const AT_ONCE: &str = "{canary: {steps: [{setWeight: 100}]}}";

fn read_example(file: &str) -> String {
    std::fs::read_to_string(repository().join("examples").join(file)).unwrap()
}

fn object(kind: &str, name: &str, spec: &str) -> String {
    format!("apiVersion: rollout.example.com/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {spec}\n")
}

/// Runs kubectl as the tenant, with space-separated `arguments`.
async fn as_tenant(playground: &Playground, arguments: &str, input: &str) -> Output {
    let arguments: Vec<_> =
        ["--as=dev", "--as-group=shop-developers"].into_iter().chain(arguments.split(' ')).collect();
    playground.kubectl().run_with_input(&arguments, input).await.unwrap()
}

/// Applies a manifest as the tenant, whose roles may not be in effect yet.
async fn deploy(playground: &Playground, manifest: &str) {
    eventually("the tenant to apply the rollout", || async {
        let output = as_tenant(playground, "apply -f -", manifest).await;
        Ok(if output.success { Ok(()) } else { Err(output.stderr) })
    })
    .await;
}

#[test]
fn rule_72_75_tenant_reaches_production_only_through_the_required_strategy() {
    shared::FAKES.run(async |playground| {
        let example = read_example("required-strategy.yaml")
            .replace("soak: 1h", "soak: 1s")
            .replace("metadata: {name: checkout}", &format!("metadata: {{name: {NAME}, labels: {{env: staging}}}}"));
        let [strategy, policy, rollout] = example.split("---\n").collect::<Vec<_>>()[..] else { panic!("{example}") };
        let roles = read_example("rbac.yaml").replace("deploy, approve, abort, retry, resume", "deploy");
        let roles = roles.replace("checkout", NAME);
        let inline = rollout.replace(REFERENCE, &format!("rolloutStrategy: {AT_ONCE}"));
        apply(playground, &[policy, &object("RolloutStrategy", "fast", AT_ONCE), &roles].join("---\n")).await;
        tokio::join!(
            schema_requires_one_strategy(playground, rollout),
            plan_reads_the_file(playground, strategy, rollout)
        );

        // None of these strategies has an approval, so the tenant may switch between them.
        deploy(playground, rollout).await;
        wait_for_reason(playground, NAME, "StrategyMissing").await;
        for (run, manifest) in (1..).zip([&inline, &rollout.replace("standard", "fast")]) {
            deploy(playground, manifest).await;
            wait_for_run(playground, NAME, run, Phase::Holding).await;
            let status = wait_for_reason(playground, NAME, "StrategyNotAllowed").await;
            assert_contains_all(&status.waiting_on.unwrap().message, &["production", "standard"]);
        }
        deploy(playground, rollout).await;
        wait_for_reason(playground, NAME, "StrategyMissing").await;
        apply(playground, strategy).await;
        wait_for_status(playground, NAME, "to start with the strategy", |status| status.run == 3).await;
        assert_wait_exits(playground, &[NAME, "--stage", "staging"], 0).await;
        wait_for_approval(playground, NAME, "prod", 0).await;
        preview_the_strategy_alone(playground, strategy).await;
        tenant_cannot_remove_the_approval(playground, rollout, &inline).await;
        deploy(playground, &format!("{rollout}  revisionHistoryLimit: 5\n")).await;

        playground.kubectl().ok(&["delete", "rolloutstrategies", "--all"]).await.unwrap();
        wait_for_status(playground, NAME, "to keep the deleted strategy", |status| {
            status.strategy.as_ref().is_some_and(|pinned| pinned.outdated)
        })
        .await;
        assert_eq!(playground.fakes().ledger().count(NAME, "v2"), 1);
        playground.plugin().ok(&["approve", NAME, "--stage", "prod"]).await.unwrap();
        wait_for_run(playground, NAME, 3, Phase::Succeeded).await;
        assert_eq!(playground.fakes().ledger().count(NAME, "v2"), 3);
        let url = controllers::dashboard_url(playground);
        let history = playground.plugin().ok(&["history", NAME, "--controller", &url]).await.unwrap();
        assert_contains_all(&history, &["STRATEGY", "standard", "fast"]);
        playground.kubectl().ok_with_input(&["delete", "-f", "-"], &roles).await.unwrap();
    });
}

async fn schema_requires_one_strategy(playground: &Playground, rollout: &str) {
    for manifest in [
        rollout.replace(REFERENCE, ""),
        format!("{rollout}  rolloutStrategy: {AT_ONCE}\n"),
        object("RolloutStrategy", "empty", "{}"),
    ] {
        assert_fails(&playground.kubectl().apply(&manifest).await.unwrap(), &["exactly one of"]);
    }
}

async fn preview_the_strategy_alone(playground: &Playground, strategy: &str) {
    let (file, url) = (playground.dir().join("strategy.yaml"), controllers::dashboard_url(playground));
    let longer = strategy.replace("soak: 1s", "soak: 7m");
    for (command, text, code, expected) in [
        ("plan", strategy, 0, &["standard: unchanged, used by 1 rollout", NAME][..]),
        ("diff", strategy, 0, &["RolloutStrategy standard: no changes"]),
        ("diff", &longer, 1, &["RolloutStrategy standard (changed)", NAME, "soak 7m", "The run in progress keeps"]),
        ("plan", &strategy.replace("env: staging", "env: absent"), 1, &["would hold: StageEmpty"]),
    ] {
        std::fs::write(&file, text).unwrap();
        let arguments = [command, "-f", file.to_str().unwrap(), "--controller", &url];
        let output = playground.plugin().run(&arguments).await.unwrap();
        assert_eq!(output.code, Some(code), "{output:?}");
        assert_contains_all(&output.stdout, expected);
    }
}

/// The strategy exists only in the file, and its template only on the hub.
async fn plan_reads_the_file(playground: &Playground, strategy: &str, rollout: &str) {
    let template = "{args: [{name: service}], from: Member, initialDelay: 60s, metrics: [\
        {name: orders, job: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: test, image: 'shop/smoke:3'}]}}}}}, \
        {name: health, web: {url: 'http://{{args.service}}.{{namespace}}/health'}, successCondition: 'result.status == \"ok\"'}]}";
    apply(playground, &object("RolloutAnalysisTemplate", "smoke", template)).await;
    let strategy = strategy.replace("soak: 1s", "soak: 1h\n    analysis: {templates: [{templateName: smoke}]}");
    let (file, url) = (playground.dir().join("governed.yaml"), controllers::dashboard_url(playground));
    let analysis = "analysis: {args: [{name: service, value: checkout}]}";
    std::fs::write(&file, format!("{strategy}---\n{rollout}  {analysis}\n")).unwrap();
    let plan = eventually("the controller to know the template", || async {
        let output =
            playground.plugin().run(&["plan", "--verbose", "-f", file.to_str().unwrap(), "--controller", &url]).await?;
        Ok(if output.success && output.stdout.contains("smoke.orders") {
            Ok(output.stdout)
        } else {
            Err(output.stdout + &output.stderr)
        })
    })
    .await;
    assert_contains_all(&plan, &["RolloutStrategy standard", "smoke.orders", "checkout.shop/health"]);
}

async fn tenant_cannot_remove_the_approval(playground: &Playground, rollout: &str, inline: &str) {
    let clear_status = r#"--subresource=status --type=merge -p {"status":{"strategyHasApprovals":false}}"#;
    let attempts: [(&str, &str, &str); 10] = [
        ("apply -f -", inline, "requires verb approve"),
        ("apply -f -", &rollout.replace("standard", "fast"), "may not change the strategy of"),
        ("apply -f -", &rollout.replace("[staging, prod]", "[prod]"), "may not change the target clusters of"),
        ("delete -f -", rollout, "requires verb approve"),
        (&format!("patch csro {NAME} {clear_status}"), "", "clusterscoperollouts/status"),
        ("apply -f -", &object("RolloutStrategy", "standard", AT_ONCE), "cannot patch resource"),
        ("create -f -", &object("RolloutPolicy", "mine", "{}"), "cannot create resource"),
        ("delete rolloutpolicy production", "", "cannot delete resource"),
        ("apply -f -", &object("RolloutAnalysisTemplate", "smoke", "{}"), "cannot patch resource"),
        ("label membercluster fake-0002 env=staging --overwrite", "", "Forbidden"),
    ];
    join_all(attempts.map(async |(arguments, input, expected)| {
        assert_fails(&as_tenant(playground, arguments, input).await, &[expected]);
    }))
    .await;
    let approval = ["approve", NAME, "--stage", "prod", "--as=dev", "--as-group=shop-developers"];
    assert_fails(&playground.plugin().run(&approval).await.unwrap(), &["verb approve"]);
}
