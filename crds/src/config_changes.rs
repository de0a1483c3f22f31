//! Which workloads a change to a ConfigMap restarts (rule 84). The agent, `plan` and `diff` share these rules.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

/// On a workload, `true` or `false` overrides whether a changed ConfigMap restarts it. On a ConfigMap, `false` says that
/// its readers reload it.
pub const RESTART_ANNOTATION: &str = "rollout.example.com/restart-on-config-change";
/// The pod template annotation with which the agent restarts a workload.
pub const CONFIG_REVISION_ANNOTATION: &str = "rollout.example.com/config-revision";

/// The changed keys of ConfigMaps, by namespace and name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ConfigChanges(BTreeMap<(String, String), BTreeSet<String>>);

/// What a changed ConfigMap means for a workload that references it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigEffect {
    /// The pods restart for the ConfigMap with this name.
    Restart(String),
    /// The pods would keep running, which holds the update. The text names the ConfigMap, the workload, the reason and the fix.
    Untested(String),
}

impl ConfigChanges {
    /// Adds the keys in which two versions of a ConfigMap differ. `old` is null if the ConfigMap is new.
    pub fn add(&mut self, old: &Value, new: &Value) {
        let mut keys = BTreeSet::new();
        for field in ["data", "binaryData"] {
            let all = [old, new].into_iter().filter_map(|side| side[field].as_object()).flat_map(|data| data.keys());
            // The API server stores null as an empty string.
            let differs = |key: &&String| old[field].get(*key).map(text) != new[field].get(*key).map(text);
            keys.extend(all.filter(differs).cloned());
        }
        if !keys.is_empty() && new["metadata"]["annotations"][RESTART_ANNOTATION] != "false" {
            self.0.entry(key_in_namespace(new, &new["metadata"]["name"])).or_default().extend(keys);
        }
    }

    /// Adds the changes to other ConfigMaps.
    pub fn extend(&mut self, other: &Self) {
        self.0.extend(other.0.clone());
    }

    /// Returns the effect on an object that changes from `old` to `new`. Returns `None` if the object keeps no pods
    /// running, reads no changed key, or reloads.
    pub fn effect_on(&self, old: &Value, new: &Value) -> Option<ConfigEffect> {
        let setting = &new["metadata"]["annotations"][RESTART_ANNOTATION];
        if setting == "false" || new["kind"] == "Job" {
            return None;
        }
        // A new reference changes the pod template anyway, as with the hashed names of Kustomize.
        let config_map = self.find_changed(old).and(self.find_changed(new))?;
        // If v2 opted in along with its change, a revert to v1 must restart the pods too.
        let has_opted_in = setting == "true" || old["metadata"]["annotations"][RESTART_ANNOTATION] == "true";
        match check_restart(old, new) {
            Err(obstacle) if !has_opted_in => {
                let [namespace, name] = ["namespace", "name"].map(|field| text(&new["metadata"][field]));
                Some(ConfigEffect::Untested(format!(
                    "the change to ConfigMap {namespace}/{config_map} is untested: {} {namespace}/{name} is not restarted, because {obstacle}; annotate it with {RESTART_ANNOTATION}: \"true\" to restart it, or \"false\" not to",
                    text(&new["kind"])
                )))
            }
            _ => Some(ConfigEffect::Restart(config_map.to_owned())),
        }
    }

    /// Returns the name of a ConfigMap of which the workload's pods read a changed key.
    fn find_changed<'a>(&self, workload: &'a Value) -> Option<&'a str> {
        let is_changed = |reference: &&Value| {
            let Some(changed) = self.0.get(&key_in_namespace(workload, &reference["name"])) else { return false };
            let selectors = items(&reference["items"]).chain([*reference]);
            let mut keys = selectors.filter_map(|selector| selector["key"].as_str()).peekable();
            keys.peek().is_none() || keys.any(|key| changed.contains(key))
        };
        list_references(&workload["spec"]["template"]["spec"]).into_iter().find(is_changed)?["name"].as_str()
    }
}

/// Returns the fields of a pod spec that can reference a ConfigMap. Those that are unset are null.
pub(crate) fn list_references(pod: &Value) -> Vec<&Value> {
    let mut references = Vec::new();
    for volume in items(&pod["volumes"]) {
        references.push(&volume["configMap"]);
        references.extend(items(&volume["projected"]["sources"]).map(|source| &source["configMap"]));
    }
    for container in items(&pod["initContainers"]).chain(items(&pod["containers"])) {
        references.extend(items(&container["envFrom"]).map(|source| &source["configMapRef"]));
        references.extend(items(&container["env"]).map(|variable| &variable["valueFrom"]["configMapKeyRef"]));
    }
    references
}

/// Fails if a restart would mean downtime or do nothing. A field that `new` omits has its value from `old`.
fn check_restart(old: &Value, new: &Value) -> Result<(), &'static str> {
    let field = |path: &str| new.pointer(path).or(old.pointer(path)).unwrap_or(&Value::Null);
    let is_single = field("/spec/replicas").as_i64().unwrap_or(1) == 1;
    let max_surge = field("/spec/strategy/rollingUpdate/maxSurge");
    let stops_first = max_surge == 0 || max_surge == "0%";
    match (text(&new["apiVersion"]), text(&new["kind"])) {
        _ if field("/spec/strategy/type") == "Recreate" => Err("its strategy is Recreate"),
        _ if field("/spec/updateStrategy/type") == "OnDelete" => Err("its strategy is OnDelete"),
        (_, kind) if is_single && (kind == "StatefulSet" || stops_first) => Err("its only pod would be down"),
        ("apps/v1", "Deployment" | "StatefulSet" | "DaemonSet") | ("argoproj.io/v1alpha1", "Rollout") => Ok(()),
        _ => Err("its controller may not replace its pods gradually"),
    }
}

fn key_in_namespace(object: &Value, name: &Value) -> (String, String) {
    (text(&object["metadata"]["namespace"]).to_owned(), text(name).to_owned())
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(crate) fn items(list: &Value) -> impl Iterator<Item = &Value> + Clone {
    list.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENV_FROM: &str = "containers: [{envFrom: [{configMapRef: {name: app}}]}]";

    fn yaml(text: &str) -> Value {
        crate::yaml::from_str(text).unwrap()
    }

    fn workload(kind: &str, spec: &str, pod: &str) -> Value {
        yaml(&format!(
            "{{apiVersion: apps/v1, kind: {kind}, metadata: {{namespace: shop}}, spec: {{template: {{spec: {{{pod}}}}}, {spec}}}}}"
        ))
    }

    fn effect(workload: &Value) -> &'static str {
        effect_between(workload, workload)
    }

    fn effect_between(before: &Value, after: &Value) -> &'static str {
        let mut changes = ConfigChanges::default();
        let new = yaml("{metadata: {namespace: shop, name: app}, data: {host: new, same: a, empty: null}}");
        changes.add(&yaml("data: {host: old, same: a, empty: '', gone: a}"), &new);
        match changes.effect_on(before, after) {
            Some(ConfigEffect::Restart(_)) => "restart",
            Some(ConfigEffect::Untested(_)) => "untested",
            None => "none",
        }
    }

    #[test]
    fn rule_84_workload_restarts_if_it_reads_a_changed_key() {
        for (pod, expected) in [
            (ENV_FROM, "restart"),
            ("initContainers: [{env: [{valueFrom: {configMapKeyRef: {name: app, key: gone}}}]}]", "restart"),
            ("volumes: [{configMap: {name: app}}]", "restart"),
            ("volumes: [{projected: {sources: [{configMap: {name: app, items: [{key: host}]}}]}}]", "restart"),
            ("volumes: [{configMap: {name: app, items: [{key: same}, {key: empty}]}}]", "none"),
            ("containers: [{env: [{valueFrom: {configMapKeyRef: {name: app, key: same}}}]}]", "none"),
            ("containers: [{envFrom: [{configMapRef: {name: other}}, {secretRef: {name: app}}]}]", "none"),
        ] {
            assert_eq!(effect(&workload("Deployment", "", pod)), expected, "{pod}");
        }
        let mut elsewhere = workload("Deployment", "", ENV_FROM);
        elsewhere["metadata"]["namespace"] = "pay".into();
        assert_eq!(effect(&elsewhere), "none");
    }

    #[test]
    fn rule_84_restart_is_opt_in_where_it_means_downtime_or_does_nothing() {
        for (kind, spec, default) in [
            ("Deployment", "replicas: 1", "restart"),
            ("StatefulSet", "replicas: 2", "restart"),
            ("DaemonSet", "", "restart"),
            ("Deployment", "strategy: {type: Recreate}", "untested"),
            ("Deployment", "strategy: {rollingUpdate: {maxSurge: 0}}", "untested"),
            ("DaemonSet", "updateStrategy: {type: OnDelete}", "untested"),
            ("StatefulSet", "", "untested"),
            ("CloneSet", "", "untested"),
        ] {
            let mut workload = workload(kind, spec, ENV_FROM);
            assert_eq!(effect(&workload), default, "{kind} {spec}");
            for (setting, expected) in [("true", "restart"), ("false", "none")] {
                workload["metadata"]["annotations"][RESTART_ANNOTATION] = setting.into();
                assert_eq!(effect(&workload), expected, "{kind} {spec}");
            }
        }
    }

    #[test]
    fn rule_84_revision_that_removes_the_annotation_leaves_no_change_unread() {
        let plain = workload("Deployment", "strategy: {type: Recreate}", ENV_FROM);
        for (setting, expected) in [("true", "restart"), ("false", "untested")] {
            let mut annotated = plain.clone();
            annotated["metadata"]["annotations"][RESTART_ANNOTATION] = setting.into();
            assert_eq!(effect_between(&annotated, &plain), expected);
        }
    }
}
