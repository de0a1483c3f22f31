//! The manifests that a playground installs: both charts with playground values, plus a few patches that values cannot
//! express.

use anyhow::{Context as _, Result};
use crds::{GateMode, REMOTE_AGENT_NAMESPACE};
use serde_json::{Value, json};

use super::Fleet;
use super::charts::{self, NAMESPACE};
use super::controllers::{NAME_IN_CHART, STATEFUL_SET, agents_urls};
use super::options::Options;
use crate::alertmanager::Alertmanager;
use crate::assets::Assets;
use crate::objects::{namespace, secret};
use crate::pki::{CertificateAuthority, MEMBER_ORGANIZATION, REMOTE_AGENT_ORGANIZATION, REPLICA_ORGANIZATION};

/// Alert resend interval. Short, because a test waits for a resend.
const RESEND_SECONDS: u64 = 10;
/// Source name under which rollouts reference the playground's Prometheus.
const SOURCE: &str = "central";
/// Directory of the fault injection file in a controller's pod.
const FAULT_DIR: &str = "/var/lib/faults";

/// Inputs for rendering a playground's manifests.
pub(super) struct Manifests<'a> {
    pub fleet: &'a Fleet,
    pub options: &'a Options,
    pub assets: &'a Assets,
    /// CA that stands in for cert-manager, or `None` if the controllers issue certificates.
    pub issuer: Option<&'a CertificateAuthority>,
}

impl Manifests<'_> {
    /// Returns all objects for the hub.
    pub async fn hub_objects(&self) -> Result<Vec<Value>> {
        let mut text = self.template("rollout-hub", &self.hub_values()).await?;
        for (ordinal, controller) in self.fleet.controllers.iter().enumerate() {
            text = text.replace(&format!("{NAME_IN_CHART}-{ordinal}"), &controller.id);
        }
        for prefix in ["statefulSet: ", "[statefulsets/scale]\n  resourceNames: ["] {
            let name = format!("{prefix}{NAME_IN_CHART}");
            let uses_etcd = !self.options.etcd_endpoints.is_empty();
            anyhow::ensure!(uses_etcd || text.contains(&name), "the hub chart no longer contains \"{name}\"");
            text = text.replace(&name, &format!("{prefix}{STATEFUL_SET}"));
        }
        // The fault injection file uses a `hostPath` volume, which the restricted standard forbids.
        let mut objects = vec![namespace(NAMESPACE, !self.options.faults)];
        objects.extend(self.options.inventories.iter().map(|(_, name)| namespace(name, false)));
        // Tests add their certificate files to this Secret.
        objects.push(secret(NAMESPACE, "alerts", &json!({})));
        for mut object in crds::yaml::documents::<Value>(&text)? {
            self.patch_object(&mut object)?;
            objects.push(object);
        }
        if let Some(issuer) = self.issuer {
            for id in self.fleet.controllers.iter().map(|controller| &controller.id) {
                objects.push(secret(
                    NAMESPACE,
                    &format!("{id}-tls"),
                    &issuer.issue_secret_data(REPLICA_ORGANIZATION, id)?,
                ));
            }
            objects.push(secret(
                REMOTE_AGENT_NAMESPACE,
                "cluster-agent-remote-tls",
                &issuer.issue_secret_data(REMOTE_AGENT_ORGANIZATION, "remote-agent")?,
            ));
        }
        Ok(objects)
    }

    /// Returns all objects for a member. The chart gets its `name` only with an external issuer; otherwise `enroll` supplies it.
    pub async fn member_objects(&self, name: &str, agent_namespace: &str) -> Result<Vec<Value>> {
        let mut values = self.common_values();
        values["namespace"] = json!(agent_namespace);
        values["manifests"] = self.options.manifests_value();
        values["analysis"]["jobs"] = self.options.analysis_jobs.clone();
        values["analysis"]["web"] = self.options.analysis_web.clone();
        // Run one agent per member, regardless of the node count.
        values["nodeSelector"] = json!({"kubernetes.io/hostname": "node-1"});
        // All agents share one Prometheus and query it as if it were local.
        values["prometheus"] = json!({"url": self.prometheus_url().unwrap_or_default()});
        for (key, value) in self.options.member_values.get(name).into_iter().flatten() {
            values[key] = value.clone();
        }
        let mut objects = vec![namespace(agent_namespace, true)];
        objects.extend(self.options.manifests.iter().map(|(name, _)| namespace(name, false)));
        if let Some(issuer) = self.issuer {
            values["member"] = json!({"name": name});
            values["hub"] = json!({"urls": agents_urls(&self.fleet.controllers)});
            values["tls"] = json!({"secretName": "tls"});
            objects.push(secret(agent_namespace, "tls", &issuer.issue_secret_data(MEMBER_ORGANIZATION, name)?));
        }
        objects.extend(crds::yaml::documents::<Value>(&self.template("rollout-member", &values).await?)?);
        Ok(objects)
    }

    async fn template(&self, chart: &str, values: &Value) -> Result<String> {
        let set_flags =
            values.as_object().into_iter().flatten().map(|(key, value)| format!("--set-json={key}={value}"));
        let arguments: Vec<String> = set_flags.chain(["--no-hooks".to_owned()]).collect();
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        match &self.options.commit {
            Some(commit) => charts::template_from(&commit.deploy, self.assets, chart, &arguments).await,
            None => charts::template(self.assets, chart, &arguments).await,
        }
    }

    fn common_values(&self) -> Value {
        let endpoint = self.options.collector.as_ref().map(|address| format!("http://{address}"));
        json!({"log": {"format": "text"}, "traces": {"endpoint": endpoint.unwrap_or_default()}})
    }

    fn hub_values(&self) -> Value {
        let Self { fleet, options, .. } = self;
        let urls = fleet.alertmanagers.iter().map(Alertmanager::url).chain(options.external_alertmanager.as_deref());
        let alertmanagers: Vec<_> = urls.map(|url| json!({"address": url})).collect();
        let mut values = self.common_values();
        values["replicaCount"] = json!(fleet.controllers.len());
        values["agents"] = json!({"address": agents_urls(&fleet.controllers).join(",")});
        values["remoteAgents"] = json!({"manifests": options.manifests_value(), "replicas": options.remote_agents()});
        values["remoteAgents"]["analysis"]["jobs"] = options.analysis_jobs.clone();
        values["remoteAgents"]["analysis"]["web"] = options.analysis_web.clone();
        values["inventory"] = options.inventory_value();
        values["dashboard"] = json!({"login": if options.login { "Always" } else { "Exposed" }});
        values["operations"] = json!({"login": false});
        values["alerts"] = json!({
            "alertmanagers": alertmanagers,
            "resendSeconds": RESEND_SECONDS,
            "labels": {"hub": "playground"},
            "filesSecretName": "alerts",
            "warmUpSeconds": 0,
        });
        values["registries"] = json!([{"url": fleet.registry.url(), "plainHttp": true}]);
        values["store"] = json!({"cluster": "playground", "etcd": {"endpoints": options.etcd_endpoints}});
        if let Some(address) = options.prometheus_proxy.as_deref().or(self.prometheus_url()) {
            values["prometheus"] = json!({"sources": [{"name": SOURCE, "address": address, "externalUrl": address}]});
        } else {
            values["gates"] = json!({"whenUnconfigured": GateMode::TimerOnly});
        }
        if let Some(limit) = &options.controller_memory_limit {
            values["resources"] = json!({"limits": {"memory": limit}});
        }
        if self.issuer.is_some() {
            values["tls"] = json!({"secretSuffix": "tls"});
        }
        for (key, value) in &options.hub_values {
            values[key] = value.clone();
        }
        values
    }

    fn prometheus_url(&self) -> Option<&str> {
        self.fleet.metrics.as_ref().map(|metrics| metrics.prometheus.url())
    }

    fn patch_object(&self, object: &mut Value) -> Result<()> {
        if object["kind"] == "Deployment" {
            // Delete the old pod first. The new pod takes over its name and address in the playground (its slot), which
            // must be free.
            object["spec"]["strategy"] = json!({"type": "Recreate"});
        }
        if object["kind"] != "StatefulSet" {
            return Ok(());
        }
        object["metadata"]["name"] = json!(STATEFUL_SET);
        object["spec"]["ordinals"] = json!({"start": 1});
        if self.options.faults {
            let file = self.fleet.dir.fault_file();
            let variable = json!({"name": "CLUSTERROLLOUT_FAULT_FILE", "value": format!("{FAULT_DIR}/fault")});
            for (list, item) in [
                ("/volumes", json!({"name": "faults", "hostPath": {"path": file.parent()}})),
                ("/containers/0/volumeMounts", json!({"name": "faults", "mountPath": FAULT_DIR})),
                ("/containers/0/env", variable),
            ] {
                let found = object["spec"]["template"]["spec"].pointer_mut(list).and_then(Value::as_array_mut);
                found.with_context(|| format!("the controller's pod has no {list}"))?.push(item);
            }
        }
        Ok(())
    }
}
