//! Computes `plan --diff`: the changes to each object, with the members grouped by their changes.

pub(super) mod deletions;
pub(super) mod pod_canary;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::rc::Rc;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use crds::config_changes::ConfigChanges;
use crds::{
    FullPayload, Manifest, ManifestBundle, ObjectChange, ObjectDiff, ObjectRef, Override, PlannedDiff, Revision,
    has_variable,
};
use rollout_client::diff::{FieldDiff, compare_manifests};
use rollout_core::manifests::render_object;
use rollout_core::{ContentVersion, MemberName, Target, Transition};
use serde_json::Value;

/// The bytes of JSON that one request may parse for comparison: eight times the largest payload.
const MAX_PARSED_BYTES: usize = 64 * 1024 * 1024;
/// The size of the response beyond which no more groups are added.
const MAX_OUTPUT_BYTES: usize = 8 * 1024 * 1024;
const TOO_LARGE: &str = "the diff is too large; select fewer clusters to see it";

/// Payloads by revision, each with the manifests of its artifact if it has one.
pub(super) type Payloads = BTreeMap<Revision, (Arc<FullPayload>, Option<ManifestBundle>)>;

/// Returns the revisions whose manifests members have now.
pub(super) fn previous_revisions(transitions: &BTreeMap<Transition, Vec<MemberName>>) -> BTreeSet<&Revision> {
    let revisions = transitions.keys().filter_map(|transition| match &transition.before {
        Some(ContentVersion::Manifests { revision, .. }) => Some(revision),
        Some(ContentVersion::Values { .. }) | None => None,
    });
    revisions.collect()
}

/// Returns the diffs, largest group first. This can take seconds, so it must not run on the async runtime.
pub(super) fn compute_diffs(
    transitions: BTreeMap<Transition, Vec<MemberName>>,
    payloads: &Payloads,
) -> Vec<PlannedDiff> {
    let documents = read_documents(payloads);
    let mut differ = Differ { documents: &documents, common: BTreeMap::new(), parsed_bytes: 0, output_bytes: 0 };
    let mut groups: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for (transition, members) in transitions {
        let diff = match differ.compare(&transition) {
            Ok(objects) => (Some(objects), transition.note.map(str::to_owned)),
            Err(error) => (None, Some(error.to_string())),
        };
        if !groups.contains_key(&diff) {
            differ.output_bytes +=
                diff.0.iter().flatten().map(|object| object.object.len() + object.text.len()).sum::<usize>();
        }
        groups.entry(diff).or_default().extend(members.iter().map(ToString::to_string));
    }
    let mut diffs: Vec<_> =
        groups.into_iter().map(|((objects, note), members)| PlannedDiff { members, objects, note }).collect();
    diffs.sort_by_key(|diff| std::cmp::Reverse(diff.members.len()));
    diffs
}

fn read_documents(payloads: &Payloads) -> BTreeMap<&Revision, Documents> {
    payloads
        .iter()
        .filter_map(|(revision, (full, bundle))| Some((revision, Documents::read(full, bundle.as_ref()).ok()?)))
        .collect()
}

/// An object, and the number of earlier manifests for it. Hooks of different events can share a name.
type ObjectKey = (Target, usize);

/// The objects of one variant.
type Objects = BTreeMap<ObjectKey, Rc<Document>>;

/// The objects of one revision. They stay JSON, and only those that are compared are parsed.
#[derive(Default)]
struct Documents {
    /// By the name of the variant, which is empty if the payload has none.
    variants: BTreeMap<String, Objects>,
    overrides: Vec<Override>,
}

struct Document {
    object: ObjectRef,
    json: String,
    /// Whether a patch or a variable can make the object differ between members.
    varies: bool,
}

impl Documents {
    fn read(full: &FullPayload, bundle: Option<&ManifestBundle>) -> Result<Self> {
        let mut documents = Self { overrides: full.payload.overrides.clone(), ..Self::default() };
        documents.variants.extend(full.payload.variants.iter().map(|variant| (variant.name.clone(), Objects::new())));
        if documents.variants.is_empty() {
            documents.variants.insert(String::new(), Objects::new());
        }
        for manifest in
            full.manifests.iter().cloned().map(Ok).chain(bundle.into_iter().flat_map(ManifestBundle::manifests))
        {
            let manifest = manifest?;
            let object = manifest.object();
            let json = manifest.0.to_string();
            let is_patched =
                documents.overrides.iter().flat_map(|entry| &entry.target).any(|target| target.matches(&object));
            let varies = is_patched || has_variable(&json, &full.payload.substitute);
            if manifest.is_excluded_hook() {
                continue;
            }
            let document = Rc::new(Document { object, json, varies });
            for (_, objects) in documents.variants.iter_mut().filter(|(name, _)| manifest.is_in_variant(name)) {
                let mut key = (Target::of_object(&document.object), 0);
                while objects.contains_key(&key) {
                    key.1 += 1;
                }
                objects.insert(key, Rc::clone(&document));
            }
        }
        Ok(documents)
    }
}

/// The manifests of a revision as one member receives them.
#[derive(Clone, Copy)]
struct Side<'a, 'b> {
    revision: &'a Revision,
    documents: &'a Documents,
    variant: &'a str,
    objects: &'a Objects,
    overrides: &'b [i32],
    variables: &'b BTreeMap<String, String>,
}

/// The revision and the variant of both sides.
type SideKeys<'a> = [Option<(&'a Revision, &'a str)>; 2];

/// The result for one object.
struct Comparison {
    diff: Option<ObjectDiff>,
    /// The changed keys, if the object is a `ConfigMap`.
    changes: ConfigChanges,
}

fn is_config_map(target: &ObjectKey, [_, after]: [Option<Side<'_, '_>>; 2]) -> bool {
    after.and_then(|side| side.objects.get(target)).is_some_and(|document| document.object.is_config_map())
}

struct Differ<'a> {
    documents: &'a BTreeMap<&'a Revision, Documents>,
    /// The results for objects that are the same on all members of a variant.
    common: BTreeMap<(SideKeys<'a>, &'a ObjectKey, u64), Comparison>,
    parsed_bytes: usize,
    output_bytes: usize,
}

impl<'a> Differ<'a> {
    fn compare(&mut self, Transition { before, after, .. }: &Transition) -> Result<Vec<ObjectDiff>> {
        ensure!(self.output_bytes < MAX_OUTPUT_BYTES, TOO_LARGE);
        let after = after
            .as_ref()
            .context("these clusters match no variant, or a variable of spec.substitute has no usable value")?;
        if let ContentVersion::Values { object, values } = after {
            let mut diff = FieldDiff::default();
            for (path, value) in values {
                let old =
                    if let Some(ContentVersion::Values { values, .. }) = before { values.get(path) } else { None };
                diff.compare_text(path, old.map_or("(unknown)", String::as_str), value);
            }
            return Ok(diff.into_object_diff(object.clone(), ObjectChange::Changed).into_iter().collect());
        }
        let sides = [self.side(before.as_ref())?, self.side(Some(after))?];
        let targets: BTreeSet<&ObjectKey> = sides.iter().flatten().flat_map(|side| side.objects.keys()).collect();
        let (config_maps, others): (Vec<_>, Vec<_>) =
            targets.into_iter().partition(|target| is_config_map(target, sides));
        let mut configs = ConfigChanges::default();
        let mut diffs = BTreeMap::new();
        for targets in [config_maps, others] {
            let configs_id = BuildHasherDefault::<DefaultHasher>::new().hash_one(&configs);
            for target in targets {
                diffs.insert(target, self.compare_object(target, sides, &mut configs, configs_id)?);
            }
        }
        Ok(diffs.into_values().flatten().collect())
    }

    fn side<'b>(&self, version: Option<&'b ContentVersion>) -> Result<Option<Side<'a, 'b>>> {
        let Some(ContentVersion::Manifests { revision, variant, overrides, variables }) = version else {
            return Ok(None);
        };
        let found = self.documents.iter().find(|(stored, _)| **stored == revision);
        let missing = || format!("the manifests of revision {} are not available", revision.short());
        let (revision, documents) = found.with_context(missing)?;
        let (variant, objects) = documents.variants.get_key_value(variant).with_context(missing)?;
        Ok(Some(Side { revision, documents, variant, objects, overrides, variables }))
    }

    fn compare_object(
        &mut self,
        target: &'a ObjectKey,
        sides: [Option<Side<'a, '_>>; 2],
        configs: &mut ConfigChanges,
        configs_id: u64,
    ) -> Result<Option<ObjectDiff>> {
        // A workload is the same on two members only if its `ConfigMap`s change in the same way.
        let key = (sides.map(|side| side.map(|side| (side.revision, side.variant))), target, configs_id);
        if let Some(cached) = self.common.get(&key) {
            configs.extend(&cached.changes);
            return Ok(cached.diff.clone());
        }
        let versions = sides.map(|side| side.zip(side?.objects.get(target).map(Rc::as_ref)));
        let [before, after] = versions;
        let old = before.map(|(side, document)| self.render(side, document)).transpose()?;
        let new = after.map(|(side, document)| self.render(side, document)).transpose()?;
        let object = after.or(before).map(|(_, document)| &document.object);
        let result = object.and_then(|object| compare_manifests(object, old.as_ref(), new.as_ref(), configs));
        let new = new.unwrap_or_default();
        let mut changes = ConfigChanges::default();
        if is_config_map(target, sides) {
            changes.add(&old.unwrap_or_default(), &new);
            configs.extend(&changes);
        }
        if !versions.iter().flatten().any(|(_, document)| document.varies) {
            self.common.insert(key, Comparison { diff: result.clone(), changes });
        }
        Ok(result)
    }

    fn render(&mut self, side: Side<'_, '_>, document: &Document) -> Result<Value> {
        self.parsed_bytes += document.json.len();
        ensure!(self.parsed_bytes < MAX_PARSED_BYTES, TOO_LARGE);
        let manifest: Manifest = serde_json::from_str(&document.json)?;
        let mut manifest = render_object(manifest, side.variant, &side.documents.overrides, side.overrides)?
            .unwrap_or(Manifest(Value::Null));
        manifest.substitute(side.variables)?;
        Ok(manifest.0)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::objects::{checkout, config_map, set};

    #[test]
    fn rule_80_each_variant_is_compared_with_its_own_objects() {
        let in_variant = |variant: &str, manifest: Value| {
            set(manifest, "metadata.annotations", json!({crds::VARIANTS_ANNOTATION: variant}))
        };
        let mut payloads = Payloads::new();
        for (revision, color) in [("old", "red"), ("new", "blue")] {
            let manifests = [
                in_variant("staging", config_map("green")),
                in_variant("prod", config_map(color)),
                in_variant("prod", set(config_map("black"), "metadata.name", "extra")),
            ];
            let variants = json!([{"name": "staging"}, {"name": "prod"}]);
            let spec =
                checkout(&json!({"spec": {"workload": null, "manifests": manifests, "variants": variants}})).spec;
            let full =
                FullPayload { payload: crds::Payload::from_spec(&spec).unwrap(), manifests: spec.manifests.to_vec() };
            payloads.insert(Revision(revision.into()), (Arc::new(full), None));
        }
        let side = |revision: &str, variant: &str| ContentVersion::Manifests {
            revision: Revision(revision.into()),
            variant: variant.to_owned(),
            overrides: Vec::new(),
            variables: BTreeMap::new(),
        };
        let members = [("staging", "staging", "staging"), ("prod", "prod", "prod"), ("relabeled", "staging", "prod")];
        let transitions = members.map(|(member, before, after)| {
            let transition = Transition {
                before: Some(side("old", before)),
                after: Some(side("new", after)),
                moved: [].into(),
                note: None,
            };
            (transition, vec![member.into()])
        });
        let diffs = compute_diffs(transitions.into(), &payloads);
        let changes = |member: &str| -> Vec<_> {
            let diff = diffs.iter().find(|diff| diff.members == [member]).unwrap();
            diff.objects.iter().flatten().map(|object| object.change).collect()
        };
        assert_eq!(changes("staging"), []);
        assert_eq!(changes("prod"), [ObjectChange::Changed]);
        assert_eq!(changes("relabeled"), [ObjectChange::Added, ObjectChange::Changed]);
        assert!(!json!(diffs).to_string().contains(crds::VARIANTS_ANNOTATION));
    }
}
