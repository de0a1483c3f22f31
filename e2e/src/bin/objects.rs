//! Merges the custom resources that tests applied into one file: `objects DIR FILE`.
//!
//! `DIR` is the value of `OBJECTS` during the test run. The file is stored with a release, and every later release must
//! accept its objects.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use e2e::disk;
use serde_json::{Value, json};

const KINDS: [&str; 3] = ["ClusterScopeRollout", "MemberCluster", "RolloutAction"];
/// Number of objects always kept. Beyond it, an object is kept only if it uses a new field.
const MIN_OBJECTS: usize = 150;

fn main() -> Result<()> {
    let mut arguments = std::env::args_os().skip(1).map(PathBuf::from);
    let usage = "usage: objects DIR FILE";
    let (dir, target) = (arguments.next().context(usage)?, arguments.next().context(usage)?);
    let mut objects_by_hash: BTreeMap<String, Value> = BTreeMap::new();
    for entry in std::fs::read_dir(dir)? {
        let text = std::fs::read_to_string(entry?.path())?;
        // Files that fail to parse contain other kinds.
        for document in crds::yaml::documents::<Value>(&text).unwrap_or_default() {
            let kind = document["kind"].as_str().unwrap_or_default().to_owned();
            let is_our_group = document["apiVersion"].as_str().is_some_and(|version| version.starts_with(crds::GROUP));
            if is_our_group && KINDS.contains(&kind.as_str()) {
                let spec = document["spec"].clone();
                let hash = crds::short_sha256(&format!("{kind} {spec}"));
                // Tests reuse names, so name each object after its hash.
                let metadata = json!({"name": format!("object-{}", &hash[..12])});
                let version = &document["apiVersion"];
                objects_by_hash
                    .insert(hash, json!({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}));
            }
        }
    }
    let mut all: Vec<Value> = objects_by_hash.into_values().collect();
    all.sort_by_key(|object| std::cmp::Reverse(object.to_string().len()));
    let (mut covered_fields, mut text, mut count) = (BTreeSet::new(), String::new(), 0);
    for object in &all {
        let mut fields = BTreeSet::new();
        collect_field_paths(&object["spec"], object["kind"].as_str().unwrap_or_default(), &mut fields);
        if count < MIN_OBJECTS || !fields.is_subset(&covered_fields) {
            text = format!("{text}---\n{}", crds::yaml::to_readable_string(object)?);
            count += 1;
        }
        covered_fields.append(&mut fields);
    }
    disk::write(&target, text)?;
    println!("Kept {count} of {} objects, covering {} fields", all.len(), covered_fields.len());
    Ok(())
}

/// Collects the paths of all fields under `node`.
fn collect_field_paths(node: &Value, path: &str, paths: &mut BTreeSet<String>) {
    paths.insert(path.to_owned());
    for (name, child) in node.as_object().into_iter().flatten() {
        collect_field_paths(child, &format!("{path}.{name}"), paths);
    }
    for child in node.as_array().into_iter().flatten() {
        collect_field_paths(child, &format!("{path}[]"), paths);
    }
}
