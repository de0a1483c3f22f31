//! Many agentless members shared by two remote agents, with hanging and malicious API servers and a killed remote
//! agent.
//!
//! The members are fake API servers, because a hundred real ones do not fit on one machine. Set `AGENTLESS_MEMBERS=100`
//! to change their number. The test prints its measurements.

mod fake_api_servers;

use std::collections::BTreeSet;
use std::time::Instant;

use crds::{KUBECONFIG_KEY, KUBECONFIG_LABEL, MemberCluster, Phase};
use e2e::harness::TestDir;
use e2e::playground::{Options, Playground, is_reachable};
use e2e::process::resident_kibibytes;
use kube::{Api, ResourceExt};
use serde_json::json;

use self::fake_api_servers::FakeApiServers;
use crate::common::{V2, V3, apply, eventually, rollout, start_fleet, stop_fleet, wait_for_phase};

const REMOTE_AGENTS: [&str; 2] = ["host-1", "host-2"];

fn member_count() -> usize {
    std::env::var("AGENTLESS_MEMBERS").ok().and_then(|text| text.parse().ok()).unwrap_or(30)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn remote_agents_share_members_and_fail_over_despite_hangs() {
    let dir = TestDir::new("agentless-scale").unwrap();
    let playground = start_fleet(Options::new(dir.path(), 1, 1).with_agentless(&[], REMOTE_AGENTS.len())).await;
    let names: Vec<String> = (1..=member_count()).map(|number| format!("fake-{number:03}")).collect();
    let servers = FakeApiServers::start(&names, dir.path()).await;
    let idle_memory = remote_agent_memory_kib(&playground);
    let started = Instant::now();
    register_members(&playground, &servers, &names).await;
    wait_for_reachable(&playground, &names).await;
    println!("{} members became reachable in {:.1}s", names.len(), started.elapsed().as_secs_f64());
    let holders = servers.lease_holders();
    let pods = REMOTE_AGENTS.map(|remote_agent| playground.slot(remote_agent).unwrap().pod().unwrap());
    let shares = pods.each_ref().map(|pod| holders.values().filter(|holder| *holder == pod).count());
    println!("members per remote agent: {shares:?}");
    assert!(shares.iter().all(|share| *share > 0) && shares.iter().sum::<usize>() == names.len(), "{holders:?}");

    roll_out(&playground, &servers, (V2, 0), &names).await;
    let per_member = (remote_agent_memory_kib(&playground) - idle_memory) / names.len() as u64;
    println!("memory of both remote agents: {} MiB idle, plus {per_member} KiB per member", idle_memory / 1024);

    // Make 10% of the members fail: one floods its remote agent, and the rest hang. None is a canary, so the rollout
    // does not wait for them.
    let (others, failing) = names.split_at(names.len() - names.len() / 10);
    let set_failing = |is_failing| {
        servers.set_flooding(&failing[0], is_failing);
        failing[1..].iter().for_each(|name| servers.set_hanging(name, is_failing));
    };
    set_failing(true);
    roll_out(&playground, &servers, (V3, failing.len()), others).await;
    only_flooding_fake_api_server_exceeds_the_limits(&playground, &failing[0]).await;
    set_failing(false);

    let killed = Instant::now();
    playground.kill_part(REMOTE_AGENTS[0]).await.unwrap();
    eventually("the other remote agent to hold all Leases", || async {
        let remaining = servers.lease_holders().values().filter(|holder| **holder != pods[1]).count();
        Ok(if remaining == 0 { Ok(()) } else { Err(format!("{remaining} remaining")) })
    })
    .await;
    println!(
        "killed a remote agent: its {} members were taken over in {:.1}s",
        shares[0],
        killed.elapsed().as_secs_f64()
    );
    wait_for_reachable(&playground, &names).await;
    roll_out(&playground, &servers, (V2, 0), &names).await;
    playground.start_part(REMOTE_AGENTS[0]).await.unwrap();
    stop_fleet(playground).await;
}

async fn only_flooding_fake_api_server_exceeds_the_limits(playground: &Playground, flooding: &str) {
    let members: Api<MemberCluster> = Api::all(playground.hub().client().await.unwrap());
    let exceeds_limit = |member: &&MemberCluster| {
        let mut conditions = member.status.iter().flat_map(|status| &status.conditions);
        conditions
            .any(|item| item.type_ == "Connected" && item.status == "False" && item.reason == "ResponseLimitExceeded")
    };
    eventually("the flooding member to be reported", || async {
        let list = members.list(&kube::api::ListParams::default()).await?;
        let reported: Vec<String> = list.iter().filter(exceeds_limit).map(ResourceExt::name_any).collect();
        Ok(if reported == [flooding] { Ok(()) } else { Err(format!("{reported:?}")) })
    })
    .await;
}

/// Returns the combined resident memory of both remote agents, in KiB.
fn remote_agent_memory_kib(playground: &Playground) -> u64 {
    REMOTE_AGENTS
        .iter()
        .map(|remote_agent| resident_kibibytes(playground.pid(remote_agent).unwrap().unwrap()).unwrap())
        .sum()
}

async fn register_members(playground: &Playground, servers: &FakeApiServers, names: &[String]) {
    let objects = names.iter().flat_map(|name| {
        let secret = format!("{name}-kubeconfig");
        let metadata = json!({"name": secret, "namespace": "rollout-members", "labels": {KUBECONFIG_LABEL: "true"}});
        let connection = json!({"type": "Kubeconfig", "kubeconfig": {"secretRef": {"name": secret}}});
        [
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata,
                   "stringData": {KUBECONFIG_KEY: servers.kubeconfig(name)}}),
            json!({"apiVersion": "rollout.example.com/v1alpha1", "kind": "MemberCluster",
                   "metadata": {"name": name, "labels": {"env": "fake"}}, "spec": {"connection": connection}}),
        ]
    });
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects.collect::<Vec<_>>()});
    playground.kubectl().apply_server_side(&list.to_string()).await.unwrap();
}

async fn wait_for_reachable(playground: &Playground, names: &[String]) {
    let members: Api<MemberCluster> = Api::all(playground.hub().client().await.unwrap());
    eventually("all members to be reachable", || async {
        let list = members.list(&kube::api::ListParams::default()).await?;
        let reachable: BTreeSet<String> =
            list.iter().filter(|member| is_reachable(member)).map(ResourceExt::name_any).collect();
        let missing: Vec<&String> = names.iter().filter(|name| !reachable.contains(*name)).collect();
        Ok(if missing.is_empty() { Ok(()) } else { Err(format!("{missing:?}")) })
    })
    .await;
}

/// Rolls out an image to all members, tolerating `unreachable` of them, and asserts that `names` run it.
async fn roll_out(
    playground: &Playground,
    servers: &FakeApiServers,
    (image, unreachable): (&str, usize),
    names: &[String],
) {
    let started = Instant::now();
    let canary = "{steps: [{setWeight: 10}], soak: 0}";
    let strategy = format!("{{maxConcurrency: \"50%\", maxUnreachable: {unreachable}, canary: {canary}}}");
    apply(playground, &rollout("scale", "clusterSelector: {matchLabels: {env: fake}}", image, &strategy)).await;
    wait_for_phase(playground, "scale", Phase::Succeeded).await;
    let running = servers.images();
    let outdated: Vec<&String> = names.iter().filter(|name| running[name.as_str()] != image).collect();
    assert!(outdated.is_empty(), "{outdated:?}");
    println!("rollout to {} members took {:.1}s", names.len(), started.elapsed().as_secs_f64());
}
