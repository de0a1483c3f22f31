//! `plan`: previews a rollout before it is applied.

pub(super) mod client;
mod deletions;
pub(super) mod files;
mod rejection;
pub(super) mod strategy;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::sync::Arc;

use anyhow::{Result, ensure};
use clap::{ArgGroup, Args};
use clap_complete::engine::ArgValueCandidates;
use crds::{PlanResponse, PlannedContent, PlannedGate, PlannedMetric, PlannedStep, Seconds};
use kube::ResourceExt as _;
use rollout_client::HubClient;
use rollout_client::run::format_step;

use crate::arguments::{APPLY_FLAGS, Connection, ControllerOptions, Files, Format, parse_rollout_name, rollout_names};
use crate::commands::plan::client::{PlanClient, build_request};
use crate::commands::plan::files::AppliedObjects;
use crate::controller::AgentCheck;
use crate::namespaces::Namespaces;
use crate::output::{self, align_columns, format_names, wrap};
use crate::port_forward::connect_to_controller;

/// Maximum length of a variable's value in the table. JSON output has the whole value.
const MAX_VALUE_CHARS: usize = 80;

/// Preview a rollout or a strategy without applying it
///
/// For a strategy, shows the rollouts that use it, and what changes for each.
///
/// Exits with 1 if a rollout is invalid, or would hold until an edit, a retry, a resume or a permission for an agent.
/// Approvals, deployment windows, freezes, outages and spec.paused do not change the exit code.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  # Show the steps and gates of the rollout in rollout.yaml
  kubectl clusterrollout plan -f rollout.yaml

  # Also show the queries of each gate
  kubectl clusterrollout plan -f rollout.yaml --verbose

  # Show what a changed strategy means for the rollouts that use it
  kubectl clusterrollout plan -f strategy.yaml")]
#[command(group(ArgGroup::new("input").required(true).args(["name", "filename", "kustomize"])))]
#[command(mut_arg("namespaces", |flag| flag.conflicts_with_all(["filename", "kustomize"])))]
pub(crate) struct PlanArguments {
    /// Name of an existing rollout, such as one that was created paused
    #[arg(add = ArgValueCandidates::new(rollout_names), value_parser = parse_rollout_name, conflicts_with_all = APPLY_FLAGS)]
    pub name: Option<String>,
    #[command(flatten)]
    pub namespaces: Namespaces,
    #[command(flatten)]
    pub files: Files,
    /// Show what would change on each group of clusters. Requires the deploy verb on the payload's namespaces
    #[arg(long)]
    pub diff: bool,
    /// Also print the queries of each gate
    #[arg(short, long)]
    pub verbose: bool,
    #[command(flatten)]
    pub controller: ControllerOptions,
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
}

pub(crate) async fn run(hub: &HubClient, connection: &Connection, arguments: &PlanArguments) -> Result<()> {
    // Both start kubectl. An error in the input comes first, and does not wait for the controller.
    let connect = async { Ok(connect_to_controller(connection, &arguments.controller).await) };
    let (applied, address) = tokio::try_join!(Box::pin(read_input(hub, connection, arguments)), connect)?;
    let address = Arc::new(address?);
    let mut errors = applied.errors.clone();
    let mut previews = Vec::new();
    for object in &applied.strategies {
        match strategy::request_preview(&address.url, object, &applied).await {
            Ok(preview) => previews.push(preview),
            Err(error) => errors.push(format!("{error:#}")),
        }
    }
    let mut permitted = Vec::new();
    for rollout in &applied.rollouts {
        let name = rollout.name_any();
        let scopes = crds::Scopes::from_spec(&rollout.spec);
        if arguments.diff && !hub.can_in_scopes("deploy", &scopes).await? {
            errors.push(format!("{name}: --diff requires the deploy verb on {scopes}"));
            continue;
        }
        permitted.push(rollout);
    }
    let client = PlanClient::new(connection, &arguments.controller, address, AgentCheck::Run);
    let requests = permitted.into_iter().map(|rollout| build_request(rollout.clone(), &applied, arguments.diff));
    let mut plans = Vec::new();
    for (name, plan) in client.request_all(requests).await {
        match plan {
            Ok(plan) => plans.push(plan),
            Err(error) => errors.push(format!("{name}: {error:#}")),
        }
    }
    if arguments.output == Format::Table && !arguments.verbose {
        plans.iter_mut().for_each(remove_queries);
    }
    // Beside rollouts, a strategy matters only if it changes for others too.
    previews.retain(|preview| applied.rollouts.is_empty() || (preview.is_changed && !preview.rollouts.is_empty()));
    if arguments.output == Format::Table {
        let strategies = previews.iter().map(|preview| strategy::format_preview(preview, &applied));
        print!("{}", plans.iter().map(format_plan).chain(strategies).collect::<Vec<_>>().join("\n"));
    } else if applied.rollouts.is_empty() {
        print_one_or_all(&previews, arguments.output)?;
    } else {
        print_one_or_all(&plans, arguments.output)?;
    }
    errors.extend(previews.iter().flat_map(strategy::list_errors).map(|error| output::sanitize_line(&error)));
    for plan in &plans {
        if let Some(crds::WaitingOnStatus { reason, message, .. }) = &plan.needs_action {
            let verb = if plan.waiting_on.is_some() { "start" } else { "finish" };
            // The table already has the message as a warning.
            let detail =
                if arguments.output == Format::Table { " (see the plan)".to_owned() } else { format!(": {message}") };
            errors.push(output::sanitize_line(&format!("{} cannot {verb}: {reason}{detail}", plan.name)));
        }
    }
    ensure!(errors.is_empty(), errors.join("\n"));
    Ok(())
}

async fn read_input(hub: &HubClient, connection: &Connection, arguments: &PlanArguments) -> Result<AppliedObjects> {
    match &arguments.name {
        Some(name) => Ok(AppliedObjects { rollouts: vec![hub.rollout(name).await?], ..AppliedObjects::default() }),
        None => files::read_previewed_files(connection, &arguments.files, |_| true).await,
    }
}

fn print_one_or_all<T: serde::Serialize>(items: &[T], format: Format) -> Result<()> {
    match items {
        [] => Ok(()),
        [item] => output::print(item, format),
        items => output::print(items, format),
    }
}

fn remove_queries(plan: &mut PlanResponse) {
    let gates = plan.steps.iter_mut().filter_map(|step| step.gate.as_mut());
    let queries = gates.flat_map(|gate| &mut gate.metrics).map(|metric| &mut metric.queries);
    let queries = queries.chain(plan.waiting_on.iter_mut().map(|waiting| &mut waiting.queries));
    if queries.flat_map(std::mem::take).count() > 0 {
        plan.notes.push("--verbose shows the queries".to_owned());
    }
}

/// Formats a plan as human-readable text.
fn format_plan(plan: &PlanResponse) -> String {
    let count = |count: usize, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    let mut text = match &plan.revision {
        None => format!("{}: nothing to roll out\n", plan.name),
        Some(revision) => format!(
            "{}: revision {}, {}, {}, minimum duration {}\n",
            plan.name,
            revision.short(),
            count(plan.members, "cluster"),
            count(plan.steps.iter().filter(|step| step.number > 0).count(), "step"),
            Seconds(plan.min_duration_seconds)
        ),
    };
    if let Some(waiting) = &plan.waiting_on {
        text += &wrap("Warning: ", &format!("the rollout would not start: {}: {}", waiting.reason, waiting.message));
        text.extend(waiting.details.iter().map(|line| wrap("  ", line)));
        text.extend(waiting.queries.iter().map(|line| format!("  {line}\n")));
        text.extend(waiting.next_steps.iter().map(|step| wrap("Next: ", &step.to_string())));
    }
    for warning in &plan.warnings {
        text += &wrap("Warning: ", warning);
    }
    for policy in &plan.policies {
        text += &wrap(&format!("Policy {}: ", policy.name), &policy.requirements);
    }
    if !plan.steps.is_empty() {
        text.push('\n');
        text.push_str(&format_steps(plan));
    }
    text.push_str(&format_objects(plan));
    text.push_str(&deletions::format_deletions(&plan.deletions));
    if plan.delivers.len() > 1 || plan.delivers.iter().any(|entry| !entry.variant.is_empty()) {
        text.push('\n');
        text.push_str(&format_contents(plan));
    }
    if !plan.variables.is_empty() {
        text.push('\n');
        text.push_str(&format_variables(plan));
    }
    // The gates of different steps usually differ only in their members, so each distinct gate is printed once
    // per stage.
    let mut printed_gates: Vec<(&str, &PlannedGate)> = Vec::new();
    for (step, gate) in plan.steps.iter().filter_map(|step| Some((step, step.gate.as_ref()?))) {
        if !printed_gates.iter().any(|(stage, other)| *stage == step.stage && is_same_gate(other, gate)) {
            text.push_str(&format_gate(step, gate));
            printed_gates.push((step.stage.as_str(), gate));
        }
    }
    if plan.steps.iter().any(|step| step.pods.is_some() && step.gate.is_some()) {
        text.push_str(
            "  In a step with pods, the gate runs these queries for all pods, and again for the canary's pods.\n",
        );
    }
    for crds::PlannedMeasurement { workload, summary, .. } in &plan.measurements {
        text.push('\n');
        text += &wrap("Metrics: ", &format!("{workload}: {summary}"));
    }
    for note in &plan.notes {
        text.push('\n');
        text += &wrap("Note: ", note);
    }
    text.extend(plan.diffs.iter().map(format_diff));
    text
}

fn format_diff(crds::PlannedDiff { members, objects, note }: &crds::PlannedDiff) -> String {
    let summary = match objects.as_deref() {
        None => "not compared".to_owned(),
        Some([]) => "no changes".to_owned(),
        Some([_]) => "1 object differs".to_owned(),
        Some(objects) => format!("{} objects differ", objects.len()),
    };
    let mut text = format!("\nDiff for {}: {summary}\n", format_names(members));
    text.extend(note.iter().map(|note| wrap("Note: ", note)));
    text.extend(objects.iter().flatten().map(output::format_object_diff));
    text
}

fn format_steps(plan: &PlanResponse) -> String {
    let header = [
        "STAGE",
        "STEP",
        "WEIGHT",
        "CLUSTERS",
        "PODS",
        "CONCURRENCY",
        "MAX-FAILURES",
        "PAUSE",
        "APPROVAL",
        "SERIES",
        "EARLIEST-START",
        "PROMOTES",
        "ADDS",
    ];
    let mut lines = vec![header.map(str::to_owned)];
    let all_pods = if plan.steps.iter().any(|step| step.pods.is_some()) { "all" } else { "" };
    for step in &plan.steps {
        let pause = Seconds(step.pause_seconds.into());
        let soak = Seconds(step.soak_seconds.into());
        let wait = match (step.pause_seconds, step.soak_seconds) {
            (_, 0) => pause.to_string(),
            (0, _) => format!("{soak} soak"),
            _ => format!("{pause} + {soak} soak"),
        };
        // The last step of a stage covers all of its members.
        let last_step = plan.steps.iter().rfind(|other| other.stage == step.stage).unwrap_or(step);
        lines.push([
            step.stage.clone(),
            step.number.to_string(),
            format!("{}%", step.weight),
            format!("{}/{}", step.members, last_step.members),
            step.pods.map_or_else(|| all_pods.to_owned(), |pods| pods.to_string()),
            step.max_concurrency.to_string(),
            step.max_failures.to_string(),
            wait,
            if step.approval.is_some() { "required" } else { "-" }.to_owned(),
            step.gate.as_ref().map_or("-".to_owned(), |gate| gate.series.to_string()),
            step.earliest_start.as_ref().map(|time| time.0.to_string()).unwrap_or_default(),
            if step.promotes.is_empty() { String::new() } else { format_names(&step.promotes) },
            if step.number == 0 { "<none> (approvalBefore)".to_owned() } else { format_names(&step.adds) },
        ]);
    }
    align_columns(&lines, &["STAGE", "PODS", "EARLIEST-START", "PROMOTES"])
}

/// Formats which clusters get which variant, and which patches or images.
fn format_contents(plan: &PlanResponse) -> String {
    let has_objects = plan.delivers.iter().any(|entry| !entry.objects.is_empty());
    let content = if has_objects { "PATCHES" } else { "IMAGES" };
    let mut lines = vec![["VARIANT", content, "CLUSTERS", "NAMES"].map(str::to_owned)];
    for entry in &plan.delivers {
        let content = if has_objects { format_patches(entry) } else { output::format_images(&entry.images) };
        lines.push([entry.variant.clone(), content, entry.members.len().to_string(), format_names(&entry.members)]);
    }
    align_columns(&lines, &["VARIANT"])
}

fn format_variables(plan: &PlanResponse) -> String {
    let mut lines = vec![["VARIABLES", "CLUSTERS", "NAMES"].map(str::to_owned)];
    for entry in &plan.variables {
        let values = entry
            .values
            .iter()
            .map(|(name, value)| format!("{name}={}", crds::truncate_middle(value, MAX_VALUE_CHARS).escape_debug()));
        lines.push([
            values.collect::<Vec<_>>().join(", "),
            entry.members.len().to_string(),
            format_names(&entry.members),
        ]);
    }
    align_columns(&lines, &[])
}

/// Formats the patches, for example "Deployment shop/checkout: replace /spec/replicas: 3", or `<none>`.
fn format_patches(entry: &PlannedContent) -> String {
    let patched = entry.objects.iter().filter(|entry| !entry.patches.is_empty());
    let lines: Vec<String> = patched.map(|entry| format!("{}: {}", entry.object, entry.patches.join(", "))).collect();
    if lines.is_empty() { "<none>".to_owned() } else { lines.join("; ") }
}

/// Lists the objects of each variant in apply order.
fn format_objects(plan: &PlanResponse) -> String {
    let mut text = String::new();
    let mut listed = BTreeSet::new();
    for PlannedContent { variant, objects, .. } in &plan.delivers {
        if !objects.is_empty() && listed.insert(variant) {
            let suffix = if variant.is_empty() { String::new() } else { format!(" of variant {variant}") };
            let _ = writeln!(text, "\nObjects{suffix}:");
            text.extend(objects.iter().map(|entry| format!("  {}\n", entry.object)));
        }
    }
    text
}

fn is_same_gate(gate: &PlannedGate, other_gate: &PlannedGate) -> bool {
    fn summary(metric: &PlannedMetric) -> [&String; 3] {
        [&metric.name, &metric.condition, &metric.schedule]
    }
    gate.metrics.iter().map(summary).eq(other_gate.metrics.iter().map(summary))
}

fn format_gate(step: &PlannedStep, gate: &PlannedGate) -> String {
    let mut text = format!("\nGate from {}:\n", format_step(&step.stage, step.number));
    for metric in &gate.metrics {
        text += &wrap(&format!("  {}: ", metric.name), &format!("{} ({})", metric.condition, metric.schedule));
        let suffix = metric.member.as_ref().map_or_else(String::new, |member| format!(" (cluster {member})"));
        for query in &metric.queries {
            let _ = writeln!(text, "    {}{suffix}", query.split_whitespace().collect::<Vec<_>>().join(" "));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn plan_shows_steps_and_gates() {
        let gate = |series: i32| {
            json!({"series": series, "metrics": [
                {"name": "success-rate", "member": "m1", "queries": ["good{c=\"m1\"}", "total{c=\"m1\"}"],
                 "condition": "at least 99.5% of at least 100 requests succeed", "schedule": "every 30s"}]})
        };
        let step = |number: i32, members: i32, adds: &[&str]| {
            let (pause, soak) = if number == 2 { (0, 300) } else { (300, 0) };
            json!({"number": number, "weight": members * 50, "members": members, "adds": adds, "maxConcurrency": 1,
                   "maxFailures": 0, "maxUnreachable": 0, "pauseSeconds": pause, "soakSeconds": soak, "gate": gate(members)})
        };
        let mut plan: PlanResponse = serde_json::from_value(json!({
            "name": "checkout", "revision": "ccaf0e5123456789", "members": 2, "minDurationSeconds": 600,
            "waitingOn": {"reason": "Conflicted", "message": "details"},
            "steps": [step(1, 1, &["m1"]), step(2, 2, &["m2"])],
            "notes": ["mind this"],
        }))
        .unwrap();
        assert_eq!(
            format_plan(&plan),
            "checkout: revision ccaf0e5, 2 clusters, 2 steps, minimum duration 10m\n\
             Warning: the rollout would not start: Conflicted: details\n\
             \n\
             STEP   WEIGHT   CLUSTERS   CONCURRENCY   MAX-FAILURES   PAUSE     APPROVAL   SERIES   ADDS\n\
             1      50%      1/2        1             0              5m        -          1        m1\n\
             2      100%     2/2        1             0              5m soak   -          2        m2\n\
             \n\
             Gate from step 1:\n\
             \x20 success-rate: at least 99.5% of at least 100 requests succeed (every 30s)\n\
             \x20   good{c=\"m1\"} (cluster m1)\n\
             \x20   total{c=\"m1\"} (cluster m1)\n\
             \n\
             Note: mind this\n"
        );
        remove_queries(&mut plan);
        let text = format_plan(&plan);
        assert!(text.contains("--verbose") && !text.contains("good{"), "{text}");
    }

    #[test]
    fn rule_80_plan_shows_the_objects_and_clusters_of_each_variant() {
        let content = |variant: &str, kind: &str, member: &str| {
            let object = crds::Manifest(json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "a"}})).object();
            let objects = vec![crds::PlannedObject { object, patches: Vec::new() }];
            PlannedContent { variant: variant.into(), objects, members: vec![member.into()], ..Default::default() }
        };
        let delivers = [content("prod", "Service", "m1"), content("default", "Pod", "m2")];
        let plan =
            json!({"name": "a", "members": 2, "minDurationSeconds": 0, "steps": [], "notes": [], "delivers": delivers});
        let expected = "\nObjects of variant prod:\n  Service a\n\nObjects of variant default:\n  Pod a\n\n\
                        VARIANT   PATCHES   CLUSTERS   NAMES\n\
                        prod      <none>    1          m1\n\
                        default   <none>    1          m2\n";
        let text = format_plan(&serde_json::from_value(plan).unwrap());
        assert!(text.ends_with(expected), "{text}");
    }

    #[test]
    fn rule_54_steps_are_counted_within_their_stage() {
        let step = |stage: &str, number: i32, members: i32| {
            json!({"stage": stage, "number": number, "weight": number * 100, "members": members, "adds": [],
                   "maxConcurrency": 1, "maxFailures": 0, "maxUnreachable": 0, "pauseSeconds": 0})
        };
        let steps = [step("qa", 1, 1), step("prod", 0, 0), step("prod", 1, 3)];
        let plan = json!({"name": "checkout", "members": 4, "minDurationSeconds": 0, "steps": steps, "notes": []});
        let text = format_steps(&serde_json::from_value(plan).unwrap());
        let rows: Vec<String> =
            text.lines().map(|line| line.split_whitespace().take(4).collect::<Vec<_>>().join(" ")).collect();
        assert_eq!(rows, ["STAGE STEP WEIGHT CLUSTERS", "qa 1 100% 1/1", "prod 0 0% 0/3", "prod 1 100% 3/3"]);
    }
}
