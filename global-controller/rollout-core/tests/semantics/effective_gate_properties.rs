//! Draws specs, strategies, templates and policies without an opt-out, and judges each release by what its users get (rule 96).

use crds::Phase;
use rollout_core::{AlertKind, Policy, Reachability};

use crate::service_model::map_in_parallel;
use crate::simulation::Simulation;
use crate::simulation::policies::{closed, policy};
use crate::simulation::scenarios::read_number;
use crate::simulation::service::{Load, Pods};
use crate::simulation::stages::staged;
use crate::traffic::Random;

pub const LATENCY: &str = "{name: latency, query: 'own_latency{cluster=\"{{cluster}}\"}', condition: 'value < 1'}";
pub const OWN_RATE: &str = "successRate: {\
    good: 'sum(increase(http_requests_total{cluster=\"{{cluster}}\",code!~\"5..\"}[{{window}}]))', \
    total: 'sum(increase(http_requests_total{cluster=\"{{cluster}}\"}[{{window}}]))'}";
const METRICS: [&str; 5] = [
    LATENCY,
    "{name: success-rate, query: 'own_rate{cluster=\"{{cluster}}\"}', condition: 'value < 1'}",
    "{name: fleet, query: 'own_total{cluster=\"all\"}', condition: 'value < 1'}",
    "{name: smoke, job: {spec: {template: {spec: {containers: [{name: test, image: test}]}}}}}",
    "{name: health, web: {url: 'http://checkout.{{namespace}}/health'}, successCondition: 'statusCode == 200'}",
];
const STEPS: [&str; 8] = [
    "[{setWeight: 100}]",
    "[{setWeight: 10}]",
    "[{setWeight: 10}, {setWeight: 50}]",
    "[{setWeight: 10, pause: 60}]",
    "[{setWeight: 10, pause: 60}, {setWeight: 100}]",
    "[{setWeight: 100, pause: 60}]",
    "[{setWeight: 50, approval: Required}]",
    "[{setWeight: 50, pods: 1, pause: 60}, {setWeight: 100, pods: 2}]",
];
/// The member that gets the revision only after the run has succeeded, if the scenario has one.
const LATE: &str = "prod9";
/// The simulated seconds that a run, and then a catch-up, may take.
const PATIENCE: i64 = 2400;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Lateness {
    None,
    Joins,
    Cordoned,
    Unreachable,
}

/// One release. Its description is all that is needed to write it again.
struct Scenario {
    sim: Simulation,
    description: String,
    /// The start of the names of the members on which v2 fails half of its requests.
    failing: Option<&'static str>,
    lateness: Lateness,
}

/// Draws what an analysis or a template lists.
fn draw_checks(random: &mut Random) -> Vec<String> {
    let metrics = format!("metrics: [{}]", random.choose(&METRICS));
    let rate = random.choose(&["successRate: {}", "successRate: {minimum: '90%'}", OWN_RATE]).to_owned();
    // A metric can have the name of the success rate only without one.
    let rate = if metrics.contains("success-rate") { "minSamples: 2".to_owned() } else { rate };
    let setting = random.choose(&["interval: 10", "initialDelay: 30", "failureLimit: 2", "onNoData: Rollback"]);
    let all =
        [(2, metrics), (3, "alerts: {match: {severity: critical}}".to_owned()), (4, rate), (4, setting.to_owned())];
    all.into_iter().filter(|(odds, _)| random.below(*odds) == 0).map(|(_, field)| field).collect()
}

fn draw_analysis(random: &mut Random) -> Option<String> {
    let mut fields = draw_checks(random);
    if random.below(3) == 0 {
        fields.push("templates: [{templateName: shared}]".to_owned());
    }
    (random.below(3) > 0).then(|| format!("{{{}}}", fields.join(", ")))
}

fn draw_stage(random: &mut Random, name: &str) -> String {
    let steps = (random.below(2) == 0).then(|| format!("steps: {}", random.choose(&STEPS)));
    let soak = random.choose(&[None, None, Some("soak: 0"), Some("soak: 90")]).map(str::to_owned);
    let analysis = draw_analysis(random).filter(|_| random.below(2) == 0).map(|text| format!("analysis: {text}"));
    let selector = format!("name: {name}, clusterSelector: {{matchLabels: {{env: {name}}}}}");
    format!("{{{}}}", [Some(selector), steps, soak, analysis].into_iter().flatten().collect::<Vec<_>>().join(", "))
}

impl Scenario {
    fn draw(random: &mut Random) -> Self {
        let mut sim = staged("staging1 prod1 prod2 prod3", &[]);
        sim.is_thorough = false;
        sim.auto_approve = true;
        let template = draw_checks(random).join(", ");
        sim.apply_template("shared", &template);
        let first = draw_stage(random, "staging");
        // Without a second stage, the implicit last one takes prod.
        let stages = if random.below(4) == 0 { first } else { format!("{first}, {}", draw_stage(random, "prod")) };
        let form = random.choose(&["canary", "stages", "strategy"]);
        sim.apply_strategy("standard", &format!("stages: [{stages}], maxUnreachable: 1, maxConcurrency: 2"));
        sim.edit(|spec| {
            spec.stages = (form == "stages").then(|| format!("[{stages}]"));
            spec.strategy_ref = (form == "strategy").then(|| "standard".to_owned());
            random.choose(&STEPS).clone_into(&mut spec.steps);
            spec.soak_seconds = random.choose(&[None, None, Some(0), Some(90)]);
            spec.analysis = draw_analysis(random);
            spec.max_unreachable = Some("1".to_owned());
            spec.max_failures = random.choose(&[None, Some("1".to_owned())]);
            spec.rollback = random.choose(&[None, Some("{window: 10m}"), Some("{retry: Never}")]).map(str::to_owned);
            spec.pipeline = random.below(4) == 0;
        });
        let policies = [
            closed("night", &[(0, 700)]),
            Policy { allowed_strategies: vec!["standard".to_owned()], ..policy("production") },
        ];
        let policies: Vec<_> =
            policies.into_iter().take(random.below(if form == "strategy" { 3 } else { 2 })).collect();
        let lateness = random.choose(&[Lateness::None, Lateness::Joins, Lateness::Cordoned, Lateness::Unreachable]);
        let failing = random.choose(&[None, Some(""), Some("prod"), Some("prod3"), Some(LATE), Some(LATE)]);
        let description = format!(
            "{}\nstrategy: [{stages}]\ntemplate: {template}\n{} policies, {lateness:?}, failing: {failing:?}",
            sim.spec.yaml(),
            policies.len()
        );
        sim.set_policies(policies);
        Self { sim, description, failing, lateness }
    }

    /// Runs the release, and returns what went wrong.
    fn run(&mut self) -> Result<(), String> {
        let Self { sim, failing, lateness, .. } = self;
        let fails = |member: &str| failing.is_some_and(|prefix| member.starts_with(prefix));
        let load = |pods: Pods<'_>| {
            Load::new(20.0, 20.0).failing(if pods.tag == "v2" && fails(pods.member) { 0.5 } else { 0.0 })
        };
        let is_hurting = |sim: &Simulation| {
            sim.agents.keys().zip(sim.running_images()).any(|(name, image)| fails(name) && image == "shop:v2")
        };
        let has_ended = |sim: &Simulation| {
            let reason = sim.status.waiting_on.as_ref().map_or("", |waiting| waiting.reason.as_str());
            ["", "Deferred", "Quarantined", "RetryRequired", "CatchUpHeld"].contains(&reason)
        };
        sim.join(LATE);
        sim.agents.values_mut().for_each(|agent| agent.desired = 4);
        match lateness {
            Lateness::None => {}
            Lateness::Joins => sim.delete_member(LATE),
            Lateness::Cordoned => sim.cordon(LATE, true),
            Lateness::Unreachable => sim.set_unreachable(LATE),
        }
        sim.start_service(load);
        for round in ["run", "catch-up"] {
            sim.settle();
            if !has_ended(sim) {
                sim.serve_until(PATIENCE, has_ended, load);
            }
            if is_hurting(sim) || !has_ended(sim) {
                return Err(format!("the {round} left {} in {:?}: {}", sim.running_tags(), sim.phase(), sim.message()));
            }
            if *lateness == Lateness::Joins && round == "run" {
                sim.join(LATE);
            }
            sim.cordon(LATE, false);
            sim.set_reachability(LATE, Reachability::Reachable);
        }
        let is_alerting = sim.alerts().iter().any(|one| one.until.is_none() && one.kind != AlertKind::ApprovalWaiting);
        let is_as_expected = match failing {
            None => sim.count_running("v2") == 5 && !is_alerting && !sim.status.not_measured,
            // The other clusters have passed, and keep the release.
            Some(LATE) if *lateness != Lateness::None => sim.count_running("v2") == 4 && is_alerting,
            Some(_) => sim.phase() == Phase::RolledBack && is_alerting,
        };
        if is_as_expected {
            Ok(())
        } else {
            Err(format!("ended with {} in {:?}: {}", sim.running_tags(), sim.phase(), sim.message()))
        }
    }
}

fn search(default_count: u64) {
    let seed = read_number("SEED").unwrap_or(0);
    let numbers: Vec<u64> = (0..read_number("SCENARIOS").unwrap_or(default_count)).collect();
    let reports = map_in_parallel(&numbers, |number| {
        let mut scenario = Scenario::draw(&mut Random((seed << 32) | number));
        scenario.run().err().map(|problem| format!("scenario {number}: {problem}\n{}", scenario.description))
    });
    let failures: Vec<String> = reports.into_iter().flatten().collect();
    assert!(
        failures.is_empty(),
        "{} of {} failed:\n{}",
        failures.len(),
        numbers.len(),
        failures[..failures.len().min(3)].join("\n\n")
    );
}

#[test]
fn rule_96_release_that_fails_half_of_its_requests_never_stays() {
    search(80);
}

#[test]
#[ignore = "make test-long"]
fn rule_96_release_that_fails_half_of_its_requests_never_stays_in_many_scenarios() {
    search(2000);
}
