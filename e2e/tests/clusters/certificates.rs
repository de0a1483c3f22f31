//! Certificates that live for seconds, and authorities for minutes, while rollouts go on; then an upgrade in mid-wave.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use crds::{Enrol, Renew};
use e2e::node::images::NEXT_TAG;
use e2e::playground::charts;
use mutual_tls::{Identity, Role, client, new_key, request};

use crate::common::installed::{Installed, MEMBERS, Newcomer, SYSTEM, answer, credentials};
use crate::common::{V1, V2, V3, assert_fails, assert_says, assets, until_printed};

/// Members that only renew their certificates, played by the test.
const PLAYED: usize = 30;
/// The time between two renewals of one of them: sooner than an agent would.
const RENEW_EVERY: Duration = Duration::from_secs(4);
const RENEWALS: usize = 1_000;
/// The lives of certificates and authorities, in seconds: these get a successor after 100, which signs after 120.
const LIVES: &str = "certificateSeconds: 20\n      authoritySeconds: 160";

#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_renewals_two_new_authorities_and_an_upgrade_disturb_no_rollout() {
    let fleet = Installed::empty("certificates", &MEMBERS).await;
    let assets = assets().await;
    let chart = charts::template(
        &assets,
        "rollout-hub",
        &["--no-hooks", "--set", "replicaCount=3,operations.login=false,hosts.replicas=1"],
    )
    .await
    .unwrap();
    let chart = chart.replace("certificateSeconds: 7776000", LIVES);
    assert!(chart.contains(LIVES), "{chart}");
    fleet.hub.kubectl().ok(&["create", "namespace", SYSTEM]).await.unwrap();
    fleet.hub.kubectl().apply_server_side(&chart).await.unwrap();
    fleet.await_controllers().await;
    let started = Instant::now();
    let urls = urls(&fleet).await;
    fleet.enroll(&fleet.members[0], &["--hub-url", &urls]).await;
    // Helm, or whoever else, has brought the agent already. It waits for its Secret.
    let (member, agent) = (
        &fleet.members[1],
        charts::template(&assets, "rollout-member", &["--set", "workloads.namespaces={shop}"]).await.unwrap(),
    );
    member.kubectl().ok(&["create", "namespace", SYSTEM]).await.unwrap();
    member.kubectl().apply_server_side(&agent).await.unwrap();
    fleet.enroll(member, &["--hub-url", &urls, "--no-agent"]).await;
    // As when Git puts an old Secret back: the agent is refused with that token, and must go on renewing.
    let stale = r#"--patch={"stringData": {"token": "stale"}}"#;
    member.kubectl().ok(&["-n", SYSTEM, "patch", "secret", crds::ENROLMENT_SECRET, stale]).await.unwrap();
    let heard = heard_since(&fleet).await;
    let first = authorities(&fleet).await;

    let renewals = Arc::new(AtomicUsize::new(0));
    let mut played = tokio::task::JoinSet::new();
    for number in 0..PLAYED {
        let newcomer = fleet.newcomer(&format!("played-{number}"), &["--hub-url", &urls]).await;
        let (identity, renewals) = (newcomer.join().await, Arc::clone(&renewals));
        played.spawn(async move { renew_for_ever(&newcomer, &identity, &renewals).await });
    }
    // Until the first authorities have ended, so that nothing that they signed is of any use.
    for image in [V2, V3].into_iter().cycle() {
        fleet.roll_out("steady", image).await;
        assert!(played.try_join_next().is_none(), "a renewal has failed");
        if started.elapsed() > Duration::from_secs(175) && renewals.load(Ordering::Relaxed) >= RENEWALS {
            break;
        }
    }
    played.abort_all();
    say(&format!("certificates: {} renewals in {} s", renewals.load(Ordering::Relaxed), started.elapsed().as_secs()));
    upgrade(&fleet).await;
    assert!(authorities(&fleet).await.is_disjoint(&first), "the authorities of the beginning are gone");
    assert_eq!(heard_since(&fleet).await, heard, "no member was silent for a moment");
    let history = fleet.plugin.ok(&["history", "steady", "-o", "json"]).await.unwrap();
    let history: crds::RolloutHistory = serde_json::from_str(&history).unwrap();
    assert!(history.runs.iter().all(|run| run.outcome == Some(crds::RunOutcome::Succeeded)), "{history:?}");
    tokio::join!(
        a_host_has_its_certificate_from_the_hub(&fleet),
        an_agent_that_was_off_for_too_long_is_enrolled_again(&fleet, &urls)
    );
}

/// Prints a measurement, and not by a macro, whose output the test runner keeps to itself.
fn say(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// The agent is the chart's, with a value of its own, and `enroll` leaves it so.
async fn an_agent_that_was_off_for_too_long_is_enrolled_again(fleet: &Installed, urls: &str) {
    let member = fleet.members[1].kubectl();
    let patch = async |selector: &str| {
        let patch =
            format!(r#"--patch={{"spec": {{"template": {{"spec": {{"nodeSelector": {{"off": {selector}}}}}}}}}}}"#);
        member.ok(&["-n", SYSTEM, "patch", "daemonset", "cluster-agent", &patch]).await.unwrap();
    };
    let own = ["-n", SYSTEM, "get", "daemonset/cluster-agent", "-o=jsonpath={.spec.template.spec.containers[0].args}"];
    let known = ["get", "roas", "steady", "-o=jsonpath={.metadata.uid}"];
    let before = (member.ok(&own).await.unwrap(), member.ok(&known).await.unwrap());
    patch(r#""yes""#).await;
    until_printed(&member, &["-n", SYSTEM, "get", "pods", "-o=name"], "").await;
    // The life of its certificate.
    tokio::time::sleep(Duration::from_secs(21)).await;
    patch("null").await;
    let said = fleet.enroll(&fleet.members[1], &["--hub-url", urls]).await;
    assert_says(&said, &["the agent is managed by Helm and stays as it is"]);
    fleet.roll_out("steady", V3).await;
    assert_eq!((member.ok(&own).await.unwrap(), member.ok(&known).await.unwrap()), before);
}

/// A cluster in which nothing of ours runs joins by the one command, too: here that is the hub's own.
async fn a_host_has_its_certificate_from_the_hub(fleet: &Installed) {
    let kubeconfig = fleet.hub.kubeconfig().to_str().unwrap();
    let command = ["enroll", "hub-itself", "--hosted", "--member-kubeconfig", kubeconfig];
    let said = fleet.plugin.ok(&command).await.unwrap();
    assert!(said.contains("the hub hears its host"), "{said}");
    let with_agent = fleet.plugin.run(&["enroll", "hub-itself", "--member-kubeconfig", kubeconfig]).await.unwrap();
    assert_fails(&with_agent, &["hosts look after hub-itself: add --hosted"]);
    let token = ["-n", "rollout-members", "create", "token", "default", "--audience", crds::ENROLMENT_AUDIENCE];
    let newcomer = fleet.newcomer("played-host", &["--hub-url", &urls(fleet).await]).await;
    let body = Enrol {
        token: fleet.hub.kubectl().ok(&token).await.unwrap().trim().to_owned(),
        request: request(&new_key().unwrap(), "host-1").unwrap(),
    };
    let stranger = mutual_tls::stranger(newcomer.authorities.as_bytes(), None).unwrap();
    let refused = answer(stranger.post(format!("{}/v1/enrol-host", newcomer.hub)).json(&body)).await.unwrap_err();
    assert_says(&refused, &["no valid one of system:serviceaccount:rollout-members:cluster-agent-hosted"]);
}

/// Replaces one controller after the other while rollouts go on. Each changes each member once.
async fn upgrade(fleet: &Installed) {
    let (before, mut changes) = (fleet.generations().await, 0);
    let (longest, leaderless) = tokio::sync::watch::channel(Duration::ZERO);
    let watch = tokio::spawn(longest_time_without_a_leader(fleet.addresses().await, longest));
    let image =
        format!("statefulset/global-controller global-controller=registry.example.com/global-controller:{NEXT_TAG}");
    let command = ["-n", SYSTEM, "set", "image"].into_iter().chain(image.split(' ')).collect::<Vec<_>>();
    fleet.hub.kubectl().ok(&command).await.unwrap();
    let done = fleet.await_controllers();
    let mut done = std::pin::pin!(done);
    for image in [V1, V2].into_iter().cycle() {
        fleet.roll_out("steady", image).await;
        changes += 1;
        if futures::poll!(&mut done).is_ready() {
            break;
        }
    }
    watch.abort();
    say(&format!("upgrade: the longest time in which no leader answered was {} ms", leaderless.borrow().as_millis()));
    let after = fleet.generations().await;
    assert_eq!(after, before.iter().map(|generation| generation + changes).collect::<Vec<_>>(), "{changes} changes");
}

/// Notes the longest time in which no controller said that it leads.
async fn longest_time_without_a_leader(addresses: Vec<String>, longest: tokio::sync::watch::Sender<Duration>) {
    let http = reqwest::Client::builder().no_proxy().timeout(Duration::from_millis(200)).build().unwrap();
    let mut led = Instant::now();
    loop {
        let metrics = addresses.iter().map(|address| http.get(format!("http://{address}:8081/metrics")).send());
        for answer in futures::future::join_all(metrics).await.into_iter().flatten() {
            if answer.text().await.unwrap_or_default().contains("rollout_controller_leading 1") {
                led = Instant::now();
            }
        }
        longest.send_modify(|longest| *longest = led.elapsed().max(*longest));
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Renews again and again, each time with a new key; ends only when that fails.
async fn renew_for_ever(newcomer: &Newcomer, identity: &Arc<Identity>, renewals: &AtomicUsize) -> String {
    loop {
        tokio::time::sleep(RENEW_EVERY).await;
        let key = new_key().unwrap();
        let body = Renew { request: request(&key, &newcomer.name).unwrap() };
        // A new client shakes hands anew, under the latest certificate.
        let member = client(identity, Role::Replica).unwrap();
        match answer(member.post(format!("{}/v1/renew", newcomer.hub)).json(&body)).await {
            Ok(issued) => identity.replace(credentials(&key, &issued)),
            Err(error) => {
                eprintln!("{}: {error}", newcomer.name);
                return error;
            }
        }
        renewals.fetch_add(1, Ordering::Relaxed);
    }
}

/// URLs of all controllers, as a load balancer in front would offer them.
async fn urls(fleet: &Installed) -> String {
    fleet.addresses().await.iter().map(|address| format!("https://{address}:7443")).collect::<Vec<_>>().join(",")
}

/// The replicas' authorities, as those who join are told.
async fn authorities(fleet: &Installed) -> BTreeSet<String> {
    let path = r"-o=jsonpath={.data.ca\.crt}";
    let text = fleet.hub.kubectl().ok(&["-n", SYSTEM, "get", "configmap", "rollout-join", path]).await.unwrap();
    text.split_inclusive("-----END CERTIFICATE-----")
        .map(|one| one.trim().to_owned())
        .filter(|one| !one.is_empty())
        .collect()
}

/// The times since which the members with a cluster are heard.
async fn heard_since(fleet: &Installed) -> String {
    let path =
        r#"-o=jsonpath={range .items[*]}{.metadata.name} {.status.conditions[?(@.type=="Reachable")]}{"\n"}{end}"#;
    fleet.hub.kubectl().ok(&["get", "mc", "-l", "env=prod", path]).await.unwrap()
}
