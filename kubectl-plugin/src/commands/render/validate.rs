//! Checks rendered objects before they are printed or pushed. No message contains the value of a field.

use std::collections::BTreeMap;

use anyhow::{Result, bail, ensure};
use crds::{BundleError, Manifest, ManifestBundle, Manifests, PatchTarget, SecretError};
use serde::Deserialize as _;
use serde_json::Value;

use super::arguments::RenderSource;
use super::strings;

/// `kubectl apply` copies the rollout into an annotation. All annotations share 256 KiB, of which this leaves 4 KiB.
const MAX_LAST_APPLIED_BYTES: usize = 252 * 1024;

/// Fails for a render without objects, unless it replaces the payload of the `original` rollout, which retires the service.
pub(super) fn check_not_empty(manifests: &[Manifest], original: &Value) -> Result<()> {
    let has_payload = ["manifests", "artifact"].iter().any(|field| !original["spec"][field].is_null());
    ensure!(
        has_payload || !manifests.is_empty(),
        "the input has no objects to apply. To retire a service, run render --update on the file of its rollout"
    );
    Ok(())
}

/// Fails if an override in the file patches an object that the render no longer has.
pub(super) fn check_overrides(manifests: &[Manifest], rollout: &Value) -> Result<()> {
    for (index, entry) in rollout["spec"]["overrides"].as_array().into_iter().flatten().enumerate() {
        let Ok(target) = PatchTarget::deserialize(&entry["target"]) else { continue };
        ensure!(
            manifests.iter().any(|manifest| target.matches(&manifest.object())),
            "spec.overrides[{index}] patches {target}, which the source does not have; change or remove the override"
        );
    }
    Ok(())
}

/// Checks that two renders are equal, and that their objects can be published. Reports all problems at once.
pub(super) fn check_rendered(manifests: &[Manifest], repeated: &[Manifest], source: &RenderSource) -> Result<()> {
    let mut problems = describe_differences(manifests, repeated);
    if !problems.is_empty() {
        problems.push("Every render would start a new run.".to_owned());
    }
    if !manifests.is_empty() && manifests.iter().all(|manifest| manifest.hook().is_some()) {
        problems.push("the input has only hooks, which need at least one other object".to_owned());
    }
    for manifest in manifests {
        let object = manifest.object();
        if [&object.api_version, &object.kind, &object.name].iter().any(|part| part.is_empty()) {
            problems.push(format!("object \"{object}\" must have apiVersion, kind and metadata.name"));
        }
        if object.group() == crds::GROUP {
            problems.push(format!("{object} belongs on the hub, not in a payload; move it out of the source"));
        }
        manifest.report_unportable_fields("", &mut |field, _, message| {
            problems.push(format!("{object}: {} {message}", field.trim_start_matches('.')));
        });
        for field in strings::list_unquoted(manifest) {
            problems.push(format!("{object}: {field} must be of type string; put the value in quotes"));
        }
        match manifest.check_secret() {
            Ok(()) => {}
            // A chart gets more specific advice than this error has.
            Err(SecretError::Data(field)) if source.chart.is_some() => {
                problems.push(format!("{object} has {field}, which anyone who can read the rollout could read"));
            }
            Err(error) => problems.push(format!("{object}: {error}")),
        }
    }
    ensure!(problems.is_empty(), problems.join("\n"));
    Ok(())
}

fn describe_differences(first: &[Manifest], second: &[Manifest]) -> Vec<String> {
    let mut differences = Vec::new();
    for index in 0..first.len().max(second.len()) {
        match (first.get(index), second.get(index)) {
            (Some(one), Some(other)) if one.object() == other.object() => {
                let field = find_difference(&one.0, &other.0);
                differences
                    .extend(field.map(|field| format!("{} differs between two renders at {field}", one.object())));
            }
            // All later objects may have shifted, so comparing them would only add noise.
            (one, other) => {
                let [one, other] =
                    [one, other].map(|manifest| manifest.map_or("nothing".to_owned(), |it| it.object().to_string()));
                differences.push(format!("the first render has {one} where the second has {other}"));
                break;
            }
        }
    }
    differences
}

/// Returns the path of the first field that differs, such as `.webhooks[0].clientConfig.caBundle`.
fn find_difference(one: &Value, other: &Value) -> Option<String> {
    let nested = match (one, other) {
        _ if one == other => return None,
        (Value::Object(fields), Value::Object(others)) => {
            let mut keys = fields.keys().chain(others.keys());
            keys.find_map(|key| Some(format!(".{key}{}", find_difference(&one[key], &other[key])?)))
        }
        (Value::Array(items), Value::Array(_)) => (0..items.len())
            .find_map(|index| Some(format!("[{index}]{}", find_difference(&one[index], &other[index])?))),
        _ => None,
    };
    Some(nested.unwrap_or_default())
}

/// Removes exact copies, such as a CRD that two subcharts include. Fails if an object has two different manifests.
pub(super) fn remove_duplicates(manifests: Vec<Manifest>) -> Result<Vec<Manifest>> {
    // Hooks with different events may share a name, and so may the objects of different variants.
    let events = |manifest: &Manifest| manifest.hook().map(|hook| hook.events);
    let mut unique: Vec<Manifest> = Vec::new();
    let mut positions = BTreeMap::<String, Vec<usize>>::new();
    for manifest in manifests {
        let object = manifest.object();
        let namesakes = positions.entry(object.key()).or_default();
        let is_copy =
            |earlier: &&Manifest| events(earlier) == events(&manifest) && earlier.variants() == manifest.variants();
        let Some(earlier) = namesakes.iter().map(|position| &unique[*position]).find(is_copy) else {
            namesakes.push(unique.len());
            unique.push(manifest);
            continue;
        };
        if let Some(field) = find_difference(&earlier.0, &manifest.0) {
            bail!("{object} has two manifests that differ at {field}; remove or rename one");
        }
    }
    Ok(unique)
}

/// Checks the limits that the hub applies to an artifact.
pub(super) fn check_artifact_size(manifests: &[Manifest]) -> Result<(), BundleError> {
    ManifestBundle::build(manifests.iter().cloned().map(Ok)).map(drop)
}

/// Checks that the hub accepts the manifests of `rollout` inline, even from a client-side `kubectl apply`.
pub(super) fn check_inline_size(manifests: &[Manifest], rollout: &Value) -> Result<()> {
    let json = serde_json::to_string(manifests)?;
    // kubectl escapes each of these characters with six bytes.
    let escaped_size = |json: &str| json.len() + 5 * json.matches(['<', '>', '&']).count();
    let excess = if manifests.len() > Manifests::MAX_INLINE_OBJECTS {
        format!("{} objects, maximum {}", manifests.len(), Manifests::MAX_INLINE_OBJECTS)
    } else if json.len() > Manifests::MAX_INLINE_BYTES {
        format!("{} KiB as JSON, maximum {} KiB", json.len().div_ceil(1024), Manifests::MAX_INLINE_BYTES / 1024)
    } else if crds::parsed_size(json.as_bytes()) > Manifests::MAX_INLINE_PARSED_BYTES {
        "more than 8 MiB of memory when parsed".to_owned()
    } else if escaped_size(&rollout.to_string()) > MAX_LAST_APPLIED_BYTES {
        "it does not fit in the last-applied-configuration annotation of kubectl apply".to_owned()
    } else {
        return Ok(());
    };
    bail!("the payload is too large for inline manifests ({excess}). Publish it with --push oci://HOST/REPOSITORY")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn config_map(name: &str, text: &str) -> Manifest {
        Manifest(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"text": text}}))
    }

    #[test]
    fn differences_name_the_object_and_field() {
        let differences = describe_differences(&[config_map("a", "1")], &[config_map("a", "2"), config_map("b", "")]);
        let expected = [
            "ConfigMap a differs between two renders at .data.text",
            "the first render has nothing where the second has ConfigMap b",
        ];
        assert_eq!(differences, expected);
    }

    #[test]
    fn only_an_existing_payload_can_become_empty() {
        assert!(check_not_empty(&[], &json!({"spec": {}})).unwrap_err().to_string().contains("--update"));
        for spec in [json!({"manifests": []}), json!({"artifact": {}})] {
            check_not_empty(&[], &json!({"spec": spec})).unwrap();
        }
    }

    #[test]
    fn objects_of_the_hub_and_copies_from_a_cluster_are_refused() {
        let check = |manifest: Manifest| {
            let manifests = [manifest];
            check_rendered(&manifests, &manifests, &RenderSource::default())
        };
        let mut manifest = config_map("a", "");
        manifest.0["metadata"]["creationTimestamp"] = Value::Null;
        check(manifest.clone()).unwrap();
        manifest.0["metadata"]["uid"] = "1".into();
        assert!(check(manifest).unwrap_err().to_string().contains("metadata.uid"));
        let api_version = format!("{}/{}", crds::GROUP, crds::VERSION);
        let strategy = json!({"apiVersion": api_version, "kind": "RolloutStrategy", "metadata": {"name": "a"}});
        assert!(check(Manifest(strategy)).is_err());
    }

    #[test]
    fn hooks_and_overrides_need_an_object() {
        let mut hook = config_map("a", "");
        hook.0["metadata"]["annotations"] = json!({"helm.sh/hook": "pre-install"});
        let hooks = [hook];
        assert!(check_rendered(&hooks, &hooks, &RenderSource::default()).is_err());
        let rollout = json!({"spec": {"overrides": [{"target": {"kind": "ConfigMap", "name": "a"}}]}});
        check_overrides(&[config_map("a", "")], &rollout).unwrap();
        assert!(check_overrides(&[config_map("b", "")], &rollout).is_err());
    }

    #[test]
    fn only_exact_copies_are_merged() {
        assert_eq!(remove_duplicates(vec![config_map("a", "1"); 2]).unwrap().len(), 1);
        assert!(remove_duplicates(vec![config_map("a", "1"), config_map("a", "2")]).is_err());
    }

    #[test]
    fn inline_size_includes_the_escapes_of_kubectl() {
        let fits = |text: &str, count| {
            let manifests = [config_map("a", &text.repeat(count))];
            check_inline_size(&manifests, &json!({"spec": {"manifests": manifests}})).is_ok()
        };
        assert!(fits("x", 190 * 1024));
        assert!(!fits("x", 192 * 1024));
        assert!(!fits("<", 43 * 1024));
    }

    #[test]
    fn config_map_with_an_unquoted_value_is_refused() {
        let mut manifests = [config_map("a", "")];
        manifests[0].0["data"]["text"] = true.into();
        let error = check_rendered(&manifests, &manifests, &RenderSource::default()).unwrap_err();
        assert!(error.to_string().contains("data.text"));
    }
}
