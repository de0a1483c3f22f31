//! The gate's six promises, checked by the oracle on fixed and on generated faults.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use crate::service_model::background::{self, Row};
use crate::service_model::faults::{Course, Outage, Reach, Service, Symptom};
use crate::service_model::map_in_parallel;
use crate::service_model::release::{Action, BASELINE_SECONDS, Ending, HOUR, Outcome, Rollout, Steps};
use crate::simulation::scenarios::read_number;
use crate::simulation::service::Ingestion;
use crate::traffic::Random;

/// The default of `SCENARIOS`.
const DEFAULT_SCENARIOS: u64 = 2_000;
/// The number of generated scenarios in `make test`.
const QUICK_SCENARIOS: u64 = 12;

static CALM: LazyLock<Vec<Row>> = LazyLock::new(|| background::calm(&mut Random(1)));
static BURSTY: LazyLock<Vec<Row>> = LazyLock::new(|| background::bursty(&mut Random(1)));
static SPIKY: LazyLock<Vec<Row>> = LazyLock::new(|| background::spiky(&mut Random(1)));

fn rollout(clusters: usize, steps: Steps, pause: i64) -> Rollout {
    Rollout { clusters, steps, pause, follow: HOUR, ..Rollout::readme() }
}

/// Runs a release with a fault on a calm service, and asserts that it breaks no promise.
#[track_caller]
fn release(rollout: &Rollout, symptom: Symptom, reach: Reach, course: Course) -> Outcome {
    let outcome = rollout.run(rollout.draw_service(&CALM, &mut Random(2)).with_fault(symptom, reach, course));
    assert_eq!(outcome.violations, []);
    outcome
}

#[test]
fn rule_92_canary_that_hangs_late_is_not_outvoted() {
    let outcome =
        release(&rollout(6, Steps::WithoutPodStep, 300), Symptom::HANG, Reach::NewPods(0..6), Course::After(360));
    assert_eq!((outcome.ending, outcome.clusters_reached, outcome.is_quarantined), (Ending::Rejected, 3, false));
}

#[test]
fn rule_92_release_that_breaks_the_old_version_alerts_at_once() {
    for (clusters, steps, ending) in
        [(3, Steps::OneThird, Ending::Held), (3, Steps::Readme, Ending::Rejected), (2, Steps::OneThird, Ending::Held)]
    {
        let migration = Course::OutlastsRollback { after: 0, seconds: HOUR };
        let rollout = Rollout { follow: 1200, ..rollout(clusters, steps, 600) };
        let outcome = release(&rollout, Symptom::Errors(1.0), Reach::OldPods, migration);
        assert_eq!((outcome.ending, outcome.clusters_reached, outcome.needs_person), (ending, 1, true));
        assert!(outcome.has_held || outcome.duration <= 60, "{outcome:?}");
    }
}

#[test]
fn rule_92_release_that_took_the_fleet_down_is_not_applied_again() {
    let outcome =
        release(&rollout(3, Steps::Readme, 300), Symptom::Errors(1.0), Reach::SharedDependency, Course::AtOnce);
    assert_eq!((outcome.ending, outcome.has_cluster_rollback, outcome.needs_person), (Ending::Rejected, false, true));
}

#[test]
fn rule_93_wave_does_not_go_on_past_a_cluster_that_still_fails() {
    let rollout = Rollout { is_sequential: true, ..rollout(22, Steps::WithoutPodStep, 120) };
    let corruption = Course::OutlastsRollback { after: 0, seconds: HOUR };
    let outcome = release(&rollout, Symptom::Errors(1.0), Reach::NewPods(12..22), corruption);
    // The cluster after the first corrupted one was being updated at the time of the verdict.
    assert!(outcome.clusters_reached <= 14, "{outcome:?}");
}

#[test]
fn rule_93_no_step_ends_before_a_retry_has_passed() {
    let rollout = rollout(30, Steps::WithoutPodStep, 120);
    let outcome = release(&rollout, Symptom::Errors(0.5), Reach::NewPods(7..8), Course::AtOnce);
    assert_eq!((outcome.ending, outcome.clusters_reached), (Ending::Rejected, 15));
}

#[test]
fn rule_93_slow_fault_does_not_outwait_its_retry() {
    for (steps, pause, after) in [(Steps::WithoutPodStep, 120, 300), (Steps::Readme, 180, 600)] {
        let backlog = Course::OutlastsRollback { after, seconds: 90 };
        let outcome = release(&rollout(4, steps, pause), Symptom::Errors(0.5), Reach::NewPods(0..1), backlog);
        assert_eq!((outcome.ending, outcome.has_cluster_rollback), (Ending::Rejected, true));
    }
}

#[test]
fn rule_56_fix_does_not_wait_behind_a_run_that_waits_for_it() {
    let incidents = [(Symptom::Errors(0.3), 0..3, 0), (Symptom::Errors(0.3), 1..3, 700), (Symptom::HANG, 0..1, 700)];
    for on_new_revision in ["Queue", "Pipeline"] {
        for (symptom, clusters, start) in incidents.clone() {
            let actions = vec![(600, Action::ReleaseFix)];
            let rollout = Rollout { on_new_revision, actions, follow: 900, ..rollout(3, Steps::OneThird, 300) };
            let mut service = rollout.draw_service(&CALM, &mut Random(2));
            service.outage = Some(Outage { symptom, clusters, period: start..i64::MAX });
            assert_eq!(rollout.run(service).violations, [], "{on_new_revision}");
        }
    }
}

#[test]
fn rule_82_release_that_stays_five_times_slower_is_rolled_back_wherever_that_shows() {
    for (reach, course) in [
        (Reach::SharedDependency, Course::OnceHalfIsUpdated),
        (Reach::NewPods(2..3), Course::AtOnce),
        (Reach::NewPods(0..6), Course::After(420)),
    ] {
        let outcome = release(&rollout(6, Steps::Readme, 300), Symptom::Slowness(5.0), reach, course);
        assert_eq!(outcome.ending, Ending::Rejected);
    }
}

#[test]
fn rule_82_release_that_is_twice_as_slow_is_rolled_back_unless_that_is_one_late_cluster() {
    for (hit, course, ending) in [
        (0..1, Course::AtOnce, Ending::Rejected),
        (0..6, Course::After(420), Ending::Rejected),
        (0..1, Course::After(120), Ending::Held),
    ] {
        let rollout = rollout(6, Steps::WithoutPodStep, 300);
        let outcome = release(&rollout, Symptom::Slowness(2.0), Reach::NewPods(hit), course);
        assert_eq!((outcome.ending, outcome.needs_person), (ending, ending == Ending::Held), "{course:?}");
    }
}

/// Returns each lag up to two minutes with a scrape per minute, and a stall of four minutes in the first pause.
fn late_ingestions() -> Vec<Ingestion> {
    let lagging = [0, 30, 45, 60, 90, 120].map(|lag| Ingestion { lag, scrape: 60, ..Ingestion::default() });
    let stalled =
        Ingestion { scrape: 60, stall: BASELINE_SECONDS + 100..BASELINE_SECONDS + 340, ..Ingestion::default() };
    lagging.into_iter().chain([stalled]).collect()
}

fn release_late(ingestion: &Ingestion, symptom: Option<Symptom>) -> Outcome {
    let rollout = rollout(3, Steps::Readme, 300);
    let mut service = rollout.draw_service(&CALM, &mut Random(2));
    service.ingestion = Some(ingestion.clone());
    if let Some(symptom) = symptom {
        service = service.with_fault(symptom, Reach::NewPods(0..3), Course::AtOnce);
    }
    let outcome = rollout.run(service);
    assert_eq!(outcome.violations, [], "{ingestion:?}");
    outcome
}

#[test]
fn rule_95_late_samples_delay_each_pause_of_a_good_release_by_about_their_lag() {
    let on_time = release_late(&late_ingestions()[0], None).duration;
    for ingestion in late_ingestions() {
        let outcome = release_late(&ingestion, None);
        assert_eq!((outcome.ending, outcome.has_held), (Ending::Passed, false), "{ingestion:?}");
        let delay = outcome.duration - on_time;
        assert!(outcome.duration >= 4 * (300 + ingestion.lag), "{ingestion:?}: a pause ended before its data");
        assert!(delay <= 4 * (ingestion.lag + 30), "{ingestion:?}: {delay}s");
    }
}

#[test]
fn rule_95_late_samples_roll_back_a_bad_canary() {
    for ingestion in late_ingestions() {
        for symptom in [Symptom::Errors(0.05), Symptom::Slowness(5.0)] {
            let outcome = release_late(&ingestion, Some(symptom));
            assert_eq!((outcome.ending, outcome.clusters_reached), (Ending::Rejected, 1), "{ingestion:?}");
        }
    }
}

#[test]
fn rule_95_hang_is_not_taken_for_late_samples() {
    for (ingestion, is_pushed) in late_ingestions().into_iter().flat_map(|one| [(one.clone(), false), (one, true)]) {
        let outcome = release_late(&Ingestion { is_pushed, ..ingestion.clone() }, Some(Symptom::HANG));
        assert_eq!((outcome.clusters_reached, outcome.needs_person), (1, true), "{ingestion:?}");
        // With more lag, the baseline begins before the first request, and is too low to show the share of one pod.
        assert!(outcome.ending == Ending::Rejected || ingestion.lag > 60, "{ingestion:?}");
    }
}

#[test]
fn rule_92_a_few_generated_faults_break_no_promise() {
    search(0, 0..QUICK_SCENARIOS);
}

/// The release slows down an unchanged cluster that was in a slow incident at the first update.
#[test]
fn rule_92_slow_incident_at_the_first_update_hides_no_later_harm() {
    search(0, 33..34);
}

/// An unchanged cluster stays four times slower, which is faster than at first.
#[test]
fn rule_92_unchanged_cluster_does_not_warm_up() {
    search(0, 821..822);
}

/// The old pods hang for four minutes, and the pause of the pod canaries would end before row 4 holds.
#[test]
fn rule_92_no_step_ends_while_most_unchanged_clusters_are_silent() {
    search(11, 3163..3164);
}

/// With a scrape per minute, the first full window has two samples of the canary, and only one of the old pods.
#[test]
fn rule_95_one_missing_scrape_is_no_loss_of_traffic() {
    search(12, 440..441);
}

/// A user cordons the cluster 30s after its second update has started.
#[test]
fn rule_93_cordon_does_not_excuse_a_retry_that_has_started() {
    search(12, 1126..1127);
}

/// The release hangs the old pods, which drain for an hour and still have half of the clients.
#[test]
fn rule_92_hang_of_the_draining_pods_is_a_reason_to_roll_back() {
    search(0, 2069..2070);
}

/// `SEED` and `SCENARIOS` choose the scenarios. `SCENARIO=N LOG=1` prints the measurements and decisions of one.
#[test]
#[ignore = "make test-long"]
fn rule_92_generated_faults_break_no_promise() {
    let all = 0..read_number("SCENARIOS").unwrap_or(DEFAULT_SCENARIOS);
    search(read_number("SEED").unwrap_or(0), read_number("SCENARIO").map_or(all, |number| number..number + 1));
}

fn search(seed: u64, numbers: std::ops::Range<u64>) {
    let reports = map_in_parallel(&numbers.collect::<Vec<_>>(), |number| {
        let (rollout, service) = generate(&mut Random(Random(seed).next() ^ number));
        let scenario = format!("{rollout:?}, {:?}, {:?}, {:?}", service.fault, service.outage, service.ingestion);
        let violations = rollout.run(service).violations.into_iter();
        violations
            .map(|(promise, text)| (promise, format!("scenario {number}: {text}\n    {scenario}")))
            .collect::<Vec<_>>()
    });
    let mut by_promise = BTreeMap::new();
    for (promise, report) in reports.into_iter().flatten() {
        println!("{promise:?} in {report}");
        *by_promise.entry(promise).or_insert(0) += 1;
    }
    assert!(by_promise.is_empty(), "scenarios with SEED={seed} broke promises: {by_promise:?}");
}

fn generate(random: &mut Random) -> (Rollout, Service) {
    let clusters = random.choose(&[2, 3, 3, 4, 6, 6, 12, 24]);
    let steps =
        random.choose(&[Steps::Readme, Steps::WithoutPodStep, Steps::WidePodStep, Steps::OneThird, Steps::TwoStages]);
    let rows: &[Row] = random.choose(&[&CALM, &CALM, &CALM, &BURSTY, &SPIKY]);
    let rollout = Rollout {
        is_sequential: random.below(4) == 0,
        on_new_revision: random.choose(&["Supersede", "Queue", "Pipeline"]),
        actions: generate_actions(clusters, random),
        has_spikes: std::ptr::eq(rows, SPIKY.as_slice()),
        ..rollout(clusters, steps, random.choose(&[120, 300, 300, 600]))
    };
    let mut service = rollout.draw_service(rows, random);
    service.drains_slowly = random.below(8) == 0;
    if random.below(4) == 0 {
        let start = BASELINE_SECONDS + random.choose(&[-300, 60, 200, 400, 700, 1000]);
        let period = start..start + random.choose(&[120, 300, 1200, HOUR]);
        service.outage =
            Some(Outage { symptom: generate_symptom(random), clusters: generate_clusters(clusters, random), period });
    }
    if random.below(5) > 0 {
        let reach = match random.below(4) {
            0 => Reach::SharedDependency,
            1 => Reach::OldPods,
            _ => Reach::NewPods(generate_clusters(clusters, random)),
        };
        if let Reach::NewPods(hit) = &reach
            && random.below(4) == 0
        {
            service.traffic.concentrate_on(hit.start);
        }
        service = service.with_fault(generate_symptom(random), reach, generate_course(random));
    }
    if random.below(3) == 0 {
        service.ingestion = Some(generate_ingestion(clusters, random));
    }
    (rollout, service)
}

fn generate_ingestion(clusters: usize, random: &mut Random) -> Ingestion {
    let start = BASELINE_SECONDS + random.choose(&[-60, 60, 200, 400, 700, 1000]);
    let member = background::member_name(random.below(clusters));
    Ingestion {
        lag: random.choose(&[0, 10, 30, 45, 60, 90, 120]),
        scrape: random.choose(&[10, 30, 60]),
        stall: start..start + random.choose(&[0, 0, 240]),
        member: (random.below(4) == 0).then_some(member),
        is_pushed: random.below(3) == 0,
        is_alone: false,
    }
}

fn generate_actions(clusters: usize, random: &mut Random) -> Vec<(i64, Action)> {
    let at = random.choose(&[60, 200, 400, 700, 1000, 1500]);
    let cluster = random.below(clusters);
    match random.below(8) {
        0 => vec![(at, Action::Cordon(cluster)), (at + random.choose(&[300, 1500]), Action::Uncordon(cluster))],
        1 => vec![(at, Action::ChangeLeader)],
        2 => vec![(at, Action::ReleaseFix)],
        _ => Vec::new(),
    }
}

fn generate_symptom(random: &mut Random) -> Symptom {
    random.choose(&[Symptom::Errors(0.2), Symptom::Errors(1.0), Symptom::Slowness(5.0), Symptom::HANG])
}

/// Returns all clusters, one, or a region of a third.
fn generate_clusters(clusters: usize, random: &mut Random) -> std::ops::Range<usize> {
    let size = random.choose(&[clusters, 1, clusters.div_ceil(3)]);
    let first = random.below(clusters - size + 1);
    first..first + size
}

fn generate_course(random: &mut Random) -> Course {
    let after = random.choose(&[60, 240, 420, 700, 1000]);
    let courses = [
        Course::AtOnce,
        Course::After(after),
        Course::Intermittent { on: random.choose(&[60, 240]), period: random.choose(&[300, 600]) },
        Course::OnceHalfIsUpdated,
        Course::OutlastsRollback { after: random.choose(&[0, after]), seconds: random.choose(&[90, 600, HOUR]) },
    ];
    random.choose(&courses)
}
