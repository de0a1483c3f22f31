//! Fake members: their state per rollout, and slow, failing and disconnected fakes.

use crds::Phase;
use e2e::harness::TestDir;
use e2e::playground::fakes::{Anomalies, Behavior};
use e2e::playground::{Options, Playground};

use crate::common::{apply, eventually, rollout_of, start_fleet, stop_fleet, wait_for_run, wait_for_status};

const FAKES: usize = 3;
const FAKE: &str = "fake-0002";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn fakes_keep_state_per_rollout_and_can_be_slow_fail_or_disconnect() {
    let dir = TestDir::new("fakes").unwrap();
    let playground = start_fleet(Options { fakes: FAKES, ..Options::new(dir.path(), 0, 1) }).await;
    let (fakes, ledger) = (playground.fakes(), playground.fakes().ledger());
    assert_eq!(ledger.connected(), FAKES);

    fakes.set_behaviors(&[("*", Behavior { delay_millis: 200, ..Behavior::default() })]).await.unwrap();
    roll_out(&playground, "cart", "v2", 600).await;
    wait_for_run(&playground, "cart", 1, Phase::Succeeded).await;

    fakes.set_behaviors(&[(FAKE, Behavior { delay_millis: u32::MAX, ..Behavior::default() })]).await.unwrap();
    roll_out(&playground, "slow", "v3", 600).await;
    wait_for_count(FAKES, || ledger.count("slow", "v3")).await;

    fakes.set_behaviors(&[(FAKE, Behavior { fail: true, ..Behavior::default() })]).await.unwrap();
    roll_out(&playground, "search", "v4", 10).await;
    wait_for_run(&playground, "search", 1, Phase::RolledBack).await;
    assert_eq!([ledger.count("cart", "v2"), ledger.count("search", "v1")], [FAKES; 2]);
    wait_for_status(&playground, "slow", "to wait for the slow fake", |status| {
        status.waiting_on.as_ref().is_some_and(|waiting| waiting.message.contains(FAKE))
    })
    .await;

    fakes.set_behaviors(&[(FAKE, Behavior { disconnected: true, ..Behavior::default() })]).await.unwrap();
    wait_for_count(FAKES - 1, || ledger.connected()).await;
    roll_out(&playground, "cart", "v5", 600).await;
    fakes.set_behaviors(&[]).await.unwrap();
    wait_for_run(&playground, "cart", 2, Phase::Succeeded).await;
    assert_eq!((ledger.count("cart", "v5"), ledger.anomalies()), (FAKES, Anomalies::default()));

    // A retry updates the members to the same revision again, which the ledger must notice.
    playground.plugin().ok(&["retry", "search", "--reason=test"]).await.unwrap();
    wait_for_count(FAKES, || ledger.anomalies().updated_twice).await;
    stop_fleet(playground).await;
}

async fn roll_out(playground: &Playground, name: &str, tag: &str, deadline: u32) {
    let payload =
        format!("workload: {{kind: Deployment, namespace: shop, name: {name}, images: {{app: 'app:{tag}'}}}}");
    let canary = "{steps: [{setWeight: 100}], soak: 0}";
    let strategy = format!("{{maxConcurrency: '100%', progressDeadlineSeconds: {deadline}, canary: {canary}}}");
    apply(playground, &rollout_of(name, "clusterSelector: {matchLabels: {fake: 'true'}}", &payload, &strategy)).await;
}

async fn wait_for_count(expected: usize, count: impl Fn() -> usize) {
    eventually(&format!("a count of {expected}"), || async {
        Ok(if count() == expected { Ok(()) } else { Err(count().to_string()) })
    })
    .await;
}
