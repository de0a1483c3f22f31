//! `--namespace`. Rollouts are cluster-scoped, so the flag selects them by the namespaces that they change on the members.
//!
//! Admission checks those namespaces (rule 44). A label, in contrast, is whatever the author of a rollout writes.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use clap::Args;
use crds::{ClusterScopeRollout, Scopes};
use kube::ResourceExt as _;
use rollout_client::HubClient;

use crate::arguments::parse_dns_label;
use crate::output::{align_columns, format_names, sanitize_line};

/// The annotation that gives a rollout without a payload its scope.
const NAMESPACE_ANNOTATION: &str = "rollout.example.com/namespace";

/// The value of `--namespace`.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Namespaces {
    /// Only rollouts that change one of these comma-separated namespaces of the member clusters
    #[arg(short, long = "namespace", value_name = "NAMESPACE", value_delimiter = ',', value_parser = parse_dns_label)]
    pub namespaces: Vec<String>,
}

impl Namespaces {
    /// Returns whether the flag is set.
    pub(crate) fn is_set(&self) -> bool {
        !self.namespaces.is_empty()
    }

    /// Returns whether the rollout changes one of the namespaces. Without the flag, all rollouts are selected.
    pub(crate) fn selects(&self, rollout: &ClusterScopeRollout) -> bool {
        !self.is_set() || list_namespaces(rollout).iter().any(|name| self.namespaces.contains(name))
    }

    /// Returns a rollout that the user has named, or fails if it is not selected.
    pub(crate) fn require(&self, rollout: ClusterScopeRollout) -> Result<ClusterScopeRollout> {
        ensure!(
            self.selects(&rollout),
            "rollout \"{}\" not found in namespace {}; it changes {}",
            rollout.name_any(),
            self.namespaces.join(" or "),
            format_namespaces(&rollout)
        );
        Ok(rollout)
    }

    /// Fails if the named rollout is not selected. Sends no request without the flag.
    pub(crate) async fn check_named(&self, hub: &HubClient, name: &str) -> Result<()> {
        if self.is_set() {
            self.require(hub.rollout_for_action(name).await?)?;
        }
        Ok(())
    }

    /// Fails if the rollouts that a selector or the flag has matched span several namespaces, unless the flag names all of them.
    pub(crate) fn check_span<'a>(&self, rollouts: impl Iterator<Item = &'a ClusterScopeRollout>) -> Result<()> {
        let mut by_namespace: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for rollout in rollouts {
            for namespace in list_namespaces(rollout) {
                by_namespace.entry(namespace).or_default().push(rollout.name_any());
            }
        }
        if by_namespace.len() <= 1 || by_namespace.keys().all(|name| self.namespaces.contains(name)) {
            return Ok(());
        }
        let mut lines = vec![["NAMESPACE", "ROLLOUTS"].map(str::to_owned)];
        lines.extend(by_namespace.into_iter().map(|(namespace, names)| [namespace, format_names(&names)]));
        bail!(
            "nothing was changed, because the selection spans several namespaces, and may include another team's rollout:\n{}\
             List the namespaces that you mean with --namespace, separated by commas, or name the rollouts.",
            align_columns(&lines, &[])
        )
    }
}

/// Returns the namespaces that a rollout changes. One that changes none gets an entry that no flag can name, so that it never
/// passes as part of a namespace.
fn list_namespaces(rollout: &ClusterScopeRollout) -> BTreeSet<String> {
    let Scopes { namespaces, kinds } = Scopes::from_rollout(rollout);
    if !namespaces.is_empty() {
        return namespaces;
    }
    if !kinds.is_empty() {
        return BTreeSet::from([format!("<{}>", Vec::from_iter(kinds).join(","))]);
    }
    BTreeSet::from([rollout.annotations().get(NAMESPACE_ANNOTATION).map_or("<none>", String::as_str).to_owned()])
}

/// Formats all namespaces that a rollout changes, as "pay,shop".
pub(crate) fn format_namespaces(rollout: &ClusterScopeRollout) -> String {
    sanitize_line(&Vec::from_iter(list_namespaces(rollout)).join(","))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a rollout with one object in each of these namespaces. An empty one stands for a cluster-scoped object.
    fn rollout(namespaces: &str) -> ClusterScopeRollout {
        let object = |name| json!({"apiVersion": "v1", "kind": "A", "metadata": {"namespace": name, "name": "a"}});
        let manifests: Vec<_> = namespaces.split(',').map(object).collect();
        serde_json::from_value(json!({"metadata": {"name": "r"}, "spec": {"manifests": manifests}})).unwrap()
    }

    fn flag(names: &str) -> Namespaces {
        Namespaces { namespaces: names.split_terminator(',').map(str::to_owned).collect() }
    }

    #[test]
    fn flag_selects_the_rollouts_that_change_one_of_its_namespaces() {
        assert!(flag("").selects(&rollout("shop")) && flag("shop,a").selects(&rollout("pay,shop")));
        assert!(!flag("shop").selects(&rollout("")) && flag("shop").require(rollout("pay")).is_err());
        let empty = json!({"metadata": {"annotations": {NAMESPACE_ANNOTATION: "shop"}}, "spec": {}});
        assert!(flag("shop").selects(&serde_json::from_value(empty).unwrap()));
    }

    #[test]
    fn rule_44_selector_spans_several_namespaces_only_if_all_are_named() {
        for (named, matched, is_allowed) in [
            ("", ["shop", "shop,"], true),
            ("", ["shop", "store"], false),
            ("", ["shop", ""], false),
            ("", ["shop", "shop,store"], false),
            ("shop", ["shop", "shop,store"], false),
            ("shop,store", ["shop", "shop,store"], true),
        ] {
            let result = flag(named).check_span(matched.map(rollout).iter());
            assert_eq!(result.is_ok(), is_allowed, "-n {named}: {matched:?}");
        }
    }
}
