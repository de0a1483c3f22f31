//! Finds the obstacles to a pod canary that lie between the objects of an update. Only pod templates wait for the canary,
//! so any other object can start new pods, or cut off the old ones, for all requests at once.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::bridge::{
    PodLabels, find_common_port, find_common_selector, is_same_port, list_container_ports, selects, service_selector,
    target_port, template_labels,
};
use super::{Obstacle, is_used_by};
use crate::config_changes::items;
use crate::{CanaryPods, ObjectRef};

/// The workloads whose ports are followed. Each costs a pass over all Services, routes and network policies.
const MAX_FOLLOWED_WORKLOADS: usize = 8 * CanaryPods::MAX_WORKLOADS;

/// The workloads of an update of manifests, and the objects through which they get requests.
#[derive(Debug, Default)]
pub struct Update {
    objects: BTreeMap<Role, Vec<UpdatedObject>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Workload,
    Service,
    Route,
    NetworkPolicy,
}

impl Role {
    fn of(object: &ObjectRef) -> Option<Self> {
        match (object.group(), object.kind.as_str()) {
            ("", "Service") => Some(Self::Service),
            ("networking.k8s.io", "Ingress") => Some(Self::Route),
            ("gateway.networking.k8s.io", kind) if kind.ends_with("Route") => Some(Self::Route),
            ("networking.k8s.io", "NetworkPolicy") => Some(Self::NetworkPolicy),
            ("", "Pod" | "ReplicationController") | ("apps", "ReplicaSet") => Some(Self::Workload),
            _ => object.serves_requests().then_some(Self::Workload),
        }
    }
}

#[derive(Debug)]
struct UpdatedObject {
    object: ObjectRef,
    old: Value,
    next: Value,
}

impl Update {
    /// Returns true if [`Self::add`] needs the object.
    pub fn involves(object: &ObjectRef) -> bool {
        Role::of(object).is_some()
    }

    /// Adds an object, whether it changes or not. `old` is null for a new object, and `next` for one that the update drops.
    pub fn add(&mut self, object: &ObjectRef, old: &Value, next: &Value) {
        let Some(role) = Role::of(object) else { return };
        let [old, next] = match role {
            Role::Workload => [old, next].map(outline_workload),
            // Pruning waits until all pods are updated.
            _ if next.is_null() => [old, old].map(Value::clone),
            _ => [old, next].map(Value::clone),
        };
        self.objects.entry(role).or_default().push(UpdatedObject { object: object.clone(), old, next });
    }

    /// Returns the first obstacle and its object. `replaced` are the workloads whose pods are replaced, before the update.
    pub fn find_obstacle(&self, replaced: &[Value]) -> Option<(&ObjectRef, Obstacle)> {
        let started: Vec<&UpdatedObject> =
            self.list(Role::Workload).filter(|workload| !has_pods(&workload.old) && has_pods(&workload.next)).collect();
        // Requests can also leave a workload that does not change, as in a blue/green switch.
        let running = self.list(Role::Workload).map(|one| &one.old).filter(|old| has_pods(old));
        let mut old_workloads = replaced.iter().chain(running).take(MAX_FOLLOWED_WORKLOADS);
        let services: Vec<_> = self.list(Role::Service).map(|service| (service, self.bridge(service))).collect();
        self.find_successor(&started).or_else(|| old_workloads.find_map(|one| self.find_cutoff(one, &services)))
    }

    /// Returns a Service as the agent writes it while old and new pods run side by side (rule 28).
    fn bridge(&self, service: &UpdatedObject) -> Value {
        let mut bridged = service.next.clone();
        if service.old.is_null() || service.old["spec"] == service.next["spec"] {
            return bridged;
        }
        let local = self.list(Role::Workload).filter(|one| one.object.namespace == service.object.namespace);
        let labels_of =
            |one: &UpdatedObject| PodLabels { old: template_labels(&one.old), next: template_labels(&one.next) };
        let labels: Vec<PodLabels> = local.clone().map(labels_of).collect();
        let [old, next] = [&service.old, &service.next].map(service_selector);
        let Some(selector) = find_common_selector(&old, &next, &labels) else { return bridged };
        bridged["spec"]["selector"] = selector.into();
        let mut kept = local.zip(&labels).filter(|(_, pods)| selects(&old, &pods.old) && selects(&next, &pods.next));
        let Some((workload, _)) = kept.next() else { return bridged };
        for port in bridged.pointer_mut("/spec/ports").and_then(Value::as_array_mut).into_iter().flatten() {
            if let Some(before) = items(&service.old["spec"]["ports"]).find(|before| is_same_port(before, port))
                && let Some(target) =
                    find_common_port(target_port(before), target_port(port), &workload.old, &workload.next)
            {
                port["targetPort"] = target;
            }
        }
        bridged
    }

    fn list(&self, role: Role) -> impl Iterator<Item = &UpdatedObject> + Clone {
        self.objects.get(&role).into_iter().flatten()
    }

    /// Finds a workload that starts all its pods in the place of another, or behind a Service that exists.
    fn find_successor<'a>(&self, started: &[&'a UpdatedObject]) -> Option<(&'a ObjectRef, Obstacle)> {
        let first = started.first()?;
        let running = self.list(Role::Workload).filter(|workload| has_pods(&workload.old));
        if let Some(stopped) = running.clone().find(|workload| !has_pods(&workload.next)) {
            return Some((&first.object, Obstacle::Successor(stopped.object.to_string())));
        }
        self.list(Role::Service).filter(|service| !service.old.is_null()).find_map(|service| {
            let is_serving = running.clone().any(|workload| is_used_by(&service.old, &workload.old));
            // The Service of a new workload may have pods that the payload does not list.
            let joined = started
                .iter()
                .find(|workload| (is_serving || workload.old.is_null()) && is_used_by(&service.next, &workload.next))?;
            Some((&joined.object, Obstacle::Unlimited(service.object.to_string())))
        })
    }

    /// Finds an object that passes requests to the pods of `workload`, and would stop. `services` have their content during
    /// the canary.
    fn find_cutoff<'a>(
        &'a self,
        workload: &Value,
        services: &[(&'a UpdatedObject, Value)],
    ) -> Option<(&'a ObjectRef, Obstacle)> {
        let mut old_backends = BTreeMap::new();
        let mut next_backends = BTreeMap::new();
        for (service, bridged) in services {
            if is_used_by(&service.old, workload) && !is_used_by(bridged, workload) {
                return Some((&service.object, Obstacle::Selector));
            }
            let old = list_forwards(&service.old, workload);
            let next = list_forwards(bridged, workload);
            if let Some((lost, _)) = old.iter().find(|(forward, _)| !next.contains_key(forward)) {
                return Some((&service.object, Obstacle::TargetPort { port: lost.port, target: lost.target.number }));
            }
            old_backends.extend(index_backends(&service.object.name, &old));
            next_backends.extend(index_backends(&service.object.name, &next));
        }
        let is_local = |change: &&UpdatedObject| workload["metadata"]["namespace"] == change.object.namespace;
        for route in self.list(Role::Route).filter(is_local) {
            let old = list_routed_ports(&route.old, &old_backends);
            let next = list_routed_ports(&route.next, &next_backends);
            if let Some(lost) = old.difference(&next).next() {
                return Some((&route.object, Obstacle::Cutoff(lost.number)));
            }
        }
        let ports: BTreeSet<PodPort<'_>> = old_backends.into_values().collect();
        let policies = self.list(Role::NetworkPolicy).filter(is_local);
        let old = list_blocked_ports(policies.clone().map(|policy| &policy.old), workload, &ports);
        let next = list_blocked_ports(policies.clone().map(|policy| &policy.next), workload, &ports);
        let lost = next.difference(&old).next()?;
        let mut changed = policies.filter(|policy| policy.old["spec"] != policy.next["spec"]);
        let policy = changed.find(|policy| isolates(&policy.old, workload) || isolates(&policy.next, workload))?;
        Some((&policy.object, Obstacle::Cutoff(lost.number)))
    }
}

/// Reduces a workload to its replicas, and the labels and ports of its pods. A payload can have hundreds.
fn outline_workload(workload: &Value) -> Value {
    if workload.is_null() {
        return Value::Null;
    }
    let pod = if workload["kind"] == "Pod" { workload } else { &workload["spec"]["template"] };
    let ports: Vec<&Value> = list_container_ports(pod).collect();
    let template =
        json!({"metadata": {"labels": pod["metadata"]["labels"]}, "spec": {"containers": [{"ports": ports}]}});
    json!({"metadata": {"namespace": workload["metadata"]["namespace"]},
           "spec": {"replicas": workload["spec"]["replicas"], "template": template}})
}

fn has_pods(workload: &Value) -> bool {
    !workload.is_null() && workload["spec"]["replicas"] != 0
}

/// The port numbers of a workload's pods by name.
struct NamedPorts<'a>(BTreeMap<&'a str, i64>);

impl<'a> NamedPorts<'a> {
    fn of(workload: &'a Value) -> Self {
        let ports = list_container_ports(&workload["spec"]["template"]);
        Self(ports.filter_map(|port| Some((port["name"].as_str()?, port["containerPort"].as_i64()?))).collect())
    }

    fn resolve(&self, port: &Value) -> Option<i64> {
        port.as_i64().or_else(|| self.0.get(port.as_str()?).copied())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PodPort<'a> {
    protocol: &'a str,
    number: i64,
}

impl<'a> PodPort<'a> {
    /// `entry` is a port of a Service or of a network policy.
    fn new(entry: &'a Value, number: i64) -> Self {
        Self { protocol: entry["protocol"].as_str().unwrap_or("TCP"), number }
    }
}

/// A port of a Service, and where it leads.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Forward<'a> {
    port: i64,
    app_protocol: &'a str,
    target: PodPort<'a>,
}

/// Returns the ports of a Service that lead to the pods of `workload`, each with its name.
fn list_forwards<'a>(service: &'a Value, workload: &Value) -> BTreeMap<Forward<'a>, &'a str> {
    if !is_used_by(service, workload) || service["spec"]["type"] == "ExternalName" {
        return BTreeMap::new();
    }
    let names = NamedPorts::of(workload);
    let forwards = items(&service["spec"]["ports"]).filter_map(|entry| {
        let target = PodPort::new(entry, names.resolve(target_port(entry))?);
        let app_protocol = entry["appProtocol"].as_str().unwrap_or("http");
        Some((
            Forward { port: entry["port"].as_i64()?, app_protocol, target },
            entry["name"].as_str().unwrap_or_default(),
        ))
    });
    forwards.collect()
}

/// The name of a Service, and the name or number of one of its ports.
type Backend<'a> = (&'a str, String);

fn index_backends<'a>(service: &'a str, forwards: &BTreeMap<Forward<'a>, &str>) -> Vec<(Backend<'a>, PodPort<'a>)> {
    let backends = forwards.iter().flat_map(|(forward, name)| {
        [forward.port.to_string(), (*name).to_owned()].map(|port| ((service, port), forward.target))
    });
    backends.collect()
}

/// Returns the ports of `backends` to which an Ingress or a route of the Gateway API sends requests.
fn list_routed_ports<'a>(route: &'a Value, backends: &BTreeMap<Backend<'a>, PodPort<'a>>) -> BTreeSet<PodPort<'a>> {
    let rules = || items(&route["spec"]["rules"]);
    let paths = rules().flat_map(|rule| items(&rule["http"]["paths"])).map(|path| &path["backend"]);
    let of_ingress = paths.chain([&route["spec"]["defaultBackend"]]).map(|backend| &backend["service"]);
    let of_gateway = rules().flat_map(|rule| items(&rule["backendRefs"])).filter(|backend| backend["weight"] != 0);
    let ports = of_ingress.chain(of_gateway).filter_map(|service| {
        let port = &service["port"];
        let port = port["name"].as_str().map_or_else(|| port.get("number").unwrap_or(port).to_string(), str::to_owned);
        backends.get(&(service["name"].as_str()?, port)).copied()
    });
    ports.collect()
}

/// Returns true if a network policy restricts the connections to the pods of `workload`.
fn isolates(policy: &Value, workload: &Value) -> bool {
    let types = &policy["spec"]["policyTypes"];
    is_used_by(policy, workload) && (types.is_null() || items(types).any(|one| one == "Ingress"))
}

/// Returns those of `ports` that the network policies open to no peer.
fn list_blocked_ports<'a>(
    policies: impl Iterator<Item = &'a Value>,
    workload: &Value,
    ports: &BTreeSet<PodPort<'a>>,
) -> BTreeSet<PodPort<'a>> {
    let policies: Vec<&Value> = policies.filter(|policy| isolates(policy, workload)).collect();
    let rules = policies.iter().copied().flat_map(|policy| items(&policy["spec"]["ingress"]));
    if policies.is_empty() || rules.clone().any(|rule| items(&rule["ports"]).next().is_none()) {
        return BTreeSet::new();
    }
    let names = NamedPorts::of(workload);
    let mut blocked = ports.clone();
    for entry in rules.flat_map(|rule| items(&rule["ports"])) {
        let (first, last) = match (&entry["port"], names.resolve(&entry["port"])) {
            (Value::Null, _) => (0, i64::MAX),
            (_, Some(port)) => (port, entry["endPort"].as_i64().unwrap_or(port).max(port)),
            (_, None) => continue,
        };
        while let Some(open) = blocked.range(PodPort::new(entry, first)..=PodPort::new(entry, last)).next().copied() {
            blocked.remove(&open);
        }
    }
    blocked
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Manifest;
    use crate::pod_canary::replaces_pods;

    fn manifest(api_version: &str, kind: &str, name: &str, spec: &str) -> Value {
        let spec: Value = crate::yaml::from_str(spec).unwrap();
        json!({"apiVersion": api_version, "kind": kind, "metadata": {"namespace": "shop", "name": name}, "spec": spec})
    }

    fn workload(kind: &str, name: &str, app: &str, replicas: u32, port: u32) -> Value {
        let pod = format!("{{containers: [{{ports: [{{name: http, containerPort: {port}}}]}}]}}");
        let spec = format!("{{replicas: {replicas}, template: {{metadata: {{labels: {{app: {app}}}}}, spec: {pod}}}}}");
        manifest("apps/v1", kind, name, &spec)
    }

    fn deployment(name: &str, app: &str, replicas: u32) -> Value {
        workload("Deployment", name, app, replicas, 8080)
    }

    fn service(name: &str, app: &str, ports: &str) -> Value {
        manifest("v1", "Service", name, &format!("{{selector: {{app: {app}}}, ports: [{ports}]}}"))
    }

    fn ingress(service: &str, port: &str) -> Value {
        let path = format!("{{backend: {{service: {{name: {service}, port: {{{port}}}}}}}}}");
        manifest("networking.k8s.io/v1", "Ingress", "web", &format!("{{rules: [{{http: {{paths: [{path}]}}}}]}}"))
    }

    /// Returns the text of the obstacle, or an empty string.
    fn check(old: &[Value], next: &[Value]) -> String {
        let mut changes: BTreeMap<ObjectRef, [Value; 2]> = BTreeMap::new();
        for (side, manifests) in [old, next].into_iter().enumerate() {
            for one in manifests {
                changes.entry(Manifest(one.clone()).object()).or_default()[side] = one.clone();
            }
        }
        let mut update = Update::default();
        let mut replaced = Vec::new();
        for (object, [old, next]) in changes {
            update.add(&object, &old, &next);
            if !old.is_null() && !next.is_null() && replaces_pods(&object, &old, &next) {
                replaced.push(old);
            }
        }
        update.find_obstacle(&replaced).map(|(object, obstacle)| format!("{object} {obstacle}")).unwrap_or_default()
    }

    /// Like [`check`], while the Deployment `web` moves its port `http` from 8080 to 9090.
    fn check_move(old: &[Value], next: &[Value]) -> String {
        let web = |port| [workload("Deployment", "web", "web", 10, port)];
        check(&[old, &web(8080)].concat(), &[next, &web(9090)].concat())
    }

    #[test]
    fn rule_89_workload_must_not_replace_another() {
        let old = [deployment("web", "web", 10), deployment("green", "green", 0)];
        let obstacle = Obstacle::Successor("Deployment shop/web".into());
        for (next, successor) in [
            (vec![deployment("shop", "shop", 10)], "Deployment shop/shop"),
            (vec![workload("StatefulSet", "web", "web", 10, 8080)], "StatefulSet shop/web"),
            (vec![workload("ReplicaSet", "web", "web", 10, 8080)], "ReplicaSet shop/web"),
            (vec![deployment("web", "web", 0), deployment("shop", "shop", 10)], "Deployment shop/shop"),
            (vec![deployment("web", "web", 0), deployment("green", "green", 10)], "Deployment shop/green"),
        ] {
            assert_eq!(check(&old, &next), format!("{successor} {obstacle}"));
        }
        assert_eq!(check(&old, &[]), "", "only a removal");
        assert_eq!(check(&old, &[deployment("web", "web", 10), deployment("mail", "mail", 2)]), "", "only an addition");
    }

    #[test]
    fn rule_89_started_workload_must_not_take_over_requests() {
        let web = deployment("web", "web", 10);
        let front = |app| service("web", app, "{port: 80}");
        let old = [web.clone(), front("web")];
        let expected = format!("Deployment shop/next {}", Obstacle::Unlimited("Service shop/web".into()));
        assert_eq!(check(&old, &[web.clone(), front("web"), deployment("next", "web", 10)]), expected);
        assert_eq!(check(&old, &[web.clone(), front("next"), deployment("next", "next", 10)]), expected);
        assert_eq!(check(&[front("web")], &[front("web"), deployment("next", "web", 10)]), expected);
        assert_eq!(check(&[], &old), "", "an installation");
        assert_eq!(check(&[deployment("web", "web", 0), front("web")], &old), "", "a scale-up from zero");

        let added = [web, front("web"), deployment("next", "next", 10), service("next", "next", "{port: 80}")];
        assert_eq!(check(&old, &added), "");
        let moved = check(
            &[&old[..], &[ingress("web", "number: 80")]].concat(),
            &[&added[..], &[ingress("next", "number: 80")]].concat(),
        );
        assert_eq!(moved, format!("Ingress shop/web {}", Obstacle::Cutoff(80)));
    }

    #[test]
    fn rule_89_service_must_keep_its_ports_to_the_old_pods() {
        let lost = format!("Service shop/web {}", Obstacle::TargetPort { port: 80, target: 8080 });
        for (old, next, expected) in [
            ("{port: 80, targetPort: 8080}", "{port: 80, targetPort: 7070}", lost.as_str()),
            ("{port: 80, targetPort: 8080}", "{port: 80, targetPort: 9090}", ""),
            ("{port: 80, targetPort: http}", "{port: 80, targetPort: web}", &lost),
            ("{port: 80, targetPort: http}", "{port: 80}", &lost),
            ("{port: 80, targetPort: http}", "{port: 81, targetPort: http}", &lost),
            ("{port: 80, targetPort: http}", "{port: 80, targetPort: http, protocol: UDP}", &lost),
            ("{port: 80, targetPort: http}", "{port: 80, targetPort: http, appProtocol: grpc}", &lost),
            ("{port: 80, targetPort: http}", "{port: 80, targetPort: http}", ""),
            ("{port: 80, targetPort: 8080}", "{port: 80, targetPort: http}", ""),
            ("{port: 80, targetPort: 80, protocol: TCP}", "{port: 80}, {port: 9090}", ""),
        ] {
            assert_eq!(check_move(&[service("web", "web", old)], &[service("web", "web", next)]), expected, "{next}");
        }
        let mail = |port| [service("mail", "mail", port)];
        assert_eq!(check_move(&mail("{port: 25}"), &mail("{port: 587}")), "", "the Service of other pods");
        assert_eq!(check_move(&[service("web", "web", "{port: 80}")], &[]), "", "pruning waits");
    }

    #[test]
    fn rule_89_selector_may_change_together_with_the_labels_of_the_pods() {
        let revision = |labels: Value| {
            let mut objects = [deployment("web", "web", 10), service("web", "web", "{port: 80}")];
            objects[0]["spec"]["template"]["metadata"]["labels"] = labels.clone();
            objects[1]["spec"]["selector"] = labels;
            objects
        };
        let old = revision(json!({"app": "web", "version": "1"}));
        assert_eq!(check(&old, &revision(json!({"app": "web", "version": "1", "part": "web"}))), "");
        assert_eq!(check(&old, &revision(json!({"app": "web", "version": "2"}))), "");
        assert_eq!(check(&old, &revision(json!({"version": "2"}))), format!("Service shop/web {}", Obstacle::Selector));
    }

    #[test]
    fn rule_89_requests_must_not_leave_a_workload_that_does_not_change() {
        let with_workloads =
            |others: &[Value]| [others, &[deployment("blue", "blue", 10), deployment("green", "green", 10)]].concat();
        let front = service("web", "blue", "{port: 80, targetPort: 8080}");
        let old = with_workloads(std::slice::from_ref(&front));
        for (app, ports, obstacle) in [
            ("green", "{port: 80, targetPort: 8080}", Obstacle::Selector),
            ("blue", "{port: 80, targetPort: 9090}", Obstacle::TargetPort { port: 80, target: 8080 }),
        ] {
            let next = with_workloads(&[service("web", app, ports)]);
            assert_eq!(check(&old, &next), format!("Service shop/web {obstacle}"));
        }

        let mut annotated = front.clone();
        annotated["metadata"]["annotations"] = json!({"team": "shop"});
        for harmless in [
            vec![annotated],
            vec![service("web", "blue", "{port: 80, targetPort: http}, {port: 9090}")],
            vec![front, service("preview", "green", "{port: 80}"), ingress("preview", "number: 80")],
        ] {
            assert_eq!(check(&old, &with_workloads(&harmless)), "", "{harmless:?}");
        }
    }

    #[test]
    fn rule_89_route_must_keep_leading_to_the_old_pods() {
        let both =
            service("web", "web", "{name: old, port: 80, targetPort: 8080}, {name: new, port: 90, targetPort: 9090}");
        let route = |port: u32| {
            let spec = format!("{{rules: [{{backendRefs: [{{name: web, port: {port}}}]}}]}}");
            manifest("gateway.networking.k8s.io/v1", "HTTPRoute", "web", &spec)
        };
        for (old, next, holds) in [
            (ingress("web", "number: 80"), ingress("web", "number: 90"), true),
            (ingress("web", "name: old"), ingress("web", "name: new"), true),
            (ingress("web", "number: 80"), ingress("web", "name: old"), false),
            (route(80), route(90), true),
            (route(80), route(80), false),
        ] {
            let text = check_move(&[both.clone(), old], &[both.clone(), next]);
            assert_eq!(text.ends_with(&Obstacle::Cutoff(8080).to_string()), holds, "{text}");
        }
    }

    #[test]
    fn rule_89_network_policy_must_keep_the_ports_of_the_old_pods_open() {
        let front = service("web", "web", "{port: 80, targetPort: http}");
        let policy = |rules: &str| manifest("networking.k8s.io/v1", "NetworkPolicy", "web", &format!("{{{rules}}}"));
        let blocked = format!("NetworkPolicy shop/web {}", Obstacle::Cutoff(8080));
        for (rules, expected) in [
            ("ingress: [{ports: [{port: 9090}]}]", blocked.as_str()),
            ("ingress: [{ports: [{port: 8080, protocol: UDP}]}]", &blocked),
            ("policyTypes: [Ingress]", &blocked),
            ("ingress: [{ports: [{port: http}]}]", ""),
            ("ingress: [{ports: [{port: 8000, endPort: 9090}]}]", ""),
            ("ingress: [{}]", ""),
            ("policyTypes: [Egress]", ""),
        ] {
            let next = [front.clone(), policy(rules)];
            assert_eq!(check_move(&[front.clone(), policy("ingress: [{ports: [{port: 8080}]}]")], &next), expected);
            assert_eq!(check_move(std::slice::from_ref(&front), &next), expected, "a new policy with {rules}");
        }
    }
}
