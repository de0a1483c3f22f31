//! The way from nothing to a first rollout, as a user goes it, and who doesn't get in.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use crds::Renew;
use e2e::repository;
use mutual_tls::{Role, client, new_key, request};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use serde_json::Value;

use crate::common::installed::{Installed, MEMBERS, Newcomer, answer};
use crate::common::{V1, V2, V3, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn a_hub_is_installed_clusters_join_by_one_command_and_get_their_first_rollout() {
    let fleet = Installed::empty("installation", &MEMBERS).await;
    let base = repository().join("deploy/hub");
    fleet.hub.kubectl().ok(&["apply", "--server-side", "-k", base.to_str().unwrap()]).await.unwrap();
    // At once, as the guide has it: no controller runs yet.
    fleet.enroll(&fleet.members[0], &[]).await;
    // As where no machine reaches both clusters.
    let printed = fleet.plugin.ok(&["enroll", MEMBERS[1], "--label", "env=prod"]).await.unwrap();
    fleet.members[1].kubectl().ok_with_input(&["apply", "--server-side", "-f", "-"], &printed).await.unwrap();
    fleet.hub.kubectl().ok(&["wait", "mc", MEMBERS[1], "--for=condition=Reachable", "--timeout=110s"]).await.unwrap();
    fleet.roll_out("first", V2).await;
    // No address is named: the way goes through the hub's API server.
    let runs = fleet.plugin.ok(&["history", "first"]).await.unwrap();
    assert!(runs.contains("Succeeded"), "{runs}");

    a_team_has_the_rights_of_the_guide(&fleet).await;
    metrics_are_for_those_who_may_read_them(&fleet).await;
    the_page_on_ones_own_machine_acts_in_ones_own_name(&fleet).await;
    a_token_counts_once_and_for_one_name(&fleet).await;
    a_token_ends_after_an_hour(&fleet).await;
    a_member_speaks_for_itself_and_only_while_it_belongs(&fleet).await;
    enrolled_anew_an_agent_comes_back(&fleet).await;
    removed_it_leaves_nothing_that_hangs(&fleet).await;
}

/// The objects of deploy/README.md that have this name among them.
fn of_the_guide(name: &str) -> String {
    let guide = std::fs::read_to_string(repository().join("deploy/README.md")).unwrap();
    let block = guide.split("```yaml\n").find(|text| text.contains(&format!("{{name: {name}}}"))).unwrap();
    block.split("```").next().unwrap().to_owned()
}

async fn a_team_has_the_rights_of_the_guide(fleet: &Installed) {
    let kubectl = fleet.hub.kubectl();
    kubectl.apply_server_side(&of_the_guide("team-shop")).await.unwrap();
    for role in ["rollout-user", "team-shop"] {
        let role = format!("--clusterrole={role}");
        kubectl.ok(&["create", "clusterrolebinding", &role[14..], &role, "--user=ann"]).await.unwrap();
    }
    eventually("Ann to have her rights", || async {
        let own = fleet.plugin.run(&["--as", "ann", "can-i", "deploy", "shop"]).await?;
        Ok(if own.success { Ok(()) } else { Err(own.stdout) })
    })
    .await;
    let other = fleet.plugin.run(&["--as", "ann", "can-i", "deploy", "pay"]).await.unwrap();
    assert!(!other.success && other.stdout.starts_with("no: ask for"), "{other:?}");
    let patch =
        ["--as", "ann", "patch", "csro", "first", "--type", "merge", "--patch", r#"{"spec": {"paused": false}}"#];
    kubectl.ok(&patch).await.unwrap();
}

async fn metrics_are_for_those_who_may_read_them(fleet: &Installed) {
    let kubectl = fleet.hub.kubectl();
    kubectl.ok(&["create", "serviceaccount", "prometheus"]).await.unwrap();
    let token = kubectl.ok(&["create", "token", "prometheus"]).await.unwrap();
    let url = format!("http://{}:8081/metrics", fleet.addresses().await[0]);
    let ask = async || {
        let http = reqwest::Client::builder().no_proxy().build().unwrap();
        http.get(&url).bearer_auth(token.trim()).send().await.unwrap().status()
    };
    assert_eq!(ask().await, 403);
    kubectl.apply_server_side(&of_the_guide("rollout-metrics")).await.unwrap();
    let bind = ["create", "clusterrolebinding", "prometheus", "--clusterrole=rollout-metrics"];
    kubectl.ok(&[&bind[..], &["--serviceaccount=default:prometheus"]].concat()).await.unwrap();
    eventually("the metrics", || async {
        let status = ask().await;
        Ok(if status == 200 { Ok(()) } else { Err(status.to_string()) })
    })
    .await;
}

async fn the_page_on_ones_own_machine_acts_in_ones_own_name(fleet: &Installed) {
    let (_command, address) = fleet.plugin.start(&["dashboard"]).await.unwrap();
    let http = reqwest::Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none()).build().unwrap();
    let opened = http.get(&address).send().await.unwrap();
    let cookie = opened.headers()["set-cookie"].to_str().unwrap().split(';').next().unwrap().to_owned();
    let page = address.split("/open/").next().unwrap();
    // Other people of this machine, and other pages, don't have the cookie.
    let stranger = http.get(format!("{page}/api/v1/rollouts")).send().await.unwrap();
    assert_eq!(stranger.status(), 403);
    let ask = |path: &str| http.get(format!("{page}{path}")).header("cookie", &cookie).send();
    assert!(ask("/").await.unwrap().text().await.unwrap().contains("<title>Fleet</title>"));
    assert!(ask("/api/v1/rollouts").await.unwrap().text().await.unwrap().contains("\"first\""));
    assert_eq!(ask("/api/v1/me").await.unwrap().text().await.unwrap(), r#"{"user":"admin"}"#);
    let mut events = ask("/api/v1/events").await.unwrap();
    assert!(events.chunk().await.unwrap().is_some(), "the stream of what happens passes, too");
    for (button, paused) in [("Pause", "true"), ("Continue", "false")] {
        let body = serde_json::json!({"rollout": "first", "button": button, "run": 1, "step": 2});
        let press = http.post(format!("{page}/api/v1/press")).header("cookie", &cookie).json(&body);
        let forged = press.try_clone().unwrap().send().await.unwrap();
        assert_eq!(forged.status(), 403, "a foreign page can't send the header");
        assert!(press.header("x-rollout-page", "1").send().await.unwrap().status().is_success());
        let now = fleet.hub.kubectl().ok(&["get", "csro", "first", "-o=jsonpath={.spec.paused}"]).await.unwrap();
        assert_eq!(now, paused);
    }
}

async fn a_token_counts_once_and_for_one_name(fleet: &Installed) {
    let newcomer = fleet.newcomer("played-1", &[]).await;
    // Whoever has no certificate yet can ask for one, and for nothing else.
    let stranger = mutual_tls::stranger(newcomer.authorities.as_bytes(), None).unwrap();
    for path in ["/v1/assignments", "/v1/register", "/v1/renew", "/v1/time", "/raft/hello", "/raft/txn"] {
        let answer = stranger.post(format!("{}{path}", newcomer.hub)).json(&()).send().await.unwrap();
        assert_eq!(answer.status(), 404, "{path}");
    }
    let [first, second] = [new_key().unwrap(), new_key().unwrap()];
    let other = newcomer.ask(&first, "prod-us-east").await.unwrap_err();
    assert!(other.contains("the token is for member 'played-1', and the request for 'prod-us-east'"), "{other}");
    let (one, two) = tokio::join!(newcomer.ask(&first, "played-1"), newcomer.ask(&second, "played-1"));
    assert_eq!([&one, &two].iter().filter(|answer| answer.is_ok()).count(), 1, "{one:?} {two:?}");
    let (winner, loser) = if one.is_ok() { (first, second) } else { (second, first) };
    assert!(newcomer.ask(&winner, "played-1").await.is_ok(), "an answer that got lost can be asked for again");
    let late = newcomer.ask(&loser, "played-1").await.unwrap_err();
    assert!(late.contains("run kubectl clusterrollout enroll"), "{late}");

    let revoked = fleet.newcomer("played-2", &[]).await;
    fleet.hub.kubectl().ok(&["-n", "rollout-enrolment", "delete", "serviceaccount", "played-2"]).await.unwrap();
    let refused = revoked.ask(&new_key().unwrap(), "played-2").await.unwrap_err();
    assert!(refused.starts_with("401"), "{refused}");
    let unknown = revoked.ask(&new_key().unwrap(), "nobody").await.unwrap_err();
    assert!(unknown.contains("the hub has no MemberCluster 'nobody'"), "{unknown}");
}

async fn a_token_ends_after_an_hour(fleet: &Installed) {
    let newcomer = fleet.newcomer("played-late", &[]).await;
    let aged = |minutes| Newcomer { token: aged_token(fleet, &newcomer.token, minutes), ..newcomer.clone() };
    let refused = aged(62).ask(&new_key().unwrap(), "played-late").await.unwrap_err();
    assert!(refused.starts_with("401") && refused.contains("it ends after an hour"), "{refused}");
    aged(50).ask(&new_key().unwrap(), "played-late").await.expect("only its age kept the token out");
}

/// The token as the hub would have issued it so many minutes earlier. No API server issues one for less than ten minutes, so
/// this signs it anew with the hub's key.
fn aged_token(fleet: &Installed, token: &str, minutes: i64) -> String {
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

async fn a_member_speaks_for_itself_and_only_while_it_belongs(fleet: &Installed) {
    let newcomer = fleet.newcomer("played-3", &[]).await;
    let identity = newcomer.join().await;
    let member = client(&identity, Role::Replica).unwrap();
    let renew = |name: &str| {
        let body = Renew { request: request(&new_key().unwrap(), name).unwrap() };
        answer(member.post(format!("{}/v1/renew", newcomer.hub)).json(&body))
    };
    assert!(renew("played-3").await.is_ok());
    let forged = renew("prod-us-east").await.unwrap_err();
    assert!(forged.contains("the request is for 'prod-us-east', but 'played-3' asks"), "{forged}");
    let mut stream = member.get(format!("{}/v1/assignments", newcomer.hub)).send().await.unwrap();
    assert!(stream.chunk().await.unwrap().is_some());

    fleet.hub.kubectl().ok(&["delete", "mc", "played-3"]).await.unwrap();
    let end = async { while stream.chunk().await.is_ok_and(|chunk| chunk.is_some()) {} };
    tokio::time::timeout(Duration::from_secs(5), end).await.expect("the stream of a member that is gone ends");
    let gone = renew("played-3").await.unwrap_err();
    assert!(gone.starts_with("403") && gone.contains("the hub has no MemberCluster 'played-3'"), "{gone}");
    // Back under the same name, with a new certificate: the old one stays out.
    let _new = fleet.newcomer("played-3", &[]).await.join().await;
    eventually("the old certificate to be refused", || async {
        let refused = renew("played-3").await.err().unwrap_or_default();
        Ok(if refused.contains("was enrolled anew") { Ok(()) } else { Err(refused) })
    })
    .await;
}

/// An agent whose certificate was replaced, as after a theft, or has expired, goes on with what it knows.
async fn enrolled_anew_an_agent_comes_back(fleet: &Installed) {
    let member = &fleet.members[0];
    let before = member.kubectl().ok(&["get", "roas", "first", "-o", "jsonpath={.metadata.uid}"]).await.unwrap();
    // This one goes on running, with a connection under the old certificate.
    fleet.enroll(member, &["--no-agent"]).await;
    let waiting = fleet.hub.kubectl().ok(&["-n", "rollout-enrolment", "get", "serviceaccounts"]).await.unwrap();
    assert!(!waiting.contains(member.name()), "enroll has ended while the old certificate still counts: {waiting}");
    fleet.roll_out("first", V1).await;
    for member in &fleet.members {
        let said = fleet.enroll(member, &[]).await;
        assert!(said.contains("the agent is applied"), "also where a person has applied what was printed: {said}");
    }
    fleet.roll_out("first", V3).await;
    let after = member.kubectl().ok(&["get", "roas", "first", "-o", "jsonpath={.metadata.uid}"]).await.unwrap();
    assert_eq!(before, after, "the last known state is the same object");
}

async fn removed_it_leaves_nothing_that_hangs(fleet: &Installed) {
    let hub = fleet.hub.kubectl();
    fleet.shell().await.follow("Removal without Helm").await;
    hub.ok(&["delete", "csro", "first", "--timeout=20s"]).await.unwrap();
    let image = ["-n", "shop", "get", "deployment", "checkout", "-o=jsonpath={..image}"];
    assert_eq!(fleet.members[0].kubectl().ok(&image).await.unwrap(), V3, "workloads stay as they are");
}
