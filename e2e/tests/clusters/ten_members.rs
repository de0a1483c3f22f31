//! With ten members, each step updates exactly as many as it allows, as observed on the members' API servers.

use std::time::Duration;

use crate::common::{V1, V2, apply, members_with, rollout, shared, wait_for_phase};
use crds::Phase;
use e2e::harness::{CHECKOUT, Sample, Sampler};

/// Pause after each step.
const PAUSE: Duration = Duration::from_secs(6);

#[test]
#[ignore = "make test-long"]
fn rule_09_steps_update_one_then_five_then_ten_members() {
    shared::TEN.run(async |playground| {
        assert_eq!(members_with(playground, V1).await.len(), 10);
        let sampler = Sampler::start(playground.member_clients().await.unwrap(), CHECKOUT);
        let strategy =
            "{maxConcurrency: 2, canary: {steps: [{setWeight: 10, pause: 6}, {setWeight: 50, pause: 6}], soak: 1}}";
        let selector = "clusterSelector: {matchExpressions: [{key: rollout.example.com/member, operator: Exists}]}";
        apply(playground, &rollout("ten", selector, V2, strategy)).await;
        let done = wait_for_phase(playground, "ten", Phase::Succeeded).await;
        let samples = sampler.stop();
        assert_eq!((done.counts.total, done.counts.healthy, done.step), (10, 10, 3));
        assert_eq!(members_with(playground, V2).await.len(), 10);

        for (reached, next) in [(1, 2), (5, 6)] {
            let healthy = find_sample(&samples, |sample| {
                sample.count_with_image(V2) == reached && sample.updating_members(V2).is_empty()
            });
            let more = find_sample(&samples, |sample| sample.count_with_image(V2) >= next);
            // The step was not yet healthy when the previous sample started, so the pause started after that.
            let pause_started = samples[healthy - 1].started_at;
            let ended = samples[more].finished_at;
            assert!(
                ended >= pause_started + PAUSE,
                "{next} members were updated at {ended:?}, but the pause started at {pause_started:?}"
            );
            assert!(more - healthy >= 2, "fewer than two samples were taken during the pause at {reached} members");
        }
        for pair in samples.windows(2) {
            // A sample is not atomic. Only members updating in two consecutive samples were updating at the same instant.
            let (before, after) = (pair[0].updating_members(V2), pair[1].updating_members(V2));
            let both: Vec<_> = before.intersection(&after).collect();
            assert!(both.len() <= 2, "more than maxConcurrency members updating at once: {both:?}");
        }
    });
}

fn find_sample(samples: &[Sample], predicate: impl Fn(&Sample) -> bool) -> usize {
    let found = samples.iter().position(predicate);
    found.unwrap_or_else(|| panic!("no matching sample among {}: {:?}", samples.len(), counts(samples)))
}

fn counts(samples: &[Sample]) -> Vec<(usize, usize)> {
    samples.iter().map(|sample| (sample.count_with_image(V2), sample.updating_members(V2).len())).collect()
}
