//! Decides whether a live workload gets a rollout, and with which name and images.

use std::collections::{BTreeMap, BTreeSet};

use crds::ClusterScopeRollout;
use field_ownership::gitops::Owner;
use kube::ResourceExt as _;
use kube::api::ObjectMeta;
use serde_json::{Value, json};

use super::arguments::AdoptArguments;
use super::live::{Copies, WorkloadKey};

/// What the choice for each workload depends on.
pub(super) struct Fleet<'a> {
    pub arguments: &'a AdoptArguments,
    /// The number of selected clusters.
    pub clusters: usize,
    /// The rollouts on the hub.
    pub existing: &'a [ClusterScopeRollout],
    /// The names that earlier workloads have taken.
    pub new_names: BTreeSet<String>,
}

/// The rollout of one workload.
#[derive(Debug)]
pub(super) struct Adoption {
    pub name: String,
    /// The value of `spec.workload`.
    pub workload: Value,
    /// Whether an operator, Flux or Argo CD manages the workload.
    pub is_managed: bool,
    pub warnings: Vec<String>,
}

impl Fleet<'_> {
    /// Returns the rollout of a workload, or why it is left out.
    pub fn choose(&mut self, key: &WorkloadKey, copies: &Copies) -> Result<Adoption, String> {
        if let Some(rollout) = self.existing.iter().find(|rollout| self.has_target(rollout, key)) {
            return Err(format!("it already has rollout {}", rollout.name_any()));
        }
        let mut warnings = Vec::new();
        let manager = copies.values().find_map(|copy| find_manager(&copy.metadata));
        if let Some(manager) = &manager {
            let problem = format!("{manager} manages it, and must be configured to ignore its images");
            if self.arguments.workloads.is_empty() {
                return Err(format!("{problem}. To adopt it anyway, name it."));
            }
            warnings.push(problem);
        }
        let images = self.choose_images(copies, &mut warnings)?;
        let (name, kind) = key;
        let mut workload = json!({"kind": kind, "namespace": self.arguments.namespace, "name": name, "images": images});
        if copies.len() < self.clusters {
            workload["ifMissing"] = json!(crds::IfMissing::Skip);
            let counts = format!("only {} of {} clusters have it", copies.len(), self.clusters);
            warnings.push(format!("{counts}. A release skips the others."));
        }
        Ok(Adoption { name: self.choose_name(key)?, workload, is_managed: manager.is_some(), warnings })
    }

    fn has_target(&self, rollout: &ClusterScopeRollout, key: &WorkloadKey) -> bool {
        let (name, kind) = key;
        let is_target = |object: &crds::ObjectRef| {
            object.kind == kind.as_str() && object.namespace == self.arguments.namespace && object.name == *name
        };
        let Some(payload) = crds::Payload::from_spec(&rollout.spec) else { return false };
        match &payload.content {
            crds::Content::Images(target) => {
                target.kind == *kind && target.namespace == self.arguments.namespace && target.name == *name
            }
            crds::Content::Fields(fields) => is_target(&fields.object),
            crds::Content::Manifests(manifests) => manifests.objects.iter().any(is_target),
        }
    }

    /// Returns the images that all clusters run, or else those of `--images-from`. A rollout cannot add a container, so
    /// only those that all clusters have are included.
    fn choose_images<'c>(
        &self,
        copies: &'c Copies,
        warnings: &mut Vec<String>,
    ) -> Result<BTreeMap<&'c str, &'c str>, String> {
        let mut clusters_by_images = BTreeMap::<_, Vec<&str>>::new();
        for (cluster, copy) in copies {
            clusters_by_images.entry(copy.images()).or_default().push(cluster);
        }
        if clusters_by_images.len() == 1 {
            return Ok(clusters_by_images.into_keys().next().unwrap_or_default());
        }
        let differences = describe_differences(&clusters_by_images);
        let Some((source, copy)) = self.arguments.images_from.as_ref().and_then(|name| copies.get_key_value(name))
        else {
            return Err(format!("its images differ ({differences}). Choose a cluster that has it with --images-from."));
        };
        let mut images = copy.images();
        images.retain(|container, _| clusters_by_images.keys().all(|others| others.contains_key(container)));
        if images.is_empty() {
            return Err(format!("its clusters have no container in common ({differences})"));
        }
        warnings.push(format!("its images differ ({differences}). Applying its rollout releases those of {source}."));
        Ok(images)
    }

    /// Returns the workload's name, qualified as far as needed to replace no other rollout.
    fn choose_name(&mut self, key: &WorkloadKey) -> Result<String, String> {
        let (name, kind) = key;
        let name = name.replace('.', "-");
        let qualified = format!("{}-{name}", self.arguments.namespace);
        let with_kind = format!("{qualified}-{}", kind.as_str().to_ascii_lowercase());
        let is_free = |name: &String| {
            !self.new_names.contains(name) && self.existing.iter().all(|rollout| rollout.name_any() != *name)
        };
        let name = [name, qualified, with_kind].into_iter().find(|name| crds::is_dns_label(name) && is_free(name));
        let name = name.ok_or("its name is taken, or longer than 63 characters. Write its rollout by hand.")?;
        self.new_names.insert(name.clone());
        Ok(name)
    }
}

/// Names the controller that would revert a change of the workload's images.
fn find_manager(metadata: &ObjectMeta) -> Option<String> {
    if let Some(owner) = metadata.owner_references.iter().flatten().find(|owner| owner.controller == Some(true)) {
        return Some(format!("{} {}", owner.kind, owner.name));
    }
    Owner::from_metadata(metadata).map(|owner| owner.to_string())
}

/// Lists the images that not all clusters have, such as "app=cart:v1 on eu and 2 more; app=cart:v2 on us".
fn describe_differences(clusters_by_images: &BTreeMap<BTreeMap<&str, &str>, Vec<&str>>) -> String {
    let mut groups = Vec::new();
    for (images, clusters) in clusters_by_images {
        let differing: Vec<String> = images
            .iter()
            .filter(|(container, image)| clusters_by_images.keys().any(|other| other.get(*container) != Some(*image)))
            .map(|(container, image)| format!("{container}={image}"))
            .collect();
        let images = if differing.is_empty() { "fewer containers".to_owned() } else { differing.join(", ") };
        groups.push(match clusters[..] {
            [first, _, _, _, ..] => format!("{images} on {first} and {} more", clusters.len() - 1),
            _ => format!("{images} on {}", clusters.join(", ")),
        });
    }
    groups.join("; ")
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;
    use crds::WorkloadKind;

    use super::*;
    use crate::cli::{Arguments, Command};

    /// Chooses for the Deployment `cart`, which the first of the three clusters `c0` to `c2` run with these images.
    fn choose(
        flags: &str,
        images: &[&[&str]],
        metadata: &Value,
        existing: &[ClusterScopeRollout],
    ) -> Result<Adoption, String> {
        let line = format!("plugin adopt -n shop -l env {flags}");
        let Command::Adopt(arguments) = Arguments::parse_from(line.split_whitespace()).command else { unreachable!() };
        let copies = images.iter().enumerate().map(|(index, images)| {
            let containers: Vec<Value> =
                images.iter().map(|image| json!({"name": image.split(':').next(), "image": image})).collect();
            let spec = json!({"template": {"spec": {"containers": containers}}});
            let copy = json!({"kind": "Deployment", "metadata": metadata, "spec": spec});
            (format!("c{index}"), serde_json::from_value(copy).unwrap())
        });
        let mut fleet = Fleet { arguments: &arguments, clusters: 3, existing, new_names: BTreeSet::new() };
        fleet.choose(&("cart".to_owned(), WorkloadKind::Deployment), &copies.collect())
    }

    fn rollout_in(namespace: &str) -> ClusterScopeRollout {
        let workload =
            json!({"kind": "Deployment", "namespace": namespace, "name": "cart", "images": {"app": "app:v1"}});
        serde_json::from_value(json!({"metadata": {"name": "cart"}, "spec": {"workload": workload}})).unwrap()
    }

    const V1: &[&str] = &["app:v1", "proxy:v9"];

    #[test]
    fn clusters_without_the_workload_are_skipped() {
        let everywhere = choose("", &[V1; 3], &json!({}), &[]).unwrap();
        assert_eq!(everywhere.workload["images"], json!({"app": "app:v1", "proxy": "proxy:v9"}));
        assert!(everywhere.workload.get("ifMissing").is_none() && everywhere.warnings.is_empty());
        assert_eq!(choose("", &[V1; 2], &json!({}), &[]).unwrap().workload["ifMissing"], "Skip");
    }

    #[test]
    fn different_images_need_a_source_that_has_the_workload() {
        let images: &[&[&str]] = &[V1, &["app:v2", "proxy:v9"]];
        for flags in ["", "cart", "--images-from c2"] {
            let reason = choose(flags, images, &json!({}), &[]).unwrap_err();
            assert!(reason.contains("(app=app:v1 on c0; app=app:v2 on c1)"), "{reason}");
        }
        let chosen = choose("--images-from c1", images, &json!({}), &[]).unwrap();
        assert_eq!((&chosen.workload["images"]["app"], chosen.warnings.len()), (&json!("app:v2"), 2));
        let without_proxy = choose("--images-from c0", &[V1, &["app:v1"]], &json!({}), &[]).unwrap();
        assert_eq!(without_proxy.workload["images"], json!({"app": "app:v1"}));
    }

    #[test]
    fn managed_workload_must_be_named() {
        let owner = json!({"apiVersion": "v1", "kind": "Prometheus", "name": "k8s", "uid": "u", "controller": true});
        let flux = json!({"kustomize.toolkit.fluxcd.io/name": "apps", "kustomize.toolkit.fluxcd.io/namespace": "flux"});
        let created_once = json!({"labels": flux, "annotations": {"kustomize.toolkit.fluxcd.io/ssa": "IfNotPresent"}});
        assert!(choose("", &[V1], &created_once, &[]).is_ok());
        let argo_cd = json!({"labels": {"app.kubernetes.io/instance": "shop"}, "managedFields": [{"manager": "argocd-controller"}]});
        for metadata in [json!({"labels": flux}), argo_cd, json!({"ownerReferences": [owner]})] {
            assert!(choose("", &[V1], &metadata, &[]).is_err());
            assert_eq!(choose("cart", &[V1; 3], &metadata, &[]).unwrap().warnings.len(), 1);
        }
    }

    #[test]
    fn existing_rollout_is_never_replaced() {
        assert!(choose("cart", &[V1], &json!({}), &[rollout_in("shop")]).is_err());
        assert_eq!(choose("", &[V1], &json!({}), &[rollout_in("other")]).unwrap().name, "shop-cart");
    }
}
