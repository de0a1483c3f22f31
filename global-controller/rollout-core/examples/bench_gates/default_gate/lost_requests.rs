//! Releases whose failed requests have no 5xx status, and good releases that look like them.

use std::sync::LazyLock;

use super::page::{Column, Section};
use super::synthetic::{CALM, GOOD_COLUMNS};
use crate::service_model::background::{self, Row};
use crate::service_model::faults::{Course, Reach, Recorded, Service, Symptom};
use crate::service_model::release::{BASELINE_SECONDS, Outcome, Rollout, Steps};
use crate::service_model::routing::Routing;
use crate::simulation::service::Ingestion;
use crate::traffic::Random;

const GOOD_RELEASES: usize = 200;
const BAD_RELEASES: usize = 20;
const UPDATE_SECONDS: [i64; 5] = [0, 60, 120, 180, 300];
const NINE_MINUTES: i64 = 540;

static NIGHT: LazyLock<Vec<Row>> = LazyLock::new(|| background::night(&mut Random(1)));

/// Changes a healthy service.
type Change = fn(&mut Service, &mut Random);

fn draw_drain(share: f64, has_one_receiver: bool, random: &mut Random) -> Routing {
    let cluster = random.below(10);
    let receiver = has_one_receiver.then(|| (cluster + 1 + random.below(9)) % 10);
    Routing::Drain { cluster, start: BASELINE_SECONDS + 10 * random.below(120) as i64, share, receiver }
}

pub fn list_lookalikes<'a>() -> Section<'a> {
    let prose = "The service is calm, and an update takes up to five minutes. A drain begins on any cluster in the first 20 minutes, without a cordon.
With uneven load balancing, a new pod gets 0.1 to 3 times its share. Half of the long-lived connections last from a minute to eight hours.";
    let mut section = Section::new("Good releases that look like a hang", prose, &GOOD_COLUMNS);
    let changes: [(&str, &str, Change); 8] = [
        ("A cluster is drained to all others", "drain", |service, random| {
            service.routing = draw_drain(random.choose(&[0.5, 1.0]), false, random);
        }),
        ("A cluster is drained to one other", "failover", |service, random| {
            service.routing = draw_drain(random.choose(&[0.5, 1.0]), true, random);
        }),
        ("A standby cluster", "standby", |service, random| service.routing = Routing::Standby(random.below(10))),
        ("Uneven load balancing", "uneven", |service, random| {
            service.routing = Routing::Uneven(0.1 * 30_f64.powf(random.uniform()));
        }),
        ("Long-lived connections", "connections", |service, random| {
            service.routing = Routing::Connections { half_life: 60.0 * 480_f64.powf(random.uniform()) };
        }),
        ("One request per minute", "night", |service, random| {
            service.traffic = Rollout::readme().draw_service(&NIGHT, random).traffic;
        }),
        ("One scrape per minute", "scrapes", |service, _| {
            service.ingestion = Some(Ingestion { scrape: 60, ..Ingestion::default() });
        }),
        ("Up to 5% are always 499, and any share redirects", "usual", |service, random| {
            service.usual_shares = (0.05 * random.uniform(), random.uniform());
        }),
    ];
    for (title, name, change) in changes {
        section.add(title, &format!("lookalike/{name}"), GOOD_RELEASES, move |random| {
            let rollout = Rollout { update: random.choose(&UPDATE_SECONDS), follow: 3600, ..Rollout::readme() };
            let mut service = rollout.draw_service(&CALM, random);
            change(&mut service, random);
            rollout.run(service)
        });
    }
    section.add_row("**All**", "lookalike");
    section
}

pub fn list_lost_requests<'a>() -> Section<'a> {
    let prose = "The service is calm, and a tenth of its requests are probes that the gate does not recognize. They go on succeeding. An update takes up to
five minutes, unless stated otherwise. The time of the first rollback counts from the first request that the fault has hurt.";
    let columns = [
        Column::Passed,
        Column::Rejected,
        Column::Quarantined,
        Column::FirstRollback,
        Column::LatestRollback,
        Column::FailedRequests,
    ];
    let mut section = Section::new("Bad releases without server errors", prose, &columns);
    let recordings: [(&str, Recorded, &[f64]); 4] = [
        ("are not counted", Recorded::NotAtAll, &[1.0, 0.7, 0.5, 0.2]),
        ("have no status", Recorded::WithoutStatus, &[0.5, 0.1]),
        ("are 499 after 30s", Recorded::Timeout, &[0.5, 0.1]),
        ("are redirected", Recorded::Redirect, &[1.0, 0.5]),
    ];
    for (text, recorded, shares) in recordings {
        for (share, (when, course)) in shares.iter().flat_map(|share| COURSES.map(|course| (*share, course))) {
            let title = format!("{:.0}% {text}, {when}", 100.0 * share);
            section.add(title.clone(), &format!("lost/{title}"), BAD_RELEASES, move |random| {
                let rollout = Rollout { update: random.choose(&UPDATE_SECONDS), ..Rollout::readme() };
                run_fault(&rollout, Symptom::Lost(share, recorded), Reach::NewPods(0..10), course, random)
            });
        }
    }
    for (when, course) in COURSES {
        let title = format!("50% are not counted on all clusters, {when}");
        section.add(title.clone(), &format!("lost/{title}"), BAD_RELEASES, move |random| {
            run_fault(
                &Rollout::readme(),
                Symptom::Lost(0.5, Recorded::NotAtAll),
                Reach::SharedDependency,
                course,
                random,
            )
        });
    }
    for (text, symptom) in [("All are not counted", Symptom::HANG), ("All are 500", Symptom::Errors(1.0))] {
        for (length, update) in [("no time", 0), ("9 min", NINE_MINUTES)] {
            let title = format!("{text}, without a pod canary, in an update of {length}");
            let symptom = symptom.clone();
            section.add(title.clone(), &format!("lost/{title}"), BAD_RELEASES, move |random| {
                let rollout = Rollout { update, steps: Steps::WithoutPodStep, ..Rollout::readme() };
                run_fault(&rollout, symptom.clone(), Reach::NewPods(0..10), Course::AtOnce, random)
            });
        }
    }
    section
}

const COURSES: [(&str, Course); 2] = [("at once", Course::AtOnce), ("after 5.5 min", Course::After(330))];

fn run_fault(rollout: &Rollout, symptom: Symptom, reach: Reach, course: Course, random: &mut Random) -> Outcome {
    let mut service = rollout.draw_service(&CALM, random);
    service.probes = 1.0;
    rollout.run(service.with_fault(symptom, reach, course))
}
