//! `freeze` and `unfreeze`. A freeze is a labeled `RolloutPolicy` with one Deny window (rule 77).

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail, ensure};
use clap::{ArgGroup, Args};
use crds::{
    AUTHOR_ANNOTATION, ClusterSelector, DeploymentWindow, FREEZE_LABEL, MemberCluster, RolloutPolicy,
    RolloutPolicySpec, Seconds, WindowKind, parse_selector,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::api::{ApiResource, DeleteParams, DynamicObject, ListParams, ObjectMeta, PostParams, Preconditions};
use kube::{Api, ResourceExt as _};
use rollout_client::{FIELD_MANAGER, HubClient, with_timeout};
use serde::Deserialize as _;

use crate::arguments::parse_dns_label;
use crate::output::{align_columns, sanitize_line};
use crate::time::format_relative;

/// Stop all rollouts from starting updates on some or all clusters
///
/// Takes effect at once, also for updates that an unreachable cluster has not received yet. Updates in progress,
/// rollbacks and drift repair continue.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  # Freeze the production clusters until further notice
  kubectl clusterrollout freeze -l env=prod --reason=INC-1234

  # Freeze one namespace everywhere for two hours, except for expedited fixes
  kubectl clusterrollout freeze --all -n shop --for=2h --allow-expedite --reason=INC-1234

  # List the freezes
  kubectl clusterrollout freeze --list")]
#[command(group(ArgGroup::new("target").required(true).args(["selector", "all", "list"])))]
pub(crate) struct FreezeArguments {
    /// Select clusters by label. Supports KEY=VALUE, KEY!=VALUE, KEY in (A,B), KEY notin (A,B), KEY and !KEY, separated by
    /// commas
    #[arg(short = 'l', long, value_parser = parse_selector)]
    pub selector: Option<ClusterSelector>,
    /// Freeze all clusters
    #[arg(long)]
    pub all: bool,
    /// Freeze only rollouts that change one of these comma-separated namespaces, or a cluster-scoped object
    #[arg(short, long, alias = "namespace", value_delimiter = ',', value_parser = parse_dns_label)]
    pub namespaces: Vec<String>,
    /// The reason, which is shown on the dashboard and in the status of waiting rollouts. At most 256 characters
    #[arg(long, required_unless_present = "list", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub reason: Option<String>,
    /// End the freeze after this time, such as 90m, 12h or 7d
    #[arg(long = "for", conflicts_with = "until")]
    pub duration: Option<Seconds>,
    /// End the freeze at this time, in RFC 3339 format with a time zone offset
    #[arg(long, value_name = "TIME", value_parser = parse_end)]
    pub until: Option<jiff::Timestamp>,
    /// Let expedited runs pass this freeze
    #[arg(long)]
    pub allow_expedite: bool,
    /// List the freezes instead of creating one
    #[arg(long, conflicts_with_all = ["namespaces", "reason", "duration", "until", "allow_expedite"])]
    pub list: bool,
}

/// End freezes. Never deletes another policy
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  # End one freeze
  kubectl clusterrollout unfreeze freeze-x7k2p

  # End the freezes that were created with this selector
  kubectl clusterrollout unfreeze -l env=prod

  # Let a hotfix pass a freeze, and keep all other runs frozen
  kubectl clusterrollout unfreeze freeze-x7k2p --expedited-only")]
#[command(group(ArgGroup::new("target").required(true).args(["names", "selector", "all"])))]
pub(crate) struct UnfreezeArguments {
    /// Names of the freezes
    pub names: Vec<String>,
    /// End the freezes that have exactly this cluster selector
    #[arg(short = 'l', long, value_parser = parse_selector)]
    pub selector: Option<ClusterSelector>,
    /// End all freezes
    #[arg(long)]
    pub all: bool,
    /// End the freezes only for expedited runs. Replaces each with a freeze that allows them, and is otherwise the same
    #[arg(long)]
    pub expedited_only: bool,
}

fn parse_end(text: &str) -> Result<jiff::Timestamp, &'static str> {
    text.parse()
        .map_err(|_| "use a time such as 2030-01-07T09:00:00Z or 2030-01-07T10:00+01:00, or a duration with --for")
}

/// Creates a freeze, or lists the freezes.
pub(crate) async fn freeze(hub: &HubClient, arguments: &FreezeArguments) -> Result<()> {
    if arguments.list {
        print!("{}", format_freezes(&list_freezes(hub).await?));
        return Ok(());
    }
    let policies = Api::<RolloutPolicy>::all(hub.client());
    let author = hub.username().await?;
    let parameters = PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() };
    let dry_run = PostParams { dry_run: true, ..parameters.clone() };
    let create = async |end, parameters: PostParams| {
        let policy = build_freeze(arguments, &author, end);
        with_timeout(policies.create(&parameters, &policy)).await.context("nothing was frozen")
    };
    // A dry run returns the hub's time. A local clock that is behind would end the freeze early.
    let now = create(None, dry_run).await?.creation_timestamp().context("the API server returned no creation time")?.0;
    let end = arguments
        .duration
        .map(|length| now.checked_add(length.to_duration()))
        .transpose()
        .context("--for is too long")?;
    let end = end.or(arguments.until);
    ensure!(end.is_none_or(|end| end > now), "nothing was frozen: the end must be after the hub's current time, {now}");
    let members = with_timeout(Api::<MemberCluster>::all(hub.client()).list_metadata(&ListParams::default())).await;
    let members = members.map(|list| list.items.into_iter().map(|member| member.metadata).collect());
    let clusters = describe_clusters(arguments.selector.as_ref(), members)?;
    let name = create(end, parameters).await?.name_any();
    let namespaces = match arguments.namespaces.as_slice() {
        [] => "all namespaces".to_owned(),
        [name] => format!("namespace {name}"),
        names => format!("namespaces {}", names.join(", ")),
    };
    let end =
        end.map_or_else(|| "with no end".to_owned(), |end| format!("until {end} ({})", format_relative(end, now)));
    println!("{name} created: updates are frozen on {clusters} in {namespaces}, {end}. Rollbacks continue.");
    println!("To end the freeze, run: {}", crds::command!("kubectl clusterrollout unfreeze {name}", name));
    Ok(())
}

fn build_freeze(arguments: &FreezeArguments, author: &str, end: Option<Timestamp>) -> RolloutPolicy {
    // A window without a start is active on every clock.
    let window = DeploymentWindow {
        kind: WindowKind::Deny,
        end: end.map(Time),
        description: arguments.reason.clone().unwrap_or_default(),
        ..DeploymentWindow::default()
    };
    let spec = RolloutPolicySpec {
        cluster_selector: arguments.selector.clone(),
        namespaces: BTreeSet::from_iter(arguments.namespaces.clone()).into_iter().collect(),
        allow_expedite: arguments.allow_expedite,
        windows: vec![window],
        ..RolloutPolicySpec::default()
    };
    sign_freeze(spec, author)
}

fn sign_freeze(spec: RolloutPolicySpec, author: &str) -> RolloutPolicy {
    let metadata = ObjectMeta {
        generate_name: Some("freeze-".to_owned()),
        labels: Some([(FREEZE_LABEL.to_owned(), "true".to_owned())].into()),
        annotations: Some([(AUTHOR_ANNOTATION.to_owned(), author.to_owned())].into()),
        ..ObjectMeta::default()
    };
    RolloutPolicy { metadata, spec }
}

/// Creates a copy of a freeze that allows expedited runs. Returns false if the freeze already does. A user who may only
/// freeze cannot edit one.
async fn copy_for_hotfixes(hub: &HubClient, freeze: &DynamicObject) -> Result<bool> {
    let name = freeze.name_any();
    let spec = read_spec(freeze).with_context(|| format!("{name} cannot be read, so it was left as it is"))?;
    if spec.allow_expedite {
        println!("{name} already allows expedited runs");
        return Ok(false);
    }
    let copy = sign_freeze(RolloutPolicySpec { allow_expedite: true, ..spec }, &hub.username().await?);
    let parameters = PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() };
    let created = with_timeout(Api::<RolloutPolicy>::all(hub.client()).create(&parameters, &copy)).await;
    let created = created.with_context(|| format!("failed to replace {name}, so it was left as it is"))?;
    println!("{} created: it is the same as {name}, but allows expedited runs", created.name_any());
    Ok(true)
}

/// Counts the selected clusters: "3 of 40 clusters". Fails if a selector matches none, which is probably a typing error.
fn describe_clusters(selector: Option<&ClusterSelector>, members: Result<Vec<ObjectMeta>>) -> Result<String> {
    let Some(selector) = selector else {
        return Ok(members.map_or_else(|_| "all clusters".to_owned(), |all| format!("all clusters ({})", all.len())));
    };
    let members = members
        .context("nothing was frozen: cannot check which clusters match. Try again, or freeze without --selector")?;
    let is_selected = |member: &&ObjectMeta| {
        selector.selects(member.name.as_deref().unwrap_or_default(), &member.labels.clone().unwrap_or_default())
    };
    let count = members.iter().filter(is_selected).count();
    ensure!(
        count > 0,
        "nothing was frozen: no cluster matches \"{selector}\". To list the labels, run: kubectl get memberclusters --show-labels"
    );
    Ok(format!("{count} of {} clusters", members.len()))
}

/// Deletes freezes, and lists those that remain.
pub(crate) async fn unfreeze(
    hub: &HubClient,
    UnfreezeArguments { names, selector, all, expedited_only }: &UnfreezeArguments,
) -> Result<()> {
    let freezes = list_freezes(hub).await?;
    if let Some(name) = names.iter().find(|name| freezes.iter().all(|freeze| freeze.name_any() != **name)) {
        bail!("no freeze is named \"{name}\"\n{}", format_freezes(&freezes).trim_end());
    }
    let (selected, remaining): (Vec<_>, Vec<_>) = freezes.into_iter().partition(|freeze| {
        *all || names.contains(&freeze.name_any()) || (selector.is_some() && normalized_selector(freeze) == *selector)
    });
    if selected.is_empty()
        && let Some(selector) = selector.as_ref()
    {
        bail!("no freeze has exactly the selector \"{selector}\"\n{}", format_freezes(&remaining).trim_end());
    }
    for freeze in &selected {
        // The copy comes first, so that other runs stay frozen throughout.
        if *expedited_only && !copy_for_hotfixes(hub, freeze).await? {
            continue;
        }
        // The object may have become an ordinary policy since it was listed.
        let preconditions = Preconditions { uid: freeze.uid(), resource_version: freeze.resource_version() };
        let name = freeze.name_any();
        let parameters = DeleteParams::default().preconditions(preconditions);
        with_timeout(untyped_policies(hub).delete(&name, &parameters))
            .await
            .with_context(|| format!("failed to delete {name}"))?;
        println!("{name} deleted");
    }
    let remaining = list_freezes(hub).await?;
    print!("{}{}", if remaining.is_empty() { "" } else { "These freezes remain:\n" }, format_freezes(&remaining));
    Ok(())
}

/// Returns an API that can also list and delete an unreadable freeze.
fn untyped_policies(hub: &HubClient) -> Api<DynamicObject> {
    Api::all_with(hub.client(), &ApiResource::erase::<RolloutPolicy>(&()))
}

async fn list_freezes(hub: &HubClient) -> Result<Vec<DynamicObject>> {
    let parameters = ListParams::default().labels(&format!("{FREEZE_LABEL}=true"));
    Ok(with_timeout(untyped_policies(hub).list(&parameters)).await?.items)
}

fn read_spec(freeze: &DynamicObject) -> Option<RolloutPolicySpec> {
    RolloutPolicySpec::deserialize(&freeze.data["spec"]).ok()
}

fn normalized_selector(freeze: &DynamicObject) -> Option<ClusterSelector> {
    parse_selector(&read_spec(freeze)?.cluster_selector?.to_string()).ok()
}

fn format_freezes(freezes: &[DynamicObject]) -> String {
    if freezes.is_empty() {
        return "There are no freezes.\n".to_owned();
    }
    let header = ["NAME", "AUTHOR", "CLUSTERS", "NAMESPACES", "START", "END", "EXPEDITE", "REASON"];
    let rows = freezes.iter().map(|freeze| format_row(freeze, Timestamp::now()).map(|cell| sanitize_line(&cell)));
    align_columns(&[header.map(str::to_owned)].into_iter().chain(rows).collect::<Vec<_>>(), &header)
}

fn format_row(freeze: &DynamicObject, now: Timestamp) -> [String; 8] {
    let name = freeze.name_any();
    let author = freeze.annotations().get(AUTHOR_ANNOTATION).cloned().unwrap_or_default();
    let Some(spec) = read_spec(freeze) else {
        return [name.as_str(), author.as_str(), "", "", "", "", "", "<unreadable>"].map(str::to_owned);
    };
    let window = spec.windows.into_iter().next().unwrap_or_default();
    let start = window.start.or_else(|| freeze.creation_timestamp());
    [
        name,
        author,
        spec.cluster_selector.map_or_else(|| "<all>".to_owned(), |selector| selector.to_string()),
        if spec.namespaces.is_empty() { "<all>".to_owned() } else { spec.namespaces.join(",") },
        start.map(|start| format_relative(start.0, now)).unwrap_or_default(),
        match window.end {
            Some(Time(end)) if end <= now => format!("expired {}", format_relative(end, now)),
            Some(Time(end)) => format_relative(end, now),
            None => "<none>".to_owned(),
        },
        if spec.allow_expedite { "allowed".to_owned() } else { String::new() },
        window.description,
    ]
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn rule_77_selector_must_be_known_to_match_a_cluster() {
        let selector = parse_selector("env=prod").unwrap();
        let member = |env: &str| ObjectMeta {
            name: Some(env.to_owned()),
            labels: Some([("env".to_owned(), env.to_owned())].into()),
            ..ObjectMeta::default()
        };
        let both = Ok(vec![member("prod"), member("dev")]);
        assert_eq!(describe_clusters(Some(&selector), both).unwrap(), "1 of 2 clusters");
        assert!(describe_clusters(Some(&selector), Ok(vec![member("dev")])).is_err());
        assert!(describe_clusters(Some(&selector), Err(anyhow!("forbidden"))).is_err());
        assert_eq!(describe_clusters(None, Err(anyhow!("forbidden"))).unwrap(), "all clusters");
    }
}
