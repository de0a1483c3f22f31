//! Rollouts during rapid certificate renewal and CA rotation, followed by a controller upgrade in the middle of a wave.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use crds::{EnrollRequest, RenewRequest};
use e2e::node::images::NEXT_TAG;
use e2e::playground::charts;
use mtls::{Identity, Role, client, create_csr, generate_key};

use crate::common::installed::{
    InstalledFleet, MEMBERS, SYSTEM, SimulatedAgent, credentials, send_certificate_request,
};
use crate::common::{V1, V2, V3, assert_contains_all, assert_fails, assets, wait_for_output};

/// Number of simulated members that only renew their certificates.
const SIMULATED_MEMBERS: usize = 30;
/// Renewal interval of a simulated member, shorter than a real agent's.
const RENEW_INTERVAL: Duration = Duration::from_secs(4);
const RENEWALS: usize = 1_000;
/// Certificate and CA lifetimes in seconds. A successor CA is created after 100s and starts signing after 120s.
const LIFETIMES: &str = "certificateSeconds: 20\n      caSeconds: 160";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn renewals_ca_rotation_and_upgrade_do_not_disrupt_rollouts() {
    let mut fleet = InstalledFleet::empty("certificates", &MEMBERS).await;
    fleet.namespace = "elsewhere";
    let assets = assets().await;
    let chart = charts::template(
        &assets,
        "rollout-hub",
        &["--set", "namespace=elsewhere,replicaCount=3,operations.login=false,remoteAgents.replicas=1"],
    )
    .await
    .unwrap();
    let chart = chart.replace("certificateSeconds: 7776000", LIFETIMES);
    assert!(chart.contains(LIFETIMES), "{chart}");
    fleet.hub.kubectl().ok(&["create", "namespace", fleet.namespace]).await.unwrap();
    let applied = fleet.hub.kubectl().apply_server_side(&chart).await.unwrap();
    assert!(!applied.contains("uninstall"), "kubectl ignores hook annotations: {applied}");
    fleet.wait_for_controllers().await;
    let started = Instant::now();
    let urls = urls(&fleet).await;
    fleet.enroll(&fleet.members[0], &["--hub-url", &urls]).await;
    fleet.assert_clean_logs();
    // The agent is preinstalled, as by Helm, and waits for its Secret.
    let (member, agent) = (
        &fleet.members[1],
        charts::template(&assets, "rollout-member", &["--set", "workloads.namespaces={shop}"]).await.unwrap(),
    );
    member.kubectl().ok(&["create", "namespace", SYSTEM]).await.unwrap();
    member.kubectl().apply_server_side(&agent).await.unwrap();
    fleet.enroll(member, &["--hub-url", &urls, "--no-agent"]).await;
    // Simulate GitOps restoring an old Secret. The stale token is rejected, and the agent must keep renewing.
    let stale = r#"--patch={"stringData": {"token": "stale"}}"#;
    member.kubectl().ok(&["-n", SYSTEM, "patch", "secret", crds::ENROLLMENT_SECRET, stale]).await.unwrap();
    let reachability = reachable_conditions(&fleet).await;
    let initial_cas = replica_cas(&fleet).await;

    let renewals = Arc::new(AtomicUsize::new(0));
    let mut simulated = tokio::task::JoinSet::new();
    for number in 0..SIMULATED_MEMBERS {
        let simulated_agent = fleet.simulated_agent(&format!("simulated-{number}"), &["--hub-url", &urls]).await;
        let (identity, renewals) = (simulated_agent.enroll().await, Arc::clone(&renewals));
        simulated.spawn(async move { renew_forever(&simulated_agent, &identity, &renewals).await });
    }
    // Continue until the initial CAs have expired, which invalidates everything they signed.
    for image in [V2, V3].into_iter().cycle() {
        fleet.roll_out("steady", image).await;
        assert!(simulated.try_join_next().is_none(), "a renewal failed");
        if started.elapsed() > Duration::from_secs(175) && renewals.load(Ordering::Relaxed) >= RENEWALS {
            break;
        }
    }
    simulated.abort_all();
    print_measurement(&format!(
        "certificates: {} renewals in {}s",
        renewals.load(Ordering::Relaxed),
        started.elapsed().as_secs()
    ));
    upgrade_controllers(&fleet).await;
    assert!(replica_cas(&fleet).await.is_disjoint(&initial_cas), "the initial CAs should have been removed");
    assert_eq!(reachable_conditions(&fleet).await, reachability, "no member should have become unreachable");
    let history = fleet.plugin.ok(&["history", "steady", "-o", "json"]).await.unwrap();
    let history: crds::RolloutHistory = serde_json::from_str(&history).unwrap();
    assert!(history.runs.iter().all(|run| run.outcome == Some(crds::RunOutcome::Succeeded)), "{history:?}");
    tokio::join!(
        remote_agent_gets_certificate_from_hub(&fleet),
        agent_with_expired_certificate_is_reenrolled(&fleet, &urls)
    );
}

/// Prints a measurement directly, because the test runner captures `eprintln!`.
fn print_measurement(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// The agent was installed from the chart with a custom value, which `enroll` must preserve.
async fn agent_with_expired_certificate_is_reenrolled(fleet: &InstalledFleet, urls: &str) {
    let member = fleet.members[1].kubectl();
    let patch = async |selector: &str| {
        let patch =
            format!(r#"--patch={{"spec": {{"template": {{"spec": {{"nodeSelector": {{"off": {selector}}}}}}}}}}}"#);
        member.ok(&["-n", SYSTEM, "patch", "daemonset", "cluster-agent", &patch]).await.unwrap();
    };
    let get_args =
        ["-n", SYSTEM, "get", "daemonset/cluster-agent", "-o=jsonpath={.spec.template.spec.containers[0].args}"];
    let get_assignment_uid = ["get", "roas", "steady", "-o=jsonpath={.metadata.uid}"];
    let before = (member.ok(&get_args).await.unwrap(), member.ok(&get_assignment_uid).await.unwrap());
    patch(r#""yes""#).await;
    wait_for_output(&member, &["-n", SYSTEM, "get", "pods", "-o=name"], "").await;
    // Wait for the agent's certificate to expire.
    tokio::time::sleep(Duration::from_secs(21)).await;
    patch("null").await;
    let stdout = fleet.enroll(&fleet.members[1], &["--hub-url", urls]).await;
    assert_contains_all(&stdout, &["agent is managed by Helm, so its spec and image are unchanged"]);
    fleet.roll_out("steady", V3).await;
    assert_eq!((member.ok(&get_args).await.unwrap(), member.ok(&get_assignment_uid).await.unwrap()), before);
}

/// Enrolls an agentless member with a single command. The hub's own cluster serves as the member.
async fn remote_agent_gets_certificate_from_hub(fleet: &InstalledFleet) {
    let kubeconfig = fleet.hub.kubeconfig().to_str().unwrap();
    let command = ["enroll", "hub-itself", "--agentless", "--member-kubeconfig", kubeconfig];
    let stdout = fleet.plugin.ok(&command).await.unwrap();
    assert!(stdout.contains("hub-itself: remote agent connected"), "{stdout}");
    let with_agent = fleet.plugin.run(&["enroll", "hub-itself", "--member-kubeconfig", kubeconfig]).await.unwrap();
    assert_fails(&with_agent, &["cluster hub-itself is agentless; add --agentless"]);
    let token = ["-n", "rollout-members", "create", "token", "default", "--audience", crds::ENROLLMENT_AUDIENCE];
    let simulated_agent = fleet.simulated_agent("simulated-remote-agent", &["--hub-url", &urls(fleet).await]).await;
    let body = EnrollRequest {
        token: fleet.hub.kubectl().ok(&token).await.unwrap().trim().to_owned(),
        request: create_csr(&generate_key().unwrap(), "host-1").unwrap(),
    };
    let anonymous = mtls::anonymous_client(simulated_agent.ca_bundle.as_bytes(), None).unwrap();
    let rejection = send_certificate_request(
        anonymous.post(format!("{}/v1/enroll-remote-agent", simulated_agent.controller_url)).json(&body),
    )
    .await
    .unwrap_err();
    assert_contains_all(
        &rejection,
        &["not a valid token for system:serviceaccount:rollout-members:cluster-agent-remote"],
    );
}

/// Replaces the controllers one by one during rollouts. Each rollout must change each member exactly once.
async fn upgrade_controllers(fleet: &InstalledFleet) {
    let (before, mut changes) = (fleet.generations().await, 0);
    let (longest, leaderless) = tokio::sync::watch::channel(Duration::ZERO);
    let watch = tokio::spawn(longest_time_without_a_leader(fleet.controller_ips().await, longest));
    let image =
        format!("statefulset/global-controller global-controller=registry.example.com/global-controller:{NEXT_TAG}");
    let command = ["-n", fleet.namespace, "set", "image"].into_iter().chain(image.split(' ')).collect::<Vec<_>>();
    fleet.hub.kubectl().ok(&command).await.unwrap();
    let done = fleet.wait_for_controllers();
    let mut done = std::pin::pin!(done);
    for image in [V1, V2].into_iter().cycle() {
        fleet.roll_out("steady", image).await;
        changes += 1;
        if futures::poll!(&mut done).is_ready() {
            break;
        }
    }
    watch.abort();
    print_measurement(&format!("upgrade: longest period without a leader was {}ms", leaderless.borrow().as_millis()));
    let after = fleet.generations().await;
    assert_eq!(after, before.iter().map(|generation| generation + changes).collect::<Vec<_>>(), "{changes} changes");
}

/// Tracks the longest period in which no controller reported being the leader.
async fn longest_time_without_a_leader(addresses: Vec<String>, longest: tokio::sync::watch::Sender<Duration>) {
    let http = reqwest::Client::builder().no_proxy().timeout(Duration::from_millis(200)).build().unwrap();
    let mut last_led = Instant::now();
    loop {
        let metrics = addresses.iter().map(|address| http.get(format!("http://{address}:8081/metrics")).send());
        for response in futures::future::join_all(metrics).await.into_iter().flatten() {
            if response.text().await.unwrap_or_default().contains("clusterrollout_controller_leading 1") {
                last_led = Instant::now();
            }
        }
        longest.send_modify(|longest| *longest = last_led.elapsed().max(*longest));
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Renews the certificate repeatedly, each time with a new key. Returns only on failure.
async fn renew_forever(simulated_agent: &SimulatedAgent, identity: &Arc<Identity>, renewals: &AtomicUsize) -> String {
    loop {
        tokio::time::sleep(RENEW_INTERVAL).await;
        let key = generate_key().unwrap();
        let body = RenewRequest { request: create_csr(&key, &simulated_agent.name).unwrap() };
        // A new client performs a new handshake with the latest certificate.
        let member_client = client(identity, Role::Replica).unwrap();
        match send_certificate_request(
            member_client.post(format!("{}/v1/renew", simulated_agent.controller_url)).json(&body),
        )
        .await
        {
            Ok(issued) => identity.replace(credentials(&key, &issued)),
            Err(error) => {
                eprintln!("{}: {error}", simulated_agent.name);
                return error;
            }
        }
        renewals.fetch_add(1, Ordering::Relaxed);
    }
}

/// Returns the comma-separated URLs of all controllers, standing in for a load balancer.
async fn urls(fleet: &InstalledFleet) -> String {
    fleet.controller_ips().await.iter().map(|address| format!("https://{address}:7443")).collect::<Vec<_>>().join(",")
}

/// Returns the replica CA certificates published to joining members.
async fn replica_cas(fleet: &InstalledFleet) -> BTreeSet<String> {
    let path = r"-o=jsonpath={.data.ca\.crt}";
    let text =
        fleet.hub.kubectl().ok(&["-n", fleet.namespace, "get", "configmap", "rollout-join", path]).await.unwrap();
    text.split_inclusive("-----END CERTIFICATE-----")
        .map(|pem| pem.trim().to_owned())
        .filter(|pem| !pem.is_empty())
        .collect()
}

/// Returns the `Reachable` conditions of the real members, including their transition times.
async fn reachable_conditions(fleet: &InstalledFleet) -> String {
    let path =
        r#"-o=jsonpath={range .items[*]}{.metadata.name} {.status.conditions[?(@.type=="Reachable")]}{"\n"}{end}"#;
    fleet.hub.kubectl().ok(&["get", "membercluster", "-l", "env=prod", path]).await.unwrap()
}
