//! Makes one file of the objects of ours that tests have applied: `objects FOLDER FILE`. FOLDER is what the variable `OBJECTS`
//! named while the tests ran. The file is kept with a release, and every later one must go on understanding it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use e2e::disk;
use serde_json::{Value, json};

const KINDS: [&str; 3] = ["ClusterScopeRollout", "MemberCluster", "RolloutAction"];
/// Objects that are kept beyond those with a field that no other has.
const ENOUGH: usize = 150;

fn main() -> Result<()> {
    let mut arguments = std::env::args_os().skip(1).map(PathBuf::from);
    let usage = "usage: objects FOLDER FILE";
    let (folder, target) = (arguments.next().context(usage)?, arguments.next().context(usage)?);
    let mut found: BTreeMap<String, Value> = BTreeMap::new();
    for entry in std::fs::read_dir(folder)? {
        let text = std::fs::read_to_string(entry?.path())?;
        // What can't be read here was meant for another kind.
        for document in crds::yaml::documents::<Value>(&text).unwrap_or_default() {
            let kind = document["kind"].as_str().unwrap_or_default().to_owned();
            let is_ours = document["apiVersion"].as_str().is_some_and(|version| version.starts_with(crds::GROUP));
            if is_ours && KINDS.contains(&kind.as_str()) {
                let spec = document["spec"].clone();
                let hash = crds::short_sha256(&format!("{kind} {spec}"));
                // Tests call many by one name.
                let metadata = json!({"name": format!("object-{}", &hash[..12])});
                let version = &document["apiVersion"];
                found.insert(hash, json!({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}));
            }
        }
    }
    let mut all: Vec<Value> = found.into_values().collect();
    all.sort_by_key(|object| std::cmp::Reverse(object.to_string().len()));
    let (mut seen, mut text, mut count) = (BTreeSet::new(), String::new(), 0);
    for object in &all {
        let mut fields = BTreeSet::new();
        paths(&object["spec"], object["kind"].as_str().unwrap_or_default(), &mut fields);
        if count < ENOUGH || !fields.is_subset(&seen) {
            text = format!("{text}---\n{}", crds::yaml::to_string(object)?);
            count += 1;
        }
        seen.append(&mut fields);
    }
    disk::write(&target, text)?;
    println!("{count} of {} objects, {} fields", all.len(), seen.len());
    Ok(())
}

/// The paths of all fields.
fn paths(node: &Value, path: &str, found: &mut BTreeSet<String>) {
    found.insert(path.to_owned());
    for (name, child) in node.as_object().into_iter().flatten() {
        paths(child, &format!("{path}.{name}"), found);
    }
    for child in node.as_array().into_iter().flatten() {
        paths(child, &format!("{path}[]"), found);
    }
}
