//! `enroll --contexts` and the permission presets, with `enroll` and with Helm.

use e2e::playground::charts;
use serde_json::{Value, json};

use crate::agent_permissions::{ADD_ON, read_grants};
use crate::common::agent_token::Write::{Create, Delete, Patch};
use crate::common::agent_token::{StolenToken, core, named};
use crate::common::docs::Shell;
use crate::common::installed::{InstalledFleet, MEMBERS, SYSTEM};
use crate::common::{assert_contains_all, assets, eventually, wait_for_output};

/// The context of the second member.
const ARN: &str = "arn:aws:eks:us-west-2:111122223333:cluster/prod-us-west";
const ENROLL: &str = "kubectl clusterrollout enroll --label env=prod";
const HELM: &str = "helm upgrade --install rollout-member deploy/charts/rollout-member --kube-context $WEST \
    --namespace rollout-system --take-ownership --force-conflicts --reuse-values";
const RBAC: &str = "rbac.authorization.k8s.io";
/// Prints the Pod Security level of the namespaces that follow.
const GET_LEVELS: &str = r"kubectl get namespace \
    -o=jsonpath='{range .items[*]}{.metadata.name}={.metadata.labels.pod-security\.kubernetes\.io/enforce},{end}'";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn rule_47_presets_grant_what_they_describe_in_several_contexts() {
    let fleet = InstalledFleet::empty("presets", &MEMBERS).await;
    let shell = fleet.shell().await;
    shell.run("kubectl apply --server-side -k deploy/hub; kubectl config view --flatten > contexts").await;
    let shell = shell.with_env("KUBECONFIG", "contexts").with_env("EAST", MEMBERS[0]).with_env("WEST", ARN);
    let contexts = "kubectl config rename-context prod-us-west $WEST
        kubectl config set-cluster dead --server=https://127.0.0.1:1
        kubectl config set-credentials dead --token=none
        kubectl config set-context dead --cluster=dead --user=dead";
    shell.run(contexts).await;

    invalid_input_changes_nothing(&fleet, &shell).await;
    let enroll = format!("{ENROLL} --contexts dead,$EAST,$WEST --permissions namespaces --namespaces web,shop");
    let connected = ["prod-us-east: agent connected", "prod-us-west: agent connected"];
    let output = run_failing(&shell, &enroll).await;
    assert_contains_all(&output, &connected);
    assert_contains_all(&output, &["error: dead: ", "2 of 3 clusters succeeded", "--contexts dead"]);

    only_new_namespaces_enforce_baseline(&fleet, &shell).await;
    chart_installs(&fleet).await;
    token_cannot_exceed_the_namespace_preset(&fleet).await;
    external_ips_cannot_change(&fleet, &shell).await;
    further_kinds_survive_enrollment_and_match_the_chart(&fleet, &shell).await;
    chart_labels_new_namespaces_and_allows_listed_ips(&fleet, &shell).await;
    cluster_admin_installs_an_add_on(&fleet, &shell).await;

    shell.run(&format!("{ENROLL} --contexts $EAST --permissions images")).await;
    let grants = read_grants(&fleet.members[0]).await;
    for role in ["cluster-admin", "cluster-agent-manifests"] {
        assert!(!grants.contains(&format!(r#""name":"{role}""#)), "{role} is still bound: {grants}");
    }
    let token = StolenToken::of(&fleet.members[0], SYSTEM, "cluster-agent").await;
    token.assert_denied(Create(&core("web", "configmaps"), named("a")), "cannot create").await;
    token.assert_denied(Patch("/api/v1/namespaces", "web", json!({})), "cannot patch").await;
}

/// Runs a command that must exit with 1, and returns its output.
async fn run_failing(shell: &Shell, command: &str) -> String {
    shell.run(&format!("code=0; {command} || code=$?; test $code = 1")).await
}

async fn invalid_input_changes_nothing(fleet: &InstalledFleet, shell: &Shell) {
    for (flags, expected) in [
        ("$EAST,typo", "'typo' is not in the kubeconfig"),
        ("$WEST,prod-us-west=$EAST", "would both be member prod-us-west"),
        ("$WEST,East=$EAST", "not a DNS label"),
        ("$EAST --permissions namespaces", "must be used together"),
        ("$EAST --namespaces web", "must be used together"),
        ("$EAST --permissions namespaces --namespaces kube-system", "use --permissions cluster-admin"),
        ("$EAST --permissions namespaces --namespaces rollout-members", "is reserved"),
        ("$EAST --permissions cluster-admin --agentless", "remoteAgents.manifests"),
        ("$WEST,a=$EAST,b=$EAST", "have the same cluster ID"),
    ] {
        assert_contains_all(&run_failing(shell, &format!("{ENROLL} --contexts {flags}")).await, &[expected]);
    }
    assert_eq!(fleet.hub.kubectl().ok(&["get", "membercluster", "-o=name"]).await.unwrap(), "");
}

/// The namespace `shop` existed before the enrollment.
async fn only_new_namespaces_enforce_baseline(fleet: &InstalledFleet, shell: &Shell) {
    assert_eq!(shell.run(&format!("{GET_LEVELS} shop web --context $EAST")).await, "shop=,web=baseline,");
    eventually("check to warn about shop", || async {
        let report = fleet.plugin.run(&["check"]).await?.stdout;
        let warns = report.contains("! pod security: no level enforced on 2 of 2") && report.contains("pods in shop\n");
        Ok(if warns { Ok(()) } else { Err(report) })
    })
    .await;
}

fn service_with_external_ip(address: &str) -> Value {
    json!({"metadata": {"name": "a"}, "spec": {"ports": [{"port": 80}], "externalIPs": [address]}})
}

async fn external_ips_cannot_change(fleet: &InstalledFleet, shell: &Shell) {
    let setup = "kubectl --context $EAST -n web expose deployment app --name old --port 80 --external-ip 192.0.2.1
        kubectl --context $EAST -n web create role services --verb create,patch --resource services
        kubectl --context $EAST -n web create rolebinding services --role services --serviceaccount web:app";
    shell.run(setup).await;
    let agent = StolenToken::of(&fleet.members[0], SYSTEM, "cluster-agent").await;
    let pod = StolenToken::of(&fleet.members[0], "web", "app").await;
    let services = core("web", "services");
    for token in [&agent, &pod] {
        token.assert_denied(Create(&services, service_with_external_ip("192.0.2.1")), "new externalIPs").await;
        let addition = json!({"spec": {"externalIPs": ["192.0.2.1", "192.0.2.2"]}});
        token.assert_denied(Patch(&services, "old", addition), "new externalIPs").await;
        token.assert_allowed(Patch(&services, "old", json!({"spec": {"selector": {"app": "other"}}}))).await;
    }
    agent.assert_denied(Patch(&services, "old", json!({"spec": {"externalIPs": null}})), "could not restore").await;
    agent.assert_denied(Delete(&services, "old"), "could not restore").await;
}

async fn chart_labels_new_namespaces_and_allows_listed_ips(fleet: &InstalledFleet, shell: &Shell) {
    shell
        .run(&format!("{HELM} --set 'permissions.namespaces={{pay,shop,web}},permissions.externalIPs={{192.0.2.1}}'"))
        .await;
    let token = StolenToken::of(&fleet.members[1], SYSTEM, "cluster-agent").await;
    let services = core("pay", "services");
    token.assert_denied(Create(&services, service_with_external_ip("192.0.2.2")), "new externalIPs").await;
    token.assert_allowed(Create(&services, service_with_external_ip("192.0.2.1"))).await;
    // The label survives this upgrade, in which the new namespace leaves the release.
    shell.run(&format!("{HELM} --set-json permissions.externalIPs=[]")).await;
    let levels = shell.run(&format!("{GET_LEVELS} pay shop web --context $WEST")).await;
    assert_eq!(levels, "pay=baseline,shop=,web=baseline,");
}

async fn chart_installs(fleet: &InstalledFleet) {
    let crd = "{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition,
        metadata: {name: servicemonitors.monitoring.coreos.com},
        spec: {group: monitoring.coreos.com, scope: Namespaced, names: {kind: ServiceMonitor, plural: servicemonitors},
          versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}";
    for member in &fleet.members {
        member.kubectl().apply_server_side(&format!("---\n{crd}")).await.unwrap();
    }
    fleet.hub.kubectl().apply_server_side(include_str!("cases/chart.yaml")).await.unwrap();
    wait_for_success(fleet, "chart").await;
    for member in &fleet.members {
        let get = ["-n", "web", "get", "secret/app", "servicemonitor/app", "rolebinding/app", "job/migrate"];
        member.kubectl().ok(&get).await.unwrap();
        wait_for_output(&member.kubectl(), &["get", "ns", "web", "-o=jsonpath={.metadata.labels.team}"], "web").await;
    }
}

async fn wait_for_success(fleet: &InstalledFleet, rollout: &str) {
    eventually(&format!("{rollout} to succeed"), || async {
        let get = ["get", "csro", rollout, "-o=jsonpath={.status.phase} {.status.waitingOn.message}"];
        let status = fleet.hub.kubectl().ok(&get).await?;
        Ok(if status.starts_with("Succeeded") { Ok(()) } else { Err(status) })
    })
    .await;
}

async fn token_cannot_exceed_the_namespace_preset(fleet: &InstalledFleet) {
    let (member, namespaces) = (&fleet.members[0], "/api/v1/namespaces");
    let enforce = "pod-security.kubernetes.io/enforce";
    let token = StolenToken::of(member, SYSTEM, "cluster-agent").await;
    let label = |key: &str, value: Value| json!({"metadata": {"labels": {key: value}}});
    token.assert_allowed(Patch(namespaces, "web", label("team", json!("other")))).await;
    for (name, value) in [("web", json!("privileged")), ("web", Value::Null), ("shop", json!("privileged"))] {
        token.assert_denied(Patch(namespaces, name, label(enforce, value)), "Pod Security labels").await;
    }
    let any_node = json!({"metadata": {"annotations": {"scheduler.alpha.kubernetes.io/node-selector": ""}}});
    token.assert_denied(Patch(namespaces, "web", any_node), "scheduler annotations").await;
    let pod = json!({"metadata": {"name": "a"},
        "spec": {"hostPID": true, "serviceAccountName": "app", "containers": [{"name": "a", "image": "a"}]}});
    token.assert_denied(Create(&core("web", "pods"), pod), "violates PodSecurity").await;

    let [roles, bindings] = ["roles", "rolebindings"].map(|kind| format!("/apis/{RBAC}/v1/namespaces/web/{kind}"));
    let role = |rule: Value| json!({"metadata": {"name": "a"}, "rules": [rule]});
    let rule = |resource: &str, verb: &str| json!({"apiGroups": [""], "resources": [resource], "verbs": [verb]});
    let mut own_namespace = rule("namespaces", "patch");
    own_namespace["resourceNames"] = json!(["web"]);
    let binding = |kind: &str, name: &str| json!({"metadata": {"name": "a"}, "roleRef": {"apiGroup": RBAC, "kind": kind, "name": name}});
    let token_secret = json!({"type": "kubernetes.io/service-account-token",
        "metadata": {"name": "a", "annotations": {"kubernetes.io/service-account.name": "app"}}});
    let secrets = core("web", "secrets");
    for (write, expected) in [
        (Create(&roles, role(rule("secrets", "get"))), "not currently held"),
        (Create(&roles, role(rule("secrets", "create"))), "may not grant access"),
        (Create(&roles, role(own_namespace)), "may not grant access"),
        (Create(&bindings, binding("ClusterRole", "cluster-admin")), "not currently held"),
        (Create(&bindings, binding("ClusterRole", "cluster-agent")), "may not bind its own roles"),
        (Create(&bindings, binding("Role", "cluster-agent-manifests")), "may not bind its own roles"),
        (Create(&secrets, token_secret), "only write Secrets of type Opaque"),
        // The responses to these requests would contain the Secret.
        (Create(&secrets, named("app")), "already exists"),
        (Patch(&secrets, "app", json!({})), "cannot patch"),
        (Delete(&secrets, "app"), "cannot delete"),
        (Create(&core("web", "serviceaccounts/app/token"), json!({})), "cannot create"),
        (Create(&core("web", "pods/a/exec"), json!({})), "cannot create"),
        (Patch(&core("web", "pods"), "a/ephemeralcontainers", json!({})), "cannot patch"),
        (Create(&core("default", "configmaps"), named("a")), "cannot create"),
        (Patch(namespaces, "default", json!({})), "cannot patch"),
        (Create(namespaces, named("other")), "cannot create"),
        (Delete(namespaces, "web"), "cannot delete"),
    ] {
        token.assert_denied(write, expected).await;
    }
    let agent = format!("--as=system:serviceaccount:{SYSTEM}:cluster-agent");
    for request in
        ["get secrets", "list secrets", "watch secrets", "impersonate serviceaccounts", "get pods --subresource=exec"]
    {
        let can_i: Vec<&str> = ["auth", "can-i", "-n", "web", &agent].into_iter().chain(request.split(' ')).collect();
        assert_eq!(member.kubectl().run(&can_i).await.unwrap().stdout.trim(), "no", "{request}");
    }
}

async fn further_kinds_survive_enrollment_and_match_the_chart(fleet: &InstalledFleet, shell: &Shell) {
    let limits = "{apiVersion: v1, kind: LimitRange, metadata: {namespace: web, name: a}}";
    let rollout = format!("{}  - {limits}\n", include_str!("cases/chart.yaml"));
    std::fs::create_dir(fleet.dir().join("rollouts")).unwrap();
    std::fs::write(fleet.dir().join("rollouts/chart.yaml"), &rollout).unwrap();
    fleet.hub.kubectl().apply_server_side(&rollout).await.unwrap();
    eventually("explain to name the fix", || async {
        let text = fleet.plugin.ok(&["explain", "chart"]).await?.split_whitespace().collect::<Vec<_>>().join(" ");
        let has_fix = text.contains("lacks permissions: limitranges (namespace web);")
            && text.contains("permissions -f FILE --apply --contexts CONTEXT");
        Ok(if has_fix { Ok(()) } else { Err(text) })
    })
    .await;
    let output =
        run_failing(shell, "kubectl clusterrollout permissions -f rollouts --apply --contexts dead,$EAST,$WEST");
    assert_contains_all(&output.await, &["prod-us-west: permissions granted", "1 of 3 clusters failed: dead"]);
    wait_for_success(fleet, "chart").await;

    let output = shell.run(&format!("{ENROLL} --contexts $EAST")).await;
    assert_contains_all(&output, &["permissions: namespaces (shop, web), and also limitranges (namespace web)\n"]);
    shell.run(&format!("kubectl clusterrollout permissions -f rollouts --contexts $WEST | {HELM} --values -")).await;
    assert_eq!(read_grants(&fleet.members[0]).await, read_grants(&fleet.members[1]).await);
}

async fn cluster_admin_installs_an_add_on(fleet: &InstalledFleet, shell: &Shell) {
    let output = run_failing(shell, &format!("{ENROLL} --contexts $EAST,$WEST --permissions cluster-admin")).await;
    assert_contains_all(&output, &["prod-us-east: agent connected", "prod-us-west: the agent is managed by Helm"]);
    shell.run(&format!("{HELM} --set permissions.preset=cluster-admin --set-json permissions.namespaces=[]")).await;
    assert_eq!(read_grants(&fleet.members[0]).await, read_grants(&fleet.members[1]).await);

    let more = "  - {apiVersion: v1, kind: Namespace, metadata: {name: desert}}
  - {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingWebhookConfiguration, metadata: {name: garden}}
  - apiVersion: batch/v1
    kind: Job
    metadata: {namespace: kube-system, name: garden}
    spec: {template: {spec: {restartPolicy: Never, hostPID: true, containers: [{name: a, image: 'registry.example.com/a:v1'}]}}}
";
    fleet.hub.kubectl().apply_server_side(&format!("{ADD_ON}{more}")).await.unwrap();
    wait_for_success(fleet, "add-on").await;
}

#[tokio::test]
async fn rendered_preset_relabels_no_namespace_and_excludes_gitops_kinds() {
    let values = ["--set", "permissions.preset=namespaces,permissions.namespaces={shop}"];
    let objects = charts::render(&assets().await, "rollout-member", &values).await.unwrap();
    let namespace = objects.iter().find(|object| object["kind"] == "Namespace").unwrap();
    assert_eq!(namespace["metadata"]["labels"], Value::Null);
    let role = objects.iter().find(|object| object["kind"] == "Role" && object["metadata"]["namespace"] == "shop");
    let rules = role.unwrap()["rules"].to_string();
    assert!(rules.contains("services") && !rules.contains("fluxcd.io") && !rules.contains("argoproj.io"), "{rules}");
}

#[tokio::test]
async fn charts_reject_inconsistent_presets_and_sources() {
    let assets = assets().await;
    let source = "prometheus.url=http://a,prometheus.sources[0].name=default,prometheus.sources[0].address=http://b";
    for (chart, values, expected) in [
        ("rollout-member", "permissions.preset=namespaces", "must be set together"),
        ("rollout-member", "permissions.namespaces={shop}", "must be set together"),
        ("rollout-member", "permissions.preset=namespaces,permissions.namespaces={kube-system}", "cluster-admin"),
        ("rollout-member", "permissions.preset=namespaces,permissions.namespaces={rollout-agent}", "is reserved"),
        ("rollout-hub", source, "rename that entry"),
    ] {
        let error = charts::template(&assets, chart, &["--set", values]).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{values}: {error}");
    }
    let objects = charts::render(&assets, "rollout-hub", &["--set", &source.replace("=default", "=b")]).await.unwrap();
    let config = objects.iter().find_map(|object| object["data"]["config.yaml"].as_str()).unwrap();
    let config: Value = crds::yaml::from_str(config).unwrap();
    let expected = json!([{"name": "default", "address": "http://a"}, {"name": "b", "address": "http://b"}]);
    assert_eq!(config["prometheus"]["sources"], expected);
}
