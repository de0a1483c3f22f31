//! Turns the arguments of `enroll` into the clusters to enroll, and summarizes the results.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::{Result, bail, ensure};

use super::arguments::EnrollArguments;
use crate::arguments::Connection;
use crate::kubectl::{derive_name, list_contexts, member_connection};

/// A cluster to enroll.
pub(super) struct Target {
    /// The name of the member.
    pub name: String,
    /// `None` if the manifests are printed instead of applied.
    pub access: Option<Connection>,
}

impl Target {
    fn context(&self) -> &str {
        self.access.as_ref().and_then(|access| access.context.as_deref()).unwrap_or_default()
    }
}

/// Returns the one named cluster, or those of `--contexts`, which must exist in the kubeconfig and have distinct names.
pub(super) async fn resolve(hub: &Connection, arguments: &EnrollArguments) -> Result<Vec<Target>> {
    let EnrollArguments { name, contexts, member_context, member_kubeconfig, .. } = arguments;
    let connect = |context: Option<&str>| member_connection(hub, member_kubeconfig.as_deref(), context);
    if let Some(name) = name {
        let has_access = member_context.is_some() || member_kubeconfig.is_some();
        return Ok(vec![Target { name: name.clone(), access: has_access.then(|| connect(member_context.as_deref())) }]);
    }
    let known = list_contexts(&connect(None)).await?;
    let mut targets = Vec::new();
    for entry in contexts {
        let (name, context) = entry.split_once('=').unwrap_or((derive_name(entry), entry));
        ensure!(
            known.iter().any(|line| line == context),
            "context '{context}' is not in the kubeconfig; nothing was changed. See kubectl config get-contexts"
        );
        ensure!(
            crds::is_dns_label(name),
            "member name '{name}' is not a DNS label; nothing was changed. Choose a name with --contexts NAME={context}"
        );
        targets.push(Target { name: name.to_owned(), access: Some(connect(Some(context))) });
    }
    if let Some([first, second]) = find_duplicate(targets.iter().map(|target| (target.name.as_str(), target))) {
        bail!(
            "contexts {} and {} would both be member {}; nothing was changed. Choose names with --contexts NAME=CONTEXT",
            first.context(),
            second.context(),
            first.name
        );
    }
    Ok(targets)
}

/// Returns the first two targets with the same key. An empty key is unknown, and equals no other.
pub(super) fn find_duplicate<'a>(keyed: impl Iterator<Item = (&'a str, &'a Target)>) -> Option<[&'a Target; 2]> {
    let mut seen = BTreeMap::new();
    keyed.filter(|(key, _)| !key.is_empty()).find_map(|(key, target)| Some([seen.insert(key, target)?, target]))
}

/// Prints every error and a summary. An error takes precedence over a timeout in the exit code.
pub(super) fn summarize(results: &[(&Target, Result<ExitCode>)]) -> ExitCode {
    let mut exit_code = ExitCode::SUCCESS;
    let mut remaining = Vec::new();
    for (target, result) in results {
        match result {
            Ok(code) if *code == ExitCode::SUCCESS => continue,
            Ok(code) if exit_code == ExitCode::SUCCESS => exit_code = *code,
            Ok(_) => {}
            Err(error) => {
                eprintln!("error: {}: {error:#}", target.name);
                exit_code = ExitCode::FAILURE;
            }
        }
        let name = &target.name;
        let context = target.context();
        remaining.push(if name == derive_name(context) { context.to_owned() } else { format!("{name}={context}") });
    }
    println!("{} of {} clusters succeeded", results.len() - remaining.len(), results.len());
    if !remaining.is_empty() && remaining.len() < results.len() {
        eprintln!(
            "Fix the errors above, and run the command again with {}",
            crds::command!("--contexts {list}", list = remaining.join(","))
        );
    }
    exit_code
}

#[cfg(test)]
mod tests {
    use anyhow::Context as _;

    use super::*;

    #[test]
    fn name_is_the_cluster_part_of_the_context() {
        for context in [
            "prod-eu",
            "arn:aws:eks:eu-west-1:111122223333:cluster/prod-eu",
            "gke_shop-123_europe-west1-b_prod-eu",
            "ann@example.com@prod-eu.eu-west-1.eksctl.io",
            "kubernetes-admin@prod-eu",
        ] {
            assert_eq!(derive_name(context), "prod-eu", "{context}");
        }
        for context in ["default/api-prod-example-com:6443/ann", "Prod_EU", "prod.example.com"] {
            assert!(!crds::is_dns_label(derive_name(context)), "{context}");
        }
    }

    #[test]
    fn error_outranks_a_timeout_in_any_order() {
        let target = Target { name: "a".to_owned(), access: None };
        let timeout = ExitCode::from(3);
        let run = |codes: &[Option<ExitCode>]| {
            summarize(&codes.iter().map(|code| (&target, code.context("failed"))).collect::<Vec<_>>())
        };
        assert_eq!(run(&[Some(timeout), Some(ExitCode::SUCCESS)]), timeout);
        assert_eq!(run(&[Some(timeout), None]), ExitCode::FAILURE);
        assert_eq!(run(&[None, Some(timeout)]), ExitCode::FAILURE);
    }
}
