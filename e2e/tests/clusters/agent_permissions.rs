//! `kubectl clusterrollout permissions`, on the fleet of the installation test.

use e2e::control_plane::ControlPlane;

use crate::common::installed::{InstalledFleet, MEMBERS};
use crate::common::{assert_contains_all, eventually, rollout_of, wait_for_output};

pub const ADD_ON: &str = include_str!("cases/add-on.yaml");

/// Grants the permissions for two rollouts in turn: with `--apply` on one member, and with Helm on the other.
pub async fn printed_values_suffice_with_enroll_and_helm(fleet: &InstalledFleet) {
    let (hub, shell, [enrolled, with_helm]) = (fleet.hub.kubectl(), fleet.shell().await, MEMBERS);
    hub.apply_server_side(ADD_ON).await.unwrap();
    let message = eventually("the missing permissions to be reported", || async {
        let message = hub.ok(&["get", "csro", "add-on", "-o=jsonpath={.status.waitingOn.message}"]).await?;
        Ok(if message.contains("kubectl clusterrollout permissions") { Ok(message) } else { Err(message) })
    })
    .await;
    let missing =
        ["clusterroles", "cacti.example.com", "secrets", "kube-system", "podSecurityLabels", "rbacEscalation"];
    assert_contains_all(&message, &missing);

    let other = "manifests: [{apiVersion: v1, kind: ConfigMap, metadata: {namespace: shop, name: a}},
    {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {namespace: shop, name: a}, rules: []},
    {apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {namespace: shop, name: a},
      roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: a}}]
  analysis: {metrics: [{name: smoke, job: {spec: {template: {spec: {serviceAccountName: tester}}}}},
    {name: health, web: {url: 'http://app'}, successCondition: result.ok}]}";
    for rollout in [ADD_ON, &rollout_of("other", "clusterSelector: {}", other, "{}")] {
        std::fs::write(fleet.dir().join("rollout.yaml"), rollout).unwrap();
        let commands = format!(
            "kubectl clusterrollout permissions -f rollout.yaml --member-context {enrolled} --apply 2>&1
             kubectl clusterrollout permissions -f - --member-context {with_helm} < rollout.yaml |
               helm upgrade --install rollout-member deploy/charts/rollout-member --kube-context {with_helm} \\
               --namespace rollout-system --take-ownership --force-conflicts --reuse-values --values -"
        );
        assert_contains_all(&shell.run(&commands).await, &["amount to cluster-admin"]);
    }
    wait_for_output(&hub, &["get", "csro", "add-on", "-o=jsonpath={.status.phase}"], "Succeeded").await;
    for member in &fleet.members {
        member.kubectl().ok(&["-n", "garden", "get", "secrets", "certificate", "hook"]).await.unwrap();
    }
    // Without this annotation, an upgrade of the member chart could delete the namespace.
    let policy = ["get", "namespace", "garden", r"-o=jsonpath={.metadata.annotations.helm\.sh/resource-policy}"];
    assert_eq!(fleet.members[1].kubectl().ok(&policy).await.unwrap(), "keep");
    hub.ok(&["delete", "csro", "add-on", "--timeout=100s"]).await.unwrap();
    tenant_cannot_use_the_escalation_of_the_add_on(fleet).await;

    assert_contains_all(&fleet.enroll(&fleet.members[0], &[]).await, &["agent applied"]);
    assert_contains_all(&read_grants(&fleet.members[0]).await, &["shop/tester", r#"["services/proxy"],"verbs""#]);
    assert_eq!(read_grants(&fleet.members[0]).await, read_grants(&fleet.members[1]).await);
}

async fn tenant_cannot_use_the_escalation_of_the_add_on(fleet: &InstalledFleet) {
    let binding = "manifests: [{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {namespace: shop, name: a},
    roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}}]";
    let hub = fleet.hub.kubectl();
    let strategy = "{canary: {steps: [{setWeight: 100}]}}";
    hub.apply_server_side(&rollout_of("tenant", &format!("targetClusters: [{}]", MEMBERS[0]), binding, strategy))
        .await
        .unwrap();
    eventually("the binding to be rejected", || async {
        let message = hub.ok(&["get", "csro", "tenant", "-o=jsonpath={.status.waitingOn.message}"]).await?;
        Ok(if message.contains("namespaced[shop].rbacEscalation") { Ok(()) } else { Err(message) })
    })
    .await;
    hub.ok(&["delete", "csro", "tenant", "--timeout=100s"]).await.unwrap();
}

/// Returns the content of the agent's roles, bindings and admission policies.
pub async fn read_grants(member: &ControlPlane) -> String {
    let kinds = "roles,rolebindings,clusterroles,clusterrolebindings,validatingadmissionpolicies";
    let content =
        r#"-o=jsonpath={range .items[*]}{.metadata.namespace}{.rules}{.roleRef}{.subjects}{.spec}{"\n"}{end}"#;
    member.kubectl().ok(&["get", kinds, "-A", "-l=app.kubernetes.io/name=cluster-agent", content]).await.unwrap()
}
