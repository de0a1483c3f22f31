//! A replica whose clock is off: it gives leadership up, isn't ready, and leads no more until its clock is right.

use crate::common::{V2, apply, controllers, eventually, members_with, rollout, shared, until_phase};
use crds::Phase;
use e2e::disk;
use e2e::playground::Playground;

const STRATEGY: &str = "{canary: {steps: [{setWeight: 50, pause: 1}], soakSeconds: 1}}";

#[test]
fn semantics_39_a_replica_whose_clock_is_off_does_not_lead() {
    shared::REPLICATED.run(async |playground| {
        let clock = playground.fault_file().with_extension("clock");
        let off = controllers::leader(playground).await;
        disk::replace(&clock, format!("{off} 5000")).unwrap();
        let second = until_another_leads(playground, &[&off]).await;
        until_offset(playground, &off, |millis| (-5_500..=-4_500).contains(&millis)).await;
        apply(playground, &rollout("checkout", "clusterSelector: {matchLabels: {env: prod}}", V2, STRATEGY)).await;
        until_phase(playground, "checkout", Phase::Succeeded).await;
        assert_eq!(members_with(playground, V2).await.len(), 2);

        playground.stop_part(&second).await.unwrap();
        let third = until_another_leads(playground, &[&off, &second]).await;
        playground.start_part(&second).await.unwrap();
        std::fs::remove_file(&clock).unwrap();
        until_offset(playground, &off, |millis| millis.abs() < 500).await;
        disk::replace(&clock, format!("{third} -5000")).unwrap();
        until_another_leads(playground, &[&third]).await;
        // `down` asks each controller, and one whose clock is off is never ready.
        std::fs::remove_file(&clock).unwrap();
    });
}

async fn until_another_leads(playground: &Playground, others: &[&String]) -> String {
    let what = format!("another than {others:?} to lead");
    eventually(&what, || async {
        let leader = playground.leader().await?.id;
        Ok(leader.clone().filter(|id| !others.contains(&id)).ok_or(format!("{leader:?} leads")))
    })
    .await
}

async fn until_offset(playground: &Playground, id: &str, wanted: impl Fn(i64) -> bool) {
    let what = format!("what {id} says of its clock");
    eventually(&what, || async {
        let metrics = playground.metrics(id).await?;
        let line = metrics.lines().find(|line| line.contains("clock_offset_milliseconds") && !line.starts_with('#'));
        let millis = line.and_then(|line| line.rsplit(' ').next()).and_then(|number| number.parse::<i64>().ok());
        Ok(if millis.is_some_and(&wanted) { Ok(()) } else { Err(format!("{line:?}")) })
    })
    .await;
}
