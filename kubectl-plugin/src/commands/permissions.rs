//! `permissions`: computes the chart values with which an agent can apply the payloads of rollouts.

mod directory;
mod jobs;
mod values;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use clap::{ArgGroup, Args};
use crds::{ClusterScopeRolloutSpec, ObjectRef};
use kube::core::{ApiResource, GroupVersionKind};
use serde_json::{Value, json};

use self::values::Requirements;
use super::enroll::{grants::grant_permissions, installation::Installation};
use super::plan::files::read_objects;
use crate::arguments::{Connection, Files};
use crate::input::read_file_or_stdin;
use crate::kubectl::{kubectl, member_connection};
use crate::output::sanitize_line;
use crate::registry::pull_manifests;

/// Print the member chart values that an agent needs to apply the payloads of rollouts
///
/// Warns if the values amount to cluster-admin. Pulls artifacts with the credentials in your Docker configuration.
/// Does not contact the hub.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  # Extend the permissions of the agents that enroll installed, for all rollouts in a directory
  kubectl clusterrollout permissions -f rollouts/ --contexts prod-eu,prod-us --apply

  # Extend the permissions of an agent that Helm installed
  kubectl clusterrollout permissions -f rollout.yaml --member-context prod-eu |
    helm upgrade rollout-member CHART --kube-context prod-eu -n rollout-system --reuse-values -f -

  # Print the values for all rollouts on the hub
  kubectl get csro -o yaml | kubectl clusterrollout permissions -f -")]
#[command(group = ArgGroup::new("member").multiple(true).args(["member_context", "member_kubeconfig"]))]
pub(crate) struct PermissionsArguments {
    /// File, directory or URL that contains rollouts, or - for stdin. Can be repeated
    #[arg(short, long, value_name = "FILE", required = true)]
    pub filename: Vec<String>,
    /// Also read the subdirectories of -f, or with --recursive=false, skip them. Required if one has rollouts
    #[arg(short = 'R', long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub recursive: Option<bool>,
    /// File with existing chart values, which the output includes
    #[arg(long, value_name = "FILE", conflicts_with = "member")]
    pub values: Option<String>,
    /// Kubeconfig context of a member cluster, whose current permissions the output includes. With --apply, several
    /// comma-separated contexts
    #[arg(long, visible_alias = "contexts", value_name = "CONTEXT", value_delimiter = ',', value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub member_context: Vec<String>,
    /// Path to the member cluster's kubeconfig file, if different from the hub's
    #[arg(long, value_name = "FILE")]
    pub member_kubeconfig: Option<PathBuf>,
    /// Grant the permissions instead of printing them. Only for a cluster that enroll set up
    #[arg(long, requires = "member", conflicts_with_all = ["values", "agentless"])]
    pub apply: bool,
    /// Print values for the remote agents in the hub chart
    #[arg(long, conflicts_with = "member")]
    pub agentless: bool,
    /// Pull artifacts over HTTP instead of HTTPS
    #[arg(long)]
    pub plain_http: bool,
    /// PEM file with additional CA certificates for the registry
    #[arg(long, value_name = "FILE", conflicts_with = "plain_http")]
    pub ca_file: Option<PathBuf>,
}

pub(crate) async fn run(connection: &Connection, arguments: &PermissionsArguments) -> Result<()> {
    let PermissionsArguments { member_context: contexts, member_kubeconfig, .. } = arguments;
    ensure!(
        arguments.apply || contexts.len() <= 1,
        "values are printed for one cluster; name one context, or add --apply"
    );
    let connect = |context: Option<&str>| member_connection(connection, member_kubeconfig.as_deref(), context);
    let requirements = read_requirements(connection, arguments).await?;
    if contexts.len() <= 1 {
        let has_member = !contexts.is_empty() || member_kubeconfig.is_some();
        let member = has_member.then(|| connect(contexts.first().map(String::as_str)));
        return extend_permissions(&requirements, member, arguments).await;
    }
    let mut failed = Vec::new();
    for context in contexts {
        if let Err(error) = extend_permissions(&requirements, Some(connect(Some(context))), arguments).await {
            eprintln!("error: {context}: {error:#}");
            failed.push(context.as_str());
        }
    }
    ensure!(failed.is_empty(), "{} of {} clusters failed: {}", failed.len(), contexts.len(), failed.join(", "));
    Ok(())
}

/// Prints or applies the values for one member, or prints them without a member.
async fn extend_permissions(
    requirements: &Requirements,
    member: Option<Connection>,
    arguments: &PermissionsArguments,
) -> Result<()> {
    let mut resources = Vec::new();
    for (object, defined) in requirements.objects.kinds() {
        let resource = match defined {
            Some(resource) => resource.to_owned(),
            None => find_resource(member.as_ref(), object).await,
        };
        resources.push((object, resource));
    }
    let installation = match &member {
        Some(member) => Some(Installation::find(member).await?),
        None => None,
    };
    let mut values: Value = match (&arguments.values, &installation) {
        (Some(file), _) => oci_artifact::yaml::from_str(&read_file_or_stdin(file)?)
            .with_context(|| format!("invalid --values {file}"))?,
        (None, Some(installation)) => installation.values.clone(),
        (None, None) => {
            eprintln!("Note: Helm replaces lists. To keep existing permissions, add --member-context or --values.");
            json!({})
        }
    };
    let before = values.clone();
    let warnings = requirements.extend_values(&mut values, &resources, arguments.agentless)?;
    if arguments.apply {
        check_not_narrowed(&before, &values)?;
    }
    for warning in warnings {
        eprintln!("Warning: {}", sanitize_line(&warning));
    }
    match member.zip(installation) {
        Some((member, mut installation)) if arguments.apply => {
            installation.values = values;
            let note = grant_permissions(&member, &installation).await?;
            println!("{}: permissions granted; {note}", member.context.as_deref().unwrap_or("current context"));
        }
        _ => print!("{}", crds::yaml::to_string(&values)?),
    }
    Ok(())
}

/// Fails if `after` has a list of namespaces for image changes, where `before` allows all ordinary ones. The other rollouts
/// of the cluster could then neither release nor roll back.
fn check_not_narrowed(before: &Value, after: &Value) -> Result<()> {
    let is_limited = |values: &Value| values["workloads"]["namespaces"].get(0).is_some();
    ensure!(
        is_limited(before) || !is_limited(after),
        "nothing was changed: these permissions would limit image changes to the namespaces {}. Print the values without \
         --apply, add the namespaces of your other rollouts to workloads.namespaces, and apply that file with --values",
        after["workloads"]["namespaces"]
    );
    Ok(())
}

/// Reads the rollouts, strategies and analysis templates in the files, and ignores their other objects.
async fn read_requirements(connection: &Connection, arguments: &PermissionsArguments) -> Result<Requirements> {
    if arguments.recursive.is_none() {
        arguments.filename.iter().try_for_each(|name| directory::check_subdirectories(Path::new(name)))?;
    }
    let recursive = arguments.recursive == Some(true);
    let files = Files { filename: arguments.filename.clone(), recursive, ..Files::default() };
    let (mut rollouts, read_error) = read_objects(connection, &files).await?;
    if let Some(error) = read_error {
        bail!(error);
    }
    let mut requirements = Requirements::default();
    for manifest in &rollouts {
        requirements.jobs.add(&manifest.0);
    }
    let has_template = rollouts
        .iter()
        .any(|manifest| manifest.0["kind"] == "RolloutAnalysisTemplate" || manifest.0["kind"] == "RolloutStrategy");
    rollouts.retain(|manifest| manifest.0["kind"] == "ClusterScopeRollout");
    ensure!(
        has_template || !rollouts.is_empty(),
        "no ClusterScopeRollout found; create one with kubectl clusterrollout render"
    );
    for mut rollout in rollouts {
        let name = rollout.object();
        // An empty list retires a service.
        let has_manifests = rollout.0["spec"]["manifests"].is_array();
        let spec: ClusterScopeRolloutSpec =
            serde_json::from_value(rollout.0["spec"].take()).with_context(|| format!("{name} has an invalid spec"))?;
        if spec.workload.is_none() && !has_manifests && spec.artifact.is_none() {
            bail!("{name} has no payload; set workload, manifests or artifact");
        }
        requirements.add_spec(&spec).with_context(|| format!("in {name}"))?;
        if let Some(artifact) = &spec.artifact {
            for manifest in pull_manifests(artifact, arguments.plain_http, arguments.ca_file.as_deref()).await? {
                requirements.add_manifest(&manifest, &spec.variants)?;
            }
        }
    }
    Ok(requirements)
}

/// Returns the resource name of a kind. Built-in kinds have regular plurals. For others, the member is asked.
async fn find_resource(member: Option<&Connection>, object: &ObjectRef) -> String {
    let group = object.group();
    let regular = ApiResource::from_gvk(&GroupVersionKind::gvk(group, "", &object.kind)).plural;
    if !group.contains('.') || group.ends_with(".k8s.io") {
        return regular;
    }
    let discover = async {
        let path = format!("--raw=/apis/{}", object.api_version);
        let output = kubectl(member?).args(["get", "--request-timeout=20s", &path]).output().await.ok()?;
        let list: Value = serde_json::from_slice(&output.stdout).ok()?;
        let served = list["resources"].as_array()?.iter().filter(|resource| resource["kind"] == *object.kind);
        served.filter_map(|resource| resource["name"].as_str()).find(|name| !name.contains('/')).map(str::to_owned)
    };
    discover.await.unwrap_or_else(|| {
        let note = format!("Note: no CRD found for {object}; assuming that its resource name is {regular}.");
        eprintln!("{}", sanitize_line(&note));
        regular
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn granting_permissions_never_takes_namespaces_from_other_rollouts() {
        let values = |namespaces: &[&str]| json!({"workloads": {"namespaces": namespaces}});
        assert!(check_not_narrowed(&json!({}), &values(&["kube-system"])).is_err());
        check_not_narrowed(&values(&["shop"]), &values(&["kube-system", "shop"])).unwrap();
        check_not_narrowed(&json!({}), &values(&[])).unwrap();
    }
}
