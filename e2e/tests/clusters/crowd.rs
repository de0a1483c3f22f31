//! Many members by kubeconfig on two hosts: some of their API servers hang, and a host is killed.
//!
//! The members are fake API servers, since a hundred real ones don't fit on a machine. `CROWD=100` sets how many; the figures
//! are printed.

mod fake_api_servers;

use std::collections::BTreeSet;
use std::time::Instant;

use crds::{KUBECONFIG_KEY, KUBECONFIG_LABEL, MemberCluster, Phase};
use e2e::harness::TestFolder;
use e2e::playground::{Options, Playground, is_reachable};
use e2e::process::resident_kibibytes;
use kube::{Api, ResourceExt};
use serde_json::json;

use self::fake_api_servers::FakeApiServers;
use crate::common::{V2, V3, apply, down, eventually, rollout, until_phase, up};

const HOSTS: [&str; 2] = ["host-1", "host-2"];

fn crowd() -> usize {
    std::env::var("CROWD").ok().and_then(|text| text.parse().ok()).unwrap_or(30)
}

#[tokio::test(flavor = "multi_thread")]
async fn two_hosts_share_members_and_one_takes_over_whatever_hangs() {
    let folder = TestFolder::new("crowd").unwrap();
    let playground = up(Options::new(folder.path(), 1, 1).with_hosted(&[], HOSTS.len())).await;
    let names: Vec<String> = (1..=crowd()).map(|number| format!("fake-{number:03}")).collect();
    let servers = FakeApiServers::start(&names, folder.path()).await;
    let alone = memory(&playground);
    let begun = Instant::now();
    join(&playground, &servers, &names).await;
    until_reachable(&playground, &names).await;
    println!("{} members were heard of after {:.1} s", names.len(), begun.elapsed().as_secs_f64());
    let holders = servers.holders();
    let pods = HOSTS.map(|host| playground.slot(host).unwrap().pod().unwrap());
    let shares = pods.each_ref().map(|pod| holders.values().filter(|holder| *holder == pod).count());
    println!("shares of the hosts: {shares:?}");
    assert!(shares.iter().all(|share| *share > 0) && shares.iter().sum::<usize>() == names.len(), "{holders:?}");

    rolls_out(&playground, &servers, (V2, 0), &names).await;
    let each = (memory(&playground) - alone) / names.len() as u64;
    println!("memory of both hosts: {} MiB alone, and {each} KiB for each member", alone / 1024);

    // A tenth hangs, none of them a canary: nobody waits for them.
    let (others, hanging) = names.split_at(names.len() - names.len() / 10);
    for name in hanging {
        servers.hang(name, true);
    }
    rolls_out(&playground, &servers, (V3, hanging.len()), others).await;
    for name in hanging {
        servers.hang(name, false);
    }

    let killed = Instant::now();
    playground.kill_part(HOSTS[0]).await.unwrap();
    eventually("the other host to hold all Leases", || async {
        let left = servers.holders().values().filter(|holder| **holder != pods[1]).count();
        Ok(if left == 0 { Ok(()) } else { Err(format!("{left} are left")) })
    })
    .await;
    println!(
        "a host was killed: its {} members were taken over after {:.1} s",
        shares[0],
        killed.elapsed().as_secs_f64()
    );
    until_reachable(&playground, &names).await;
    rolls_out(&playground, &servers, (V2, 0), &names).await;
    playground.start_part(HOSTS[0]).await.unwrap();
    down(playground).await;
}

/// Resident memory of both hosts, in KiB.
fn memory(playground: &Playground) -> u64 {
    HOSTS.iter().map(|host| resident_kibibytes(playground.pid(host).unwrap().unwrap()).unwrap()).sum()
}

async fn join(playground: &Playground, servers: &FakeApiServers, names: &[String]) {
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

async fn until_reachable(playground: &Playground, names: &[String]) {
    let members: Api<MemberCluster> = Api::all(playground.hub().client().await.unwrap());
    eventually("all members to be reachable", || async {
        let list = members.list(&kube::api::ListParams::default()).await?;
        let there: BTreeSet<String> = list.iter().filter(|one| is_reachable(one)).map(ResourceExt::name_any).collect();
        let missing: Vec<&String> = names.iter().filter(|name| !there.contains(*name)).collect();
        Ok(if missing.is_empty() { Ok(()) } else { Err(format!("{missing:?}")) })
    })
    .await;
}

/// Rolls an image out over all, of whom so many may be silent, and checks that these have it.
async fn rolls_out(
    playground: &Playground,
    servers: &FakeApiServers,
    (image, silent): (&str, usize),
    names: &[String],
) {
    let begun = Instant::now();
    let canary = "{steps: [{setWeight: 10}], soakSeconds: 0}";
    let strategy = format!("{{maxConcurrency: \"50%\", maxUnreachable: {silent}, canary: {canary}}}");
    apply(playground, &rollout("crowd", "clusterSelector: {matchLabels: {env: fake}}", image, &strategy)).await;
    until_phase(playground, "crowd", Phase::Succeeded).await;
    let running = servers.images();
    let late: Vec<&String> = names.iter().filter(|name| running[name.as_str()] != image).collect();
    assert!(late.is_empty(), "{late:?}");
    println!("a rollout over {} members took {:.1} s", names.len(), begun.elapsed().as_secs_f64());
}
