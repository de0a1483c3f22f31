//! Checks that the CRDs in deploy/crds match the types, and that every schema is documented and bounded.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;

fn crdgen(arguments: &[&Path]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_crdgen")).args(arguments).output().unwrap()
}

/// Creates a directory for a single test.
fn dir(name: &str) -> PathBuf {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    std::fs::create_dir_all(&path).unwrap();
    path
}

/// Returns every node of each CRD's spec and status schema, with its path.
fn nodes() -> Vec<(String, Value)> {
    let mut nodes = Vec::new();
    for (file, crd) in crds::custom_resource_definitions() {
        let crd = serde_json::to_value(crd).unwrap();
        let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        for part in ["spec", "status"] {
            collect_nodes(&format!("{file}: {part}"), &schema["properties"][part], &mut nodes);
        }
    }
    assert!(nodes.len() > 100, "too few schema nodes found");
    nodes
}

fn collect_nodes(path: &str, node: &Value, nodes: &mut Vec<(String, Value)>) {
    if node.is_null() {
        return;
    }
    nodes.push((path.to_owned(), node.clone()));
    for (name, child) in node["properties"].as_object().into_iter().flatten() {
        collect_nodes(&format!("{path}.{name}"), child, nodes);
    }
    collect_nodes(&format!("{path}[]"), &node["items"], nodes);
    collect_nodes(&format!("{path}{{}}"), &node["additionalProperties"], nodes);
}

/// Returns the paths of the nodes that violate a rule.
fn violations(rule: impl Fn(&str, &Value) -> bool) -> Vec<String> {
    nodes().into_iter().filter(|(path, node)| !rule(path, node)).map(|(path, _)| path).collect()
}

#[test]
fn checked_in_crds_are_up_to_date() {
    let deploy = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/crds");
    let output = crdgen(&[Path::new("--check"), &deploy]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn crdgen_check_detects_stale_and_missing_files() {
    let dir = dir("stale");
    let check = || crdgen(&[Path::new("--check"), &dir]);
    assert!(crdgen(&[&dir]).status.success());
    assert!(check().status.success());
    std::fs::write(dir.join("memberclusters.yaml"), "edited by hand").unwrap();
    std::fs::remove_file(dir.join("rolloutassignments.yaml")).unwrap();
    let output = check();
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(!output.status.success() && stderr.contains("memberclusters.yaml, "), "{stderr}");
    assert!(stderr.contains("rolloutassignments.yaml") && !stderr.contains("clusterscoperollouts.yaml"), "{stderr}");
    assert_eq!(crdgen(&[]).status.code(), Some(2), "usage");
}

#[test]
fn crds_are_cluster_scoped_with_status_and_short_names() {
    let found: Vec<(String, String, bool)> = crds::custom_resource_definitions()
        .into_iter()
        .map(|(_, crd)| {
            let spec = crd.spec;
            assert_eq!((spec.scope.as_str(), spec.group.as_str()), ("Cluster", crds::GROUP));
            let version = &spec.versions[0];
            assert!(version.name == crds::VERSION && version.served && version.storage);
            let has_status = version.subresources.as_ref().is_some_and(|resources| resources.status.is_some());
            (spec.names.kind, spec.names.short_names.unwrap_or_default().join(","), has_status)
        })
        .collect();
    let expected = [
        ("ClusterScopeRollout", "csro"),
        ("MemberCluster", "romc"),
        ("RolloutAction", "roact"),
        ("RolloutAnalysisTemplate", "roat"),
        ("RolloutPolicy", "ropol"),
        ("RolloutStrategy", "rostrat"),
        ("RolloutAssignment", "roas"),
    ];
    assert_eq!(
        found,
        expected.map(|(kind, short)| (
            kind.to_owned(),
            short.to_owned(),
            !matches!(short, "roat" | "ropol" | "rostrat")
        ))
    );
}

#[test]
fn names_shadow_no_common_resource() {
    // kubectl prefers a category to a resource, and picks one of two resources with the same short name. These belong to Argo,
    // Flagger, Flux, Istio, OpenShift, KubeFleet, Open Cluster Management, Cluster API and Kubernetes itself.
    let taken = "all rollout rollouts ro ar at cat exp app apps appset canary ks hr gitrepo fluxcd ra pa ap vs dr gw se \
                 mc mcp cluster clusters cl crp mcl mw ma md ms rs rc cs sa sc";
    for (file, crd) in crds::custom_resource_definitions() {
        let names = crd.spec.names;
        for name in names.short_names.into_iter().chain(names.categories).flatten() {
            assert!(!taken.split_whitespace().any(|other| other == name), "{file}: {name}");
        }
    }
}

#[test]
fn every_field_has_a_description() {
    let has_description = |path: &str, node: &Value| {
        let field = !path.ends_with("[]") && !path.ends_with("{}");
        !field || node["description"].as_str().is_some_and(|text| !text.trim().is_empty())
    };
    assert_eq!(violations(has_description), [""; 0]);
}

#[test]
fn rule_45_every_spec_list_map_and_string_is_bounded() {
    // An assignment's images come from a bounded payload or a live workload, and no CEL rule reads them.
    let is_exempt = |path: &str| path.starts_with("rolloutassignments.yaml") && path.ends_with("images{}");
    let is_bounded = |path: &str, node: &Value| match node["type"].as_str() {
        _ if !path.contains(": spec") || is_exempt(path) => true,
        Some("string") => node["maxLength"].is_u64() || node["enum"].is_array(),
        Some("array") => node["maxItems"].is_u64(),
        Some("object") => node["additionalProperties"].is_null() || node["maxProperties"].is_u64(),
        _ => true,
    };
    assert_eq!(violations(is_bounded), [""; 0]);
}

#[test]
fn integers_use_a_supported_format() {
    let has_known_format =
        |_: &str, node: &Value| node["type"] != "integer" || matches!(node["format"].as_str(), Some("int32" | "int64"));
    assert_eq!(violations(has_known_format), [""; 0]);
}

#[test]
fn int_or_percent_is_int_or_string_with_bounds() {
    let node = nodes().into_iter().find(|(path, _)| path.ends_with("rolloutStrategy.maxConcurrency")).unwrap().1;
    assert_eq!(node["x-kubernetes-int-or-string"], true);
    assert_eq!((node["minimum"].as_f64(), node["maximum"].as_f64()), (Some(1.0), Some(100_000.0)));
    assert_eq!(node["pattern"], "^(100|[1-9][0-9]?)%$");
    assert_eq!(node["default"], "10%");
}

#[test]
fn rule_12_failure_budget_may_be_zero() {
    let node = nodes().into_iter().find(|(path, _)| path.ends_with("rolloutStrategy.maxFailures")).unwrap().1;
    assert_eq!((node["minimum"].as_f64(), node["maximum"].as_f64()), (Some(0.0), Some(100_000.0)));
    assert_eq!(node["pattern"], "^(100|[1-9]?[0-9])%$");
    assert_eq!(node["default"], 0);
}

#[test]
fn rule_01_workload_kind_namespace_and_name_are_immutable() {
    for field in ["kind", "namespace", "name"] {
        let (_, node) =
            nodes().into_iter().find(|(path, _)| path.ends_with(&format!("spec.workload.{field}"))).unwrap();
        let rules = node["x-kubernetes-validations"].as_array().cloned().unwrap_or_default();
        assert!(rules.iter().any(|rule| rule["rule"] == "self == oldSelf"), "{field}: {rules:?}");
    }
}

#[test]
fn rule_44_action_is_immutable_and_requires_reason() {
    let (_, node) = nodes().into_iter().find(|(path, _)| path == "rolloutactions.yaml: spec").unwrap();
    let rules = node["x-kubernetes-validations"].as_array().cloned().unwrap_or_default();
    assert!(rules.iter().any(|rule| rule["rule"] == "self == oldSelf"), "{rules:?}");
    assert!(rules.iter().any(|rule| rule["fieldPath"] == ".reason"), "{rules:?}");
}
