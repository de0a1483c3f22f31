//! Ends a pod canary whose agent is gone, and gives the borrowed fields back (rule 89).

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use field_ownership::pod_canary::history::{History, ReplicaSet, extract_template};
use field_ownership::pod_canary::{ANNOTATION, Goal, has_borrowed_fields};
use k8s_openapi::api::apps::v1 as apps;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::Api;
use kube::api::{DynamicObject, ListParams};
use kube::core::Selector;
use rollout_client::with_timeout;
use serde_json::{Value, json};

use super::replace;

/// How long Kubernetes gets to remove the canary pods while `maxUnavailable` is raised. It usually needs a second.
const REMOVAL_TIMEOUT: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Rolls back or promotes the canary of a Deployment or `StatefulSet`. Returns what was done, or `None` if it has no canary.
pub(super) async fn end_canary(
    api: &Api<DynamicObject>,
    name: &str,
    manager: &str,
    promotes: bool,
) -> Result<Option<&'static str>> {
    let until = Instant::now() + REMOVAL_TIMEOUT;
    let mut result = None;
    while Instant::now() < until {
        let live = json!(with_timeout(api.get_opt(name)).await?);
        if !has_borrowed_fields(&live) {
            return Ok(result);
        }
        let history = read_history(api, &live).await?;
        let fields =
            history.find_borrowed(&live).with_context(|| format!("cannot read its annotation {ANNOTATION}"))?;
        let mut next = fields.next_state(&live, Goal::Release);
        if promotes && fields.is_recreating {
            bail!("its pod canary was being recreated, so it has the old template; omit --promote-canaries");
        } else if promotes {
            result = Some("pod canary promoted");
        } else if fields.pods.is_some() {
            next = fields.next_state(&live, history.plan_removal(&live));
            next["spec"]["template"] = read_template(api, &live, history.find_previous(&fields)).await?.context(
                "the template of its old pods is gone; restore it yourself, and then pass --promote-canaries",
            )?;
            result = Some("pod canary rolled back");
        } else if fields.has_other_values() && history.has_canary_pods() {
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        }
        if !replace(api, name, next, manager).await? {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    bail!("its canary pods were not removed within {}s; check whether it is paused", REMOVAL_TIMEOUT.as_secs())
}

async fn read_history(api: &Api<DynamicObject>, live: &Value) -> Result<History> {
    if live["kind"] != "Deployment" {
        return Ok(History::default());
    }
    let selector = Selector::try_from(serde_json::from_value::<LabelSelector>(live["spec"]["selector"].clone())?)?;
    let api = Api::<apps::ReplicaSet>::namespaced(api.clone().into_client(), metadata(live, "namespace"));
    let sets = with_timeout(api.list(&ListParams::default().labels_from(&selector))).await?;
    Ok(History::new(sets.iter().filter_map(|set| ReplicaSet::parse(&json!(set), metadata(live, "uid"))).collect()))
}

async fn read_template(api: &Api<DynamicObject>, live: &Value, name: Option<&str>) -> Result<Option<Value>> {
    let Some(name) = name else { return Ok(None) };
    let client = api.clone().into_client();
    let namespace = metadata(live, "namespace");
    let revision = if live["kind"] == "Deployment" {
        json!(with_timeout(Api::<apps::ReplicaSet>::namespaced(client, namespace).get_opt(name)).await?)
    } else {
        json!(with_timeout(Api::<apps::ControllerRevision>::namespaced(client, namespace).get_opt(name)).await?)
    };
    Ok(extract_template(&revision, metadata(live, "uid")))
}

fn metadata<'a>(live: &'a Value, field: &str) -> &'a str {
    live["metadata"][field].as_str().unwrap_or_default()
}
