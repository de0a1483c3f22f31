//! `pause` and the actions on runs. For several rollouts, they print a plan and ask for confirmation.

mod arguments;
mod image;
mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal as _, stdin};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use crds::{ActionOutcome, ClusterScopeRollout, RolloutAction};
use futures::{StreamExt as _, stream};
use kube::ResourceExt as _;
use rollout_client::action::{ActionRequest, format_outcome, outcome, submit_action};
use rollout_client::outcomes::wait_for_outcomes;
use rollout_client::spec::Preconditions;
use rollout_client::{HubClient, pause};
use serde_json::value::RawValue;

use self::arguments::Selection;
pub(crate) use self::arguments::{
    AbortArguments, ApproveArguments, ExpediteArguments, PauseArguments, ResumeArguments, RetryArguments,
    RollbackArguments,
};
use super::action::{self, WaitOptions};
use crate::arguments::{Connection, Format};
use crate::hub::CONCURRENCY;
use crate::namespaces::format_namespaces;
use crate::output::{self, sanitize_line};
use crate::port_forward::connect_to_controller;
use plan::{Effect, Operation, Plan};

pub(crate) async fn approve(hub: &HubClient, arguments: &ApproveArguments) -> Result<ExitCode> {
    let ApproveArguments { selection, stage, step, revision, options } = arguments;
    let request = ActionRequest::Approve { stage: stage.as_deref(), step: *step, revision: revision.as_deref() };
    act(hub, selection, request, &options.reason, options.wait).await
}

pub(crate) async fn abort(hub: &HubClient, arguments: &AbortArguments) -> Result<ExitCode> {
    let AbortArguments { selection, revision, options } = arguments;
    let request = ActionRequest::Abort { revision: revision.as_deref() };
    act(hub, selection, request, &options.reason, options.wait).await
}

pub(crate) async fn rollback(
    hub: &HubClient,
    connection: &Connection,
    arguments: &RollbackArguments,
) -> Result<ExitCode> {
    let RollbackArguments { selection, revision, uninstall, image, options, controller } = arguments;
    if let Some(text) = image {
        let address = connect_to_controller(connection, controller).await?;
        return Box::pin(image::roll_back_image(hub, &address.url, selection, text, options)).await;
    }
    let request = ActionRequest::Rollback { revision: revision.as_deref(), uninstall: *uninstall };
    act(hub, selection, request, &options.reason, options.wait).await
}

pub(crate) async fn expedite(hub: &HubClient, arguments: &ExpediteArguments) -> Result<ExitCode> {
    let ExpediteArguments { selection, revision, options } = arguments;
    let request = ActionRequest::Expedite { revision: revision.as_deref() };
    act(hub, selection, request, &options.reason, options.wait).await
}

pub(crate) async fn retry(hub: &HubClient, arguments: &RetryArguments) -> Result<ExitCode> {
    let RetryArguments { selection, catch_up, revision, options } = arguments;
    let request = ActionRequest::Retry { catch_up: *catch_up, revision: revision.as_deref() };
    act(hub, selection, request, &options.reason, options.wait).await
}

pub(crate) async fn pause(hub: &HubClient, arguments: &PauseArguments) -> Result<ExitCode> {
    run(hub, &arguments.selection, Operation::Pause).await
}

pub(crate) async fn resume(hub: &HubClient, arguments: &ResumeArguments) -> Result<ExitCode> {
    let ResumeArguments { selection, reason, revision, wait } = arguments;
    match reason {
        Some(reason) => {
            act(hub, selection, ActionRequest::Resume { revision: revision.as_deref() }, reason, *wait).await
        }
        None => run(hub, selection, Operation::Unpause).await,
    }
}

/// Creates a `RolloutAction` for each selected rollout.
async fn act(
    hub: &HubClient,
    selection: &Selection,
    request: ActionRequest<'_>,
    reason: &str,
    wait: WaitOptions,
) -> Result<ExitCode> {
    run(hub, selection, Operation::Action { request, reason, wait }).await
}

/// Applies an operation to the selected rollouts. An error for one rollout does not stop the others.
async fn run(hub: &HubClient, selection: &Selection, operation: Operation<'_>) -> Result<ExitCode> {
    let name = match selection.names.as_slice() {
        [name] if !operation.needs_review() => name,
        _ => return Box::pin(run_many(hub, selection, operation)).await,
    };
    selection.namespaces.check_named(hub, name).await?;
    match operation {
        Operation::Pause => println!("{}", pause::set_paused(hub, name, true, &Preconditions::default()).await?),
        Operation::Action { request, reason, wait }
            if !operation.is_resume() || !hub.rollout_for_action(name).await?.spec.paused =>
        {
            return action::run(hub, name, request, reason, wait).await;
        }
        Operation::Unpause | Operation::Action { .. } => {
            print_result(operation, &pause::resume(hub, name, &Preconditions::default()).await?);
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints a result that is not an action, and keeps it out of JSON or YAML output.
fn print_result(operation: Operation<'_>, message: &str) {
    match operation {
        Operation::Action { wait, .. } if wait.output != Format::Table => eprintln!("{}", sanitize_line(message)),
        _ => println!("{}", sanitize_line(message)),
    }
}

async fn run_many(hub: &HubClient, selection: &Selection, operation: Operation<'_>) -> Result<ExitCode> {
    let rollouts = if selection.names.is_empty() {
        let reads = stream::iter(list_matching(hub, selection).await?).map(async |(name, json)| {
            let rollout = operation.read_listed(hub, &name, json.get()).await;
            (name, rollout)
        });
        narrow_to_namespaces(selection, reads.buffered(CONCURRENCY).collect().await)?
    } else {
        fetch_selected(hub, selection, operation, selection.names.iter().cloned().collect()).await?
    };
    let rows = plan_each(rollouts, async |rollout| operation.plan(rollout)).await;
    execute(hub, selection, operation, rows).await
}

/// The name of a selected rollout, and the result of reading it.
type RolloutRead = (String, Result<ClusterScopeRollout>);

/// One line of the list that the user confirms.
struct Row {
    name: String,
    namespaces: String,
    plan: Result<Plan>,
}

/// Reads the rollouts, and applies `--namespace`. The plans come from the same objects, so no edit can slip in between.
async fn fetch_selected(
    hub: &HubClient,
    selection: &Selection,
    operation: Operation<'_>,
    names: BTreeSet<String>,
) -> Result<Vec<RolloutRead>> {
    let reads = stream::iter(names).map(async |name| {
        let rollout = operation.fetch(hub, &name).await;
        (name, rollout)
    });
    narrow_to_namespaces(selection, reads.buffered(CONCURRENCY).collect().await)
}

fn narrow_to_namespaces(selection: &Selection, mut rollouts: Vec<RolloutRead>) -> Result<Vec<RolloutRead>> {
    let namespaces = &selection.namespaces;
    if !selection.names.is_empty() {
        let require = |(name, rollout): RolloutRead| (name, rollout.and_then(|rollout| namespaces.require(rollout)));
        return Ok(rollouts.into_iter().map(require).collect());
    }
    // A rollout that cannot be read stays, so that its error is reported.
    rollouts.retain(|(_, rollout)| rollout.as_ref().map_or(true, |rollout| namespaces.selects(rollout)));
    ensure!(!rollouts.is_empty(), "no matching rollout changes these namespaces");
    if selection.selector.is_some() || namespaces.is_set() {
        namespaces.check_span(rollouts.iter().filter_map(|(_, rollout)| rollout.as_ref().ok()))?;
    }
    Ok(rollouts)
}

/// Returns the plan of each rollout, in the same order.
async fn plan_each(rollouts: Vec<RolloutRead>, plan: impl AsyncFn(&ClusterScopeRollout) -> Result<Plan>) -> Vec<Row> {
    let rows = stream::iter(rollouts).map(async |(name, rollout)| match rollout {
        Ok(rollout) => Row { name, namespaces: format_namespaces(&rollout), plan: plan(&rollout).await },
        Err(error) => Row { name, namespaces: "-".to_owned(), plan: Err(error) },
    });
    rows.buffered(CONCURRENCY).collect().await
}

/// Prints the plans, and returns those that change something.
fn list_changes(rows: Vec<Row>, selection: &Selection, operation: Operation<'_>, failures: &mut Failures) -> Vec<Plan> {
    let is_named = !selection.names.is_empty();
    let mut lines = vec![["NAME", "NAMESPACES", "REVISION", "ACTION", "DETAILS"].map(str::to_owned)];
    let mut changes = Vec::new();
    for Row { name, namespaces, plan } in rows {
        let Some(plan) = failures.record(&name, plan) else {
            lines.push([&name, &namespaces, "-", "skip: see the error above", ""].map(str::to_owned));
            continue;
        };
        let revision = plan.revision.with_version(&plan.version);
        lines.push([name.clone(), namespaces, revision, plan.effect.to_string(), plan.details.join("; ")]);
        let refusal = match plan.effect {
            Effect::Skip(reason) if is_named && !operation.is_idempotent() => reason,
            Effect::NoEarlierState if is_named => "the revision has no earlier state to return to; use undo",
            Effect::Skip(_) | Effect::NoEarlierState => continue,
            _ => {
                changes.push(plan);
                continue;
            }
        };
        failures.record::<()>(&name, Err(anyhow!(refusal)));
    }
    eprintln!("{}", output::align_columns(&lines, &["DETAILS"]));
    changes
}

/// Lists the plans, asks for confirmation, and carries them out.
async fn execute(hub: &HubClient, selection: &Selection, operation: Operation<'_>, rows: Vec<Row>) -> Result<ExitCode> {
    let total = rows.len();
    let mut failures = Failures::default();
    let changes = list_changes(rows, selection, operation, &mut failures);
    if !changes.is_empty() && !selection.yes {
        confirm()?;
    }

    let has_actions = changes.iter().any(|plan| plan.action.is_some());
    let user = &if has_actions { hub.username().await? } else { String::new() };
    // Every action is created before any outcome is awaited, so that a slow rollout does not delay the others.
    let writes = stream::iter(&changes).map(|plan| async move { (plan, apply(hub, operation, plan, user).await) });
    let mut created = Vec::new();
    for (plan, result) in writes.buffer_unordered(CONCURRENCY).collect::<Vec<_>>().await {
        created.extend(failures.record(&plan.name, result).flatten().map(|action| (plan, action)));
    }
    let mut code = ExitCode::SUCCESS;
    if let Operation::Action { wait, .. } = operation {
        let actions = Box::pin(await_outcomes(hub, created, wait, &mut failures)).await;
        if wait.output != Format::Table {
            output::print(&actions, wait.output)?;
        }
        action::remind_to_revert(&actions);
        if actions.iter().any(|action| outcome(action).0 == ActionOutcome::Pending) {
            code = ExitCode::from(action::EXIT_TIMEOUT);
        }
    }
    ensure!(failures.0.is_empty(), "failed for {} of {total} rollouts: {}", failures.0.len(), failures.0.join(" "));
    ensure!(operation.is_idempotent() || !changes.is_empty(), "nothing was changed, because all rollouts were skipped");
    Ok(code)
}

/// The names of the rollouts for which the operation has failed.
#[derive(Default)]
struct Failures(Vec<String>);

impl Failures {
    /// Returns the value, or prints and records the error.
    fn record<T>(&mut self, name: &str, result: Result<T>) -> Option<T> {
        if let Err(error) = &result {
            eprintln!("error: {name}: {error:#}");
            self.0.push(name.to_owned());
        }
        result.ok()
    }
}

async fn select_names(hub: &HubClient, selection: &Selection) -> Result<BTreeSet<String>> {
    if !selection.names.is_empty() {
        return Ok(selection.names.iter().cloned().collect());
    }
    Ok(list_matching(hub, selection).await?.into_keys().collect())
}

/// Lists the rollouts that match the selector, by name. Only `--all` has neither names nor a selector.
async fn list_matching(hub: &HubClient, selection: &Selection) -> Result<BTreeMap<String, Box<RawValue>>> {
    let listed = hub.list_rollouts(selection.selector.as_ref().map(ToString::to_string).as_deref()).await?;
    ensure!(!listed.is_empty(), "no rollouts match. To see their labels, run: kubectl clusterrollout get -o yaml");
    let parse = |json: &str| serde_json::from_str::<kube::core::PartialObjectMeta<ClusterScopeRollout>>(json);
    listed.into_iter().map(|object| Ok((parse(object.get())?.name_any(), object))).collect()
}

fn confirm() -> Result<()> {
    ensure!(stdin().is_terminal(), "nothing was changed. To confirm without a terminal, add --yes");
    eprint!("Continue? [y/N] ");
    let mut answer = String::new();
    stdin().read_line(&mut answer)?;
    ensure!(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"), "canceled; nothing was changed");
    Ok(())
}

/// Carries out a plan, and returns the action if it needs one.
async fn apply(hub: &HubClient, operation: Operation<'_>, plan: &Plan, user: &str) -> Result<Option<RolloutAction>> {
    // The prompt may have been open for a long time. A rollback is exempt, because it only rejects the listed revision.
    if plan.action.is_some() && !matches!(plan.effect, Effect::RollBackTo(_)) {
        let current = operation.plan(&operation.fetch(hub, &plan.name).await?)?;
        ensure!(
            current.has_effect_of(plan),
            "nothing was changed, because the rollout has changed since it was listed"
        );
    }
    if let (Some(spec), Operation::Action { reason, .. }) = (&plan.action, operation) {
        return submit_action(hub, spec.clone(), user, reason).await.map(Some);
    }
    print_result(
        operation,
        &pause::set_paused(hub, &plan.name, plan.effect == Effect::Pause, &plan.preconditions).await?,
    );
    Ok(None)
}

/// Prints the outcomes as they arrive. All actions share one deadline.
async fn await_outcomes(
    hub: &HubClient,
    created: Vec<(&Plan, RolloutAction)>,
    wait: WaitOptions,
    failures: &mut Failures,
) -> Vec<RolloutAction> {
    let mut unreported: BTreeMap<_, _> = created.iter().map(|(plan, _)| (plan.name.as_str(), *plan)).collect();
    let mut actions = Vec::new();
    let report = |name: String, result: Result<RolloutAction>| {
        let version = unreported.remove(name.as_str()).map_or("", |plan| &plan.version);
        let Some(action) = failures.record(&name, result) else { return };
        if outcome(&action).0 == ActionOutcome::Rejected {
            failures.0.push(name);
        }
        if wait.output == Format::Table {
            println!("{}", sanitize_line(&format_outcome(&action, version)));
        }
        actions.push(action);
    };
    let created = created.into_iter().map(|(_, action)| action).collect();
    if let Err(error) = wait_for_outcomes(hub, created, Duration::from_secs(wait.wait_seconds), report).await {
        for name in unreported.keys() {
            failures.record::<()>(name, Err(anyhow!("the action was created, but its outcome is unknown: {error:#}")));
        }
    }
    actions
}

#[cfg(test)]
mod requests_test;

#[cfg(test)]
mod tests {
    use clap::Parser as _;
    use serde_json::json;

    use super::*;
    use crate::cli::{Arguments, Command};

    /// Returns the rollouts that `pause` with these flags acts on. Each is named after its namespace.
    fn select(flags: &str) -> Result<Vec<String>> {
        let arguments = Arguments::parse_from(format!("cr pause {flags}").split(' '));
        let Command::Pause(PauseArguments { selection, .. }) = arguments.command else { unreachable!() };
        let rollouts = ["shop", "store"].map(|name| {
            let workload = json!({"kind": "Deployment", "namespace": name, "name": "a", "images": {"app": "v2"}});
            let object = json!({"metadata": {"name": name}, "spec": {"workload": workload}});
            (name.to_owned(), Ok(serde_json::from_value(object).unwrap()))
        });
        let selected = narrow_to_namespaces(&selection, rollouts.into())?;
        Ok(selected.into_iter().filter_map(|(name, rollout)| rollout.is_ok().then_some(name)).collect())
    }

    #[test]
    fn rule_44_copied_label_does_not_borrow_another_teams_action() {
        assert!(select("-l team=shop --yes").unwrap_err().to_string().contains("store"));
        for flags in ["-l team=shop -n shop", "--all -n shop", "shop store -n shop"] {
            assert_eq!(select(flags).unwrap(), ["shop"], "{flags}");
        }
        for flags in ["-l team=shop -n shop,store", "-l team=shop -n shop -n store", "--all", "shop store"] {
            assert_eq!(select(flags).unwrap(), ["shop", "store"], "{flags}");
        }
        assert!(select("--all -n pay").is_err());
    }

    #[test]
    fn rule_44_namespace_flag_refuses_a_rollout_that_also_changes_another_namespace() {
        for (flags, is_allowed) in [("--all -n shop", false), ("--all -n shop,pay", true), ("both -n shop", true)] {
            let arguments = Arguments::parse_from(format!("cr pause {flags}").split(' '));
            let Command::Pause(PauseArguments { selection, .. }) = arguments.command else { unreachable!() };
            let manifests = ["shop", "pay"]
                .map(|name| json!({"apiVersion": "v1", "kind": "A", "metadata": {"namespace": name, "name": "a"}}));
            let object = json!({"metadata": {"name": "both"}, "spec": {"manifests": manifests}});
            let rollouts = vec![("both".to_owned(), Ok(serde_json::from_value(object).unwrap()))];
            assert_eq!(narrow_to_namespaces(&selection, rollouts).is_ok(), is_allowed, "{flags}");
        }
    }
}
