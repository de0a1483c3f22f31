//! The objects that a playground installs: the two charts with its values, and the few changes that no value makes.

use anyhow::{Context as _, Result};
use crds::{GateMode, HOSTS_NAMESPACE};
use serde_json::{Value, json};

use super::Fleet;
use super::charts::{self, NAMESPACE};
use super::controllers::{NAME_IN_CHART, STATEFUL_SET, agents_urls};
use super::options::Options;
use crate::assets::Assets;
use crate::objects::{namespace, secret};
use crate::pki::{Authority, HOST_ORGANIZATION, MEMBER_ORGANIZATION, REPLICA_ORGANIZATION};

/// Seconds after which alerts are repeated: often, since a test waits for that.
const RESEND_SECONDS: u64 = 10;
/// The token with which Alertmanagers tell the controllers of alerts.
pub(super) const ALERT_TOKEN: &str = "playground";
/// The name of the playground's Prometheus in rollouts.
const SOURCE: &str = "central";
/// The folder in a controller's pod that has the file of faults.
const FAULTS: &str = "/var/lib/faults";

/// The makings of a playground's manifests.
pub(super) struct Manifests<'a> {
    pub fleet: &'a Fleet,
    pub options: &'a Options,
    pub assets: &'a Assets,
    /// The authority that stands in for cert-manager; none if the controllers sign certificates.
    pub issuer: Option<&'a Authority>,
}

impl Manifests<'_> {
    /// All objects of the hub.
    pub async fn hub(&self) -> Result<Vec<Value>> {
        let mut text = self.template("rollout-hub", &self.hub_values()).await?;
        for (ordinal, controller) in self.fleet.controllers.iter().enumerate() {
            text = text.replace(&format!("{NAME_IN_CHART}-{ordinal}"), &controller.id);
        }
        for place in ["statefulSet: ", "[statefulsets/scale]\n  resourceNames: ["] {
            let name = format!("{place}{NAME_IN_CHART}");
            anyhow::ensure!(text.contains(&name), "the hub's chart no longer has \"{name}\"");
            text = text.replace(&name, &format!("{place}{STATEFUL_SET}"));
        }
        // The file of faults comes by a hostPath.
        let mut objects = vec![namespace(NAMESPACE, !self.options.faults)];
        objects.extend(self.options.inventories.iter().map(|(_, name)| namespace(name, false)));
        objects.push(secret(NAMESPACE, "alerts", &json!({"token": ALERT_TOKEN})));
        for mut object in crds::yaml::documents::<Value>(&text)? {
            self.adapt(&mut object)?;
            objects.push(object);
        }
        if let Some(issuer) = self.issuer {
            for id in self.fleet.controllers.iter().map(|controller| &controller.id) {
                objects.push(secret(NAMESPACE, &format!("{id}-tls"), &issuer.files(REPLICA_ORGANIZATION, id)?));
            }
            objects.push(secret(
                HOSTS_NAMESPACE,
                "cluster-agent-hosted-tls",
                &issuer.files(HOST_ORGANIZATION, "host")?,
            ));
        }
        Ok(objects)
    }

    /// The objects of a member. Its name matters only where an issuer makes its certificate; else it comes by `enroll`.
    pub async fn member(&self, name: &str) -> Result<Vec<Value>> {
        let mut values = self.common_values();
        values["manifests"] = self.options.manifests_value();
        // One agent for each member, whatever the number of nodes.
        values["nodeSelector"] = json!({"kubernetes.io/hostname": "node-1"});
        // One for all clusters: each agent asks it as if it were its own.
        values["prometheus"] = json!({"url": self.prometheus().unwrap_or_default()});
        let mut objects = vec![namespace(NAMESPACE, true)];
        objects.extend(self.options.manifests.iter().map(|(name, _)| namespace(name, false)));
        if let Some(issuer) = self.issuer {
            values["member"] = json!({"name": name});
            values["hub"] = json!({"urls": agents_urls(&self.fleet.controllers)});
            values["tls"] = json!({"secretName": "tls"});
            objects.push(secret(NAMESPACE, "tls", &issuer.files(MEMBER_ORGANIZATION, name)?));
        }
        objects.extend(crds::yaml::documents::<Value>(&self.template("rollout-member", &values).await?)?);
        Ok(objects)
    }

    async fn template(&self, chart: &str, values: &Value) -> Result<String> {
        let set = values.as_object().into_iter().flatten().map(|(key, value)| format!("--set-json={key}={value}"));
        let arguments: Vec<String> = set.chain(["--no-hooks".to_owned()]).collect();
        charts::template(self.assets, chart, &arguments.iter().map(String::as_str).collect::<Vec<_>>()).await
    }

    fn common_values(&self) -> Value {
        let endpoint = self.options.collector.as_ref().map(|address| format!("http://{address}"));
        json!({"log": {"format": "text"}, "traces": {"endpoint": endpoint.unwrap_or_default()}})
    }

    fn hub_values(&self) -> Value {
        let Self { fleet, options, .. } = self;
        let alertmanagers: Vec<_> = fleet.alertmanagers.iter().map(|one| json!({"address": one.url()})).collect();
        let mut values = self.common_values();
        values["replicaCount"] = json!(fleet.controllers.len());
        values["agents"] = json!({"address": agents_urls(&fleet.controllers).join(",")});
        values["hosts"] = json!({"replicas": options.hosts()});
        values["inventory"] = options.inventory_value();
        values["people"] = json!({"login": if options.login { "Always" } else { "Exposed" }});
        values["operations"] = json!({"login": false});
        values["gates"] = json!({"whenUnconfigured": GateMode::TimerOnly});
        values["alerts"] = json!({
            "alertmanagers": alertmanagers,
            "resendSeconds": RESEND_SECONDS,
            "labels": {"hub": "playground"},
            "filesSecretName": "alerts",
            "webhook": {"bearerTokenFile": "/etc/global-controller/alerts/token"},
        });
        values["store"] = json!({"cluster": "playground"});
        if let Some(address) = self.prometheus() {
            values["prometheus"] = json!({"sources": [{"name": SOURCE, "address": address}]});
            values["gates"]["successRate"] = json!({"good": requests(",code!~\"5..\""), "total": requests("")});
        }
        if self.issuer.is_some() {
            values["tls"] = json!({"secretSuffix": "tls"});
        }
        values
    }

    fn prometheus(&self) -> Option<&str> {
        self.fleet.metrics.as_ref().map(|metrics| metrics.prometheus.url())
    }

    fn adapt(&self, object: &mut Value) -> Result<()> {
        if object["kind"] == "Deployment" {
            // A new pod gets the part of an old one only when that has gone.
            object["spec"]["strategy"] = json!({"type": "Recreate"});
        }
        if object["kind"] != "StatefulSet" {
            return Ok(());
        }
        object["metadata"]["name"] = json!(STATEFUL_SET);
        object["spec"]["ordinals"] = json!({"start": 1});
        if self.options.faults {
            let file = self.fleet.folder.fault_file();
            let variable = json!({"name": "CLUSTERROLLOUT_FAULT_FILE", "value": format!("{FAULTS}/fault")});
            for (list, item) in [
                ("/volumes", json!({"name": "faults", "hostPath": {"path": file.parent()}})),
                ("/containers/0/volumeMounts", json!({"name": "faults", "mountPath": FAULTS})),
                ("/containers/0/env", variable),
            ] {
                let found = object["spec"]["template"]["spec"].pointer_mut(list).and_then(Value::as_array_mut);
                found.with_context(|| format!("the controller's pod has no {list}"))?.push(item);
            }
        }
        Ok(())
    }
}

/// The query for the number of simulated requests that have `more` labels.
fn requests(more: &str) -> String {
    let labels = r#"cluster="{{cluster}}",namespace="{{namespace}}",workload="{{workload}}""#;
    format!("sum(increase(http_requests_total{{{labels}{more}}}[{{{{window}}}}]))")
}
