//! Reads the workloads of a namespace from the member clusters, with the user's own credentials.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use crds::{MemberCluster, WorkloadKind};
use futures::{StreamExt as _, TryStreamExt as _};
use k8s_openapi::api::core::v1::PodTemplateSpec;
use kube::ResourceExt as _;
use kube::api::ObjectMeta;
use serde::Deserialize;
use serde_json::Value;

use super::arguments::AdoptArguments;
use crate::arguments::Connection;
use crate::kubectl::{KUBECTL_NOT_FOUND, check_output, derive_name, kubectl, list_contexts, member_connection};

/// The number of clusters that are read at once. Each takes a kubectl process.
const CONCURRENCY: usize = 8;

/// The name and the kind of a workload.
pub(super) type WorkloadKey = (String, WorkloadKind);
/// One workload in each cluster that has it, by the name of the cluster.
pub(super) type Copies = BTreeMap<String, LiveWorkload>;

/// A workload in one cluster.
#[derive(Debug, Deserialize)]
pub(super) struct LiveWorkload {
    kind: WorkloadKind,
    pub metadata: ObjectMeta,
    spec: LiveSpec,
    /// The whole object.
    #[serde(skip)]
    pub object: Value,
}

#[derive(Debug, Deserialize)]
struct LiveSpec {
    template: PodTemplateSpec,
}

impl LiveWorkload {
    pub fn parse(object: Value) -> serde_json::Result<Self> {
        let workload = Self::deserialize(&object)?;
        Ok(Self { object, ..workload })
    }

    /// Returns the images by container, including init containers.
    pub fn images(&self) -> BTreeMap<&str, &str> {
        let pod = self.spec.template.spec.iter();
        let containers = pod.flat_map(|pod| pod.containers.iter().chain(pod.init_containers.iter().flatten()));
        containers.filter_map(|container| Some((container.name.as_str(), container.image.as_deref()?))).collect()
    }
}

/// Returns the workloads of all members. Fails if one cannot be read, because its images might differ.
pub(super) async fn read_workloads(
    hub: &Connection,
    arguments: &AdoptArguments,
    members: &[MemberCluster],
) -> Result<BTreeMap<WorkloadKey, Copies>> {
    let connect = |context: Option<&str>| member_connection(hub, arguments.member_kubeconfig.as_deref(), context);
    let known = list_contexts(&connect(None)).await?;
    let reads = members.iter().map(async |member| {
        let name = member.name_any();
        let context = find_context(&name, &arguments.contexts, &known)?;
        let workloads = read_member(&connect(Some(context)), member, &arguments.namespace).await;
        let workloads = workloads.with_context(|| format!("failed to read cluster {name} with context {context}"))?;
        anyhow::Ok((name, workloads))
    });
    let clusters: Vec<_> = futures::stream::iter(reads).buffered(CONCURRENCY).try_collect().await?;
    let mut found = BTreeMap::<WorkloadKey, Copies>::new();
    for (cluster, workloads) in clusters {
        for workload in workloads {
            let key = (workload.metadata.name.clone().unwrap_or_default(), workload.kind);
            found.entry(key).or_default().insert(cluster.clone(), workload);
        }
    }
    Ok(found)
}

/// Returns the context of a member: the one that `--contexts` gives it, or else the one that `enroll` would name it after.
fn find_context<'a>(member: &str, given: &'a [String], known: &'a [String]) -> Result<&'a str> {
    let mut given = given.iter().map(|entry| entry.split_once('=').unwrap_or((derive_name(entry), entry)));
    if let Some((_, context)) = given.find(|(name, _)| *name == member) {
        return Ok(context);
    }
    let matching: Vec<&String> = known.iter().filter(|context| derive_name(context) == member).collect();
    match matching[..] {
        [context] => Ok(context),
        [] => bail!("the kubeconfig has no context for cluster {member}. Name one with --contexts {member}=CONTEXT"),
        _ => bail!("several contexts match cluster {member}. Choose one with --contexts {member}=CONTEXT"),
    }
}

async fn read_member(connection: &Connection, member: &MemberCluster, namespace: &str) -> Result<Vec<LiveWorkload>> {
    let mut list = get(connection, &["deployments.apps,statefulsets.apps,daemonsets.apps", "-n", namespace]).await?;
    // A team may not be allowed to read kube-system. The context then has to be trusted.
    if let Some(expected) = member.status.as_ref().and_then(|status| status.cluster_id.as_deref())
        && let Ok(system) = get(connection, &["namespace", "kube-system"]).await
    {
        ensure!(system["metadata"]["uid"] == expected, "it is another cluster. Name the right one with --contexts");
    }
    let items: Vec<Value> = serde_json::from_value(list["items"].take())?;
    Ok(items.into_iter().map(LiveWorkload::parse).collect::<Result<_, _>>()?)
}

async fn get(connection: &Connection, arguments: &[&str]) -> Result<Value> {
    let mut command = kubectl(connection);
    command.arg("get").args(arguments).args(["--output=json", "--show-managed-fields", "--request-timeout=30s"]);
    let output = command.output().await.context(KUBECTL_NOT_FOUND)?;
    Ok(serde_json::from_slice(check_output(&output).map_err(|stderr| anyhow!(stderr))?)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn context_is_given_or_unambiguous() {
        let known = ["admin@eu", "gke_shop_west_us", "ann@ap", "bob@ap"].map(str::to_owned);
        let find = |member, given: &[&str]| {
            let given: Vec<String> = given.iter().map(|entry| (*entry).to_owned()).collect();
            find_context(member, &given, &known).ok().map(str::to_owned)
        };
        assert_eq!(find("eu", &[]).unwrap(), "admin@eu");
        assert_eq!(find("us", &["eu=other"]).unwrap(), "gke_shop_west_us");
        assert_eq!(find("eu", &["eu=other"]).unwrap(), "other");
        assert_eq!(find("ap", &["bob@ap"]).unwrap(), "bob@ap");
        assert_eq!((find("ap", &[]), find("mars", &[])), (None, None));
    }
}
