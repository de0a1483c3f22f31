//! `check` passes on a healthy installation, and finds each kind of fault.

use e2e::binaries::ProductBinaries;
use e2e::control_plane::Role;
use e2e::harness::TestDir;
use e2e::kubectl::Kubectl;
use e2e::playground::Playground;
use e2e::progress::Progress;
use serde_json::{Value, json};

use crate::common::{self, WEST, apply, assert_contains_all, controllers, eventually, shared};

/// Waits until `check` exits with `code` and prints all the `expected` texts.
async fn wait_for_report(plugin: &Kubectl, flags: &[&str], code: i32, expected: &[&str]) -> String {
    let report = eventually(&format!("check to print {expected:?}"), || async {
        let output = plugin.run(&[&["check"], flags].concat()).await?;
        let matches = output.code == Some(code) && expected.iter().all(|text| output.stdout.contains(text));
        Ok(if matches { Ok(output.stdout) } else { Err(output.stdout + &output.stderr) })
    })
    .await;
    eprintln!("{report}");
    report
}

async fn configure_sources(playground: &Playground, sources: Value) {
    playground.configure(|config| config["prometheus"]["sources"] = sources).await.unwrap();
}

#[test]
fn healthy_installation_passes_and_missing_permissions_do_not() {
    shared::TWO_WITH_PROMETHEUS.run(async |playground| {
        let plugin = playground.plugin();
        let expected = [
            "has series for 2 of 2",
            "agent certificates: current on 2 of 2",
            "a hold would reach no receiver",
            "1 with warnings",
        ];
        wait_for_report(&plugin, &[], 0, &expected).await;

        let denied = plugin.run(&["check", "--as=nobody", "-o=json"]).await.unwrap();
        let findings: Vec<Value> = serde_json::from_str(&denied.stdout).unwrap();
        let verdicts: Vec<&str> = findings.iter().map(|finding| finding["verdict"].as_str().unwrap()).collect();
        assert_eq!(verdicts, ["Passed", "Passed", "NotChecked", "NotChecked", "NotChecked"], "{denied:?}");
        assert_eq!(denied.code, Some(1));
    });
}

#[test]
#[ignore = "make test-long"]
fn faults_of_sources_members_and_the_store_are_found() {
    shared::THREE_WITH_PROMETHEUS.run(async |playground| {
        let plugin = playground.plugin();
        apply(
            playground,
            "{apiVersion: rollout.example.com/v1alpha1, kind: MemberCluster, metadata: {name: new}, spec: {}}",
        )
        .await;
        let expected = ["! members", "! source", "no series for 1 of 4 members (new)"];
        wait_for_report(&plugin, &[], 0, &expected).await;
        playground.kubectl().ok(&["delete", "membercluster", "new"]).await.unwrap();

        // The simulated traffic has no Istio metrics, and `up` has no cluster label.
        playground.configure(|config| config["gates"]["successRate"] = json!({"convention": "Istio"})).await.unwrap();
        let address = playground.configuration().unwrap()["prometheus"]["sources"][0]["address"].clone();
        let sources = json!([
            {"name": "central", "address": address},
            {"name": "down", "address": "http://127.0.0.1:1", "retries": 0},
            {"name": "team", "address": address, "namespaces": ["shop"]},
        ]);
        configure_sources(playground, sources).await;
        playground.stop_part(&format!("{WEST}/agent")).await.unwrap();
        let expected = [
            "✖ source central: no series for 3 of 3",
            "no cluster label",
            "✖ source down: server unreachable",
            "! source team: not checked",
            &format!("✖ members: unreachable (HeartbeatTimeout) on 1 of 3 ({WEST})"),
        ];
        wait_for_report(&plugin, &[], 1, &expected).await;

        let (ids, url) = (controllers::ids(playground), controllers::dashboard_url(playground));
        playground.stop_part(&ids[2]).await.unwrap();
        wait_for_report(&plugin, &[], 1, &["✖ controller: 2 of 3", "✔ store"]).await;
        playground.kill_part(&ids[1]).await.unwrap();
        wait_for_report(&plugin, &["--controller", &url], 1, &["✖ store", "? members"]).await;
        playground.kill_part(&ids[0]).await.unwrap();
        wait_for_report(&plugin, &[], 1, &["✖ controller: 0 of 3", "? store", "? members"]).await;
        controllers::start_all(playground).await;
    });
}

#[tokio::test]
#[ignore = "make test-long"]
async fn cluster_without_an_installation_fails() {
    let dir = TestDir::new("check").unwrap();
    let cluster = common::cluster(&dir, "bare", Role::Bare).await;
    let binaries = ProductBinaries::ensure(dir.path(), &Progress::stderr()).await.unwrap();
    let plugin = cluster.kubectl().plugin(&binaries.plugin);
    let report = wait_for_report(&plugin, &[], 1, &["✖ crds", "✖ controller"]).await;
    assert_contains_all(&report, &["install the rollout-hub chart"]);
    for arguments in [&["get"][..], &["status", "checkout"], &["history", "checkout"]] {
        common::assert_fails(&plugin.run(arguments).await.unwrap(), &["This cluster is not a hub", "--context"]);
    }
}
