//! A replica with clock skew gives up leadership, reports not ready, and does not lead again until its clock is
//! correct.

use crate::common::{V2, apply, controllers, eventually, rollout, shared, wait_for_phase};
use crds::Phase;
use e2e::disk;
use e2e::playground::Playground;

const STRATEGY: &str = "{canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}";

#[test]
fn rule_39_replica_with_clock_skew_does_not_lead() {
    shared::FAKES.run(async |playground| {
        let clock = playground.fault_file().with_extension("clock");
        let skewed = controllers::leader(playground).await;
        disk::write_atomically(&clock, format!("{skewed} 5000")).unwrap();
        let second = wait_for_other_leader(playground, &[&skewed]).await;
        wait_for_offset(playground, &skewed, |millis| (-5_500..=-4_500).contains(&millis)).await;
        apply(playground, &rollout("skewed", "clusterSelector: {matchLabels: {env: prod}}", V2, STRATEGY)).await;
        wait_for_phase(playground, "skewed", Phase::Succeeded).await;
        assert_eq!(playground.fakes().ledger().count("skewed", "v2"), 2);

        playground.stop_part(&second).await.unwrap();
        let third = wait_for_other_leader(playground, &[&skewed, &second]).await;
        playground.start_part(&second).await.unwrap();
        std::fs::remove_file(&clock).unwrap();
        wait_for_offset(playground, &skewed, |millis| millis.abs() < 500).await;
        disk::write_atomically(&clock, format!("{third} -5000")).unwrap();
        wait_for_other_leader(playground, &[&third]).await;
        // The final invariant check needs every controller, and a skewed one never becomes ready.
        std::fs::remove_file(&clock).unwrap();
    });
}

async fn wait_for_other_leader(playground: &Playground, others: &[&String]) -> String {
    let description = format!("a leader other than {others:?}");
    eventually(&description, || async {
        let leader = playground.leader().await?.id;
        Ok(leader.clone().filter(|id| !others.contains(&id)).ok_or(format!("the leader is {leader:?}")))
    })
    .await
}

async fn wait_for_offset(playground: &Playground, id: &str, predicate: impl Fn(i64) -> bool) {
    let description = format!("the expected clock offset on {id}");
    eventually(&description, || async {
        let metrics = playground.metrics(id).await?;
        let line = metrics.lines().find(|line| line.contains("clock_offset_milliseconds") && !line.starts_with('#'));
        let millis = line.and_then(|line| line.rsplit(' ').next()).and_then(|number| number.parse::<i64>().ok());
        Ok(if millis.is_some_and(&predicate) { Ok(()) } else { Err(format!("{line:?}")) })
    })
    .await;
}
