//! Validates the objects of a payload in one pass, so that an artifact is never parsed as a whole.

use std::collections::{BTreeMap, BTreeSet};

use crds::{
    Artifact, ClusterScopeRolloutSpec, HookEvent, Manifest, ManifestBundle, Manifests, MeasuredWorkload, ObjectRef,
    Override, Scopes, Variant, WORKLOADS_ANNOTATION, version_of_images,
};

use super::Problems;
use super::manifests::{MAX_NAME_BYTES, check_manifest};
use super::variables::check_manifest_variables;
use super::variants::{variant_names, variants_of};
use crate::common::format;
use crate::gate::MAX_WORKLOADS;
use crate::model::hooks::HookSummary;
use crate::model::manifests::{OBJECT_LIMIT, apply_patch};
use crate::model::{FieldLimit, JsonSize, MANIFESTS_LIMIT, Problem, ProblemScope, Target};

/// The limit on the objects of an artifact, with patches. Only one of them is parsed at a time.
const ARTIFACT_LIMIT: FieldLimit<'static> = FieldLimit {
    field: "spec.artifact",
    size: JsonSize { bytes: ManifestBundle::MAX_JSON_BYTES, parsed: usize::MAX },
    fix: "split the manifests across several rollouts",
};

/// The limit on the references to an artifact's objects. A decision's transaction of 1 MiB can hold five copies.
const REFERENCES_LIMIT: FieldLimit<'static> = FieldLimit {
    field: "spec.artifact (kinds, names and images of the objects)",
    size: JsonSize { bytes: 160 * 1024, parsed: usize::MAX },
    ..ARTIFACT_LIMIT
};

/// The limit on the declared workloads of all variants, which are stored beside the references.
const DECLARED_LIMIT: FieldLimit<'static> = FieldLimit {
    field: WORKLOADS_ANNOTATION,
    size: JsonSize { bytes: 32 * 1024, parsed: usize::MAX },
    ..ARTIFACT_LIMIT
};

/// The limit on the distinct images, which are stored beside the references. A partial list would hide images from a search.
const IMAGES_LIMIT: FieldLimit<'static> = FieldLimit {
    field: "spec (images of the objects)",
    size: JsonSize { bytes: 64 * 1024, parsed: usize::MAX },
    ..ARTIFACT_LIMIT
};

/// The maximum number of bare image tags. They only name the revision, so the others are dropped.
const MAX_IMAGE_TAGS: usize = 32;

/// What decisions need to know about the objects of a payload.
#[derive(Default)]
pub(super) struct ObjectSummary {
    /// The objects that members receive, in order.
    pub objects: Vec<ObjectRef>,
    /// The indexes of the objects that each variant lacks.
    pub omitted: BTreeMap<String, BTreeSet<usize>>,
    /// The workloads that Flux or Argo CD deploys for each variant, as far as the manifests declare them.
    pub declared_workloads: BTreeMap<String, Vec<MeasuredWorkload>>,
    pub has_undeclared_workloads: bool,
    pub images: BTreeSet<String>,
    pub image_tags: BTreeSet<String>,
    /// The namespaces that Flux deploys to.
    pub target_namespaces: BTreeSet<String>,
    pub hooks: HookSummary,
    /// The image tag of the first container of the first workload.
    pub version: Option<String>,
}

/// Checks the objects in `bundle`, or else the inline manifests, both as written and with each of `overrides`.
pub(super) fn check_objects(
    spec: &ClusterScopeRolloutSpec,
    bundle: Option<&ManifestBundle>,
    overrides: &[Override],
    problems: &mut Problems,
) -> ObjectSummary {
    let limit = if spec.artifact.is_some() { ARTIFACT_LIMIT } else { MANIFESTS_LIMIT };
    let mut pass = ObjectPass {
        limit,
        overrides,
        variables: &spec.substitute,
        variants: &spec.variants,
        total: JsonSize::of_value(&spec.manifests),
        targets: BTreeMap::new(),
        matched_overrides: BTreeSet::new(),
        failed_overrides: BTreeSet::new(),
        summary: ObjectSummary::default(),
        problems,
    };
    match (&spec.artifact, bundle) {
        (Some(artifact), Some(bundle)) => pass.check_artifact(artifact, bundle),
        (Some(_), None) => {}
        (None, _) => pass.check_inline(&spec.manifests),
    }
    pass.summary
}

struct ObjectPass<'a> {
    limit: FieldLimit<'static>,
    overrides: &'a [Override],
    variables: &'a BTreeMap<String, String>,
    variants: &'a [Variant],
    /// The largest size that the objects can have for any member. A member can match one patch for every object.
    total: JsonSize,
    /// The events at which each object is a hook, in each variant that has it. Empty for an ordinary object.
    targets: BTreeMap<Target, BTreeMap<&'a str, BTreeSet<HookEvent>>>,
    /// The indexes of the overrides whose target was found.
    matched_overrides: BTreeSet<usize>,
    /// One problem per patch is enough, and each holds a copy of the selector.
    failed_overrides: BTreeSet<usize>,
    summary: ObjectSummary,
    problems: &'a mut Problems,
}

impl ObjectPass<'_> {
    fn check_inline(&mut self, manifests: &[Manifest]) {
        let field = self.limit.field;
        let count = manifests.len();
        self.problems.check_count(field, count, 0..=Manifests::MAX_INLINE_OBJECTS, "must have at most 100 objects");
        if self.problems.check_size(self.limit, self.total) && count <= Manifests::MAX_INLINE_OBJECTS {
            for (index, manifest) in manifests.iter().enumerate() {
                self.check_object(&format!("{field}[{index}]"), manifest);
            }
            self.finish(count > 0);
        }
    }

    fn check_artifact(&mut self, artifact: &Artifact, bundle: &ManifestBundle) {
        let field = self.limit.field;
        if !self.overrides.is_empty() {
            self.total.bytes = bundle.lines().flatten().map(|line| line.len()).sum();
        }
        for manifest in bundle.manifests() {
            match manifest {
                Ok(manifest) => self.check_object(&format!("{field}[{}]", display_name(&manifest)), &manifest),
                Err(error) => return self.problems.add(field, &artifact.to_string(), &error.to_string()),
            }
        }
        self.finish(true);
        let ObjectSummary { objects, omitted, images, .. } = &self.summary;
        self.problems.check_size(REFERENCES_LIMIT, JsonSize::of_value(&(objects, omitted, images)));
        self.check_scopes(artifact);
    }

    /// Admission has checked only the declared scopes (rule 63).
    fn check_scopes(&mut self, artifact: &Artifact) {
        let declared = artifact.scopes();
        let outside = self.summary.objects.iter().filter(|object| !declared.includes(object)).cloned();
        let (cluster_scoped, namespaced): (Vec<_>, Vec<_>) = outside.partition(|object| object.namespace.is_empty());
        for (field, declared, objects, alternative) in [
            ("spec.artifact.namespaces", &declared.namespaces, namespaced, ""),
            (
                "spec.artifact.kinds",
                &declared.kinds,
                cluster_scoped,
                "; an object without metadata.namespace counts as cluster-scoped",
            ),
        ] {
            let scopes = Scopes::from_objects(&objects);
            let missing: Vec<&str> = scopes.resources().map(|(_, name)| name).collect();
            let names: Vec<String> = objects.iter().map(ToString::to_string).collect();
            let message = format!(
                "must also list {}, because the artifact contains {}{alternative}",
                missing.join(", "),
                format::list(&names)
            );
            let declared: Vec<&str> = declared.iter().map(String::as_str).collect();
            self.problems.require(objects.is_empty(), field, &declared.join(", "), &message);
        }
        for namespace in self.summary.target_namespaces.difference(&declared.namespaces) {
            self.problems.add("spec.artifact.namespaces", namespace, "must be listed, because Flux deploys to it");
        }
        let measured = self.summary.declared_workloads.values().flatten().map(|workload| workload.namespace.clone());
        let measured = &measured.collect::<std::collections::BTreeSet<_>>() - &self.summary.target_namespaces;
        for namespace in measured.difference(&declared.namespaces) {
            let message = format!("must be listed, because {WORKLOADS_ANNOTATION} has a workload in it");
            self.problems.add("spec.artifact.namespaces", namespace, &message);
        }
    }

    fn check_object(&mut self, field: &str, manifest: &Manifest) {
        let object = manifest.object();
        check_manifest_variables(field, manifest, self.variables, self.problems);
        check_manifest(field, manifest, &object, self.problems);
        self.check_patches(manifest, &object);
        self.summary.hooks.add(manifest);
        self.add_images(manifest);
        let variants = variants_of(field, manifest, self.variants, self.problems);
        if manifest.is_excluded_hook() {
            return;
        }
        if object.deploys_other_objects() {
            self.add_declared_workloads(field, manifest, &variants);
            self.add_target_namespaces(field, manifest);
            let room = MAX_IMAGE_TAGS.saturating_sub(self.summary.image_tags.len());
            self.summary.image_tags.extend(manifest.image_tags().into_iter().take(room));
        }
        let events = manifest.hook().map(|hook| hook.events).unwrap_or_default();
        if self.summary.version.is_none() && events.is_empty() {
            let image = manifest.0.pointer("/spec/template/spec/containers/0/image");
            self.summary.version = version_of_images(image.and_then(serde_json::Value::as_str));
        }
        let target = Target::of_object(&object);
        if !self.targets.contains_key(&target) {
            self.summary.objects.push(object.clone());
        }
        let listed = self.targets.entry(target).or_default();
        let is_repeated = variants.iter().filter_map(|variant| listed.get(variant)).any(|earlier| {
            let is_other_hook = !earlier.is_empty() && !events.is_empty() && earlier.is_disjoint(&events);
            !is_other_hook
        });
        self.problems.require(!is_repeated, field, &object.to_string(), "must not be listed more than once");
        for variant in variants {
            listed.entry(variant).or_default().extend(events.iter().copied());
        }
    }

    fn add_images(&mut self, manifest: &Manifest) {
        // An image takes at least four bytes as JSON, so a longer list already exceeds the limit.
        if !manifest.is_excluded_hook() && self.summary.images.len() <= IMAGES_LIMIT.size.bytes / 4 {
            self.summary.images.extend(manifest.images());
        }
    }

    /// Admission has authorized the namespaces as written, so a variable must not change them (rule 44).
    fn add_target_namespaces(&mut self, field: &str, manifest: &Manifest) {
        for namespace in manifest.target_namespaces() {
            if crds::is_dns_label(namespace) {
                self.summary.target_namespaces.insert(namespace.to_owned());
            } else {
                let message = "must be a namespace without variables in targetNamespace and storageNamespace";
                self.problems.add(&format!("{field}.spec"), namespace, message);
            }
        }
    }

    fn add_declared_workloads(&mut self, field: &str, manifest: &Manifest, variants: &[&str]) {
        let Some(entries) = manifest.declared_workloads() else {
            // A release pins its own version, so the repository deploys nothing.
            self.summary.has_undeclared_workloads |= manifest.0["kind"] != "HelmRepository";
            return;
        };
        // One more than the limit makes the gate ask for a selection.
        let workloads = entries.take(MAX_WORKLOADS + 1).collect::<Result<Vec<_>, _>>().unwrap_or_else(|entry| {
            let field = format!("{field}.metadata.annotations[{WORKLOADS_ANNOTATION}]");
            self.problems.add(&field, entry, "must be KIND/NAMESPACE/NAME, such as Deployment/shop/web");
            Vec::new()
        });
        for variant in variants {
            let declared = self.summary.declared_workloads.entry((*variant).to_owned()).or_default();
            declared.extend_from_slice(&workloads);
        }
    }

    /// Checks that the patches of an object apply. Each is tested alone, because a member gets only one of them.
    fn check_patches(&mut self, manifest: &Manifest, object: &ObjectRef) {
        let mut largest = None;
        for (index, entry) in self.overrides.iter().enumerate() {
            let Some(target) = entry.target.as_ref().filter(|target| target.matches(object)) else { continue };
            self.matched_overrides.insert(index);
            if self.failed_overrides.contains(&index) || self.total.exceeds(self.limit.size) {
                continue;
            }
            let field = format!("spec.overrides[{index}].jsonPatch");
            let limit = if self.limit.size.exceeds(OBJECT_LIMIT) { OBJECT_LIMIT } else { self.limit.size };
            match apply_patch(manifest, &entry.json_patch, limit) {
                Ok(patched) => {
                    check_manifest_variables(&field, &patched, self.variables, self.problems);
                    check_manifest(&field, &patched, object, self.problems);
                    self.problems.require(
                        patched.target_namespaces() == manifest.target_namespaces(),
                        &field,
                        &object.to_string(),
                        "must not change targetNamespace or storageNamespace; use a variant instead",
                    );
                    self.add_images(&patched);
                    let largest = largest.get_or_insert_with(|| JsonSize::of_value(manifest));
                    let size = JsonSize::of_value(&patched).max(*largest);
                    self.total = self.total.with_growth(std::mem::replace(largest, size), size);
                    self.problems.check_size(FieldLimit { field: &field, ..self.limit }, self.total);
                }
                Err(error) => {
                    self.failed_overrides.insert(index);
                    let scope = ProblemScope::Members(entry.cluster_selector.clone());
                    self.problems.push(Problem { field, value: target.to_string(), message: error.to_string(), scope });
                }
            }
        }
    }

    fn finish(&mut self, needs_objects: bool) {
        self.problems.check_size(IMAGES_LIMIT, JsonSize::of_value(&self.summary.images));
        self.problems.check_size(DECLARED_LIMIT, JsonSize::of_value(&self.summary.declared_workloads));
        for variant in variant_names(self.variants) {
            let has_object = self.targets.values().any(|listed| listed.get(variant).is_some_and(BTreeSet::is_empty));
            self.problems.require(
                !needs_objects || has_object,
                self.limit.field,
                &if variant.is_empty() { "only hooks".to_owned() } else { format!("variant {variant}") },
                "must have an object to apply that is not a hook; to run a Job by itself, remove its hook annotation",
            );
            for (index, object) in self.summary.objects.iter().enumerate() {
                if self.targets.get(&Target::of_object(object)).is_some_and(|listed| !listed.contains_key(variant)) {
                    self.summary.omitted.entry(variant.to_owned()).or_default().insert(index);
                }
            }
        }
        for (index, entry) in self.overrides.iter().enumerate() {
            let Some(target) = &entry.target else { continue };
            self.problems.require(
                self.matched_overrides.contains(&index),
                &format!("spec.overrides[{index}].jsonPatch"),
                &target.to_string(),
                &format!("must match an object in {}", self.limit.field),
            );
        }
    }
}

fn display_name(manifest: &Manifest) -> String {
    format::truncate_middle(&manifest.object().to_string(), MAX_NAME_BYTES)
}
