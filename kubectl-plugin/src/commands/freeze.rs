//! `freeze` and `unfreeze`. A freeze is a labeled `RolloutPolicy` with one Deny window (rule 77).

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail, ensure};
use crds::{
    AUTHOR_ANNOTATION, ClusterSelector, DeploymentWindow, FREEZE_LABEL, MemberCluster, RolloutPolicy,
    RolloutPolicySpec, WindowKind, parse_selector,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::api::{ApiResource, DeleteParams, DynamicObject, ListParams, ObjectMeta, PostParams, Preconditions};
use kube::{Api, ResourceExt as _};
use rollout_client::{FIELD_MANAGER, HubClient, with_timeout};
use serde::Deserialize as _;

use crate::arguments::{FreezeArguments, UnfreezeArguments};
use crate::output::{align_columns, sanitize_line};
use crate::time::format_relative;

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
    println!("To end the freeze, run: kubectl clusterrollout unfreeze {name}");
    Ok(())
}

fn build_freeze(arguments: &FreezeArguments, author: &str, end: Option<Timestamp>) -> RolloutPolicy {
    let metadata = ObjectMeta {
        generate_name: Some("freeze-".to_owned()),
        labels: Some([(FREEZE_LABEL.to_owned(), "true".to_owned())].into()),
        annotations: Some([(AUTHOR_ANNOTATION.to_owned(), author.to_owned())].into()),
        ..ObjectMeta::default()
    };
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
    RolloutPolicy { metadata, spec }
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
    UnfreezeArguments { names, selector, all }: &UnfreezeArguments,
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
