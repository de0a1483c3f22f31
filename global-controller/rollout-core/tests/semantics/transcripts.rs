//! Whole releases as a user would follow them. A change in a verdict, in its time or in its wording changes a snapshot.

use crate::service_model::background;
use crate::service_model::faults::{Course, Outage, Reach, Service, Symptom};
use crate::service_model::release::{BASELINE_SECONDS, Rollout, Steps};
use crate::simulation::service::Ingestion;
use crate::traffic::Random;

/// Returns the transcript of a release with pauses of two minutes, on a calm service that `change` modifies.
fn transcribe(clusters: usize, steps: Steps, change: impl FnOnce(Service) -> Service) -> String {
    let rollout = Rollout { clusters, steps, pause: 120, follow: 600, ..Rollout::readme() };
    rollout.transcribe(change(rollout.draw_service(&background::calm(&mut Random(1)), &mut Random(2))))
}

fn transcribe_fault(clusters: usize, steps: Steps, symptom: Symptom, reach: Reach) -> String {
    transcribe(clusters, steps, |service| service.with_fault(symptom, reach, Course::AtOnce))
}

#[test]
fn good_release() {
    insta::assert_snapshot!(transcribe(2, Steps::OneThird, |service| service));
}

#[test]
fn errors() {
    insta::assert_snapshot!(transcribe_fault(2, Steps::OneThird, Symptom::Errors(0.2), Reach::NewPods(0..2)));
}

#[test]
fn errors_in_a_pod_canary() {
    insta::assert_snapshot!(transcribe_fault(2, Steps::Readme, Symptom::Errors(0.2), Reach::NewPods(0..2)));
}

#[test]
fn errors_on_one_cluster() {
    insta::assert_snapshot!(transcribe_fault(2, Steps::OneThird, Symptom::Errors(0.2), Reach::NewPods(1..2)));
}

#[test]
fn errors_in_a_later_stage() {
    insta::assert_snapshot!(transcribe_fault(2, Steps::TwoStages, Symptom::Errors(0.2), Reach::NewPods(1..2)));
}

#[test]
fn errors_in_a_shared_dependency() {
    insta::assert_snapshot!(transcribe_fault(2, Steps::Readme, Symptom::Errors(1.0), Reach::SharedDependency));
}

#[test]
fn errors_in_the_old_version() {
    insta::assert_snapshot!(transcribe_fault(2, Steps::OneThird, Symptom::Errors(1.0), Reach::OldPods));
}

#[test]
fn slowness() {
    insta::assert_snapshot!(transcribe_fault(2, Steps::OneThird, Symptom::Slowness(5.0), Reach::NewPods(0..2)));
}

#[test]
fn hang() {
    insta::assert_snapshot!(transcribe_fault(2, Steps::OneThird, Symptom::HANG, Reach::NewPods(0..2)));
}

#[test]
fn outage_before_the_update() {
    let outage = Outage { symptom: Symptom::Errors(0.2), clusters: 0..1, period: 300..BASELINE_SECONDS + 60 };
    insta::assert_snapshot!(transcribe(2, Steps::OneThird, |mut service| {
        service.outage = Some(outage);
        service
    }));
}

fn transcribe_ingestion(ingestion: Ingestion) -> String {
    transcribe(2, Steps::OneThird, |mut service| {
        service.ingestion = Some(ingestion);
        service
    })
}

#[test]
fn late_samples() {
    insta::assert_snapshot!(transcribe_ingestion(Ingestion { lag: 45, scrape: 30, ..Ingestion::default() }));
}

#[test]
fn samples_that_stop() {
    let stall = BASELINE_SECONDS + 60..BASELINE_SECONDS + 3600;
    insta::assert_snapshot!(transcribe_ingestion(Ingestion { scrape: 30, stall, ..Ingestion::default() }));
}
