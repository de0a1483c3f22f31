//! A killed agent or leader at each transition of a canary, and a store that is lost during one.

use e2e::harness::TestDir;
use e2e::playground::{Options, Playground};

use super::case::{Case, ONE_POD};
use crate::common::{EAST, controllers, start_fleet, stop_fleet, wait_for_reason};
use crate::recovery::lose_store;

#[derive(Clone, Copy)]
enum Victim {
    Agent,
    Leader,
}

impl Victim {
    async fn kill_and_restart(self, playground: &Playground) {
        let part = match self {
            Self::Agent => format!("{EAST}/agent"),
            Self::Leader => controllers::leader(playground).await,
        };
        playground.kill_part(&part).await.unwrap();
        playground.start_part(&part).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn rule_89_canary_survives_kills_and_store_loss() {
    let dir = TestDir::new("pods-restarts").unwrap();
    let fleet = start_fleet(Options::new(dir.path().join("playground"), 1, 3).named(&[EAST])).await;
    Box::pin(kill_at_each_transition(&fleet, Victim::Agent, "agent")).await;
    Box::pin(kill_at_each_transition(&fleet, Victim::Leader, "leader")).await;
    Box::pin(lose_store_during_canary(&fleet)).await;
    stop_fleet(fleet).await;
}

/// Each kill follows the request for a transition, and so races with its writes.
async fn kill_at_each_transition(playground: &Playground, victim: Victim, prefix: &str) {
    let promoted = Case::create_deployment(playground, EAST, &format!("{prefix}-promoted")).await;
    let aborted = Case::create_deployment(playground, EAST, &format!("{prefix}-aborted")).await;
    promoted.release("v2", ONE_POD).await;
    aborted.release("v2", ONE_POD).await;
    // Once as the canaries start, and once while they run.
    for _ in 0..2 {
        victim.kill_and_restart(playground).await;
        promoted.wait_for_canary("v1", "v2").await;
        aborted.wait_for_canary("v1", "v2").await;
    }

    promoted.approve(1).await;
    victim.kill_and_restart(playground).await;
    promoted.wait_for_success("v2").await;

    aborted.wait_for_canary("v1", "v2").await;
    aborted.act("abort").await;
    victim.kill_and_restart(playground).await;
    aborted.wait_for_rollback("v1").await;
}

async fn lose_store_during_canary(playground: &Playground) {
    let promoted = Case::start_canary(playground, EAST, "store-promoted").await;
    let aborted = Case::start_canary(playground, EAST, "store-aborted").await;
    lose_store(playground).await;
    for case in [&promoted, &aborted] {
        wait_for_reason(playground, &case.name, "StoreRebuilt").await;
        case.wait_for_pods(&[("v1", 10), ("v2", 1)]).await;
    }
    aborted.act("abort").await;
    aborted.wait_for_rollback("v1").await;
    promoted.act("resume").await;
    promoted.wait_for_canary("v1", "v2").await;
    promoted.promote("v2").await;
}
