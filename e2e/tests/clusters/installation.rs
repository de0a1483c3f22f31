//! The user's path from empty clusters to a first rollout, and the access checks along the way.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use crds::RenewRequest;
use e2e::repository;
use mtls::{Role, client, create_csr, generate_key};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use serde_json::Value;

use crate::common::installed::{InstalledFleet, MEMBERS, SimulatedAgent, send_certificate_request};
use crate::common::local_dashboard::LocalDashboard;
use crate::common::{V1, V2, V3, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn install_enroll_and_first_rollout_succeed() {
    let fleet = InstalledFleet::empty("installation", &MEMBERS).await;
    let node = fleet.hub.kubectl().ok(&["get", "nodes", "-o=name"]).await.unwrap();
    fleet.hub.kubectl().ok(&["cordon", node.trim()]).await.unwrap();
    let base = repository().join("deploy/hub");
    fleet.hub.kubectl().ok(&["apply", "--server-side", "-k", base.to_str().unwrap()]).await.unwrap();
    enroll_explains_an_unschedulable_controller(&fleet).await;
    fleet.hub.kubectl().ok(&["uncordon", node.trim()]).await.unwrap();
    // Enroll immediately, as the guide does, before any controller is running.
    fleet.enroll(&fleet.members[0], &[]).await;
    // Enroll in two steps, as when no machine can reach both clusters.
    let printed = fleet.plugin.ok(&["enroll", MEMBERS[1], "--label", "env=prod"]).await.unwrap();
    fleet.members[1].kubectl().ok_with_input(&["apply", "--server-side", "-f", "-"], &printed).await.unwrap();
    fleet
        .hub
        .kubectl()
        .ok(&["wait", "membercluster", MEMBERS[1], "--for=condition=Reachable", "--timeout=110s"])
        .await
        .unwrap();
    fleet.roll_out("first", V2).await;
    // Without an address, the plugin connects through the hub's API server.
    let runs = fleet.plugin.ok(&["history", "first"]).await.unwrap();
    assert!(runs.contains("Succeeded"), "{runs}");
    fleet.assert_clean_logs();

    team_rbac_from_guide_works(&fleet).await;
    metrics_require_permission(&fleet).await;
    local_dashboard_acts_as_current_user(&fleet).await;
    token_is_single_use_and_bound_to_name(&fleet).await;
    token_expires_after_an_hour(&fleet).await;
    certificate_is_bound_to_name_and_membership(&fleet).await;
    undoing_a_change_does_not_undo_its_revocation(&fleet).await;
    reenrolled_agent_reconnects(&fleet).await;
    crate::agent_permissions::printed_values_suffice_with_enroll_and_helm(&fleet).await;
    uninstall_leaves_no_stuck_finalizers(&fleet).await;
}

async fn enroll_explains_an_unschedulable_controller(fleet: &InstalledFleet) {
    eventually("enroll to quote the scheduler", || async {
        let output = fleet.plugin.run(&["enroll", MEMBERS[0], "--wait=0"]).await?;
        assert!(!output.success, "{output:?}");
        let is_explained = output.stderr.contains("pod global-controller-0 is Pending: 0/1 nodes are available");
        Ok(if is_explained { Ok(()) } else { Err(output.stderr) })
    })
    .await;
}

/// Returns the RBAC guide's YAML block that contains the named object.
fn yaml_from_guide(name: &str) -> String {
    let guide = std::fs::read_to_string(repository().join("docs/guides/rbac.md")).unwrap();
    let block = guide.split("```yaml\n").find(|text| text.contains(&format!("{{name: {name}}}"))).unwrap();
    block.split("```").next().unwrap().to_owned()
}

async fn team_rbac_from_guide_works(fleet: &InstalledFleet) {
    let kubectl = fleet.hub.kubectl();
    kubectl.apply_server_side(&yaml_from_guide("team-shop").replace("[checkout, cart]", "[first]")).await.unwrap();
    for role in ["rollout-user", "team-shop"] {
        let role = format!("--clusterrole={role}");
        kubectl.ok(&["create", "clusterrolebinding", &role[14..], &role, "--user=ann"]).await.unwrap();
    }
    eventually("Ann to have her permissions", || async {
        let own = fleet.plugin.run(&["--as", "ann", "can-i", "deploy", "shop"]).await?;
        Ok(if own.success { Ok(()) } else { Err(own.stdout) })
    })
    .await;
    let other = fleet.plugin.run(&["--as", "ann", "can-i", "deploy", "pay"]).await.unwrap();
    assert!(!other.success && other.stdout.starts_with("no - requires"), "{other:?}");
    let patch =
        ["--as", "ann", "patch", "csro", "first", "--type", "merge", "--patch", r#"{"spec": {"paused": false}}"#];
    kubectl.ok(&patch).await.unwrap();
}

async fn metrics_require_permission(fleet: &InstalledFleet) {
    let kubectl = fleet.hub.kubectl();
    kubectl.ok(&["create", "serviceaccount", "prometheus"]).await.unwrap();
    let token = kubectl.ok(&["create", "token", "prometheus"]).await.unwrap();
    // Verify the controller as the chart's ServiceMonitor does (rule 98).
    let ca = ["get", "-n=rollout-system", "configmap", crds::JOIN_CONFIG_MAP, r"-o=jsonpath={.data.ca\.crt}"];
    let ca = reqwest::Certificate::from_pem_bundle(kubectl.ok(&ca).await.unwrap().as_bytes()).unwrap();
    let address = format!("{}:8081", fleet.controller_ips().await[0]).parse().unwrap();
    let https = reqwest::Client::builder().no_proxy().tls_certs_only(ca).resolve(mtls::REPLICA_DNS_NAME, address);
    let https = https.build().unwrap();
    let url = format!("https://{}:8081/metrics", mtls::REPLICA_DNS_NAME);
    let get = async || https.get(&url).bearer_auth(token.trim()).send().await.unwrap().status();
    assert_eq!(get().await, 403);
    kubectl.apply_server_side(&yaml_from_guide("rollout-metrics")).await.unwrap();
    let bind = ["create", "clusterrolebinding", "prometheus", "--clusterrole=rollout-metrics"];
    kubectl.ok(&[&bind[..], &["--serviceaccount=default:prometheus"]].concat()).await.unwrap();
    eventually("the metrics", || async {
        let status = get().await;
        Ok(if status == 200 { Ok(()) } else { Err(status.to_string()) })
    })
    .await;
}

async fn local_dashboard_acts_as_current_user(fleet: &InstalledFleet) {
    let dashboard = LocalDashboard::open(&fleet.plugin).await;
    let LocalDashboard { http, url, cookie, .. } = &dashboard;
    // Other local users and other web pages do not have the cookie.
    let anonymous = http.get(format!("{url}/api/v1/rollouts")).send().await.unwrap();
    assert_eq!(anonymous.status(), 403);
    assert!(dashboard.get("/").await.unwrap().text().await.unwrap().contains("<title>ClusterRollout</title>"));
    assert!(dashboard.get("/api/v1/rollouts").await.unwrap().text().await.unwrap().contains("\"first\""));
    assert_eq!(dashboard.get("/api/v1/me").await.unwrap().text().await.unwrap(), r#"{"user":"admin"}"#);
    let mut events = dashboard.get("/api/v1/rollouts?watch=true").await.unwrap();
    assert!(events.chunk().await.unwrap().is_some(), "the event stream is proxied too");
    for (button, paused) in [("Pause", "true"), ("Continue", "")] {
        let body = serde_json::json!({"rollout": "first", "button": button, "run": 1, "step": 2});
        let action = http.post(format!("{url}/api/v1/actions")).header("cookie", cookie).json(&body);
        let forged = action.try_clone().unwrap().send().await.unwrap();
        assert_eq!(forged.status(), 403, "a cross-origin page cannot send the header");
        assert!(action.header("x-rollout-page", "1").send().await.unwrap().status().is_success());
        let now = fleet.hub.kubectl().ok(&["get", "csro", "first", "-o=jsonpath={.spec.paused}"]).await.unwrap();
        assert_eq!(now, paused);
    }
}

async fn token_is_single_use_and_bound_to_name(fleet: &InstalledFleet) {
    let agent = fleet.simulated_agent("simulated-1", &[]).await;
    // A client without a certificate can only enroll.
    let anonymous = mtls::anonymous_client(agent.ca_bundle.as_bytes(), None).unwrap();
    for path in ["/v1/assignments", "/v1/register", "/v1/renew", "/v1/time", "/raft/hello", "/raft/txn"] {
        let response = anonymous.post(format!("{}{path}", agent.controller_url)).json(&()).send().await.unwrap();
        assert_eq!(response.status(), 404, "{path}");
    }
    let [first, second] = [generate_key().unwrap(), generate_key().unwrap()];
    let other = agent.request_certificate(&first, "prod-us-east").await.unwrap_err();
    assert!(other.contains("the token is for cluster 'simulated-1', but the request is for 'prod-us-east'"), "{other}");
    let (one, two) = tokio::join!(
        agent.request_certificate(&first, "simulated-1"),
        agent.request_certificate(&second, "simulated-1")
    );
    assert_eq!([&one, &two].iter().filter(|response| response.is_ok()).count(), 1, "{one:?} {two:?}");
    let (accepted_key, rejected_key) = if one.is_ok() { (first, second) } else { (second, first) };
    assert!(
        agent.request_certificate(&accepted_key, "simulated-1").await.is_ok(),
        "a request can be retried after a lost response"
    );
    let late = agent.request_certificate(&rejected_key, "simulated-1").await.unwrap_err();
    assert!(late.contains("run: kubectl clusterrollout enroll"), "{late}");

    let revoked = fleet.simulated_agent("simulated-2", &[]).await;
    fleet.hub.kubectl().ok(&["-n", "rollout-enrollment", "delete", "serviceaccount", "simulated-2"]).await.unwrap();
    let rejection = revoked.request_certificate(&generate_key().unwrap(), "simulated-2").await.unwrap_err();
    assert!(rejection.starts_with("401"), "{rejection}");
    let unknown = revoked.request_certificate(&generate_key().unwrap(), "unknown").await.unwrap_err();
    assert_eq!(unknown, rejection, "the response does not reveal whether the member exists");
}

async fn token_expires_after_an_hour(fleet: &InstalledFleet) {
    let agent = fleet.simulated_agent("simulated-late", &[]).await;
    let aged = |minutes| SimulatedAgent { token: aged_token(fleet, &agent.token, minutes), ..agent.clone() };
    let rejection = aged(62).request_certificate(&generate_key().unwrap(), "simulated-late").await.unwrap_err();
    assert!(rejection.starts_with("401") && rejection.contains("expired (after 1h)"), "{rejection}");
    aged(50)
        .request_certificate(&generate_key().unwrap(), "simulated-late")
        .await
        .expect("a token younger than an hour is accepted");
}

/// Returns the token as if issued `minutes` earlier. The API server's minimum token lifetime is ten minutes, so this
/// re-signs the token with the hub's key instead of waiting.
fn aged_token(fleet: &InstalledFleet, token: &str, minutes: i64) -> String {
    let [header, claims, _signature] = token.split('.').collect::<Vec<_>>().try_into().unwrap();
    let mut claims: Value = serde_json::from_slice(&BASE64.decode(claims).unwrap()).unwrap();
    for time in ["iat", "nbf", "exp"] {
        claims[time] = (claims[time].as_i64().unwrap() - 60 * minutes).into();
    }
    let signed = format!("{header}.{}", BASE64.encode(claims.to_string()));
    let pem = std::fs::read_to_string(fleet.hub.kubeconfig().with_file_name("service-accounts.key")).unwrap();
    let (key, random) = (rcgen::KeyPair::from_pem(&pem).unwrap(), SystemRandom::new());
    let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, key.serialized_der(), &random).unwrap();
    format!("{signed}.{}", BASE64.encode(key.sign(&random, signed.as_bytes()).unwrap()))
}

async fn certificate_is_bound_to_name_and_membership(fleet: &InstalledFleet) {
    let agent = fleet.simulated_agent("simulated-3", &[]).await;
    let identity = agent.enroll().await;
    let member_client = client(&identity, Role::Replica).unwrap();
    let renew = |name: &str| {
        let body = RenewRequest { request: create_csr(&generate_key().unwrap(), name).unwrap() };
        send_certificate_request(member_client.post(format!("{}/v1/renew", agent.controller_url)).json(&body))
    };
    assert!(renew("simulated-3").await.is_ok());
    let forged = renew("prod-us-east").await.unwrap_err();
    assert!(forged.contains("the CSR is for 'prod-us-east', but the caller is 'simulated-3'"), "{forged}");
    let mut stream = member_client.post(format!("{}/v1/assignments", agent.controller_url)).send().await.unwrap();
    assert!(stream.chunk().await.unwrap().is_some());

    fleet.hub.kubectl().ok(&["delete", "membercluster", "simulated-3"]).await.unwrap();
    let end = async { while stream.chunk().await.is_ok_and(|chunk| chunk.is_some()) {} };
    tokio::time::timeout(Duration::from_secs(5), end).await.expect("the stream of a deleted member is closed");
    let deleted_error = renew("simulated-3").await.unwrap_err();
    assert!(
        deleted_error.starts_with("403") && deleted_error.contains("MemberCluster 'simulated-3' not found on the hub"),
        "{deleted_error}"
    );
    // After re-enrolling under the same name, the old certificate is rejected.
    let _new = fleet.simulated_agent("simulated-3", &[]).await.enroll().await;
    eventually("the old certificate to be rejected", || async {
        let rejection = renew("simulated-3").await.err().unwrap_or_default();
        Ok(if rejection.contains("was enrolled again") { Ok(()) } else { Err(rejection) })
    })
    .await;
}

async fn undoing_a_change_does_not_undo_its_revocation(fleet: &InstalledFleet) {
    let (hub, name) = (fleet.hub.kubectl(), "simulated-4");
    let manifest = |connection_type: &str| {
        let spec = format!("spec: {{connection: {{type: {connection_type}}}}}");
        format!("apiVersion: rollout.example.com/v1alpha1\nkind: MemberCluster\nmetadata: {{name: {name}}}\n{spec}\n")
    };
    let there_and_back = format!("{}---\n{}", manifest("Kubeconfig"), manifest("Agent"));
    for (command, manifests, cause) in [
        (["apply", "--server-side", "--force-conflicts"], there_and_back, "its connection type changed to Kubeconfig"),
        (["replace", "--force", "--wait=false"], manifest("Agent"), "its MemberCluster was deleted"),
    ] {
        let agent = fleet.simulated_agent(name, &[]).await;
        let member_client = client(&agent.enroll().await, Role::Replica).unwrap();
        let renew = || {
            let body = RenewRequest { request: create_csr(&generate_key().unwrap(), name).unwrap() };
            send_certificate_request(member_client.post(format!("{}/v1/renew", agent.controller_url)).json(&body))
        };
        // A plain replace drops the annotation and revokes nothing. It conflicts with a concurrent status update.
        eventually("the member to be replaced", || async {
            Ok(hub.ok_with_input(&["replace", "-f", "-"], &manifest("Agent")).await.map_err(|error| error.to_string()))
        })
        .await;
        let annotated = r"--for=jsonpath={.metadata.annotations.rollout\.example\.com/enrolled-at}";
        hub.ok(&["wait", "membercluster", name, annotated, "--timeout=60s"]).await.unwrap();
        renew().await.unwrap();
        let unused_token = fleet.simulated_agent(name, &[]).await;
        let mut stream = member_client.post(format!("{}/v1/assignments", agent.controller_url)).send().await.unwrap();
        assert!(stream.status().is_success());

        hub.ok_with_input(&[&command[..], &["-f", "-"]].concat(), &manifests).await.unwrap();
        let end = async { while stream.chunk().await.is_ok_and(|chunk| chunk.is_some()) {} };
        tokio::time::timeout(Duration::from_mins(1), end).await.expect("the stream is closed");
        eventually("the certificate to be rejected", || async {
            let rejection = renew().await.err().unwrap_or_default();
            Ok(if rejection.starts_with("403") && rejection.contains(cause) { Ok(()) } else { Err(rejection) })
        })
        .await;
        if command[0] == "replace" {
            let rejection = unused_token.request_certificate(&generate_key().unwrap(), name).await.unwrap_err();
            assert!(rejection.contains("may have been recreated"), "{rejection}");
        }
    }
    let revoked = r#"--for=jsonpath={.status.conditions[?(@.type=="Reachable")].reason}=CertificateRevoked"#;
    hub.ok(&["wait", "membercluster", name, revoked, "--timeout=60s"]).await.unwrap();
}

/// An agent keeps its state when it is enrolled again, as is needed after its certificate expires or is stolen.
async fn reenrolled_agent_reconnects(fleet: &InstalledFleet) {
    let member = &fleet.members[0];
    let before = member.kubectl().ok(&["get", "roas", "first", "-o", "jsonpath={.metadata.uid}"]).await.unwrap();
    // This agent keeps running, with a connection that uses the old certificate.
    fleet.enroll(member, &["--no-agent"]).await;
    let waiting = fleet.hub.kubectl().ok(&["-n", "rollout-enrollment", "get", "serviceaccounts"]).await.unwrap();
    assert!(!waiting.contains(member.name()), "enroll returned while the old certificate was still valid: {waiting}");
    fleet.roll_out("first", V1).await;
    let output =
        fleet.shell().await.run(&format!("kubectl clusterrollout enroll --contexts {}", MEMBERS.join(","))).await;
    assert_eq!(output.matches("agent applied").count(), 2, "an agent is updated even if it was applied manually");
    fleet.roll_out("first", V3).await;
    let after = member.kubectl().ok(&["get", "roas", "first", "-o", "jsonpath={.metadata.uid}"]).await.unwrap();
    assert_eq!(before, after, "the assignment object is preserved");
}

async fn uninstall_leaves_no_stuck_finalizers(fleet: &InstalledFleet) {
    let hub = fleet.hub.kubectl();
    fleet.shell().await.run_section("uninstall", "Uninstalling without Helm").await;
    hub.ok(&["delete", "csro", "first", "--timeout=20s"]).await.unwrap();
    let image = ["-n", "shop", "get", "deployment", "checkout", "-o=jsonpath={..image}"];
    assert_eq!(fleet.members[0].kubectl().ok(&image).await.unwrap(), V3, "workloads are unchanged");
}
