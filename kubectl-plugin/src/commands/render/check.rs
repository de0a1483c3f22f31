//! `render --check`: compares a rollout file with a fresh render.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, ensure};
use crds::{Manifest, SOURCE_ANNOTATION, VERSION_ANNOTATION};
use serde_json::Value;

/// Fails if the payload, the version or the link differ. Formatting and the commit do not count.
pub(super) fn compare(original: &Value, rendered: &Value, path: &Path) -> Result<()> {
    let differences = list_differences(original, rendered);
    let path = path.display();
    ensure!(
        differences.is_empty(),
        "{path} is out of date:\n  {}\nRun {}, and commit the result.",
        differences.join("\n  "),
        crds::command!("kubectl clusterrollout render --update {path}", path)
    );
    eprintln!("{path} is up to date");
    Ok(())
}

fn list_differences(original: &Value, rendered: &Value) -> Vec<String> {
    let mut differences = Vec::new();
    for key in [VERSION_ANNOTATION, SOURCE_ANNOTATION] {
        let [old, new] = [original, rendered].map(|rollout| &rollout["metadata"]["annotations"][key]);
        if old != new {
            differences.push(format!("{key} is {old}, but should be {new}"));
        }
    }
    for field in ["variants", "artifact", "manifests"] {
        if original["spec"][field] != rendered["spec"][field] {
            differences.push(format!("spec.{field} differs from the rendered source"));
        }
    }
    if let [Some(old), Some(new)] = [original, rendered].map(|rollout| rollout["spec"]["manifests"].as_array()) {
        let changed = old.iter().chain(new).filter(|object| !old.contains(object) || !new.contains(object));
        let names: BTreeSet<_> = changed.map(|object| Manifest(object.clone()).object().to_string()).collect();
        differences.extend(names.iter().map(|name| format!("  {name}")));
    }
    differences
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn differences_name_the_version_and_objects_but_not_the_commit() {
        let rollout = |version: &str, commit: &str| {
            let annotations = json!({VERSION_ANNOTATION: version, crds::COMMIT_ANNOTATION: commit});
            let object = |name, data| json!({"kind": "ConfigMap", "metadata": {"name": name}, "data": data});
            let manifests = [object("same", ""), object("other", version)];
            json!({"metadata": {"annotations": annotations}, "spec": {"manifests": manifests}})
        };
        assert!(list_differences(&rollout("1", "a"), &rollout("1", "b")).is_empty());
        let expected = [
            r#"org.opencontainers.image.version is "1", but should be "2""#,
            "spec.manifests differs from the rendered source",
            "  ConfigMap other",
        ];
        assert_eq!(list_differences(&rollout("1", "a"), &rollout("2", "a")), expected);
    }
}
