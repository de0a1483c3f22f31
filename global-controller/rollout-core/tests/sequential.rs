//! Measures the false positive rate and detection time of the control group test by seeded simulation.

#![allow(clippy::unwrap_used, missing_docs)]

mod traffic;

use rollout_core::{DropTest, Requests};
use traffic::{Pause, Random};

/// The updated members fail more often by exactly the allowed drop, which is the worst case that must pass. The nominal
/// false positive rate is 5%.
#[test]
fn false_positive_rate_is_at_most_5_percent_under_repeated_evaluation() {
    let at_limit = |requests: (u32, u32), failure_rate: f64, max_drop: f64| {
        let (control, updated) = ((requests.0, failure_rate), (requests.1, failure_rate + max_drop));
        Pause { max_drop, control, updated, evaluations: 30 }
    };
    let cases = [
        (10_000, at_limit((600, 600), 0.001, 0.003)),
        (1000, at_limit((600, 600), 0.0, 0.003)),
        (1000, at_limit((600, 600), 0.01, 0.0)),
        // Twenty members against one.
        (1000, at_limit((12_000, 600), 0.001, 0.003)),
    ];
    for (runs, pause) in cases {
        let rate = pause.detection_rate(runs, &mut Random(1));
        assert!(rate <= 0.05, "{rate} for {pause:?}");
    }
}

/// Simpson's paradox: 30% of all requests fail for a while, during which the updated members receive most of the
/// traffic. They fail far more often over the whole pause, but not within any interval.
#[test]
fn fleet_wide_degradation_with_traffic_shift_is_not_a_drop() {
    let mut random = Random(2);
    let mut alarms = 0;
    for _ in 0..1000 {
        let mut test = DropTest::default();
        let mut sums = [Requests::default(); 2];
        let detected = (0..30).any(|evaluation| {
            let degraded = (10..20).contains(&evaluation);
            let (failure_rate, control, updated) = if degraded { (0.3, 100, 900) } else { (0.001, 900, 100) };
            let groups = [random.requests(control, failure_rate), random.requests(updated, failure_rate)];
            for (sum, group) in sums.iter_mut().zip(groups) {
                sum.total += group.total;
                sum.failed += group.failed;
            }
            test.observe(0.003, groups[0], groups[1]);
            test.shows_drop()
        });
        alarms += u32::from(detected);
        let [control, updated] = sums.map(|sum| sum.failed / sum.total);
        assert!(detected || updated > 5.0 * control, "{updated} and {control}: the totals should suggest a drop");
    }
    assert!(alarms <= 50, "{alarms} of 1000");
}

#[test]
fn drop_from_99_9_to_99_0_percent_at_20_rps_is_detected_within_minutes() {
    let mut random = Random(3);
    let every_five_seconds = |members: u32| (members * 20 * 5, members * 20 * 5);
    for (members, seconds) in [(1, 150), (5, 40), (20, 15)] {
        let (control, updated) = every_five_seconds(members);
        let pause = Pause { max_drop: 0.003, control: (control, 0.001), updated: (updated, 0.01), evaluations: 240 };
        let median = pause.median_detection(200, &mut random).unwrap() * 5;
        assert!(median <= seconds, "{median} s with {members} members each");
        let rate = pause.detection_rate(200, &mut random);
        assert!(rate > 0.99, "{rate} within 20 minutes");
    }
}

/// A drop from 99.95% to 99.55%, which the configured minimum of 99.5% would not catch.
#[test]
fn drop_of_0_4_points_is_distinguished_from_0_3() {
    let pause = Pause { max_drop: 0.003, control: (10_000, 0.0005), updated: (10_000, 0.0045), evaluations: 60 };
    let rate = pause.detection_rate(200, &mut Random(4));
    assert!(rate > 0.95, "{rate}");
}

#[test]
fn rule_23_success_rate_test_rarely_gives_the_wrong_verdict() {
    use crds::Verdict::{Fail, Pass};
    use traffic::releases::Release;

    let mut random = Random(23);
    for (release, wrong, runs, allowed) in [
        (Release::new(0.001, 5, 10), Fail, 500, 5),
        (Release::new(0.001, 1, 100), Fail, 100, 1),
        (Release { pause_seconds: 86_400, ..Release::new(0.001, 5, 2) }, Fail, 100, 1),
        // In 7% of these runs, a cluster really is below the minimum over the whole pause.
        (Release { burst: 20, ..Release::new(0.001, 50, 10) }, Fail, 500, 50),
        (Release::new(0.02, 1, 1), Pass, 5000, 150),
        (Release::new(0.008, 50, 1), Pass, 500, 5),
        (Release { fails_from: 240, ..Release::new(0.02, 50, 1) }, Pass, 500, 5),
    ] {
        let count = (0..runs).filter(|_| release.simulate(&mut random).verdict == wrong).count();
        assert!(count <= allowed, "{count} of {runs}: {release:?}");
    }
}
