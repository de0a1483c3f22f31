//! Waits for the controller, and reads the settings that it publishes for agents.

use anyhow::{Context as _, Result, bail};
use crds::{ADDRESS_KEY, AGENT_ARCHITECTURE_KEY, AGENT_IMAGE_KEY, CA_BUNDLE_KEY, JOIN_CONFIG_MAP, MemberCluster};
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Service};
use kube::Api;
use kube::api::ListParams;
use rollout_client::{HubClient, with_timeout};

use super::POLL_INTERVAL;
use super::arguments::EnrollArguments;

/// Name of the controller's Service.
const SERVICE: &str = "global-controller";

/// The hub settings that an agent needs to join.
pub(super) struct JoinInfo {
    /// The CA bundle of the controller replicas, in PEM.
    pub ca_bundle: String,
    /// Comma-separated controller URLs.
    pub address: String,
    /// The agent's image.
    pub image: String,
    /// The CPU architecture of the image, if it is known to have only one.
    pub architecture: Option<String>,
}

impl JoinInfo {
    pub async fn fetch(hub: &HubClient, namespace: &str, arguments: &EnrollArguments) -> Result<Self> {
        let EnrollArguments { hub_url, image, wait_seconds, .. } = arguments;
        let config_maps: Api<ConfigMap> = Api::namespaced(hub.client(), namespace);
        let map = with_timeout(config_maps.get_opt(JOIN_CONFIG_MAP)).await?;
        let data = map.and_then(|map| map.data).with_context(|| {
            format!(
                "ConfigMap {namespace}/{JOIN_CONFIG_MAP} not found on the hub. Check that the controller pods are running. A \
                controller with externally issued certificates does not create it; see docs/getting-started/installation.md"
            )
        })?;
        let published_value = |key: &str| data.get(key).filter(|text| !text.is_empty()).cloned();
        let address = match hub_url.clone().or_else(|| published_value(ADDRESS_KEY)) {
            Some(address) => address,
            None => load_balancer_url(hub, namespace, *wait_seconds).await?,
        };
        let architecture = if image.is_some() { None } else { published_value(AGENT_ARCHITECTURE_KEY) };
        let image = image.clone().or_else(|| published_value(AGENT_IMAGE_KEY));
        Ok(Self {
            ca_bundle: published_value(CA_BUNDLE_KEY).with_context(|| {
                format!(
                    "ConfigMap {namespace}/{JOIN_CONFIG_MAP} on the hub has no CA bundle in key {CA_BUNDLE_KEY}. The \
                    controller writes this key. Check that its pods are running, and check their logs for errors"
                )
            })?,
            address,
            image: image.context("the hub does not publish an agent image; specify one with --image")?,
            architecture,
        })
    }
}

/// Returns the external address of the controller's Service, waiting for a new load balancer to be provisioned.
async fn load_balancer_url(hub: &HubClient, namespace: &str, wait_seconds: u64) -> Result<String> {
    let services: Api<Service> = Api::namespaced(hub.client(), namespace);
    let mut port = 7443;
    for _ in 0..=wait_seconds {
        let service = with_timeout(services.get_opt(SERVICE)).await?.unwrap_or_default();
        let spec = service.spec.unwrap_or_default();
        port = spec.ports.iter().flatten().next().map_or(port, |first| first.port);
        let ingress = service.status.and_then(|status| status.load_balancer?.ingress?.into_iter().next());
        if let Some(host) = ingress.and_then(|ingress| ingress.hostname.or(ingress.ip)) {
            // IPv6 addresses need brackets in a URL.
            let host = if host.contains(':') { format!("[{host}]") } else { host };
            return Ok(format!("https://{host}:{port}"));
        }
        if spec.type_.as_deref() != Some("LoadBalancer") {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    bail!(
        "unable to determine the hub address: Service {namespace}/{SERVICE} has no load balancer. Specify --hub-url, or set \
        agents.address in the hub chart. From within the hub cluster, the address is \
        https://{SERVICE}.{namespace}.svc:{port}"
    )
}

/// Waits for a newly installed controller to create the CRDs and the join `ConfigMap`.
///
/// Fails if no controller is ready by then. Other errors are reported by the step that needs the missing object.
pub(super) async fn wait_for_controller(
    hub: &HubClient,
    namespace: &str,
    EnrollArguments { wait_seconds, agentless, .. }: &EnrollArguments,
) -> Result<()> {
    let config_maps: Api<ConfigMap> = Api::namespaced(hub.client(), namespace);
    let members: Api<MemberCluster> = Api::all(hub.client());
    let list_one = ListParams::default().limit(1);
    for elapsed_seconds in 0..=*wait_seconds {
        let list_result = with_timeout(async { Ok(members.list_metadata(&list_one).await) }).await;
        let crd_missing = matches!(list_result, Ok(Err(kube::Error::Api(status))) if status.code == 404);
        if !crd_missing && (*agentless || !matches!(with_timeout(config_maps.get_opt(JOIN_CONFIG_MAP)).await, Ok(None)))
        {
            return Ok(());
        }
        if elapsed_seconds == 0 {
            eprintln!(
                "waiting up to {wait_seconds}s for the controller to start in hub namespace {namespace}. If the current context is not the hub, select it with --context"
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let pods: Api<Pod> = Api::namespaced(hub.client(), namespace);
    let selector = format!("app.kubernetes.io/name={SERVICE}");
    let cause = match with_timeout(pods.list(&ListParams::default().labels(&selector))).await {
        Ok(pods) => match pods.iter().map(describe_unready).collect::<Option<Vec<_>>>() {
            None => return Ok(()),
            Some(causes) => causes.into_iter().next().unwrap_or_else(|| "it has no pods".to_owned()),
        },
        Err(error) => format!("its pods cannot be listed ({error})"),
    };
    bail!(
        "the controller in hub namespace {namespace} is not ready after {wait_seconds}s: {cause}. For details, run: {}",
        crds::command!("kubectl describe -n {namespace} statefulset,pod -l {selector}", namespace, selector)
    )
}

/// Returns why a pod is not ready, or `None` if it is.
fn describe_unready(pod: &Pod) -> Option<String> {
    let status = pod.status.clone().unwrap_or_default();
    let conditions = status.conditions.unwrap_or_default();
    if conditions.iter().any(|condition| condition.type_ == "Ready" && condition.status == "True") {
        return None;
    }
    let mut details = Vec::from_iter(status.phase);
    details.extend(
        conditions
            .into_iter()
            .filter(|condition| condition.type_ == "PodScheduled")
            .filter_map(|condition| condition.message),
    );
    for container in status.container_statuses.into_iter().flatten() {
        for state in container.state.into_iter().chain(container.last_state) {
            details.extend(state.waiting.into_iter().flat_map(|waiting| [waiting.reason, waiting.message]).flatten());
            details.extend(state.terminated.map(|exit| format!("exit code {}", exit.exit_code)));
        }
    }
    Some(format!("pod {} is {}", pod.metadata.name.as_deref().unwrap_or_default(), details.join(": ")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn unready_controller_is_explained() {
        let scheduled = json!({"type": "PodScheduled", "status": "False", "message": "unbound claim"});
        let pod = json!({"metadata": {"name": "c-0"}, "status": {"phase": "Pending", "conditions": [scheduled]}});
        assert_eq!(
            describe_unready(&serde_json::from_value(pod).unwrap()).unwrap(),
            "pod c-0 is Pending: unbound claim"
        );
    }
}
