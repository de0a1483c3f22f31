//! `get`: lists rollouts, finds an image in them, or shows one with its workloads and pipeline.

pub(super) mod images;
mod pipeline;

use std::time::Duration;

use anyhow::{Result, anyhow};
use clap::{Args, ValueEnum};
use clap_complete::engine::ArgValueCandidates;
use crds::{ClusterScopeRollout, ClusterScopeRolloutStatus, PodCanaryStatus, Revision};
use futures::{StreamExt as _, stream};
use jiff::Timestamp;
use kube::ResourceExt as _;
use rollout_client::HubClient;
use rollout_client::revision::version_in_status;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::arguments::{Connection, ControllerOptions, Format, parse_image_text, parse_rollout_name, rollout_names};
use crate::controller::{StageTotals, get_workloads, search_images};
use crate::hub::CONCURRENCY;
use crate::namespaces::Namespaces;
use crate::output::{fit_columns, print, rollback_window_end, sanitize_line};
use crate::port_forward::connect_to_controller;
use crate::time::format_age;

/// Time to wait for the workloads. The rest of the output needs no controller.
const WORKLOADS_TIMEOUT: Duration = Duration::from_secs(5);

const HEADER: [&str; 15] = [
    "NAME",
    "VERSION",
    "PHASE",
    "RUN",
    "STAGE",
    "STEP",
    "WEIGHT",
    "UPDATED",
    "CANARY",
    "WAITING",
    "QUEUED",
    "ROLLBACK-WINDOW",
    "AGE",
    "EXPEDITED-BY",
    "MESSAGE",
];
const OPTIONAL_COLUMNS: [&str; 7] =
    ["VERSION", "STAGE", "CANARY", "QUEUED", "ROLLBACK-WINDOW", "EXPEDITED-BY", "MESSAGE"];
/// Omitted in this order from a table that does not fit the terminal, except with `-o wide`.
const LOW_PRIORITY_COLUMNS: &[&str] = &["RUN", "WEIGHT", "AGE", "ROLLBACK-WINDOW", "CANARY", "QUEUED", "STEP", "STAGE"];

/// Display one or many rollouts
#[derive(Debug, Args)]
#[command(visible_alias = "list")]
#[command(after_help = "Examples:
  # List all rollouts
  kubectl clusterrollout get

  # Show the workloads of the rollout checkout, the version in each stage, and the revisions that wait
  kubectl clusterrollout get checkout

  # List the rollouts that change the namespace shop
  kubectl clusterrollout get -n shop

  # List all rollouts with what each is waiting for
  kubectl clusterrollout get -o wide

  # Find the rollouts that have an image, and the clusters that run it
  kubectl clusterrollout get --image envoy:v1.31")]
pub(crate) struct GetArguments {
    /// Names of the rollouts. If omitted, all rollouts are listed
    #[arg(add = ArgValueCandidates::new(rollout_names), value_parser = parse_rollout_name, value_name = "NAME")]
    pub names: Vec<String>,
    /// Select rollouts by label, such as team=shop
    #[arg(short = 'l', long, conflicts_with = "names")]
    pub selector: Option<String>,
    #[command(flatten)]
    pub namespaces: Namespaces,
    /// List the images that contain this text, and the clusters that run them
    #[arg(long, value_name = "TEXT", value_parser = parse_image_text)]
    pub image: Option<String>,
    /// Watch for changes, as the watch command does
    #[arg(short, long, conflicts_with = "image")]
    pub watch: bool,
    /// List the rollouts of all namespaces, which is the default
    #[arg(short = 'A', long = "all-namespaces", conflicts_with = "namespaces")]
    _all_namespaces: bool,
    #[arg(short, long, value_enum, default_value_t)]
    pub output: ListFormat,
    #[command(flatten)]
    pub controller: ControllerOptions,
}

/// Output format of `get`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum ListFormat {
    /// Human-readable table
    #[default]
    Table,
    /// Table that also shows the waiting message and who expedited the run
    Wide,
    /// Resource names only
    Name,
    Json,
    Yaml,
}

/// Prints the selected rollouts. A rollout that cannot be read fails the command after the others are printed.
pub(crate) async fn run(hub: &HubClient, connection: &Connection, options: &GetArguments) -> Result<()> {
    if let Some(text) = &options.image {
        return find_image(hub, connection, options, text).await;
    }
    if options.watch {
        return watch(hub, options).await;
    }
    if options.names.is_empty() {
        return print_rollouts(&list_rollouts(hub, options).await?, connection, options).await;
    }
    let mut rollouts = Vec::new();
    let mut failure = None;
    let mut reads = stream::iter(&options.names).map(|name| hub.rollout(name)).buffered(CONCURRENCY);
    while let Some(read) = reads.next().await {
        match read.and_then(|rollout| options.namespaces.require(rollout)) {
            Ok(rollout) => rollouts.push(rollout),
            Err(error) if failure.is_none() => failure = Some(error),
            Err(error) => eprintln!("error: {error:#}"),
        }
    }
    if !rollouts.is_empty() {
        print_rollouts(&rollouts, connection, options).await?;
    }
    failure.map_or(Ok(()), Err)
}

async fn watch(hub: &HubClient, options: &GetArguments) -> Result<()> {
    let format = match options.output {
        ListFormat::Table | ListFormat::Wide => Format::Table,
        ListFormat::Json => Format::Json,
        ListFormat::Yaml => Format::Yaml,
        ListFormat::Name => anyhow::bail!("--watch does not support -o name"),
    };
    anyhow::ensure!(options.names.len() <= 1, "--watch takes one name. To watch several rollouts, use -l");
    let name = options.names.first().map(String::as_str);
    super::watch::run(hub, name, options.selector.as_deref(), &options.namespaces, format).await
}

async fn find_image(hub: &HubClient, connection: &Connection, options: &GetArguments, text: &str) -> Result<()> {
    let address = connect_to_controller(connection, &options.controller).await?;
    let mut search = search_images(&address.url, text).await?;
    if !options.names.is_empty() {
        for name in &options.names {
            options.namespaces.check_named(hub, name).await?;
        }
        search = images::select_rollouts(&search, options.names.clone());
    } else if options.selector.is_some() || options.namespaces.is_set() {
        let names = list_rollouts(hub, options).await?.iter().map(ClusterScopeRollout::name_any).collect();
        search = images::select_rollouts(&search, names);
    }
    match options.output {
        ListFormat::Table | ListFormat::Wide => print!("{}", images::format_matches(&search)),
        ListFormat::Name => images::affected_rollouts(&search).for_each(|name| print_name(name)),
        ListFormat::Json => print(&search, Format::Json)?,
        ListFormat::Yaml => print(&search, Format::Yaml)?,
    }
    for gap in images::list_gaps(&search) {
        eprintln!("Warning: {gap}");
    }
    Ok(())
}

fn print_name(name: &str) {
    println!("clusterscoperollout.{}/{name}", crds::GROUP);
}

/// Prints the workloads of a rollout, and returns what its stages report.
async fn print_workloads(connection: &Connection, controller: &ControllerOptions, name: &str) -> Vec<StageTotals> {
    let request = Box::pin(async {
        let address = connect_to_controller(connection, controller).await?;
        get_workloads(&address.url, name).await
    });
    let Ok(Ok(page)) = tokio::time::timeout(WORKLOADS_TIMEOUT, request).await else {
        eprintln!(
            "Warning: the controller did not list the workloads. For the cause: {}",
            crds::command!("kubectl clusterrollout history {name}", name)
        );
        return Vec::new();
    };
    print!("{}", images::format_workloads(&page.workloads));
    if page.workloads_truncated {
        eprintln!("Warning: only the first workloads are listed");
    }
    page.stage_totals
}

async fn print_rollouts(
    rollouts: &[ClusterScopeRollout],
    connection: &Connection,
    options: &GetArguments,
) -> Result<()> {
    let single = rollouts.first().filter(|_| options.names.len() == 1);
    let format = match options.output {
        ListFormat::Table | ListFormat::Wide if rollouts.is_empty() => {
            println!("No resources found");
            return Ok(());
        }
        ListFormat::Table | ListFormat::Wide => {
            print!("{}", format_table(rollouts, options.output, Timestamp::now()));
            if let Some(rollout) = single {
                let reported = print_workloads(connection, &options.controller, &rollout.name_any()).await;
                print!("{}", pipeline::format_pipeline(rollout, &reported, Timestamp::now()));
            }
            return Ok(());
        }
        ListFormat::Name => {
            for rollout in rollouts {
                print_name(&rollout.name_any());
            }
            return Ok(());
        }
        ListFormat::Json => Format::Json,
        ListFormat::Yaml => Format::Yaml,
    };
    match single {
        Some(rollout) => print(rollout, format),
        None => print(rollouts, format),
    }
}

async fn list_rollouts(hub: &HubClient, options: &GetArguments) -> Result<Vec<ClusterScopeRollout>> {
    let mut rollouts = Vec::new();
    for object in hub.list_rollouts(options.selector.as_deref()).await? {
        match parse_rollout(&object) {
            Ok(rollout) if options.namespaces.selects(&rollout) => rollouts.push(rollout),
            Ok(_) => {}
            Err(error) => eprintln!("{error}"),
        }
    }
    Ok(rollouts)
}

/// Parses one rollout. The error names the rollout and how to inspect it.
pub(crate) fn parse_rollout(object: &RawValue) -> Result<ClusterScopeRollout> {
    #[derive(Deserialize)]
    struct NamedObject {
        metadata: Metadata,
    }
    #[derive(Deserialize)]
    struct Metadata {
        name: String,
    }
    serde_json::from_str(object.get()).map_err(|error| {
        let name =
            serde_json::from_str(object.get()).map_or_else(|_| String::new(), |NamedObject { metadata }| metadata.name);
        anyhow!(
            "skipping rollout \"{name}\": failed to parse it: {error} (see {})",
            crds::command!("kubectl describe csro {name}", name)
        )
    })
}

/// Formats rollouts as a table with a header.
fn format_table(rollouts: &[ClusterScopeRollout], format: ListFormat, now: Timestamp) -> String {
    let mut lines = vec![HEADER.map(str::to_owned)];
    lines.extend(rollouts.iter().map(|rollout| table_row(rollout, format, now)));
    fit_columns(&lines, &OPTIONAL_COLUMNS, if format == ListFormat::Wide { &[] } else { LOW_PRIORITY_COLUMNS })
}

fn table_row(rollout: &ClusterScopeRollout, format: ListFormat, now: Timestamp) -> [String; 15] {
    let if_wide = |text: &str| if format == ListFormat::Wide { sanitize_line(text) } else { String::new() };
    let empty_status = ClusterScopeRolloutStatus::default();
    let status = rollout.status.as_ref().unwrap_or(&empty_status);
    let created = rollout.metadata.creation_timestamp.as_ref().map(|time| time.0);
    let version_or_hash = |revision: &Revision| match version_in_status(status, revision) {
        "" => revision.short().to_owned(),
        version => version.to_owned(),
    };
    [
        rollout.name_any(),
        status.version_summary.clone(),
        status.phase_summary().unwrap_or("-").to_owned(),
        status.run.to_string(),
        status.stage.clone(),
        status.step_summary.clone(),
        format!("{}%", status.weight),
        status.healthy_summary.clone(),
        status.pod_canaries.first().map(PodCanaryStatus::format_pods).unwrap_or_default(),
        status.waiting_on.as_ref().map_or("-", |waiting| waiting.reason.as_str()).to_owned(),
        status.queued_revision.as_ref().map(version_or_hash).unwrap_or_default(),
        rollback_window_end(status).map_or_else(String::new, |end| format_age(end.as_second() - now.as_second())),
        created.map_or_else(|| "-".to_owned(), |created| format_age(now.as_second() - created.as_second())),
        if_wide(status.expedited_by.as_deref().unwrap_or_default()),
        if_wide(status.waiting_on.as_ref().map_or("-", |waiting| &waiting.message)),
    ]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn table_columns_are_aligned() {
        let object = json!({
            "apiVersion": "rollout.example.com/v1alpha1",
            "kind": "ClusterScopeRollout",
            "metadata": {"name": "checkout", "creationTimestamp": "2026-01-01T00:00:00Z"},
            "spec": {"targetClusters": ["east"], "rolloutStrategy": {"canary": {"steps": [{"setWeight": 10}]}}},
            "status": {"phase": "Holding", "run": 2, "step": 1, "stepSummary": "1/2", "weight": 10,
                       "healthySummary": "1/4", "waitingOn": {"reason": "Approval", "message": "m"}},
        });
        let mut without_status = object.clone();
        without_status["status"] = json!(null);
        let rollouts: Vec<ClusterScopeRollout> = serde_json::from_value(json!([object, without_status])).unwrap();
        let text = format_table(&rollouts, ListFormat::Table, "2026-01-01T00:02:05Z".parse().unwrap());
        assert_eq!(
            text,
            "NAME       PHASE     RUN   STEP   WEIGHT   UPDATED   WAITING    AGE\n\
             checkout   Holding   2     1/2    10%      1/4       Approval   2m\n\
             checkout   -         0            0%                 -          2m\n"
        );
        let text = format_table(&rollouts, ListFormat::Wide, "2026-01-01T00:02:05Z".parse().unwrap());
        let last_column: Vec<&str> = text.lines().filter_map(|line| line.split_whitespace().last()).collect();
        assert_eq!(last_column, ["MESSAGE", "m", "-"]);
    }

    #[test]
    fn rule_89_table_and_details_show_the_pod_canary() {
        let canary = json!({"cluster": "east", "workload": "Deployment shop/checkout", "updated": 1, "old": 10, "replicas": 10,
                            "sharedObjects": "ConfigMap shop/settings"});
        let object =
            json!({"metadata": {"name": "r"}, "spec": {"rolloutStrategy": {}}, "status": {"podCanaries": [canary]}});
        let rollout: ClusterScopeRollout = serde_json::from_value(object).unwrap();
        let details = pipeline::format_pipeline(&rollout, &[], Timestamp::UNIX_EPOCH);
        assert!(details.contains("1 new + 10 old pods") && details.contains("ConfigMap shop/settings"), "{details}");
        let table = format_table(&[rollout], ListFormat::Table, Timestamp::UNIX_EPOCH);
        assert!(table.contains("CANARY") && table.contains("1 new + 10 old pods"), "{table}");
    }

    #[test]
    fn parse_error_names_the_rollout() {
        let nested_json = format!("{}1{}", "{\"a\":".repeat(200), "}".repeat(200));
        let json = format!(r#"{{"metadata": {{"name": "deep"}}, "spec": {{"manifests": [{nested_json}]}}}}"#);
        let error = parse_rollout(&RawValue::from_string(json).unwrap()).unwrap_err().to_string();
        assert!(error.starts_with("skipping rollout \"deep\"") && error.contains("recursion limit"), "{error}");
    }

    #[test]
    fn optional_columns_appear_when_a_rollout_uses_them() {
        let rollout = |mut status: serde_json::Value| -> ClusterScopeRollout {
            (status["stepSummary"], status["healthySummary"]) = (json!("1/1"), json!("2/2"));
            let object = json!({"metadata": {"name": "r"}, "spec": {"rolloutStrategy": {}}, "status": status});
            serde_json::from_value(object).unwrap()
        };
        let rollouts = [
            rollout(json!({"stage": "prod", "queuedRevision": "ccaf0e5123", "expeditedBy": "alice"})),
            rollout(
                json!({"revision": "a", "versionSummary": "v1", "rollback": {"revision": "a", "windowEndsAt": "1970-01-01T03:00:00Z"}}),
            ),
        ];
        let text = format_table(&rollouts, ListFormat::Wide, Timestamp::UNIX_EPOCH);
        let rows: Vec<String> =
            text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        assert_eq!(rows[1..], ["r - - 0 prod 1/1 0% 2/2 - ccaf0e5 - - alice -", "r v1 - 0 - 1/1 0% 2/2 - - 3h - - -"]);
    }
}
