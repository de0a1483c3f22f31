//! The surroundings of a pod: the other pods, names for `/etc/hosts`, volumes for claims, and the load balancer.

use std::fmt::Write as _;
use std::net::Ipv4Addr;

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim, Pod, Service};
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::Host;

/// Annotation by which the scheduler knows that a claim has its volume.
const BOUND: &str = "pv.kubernetes.io/bind-completed";

/// All pods of the cluster, and the text of `/etc/hosts`.
pub(super) struct Surroundings {
    pub pods: Vec<Pod>,
    pub hosts: String,
}

impl Surroundings {
    /// Looks around, and gives claims their volumes and Services their address.
    pub async fn look(host: &Host, pods: Vec<Pod>) -> Result<Self> {
        bind_claims(host).await?;
        let services: Api<Service> = Api::all(host.client.clone());
        let mut hosts = "127.0.0.1 localhost\n".to_owned();
        for pod in &pods {
            let Some(spec) = &pod.spec else { continue };
            if let (Some(name), Some(domain)) = (&spec.hostname, &spec.subdomain) {
                let namespace = pod.namespace().unwrap_or_default();
                writeln!(hosts, "{} {name}.{domain}.{namespace}.svc", address(host, pod))?;
            }
        }
        for service in services.list(&ListParams::default()).await?.items {
            let behind = pods.iter().find(|pod| is_ready(pod) && is_selected(&service, pod));
            let Some(address) = behind.map(|pod| address(host, pod)) else { continue };
            let (name, namespace) = (service.name_any(), service.namespace().unwrap_or_default());
            writeln!(hosts, "{address} {name}.{namespace}.svc")?;
            let spec = service.spec.as_ref();
            let known = service
                .status
                .as_ref()
                .and_then(|status| status.load_balancer.as_ref()?.ingress.as_ref()?.first()?.ip.as_ref());
            if spec.is_some_and(|spec| spec.type_.as_deref() == Some("LoadBalancer")) && known != Some(&address) {
                let services: Api<Service> = Api::namespaced(host.client.clone(), &namespace);
                let status = json!({"status": {"loadBalancer": {"ingress": [{"ip": address}]}}});
                services.patch_status(&name, &PatchParams::default(), &Patch::Merge(status)).await?;
            }
        }
        Ok(Self { pods, hosts })
    }
}

/// The address of a pod.
pub(super) fn address(host: &Host, pod: &Pod) -> String {
    address_of(&host.server.url, &pod.namespace().unwrap_or_default(), &pod.name_any())
}

/// The address of the pod of this name: always the same in this cluster, and no other's by all odds.
pub(super) fn address_of(cluster: &str, namespace: &str, name: &str) -> String {
    let name = format!("{cluster}/{namespace}/{name}");
    let hash = Sha256::digest(name.as_bytes());
    // 127.0.x.y is left to everybody else, and 0 and 255 at the end are no hosts.
    Ipv4Addr::new(127, 1 + hash[0] % 250, hash[1], 1 + hash[2] % 250).to_string()
}

fn is_ready(pod: &Pod) -> bool {
    let conditions = pod.status.as_ref().and_then(|status| status.conditions.as_ref());
    conditions.is_some_and(|all| all.iter().any(|one| one.type_ == "Ready" && one.status == "True"))
}

fn is_selected(service: &Service, pod: &Pod) -> bool {
    let selector = service.spec.as_ref().and_then(|spec| spec.selector.as_ref());
    let is_there = |(key, value): (&String, &String)| pod.labels().get(key) == Some(value);
    service.namespace() == pod.namespace() && selector.is_some_and(|selector| selector.iter().all(is_there))
}

/// Gives each claim a volume of its own: a folder, which stays as long as the test's.
async fn bind_claims(host: &Host) -> Result<()> {
    let claims: Api<PersistentVolumeClaim> = Api::all(host.client.clone());
    for claim in claims.list(&ListParams::default()).await?.items {
        let Some(spec) = claim.spec.as_ref().filter(|spec| spec.volume_name.is_none()) else { continue };
        let (name, namespace) = (claim.name_any(), claim.namespace().unwrap_or_default());
        // A claim that is made again gets an empty one.
        let volume = format!("pvc-{}", claim.uid().unwrap_or_default());
        let size = spec.resources.as_ref().and_then(|resources| resources.requests.as_ref()?.get("storage").cloned());
        let size = size.map_or(json!("1Gi"), |size| json!(size.0));
        let path = host.volumes.join(&volume);
        let object = json!({
            "metadata": {"name": volume},
            "spec": {
                "capacity": {"storage": size}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": path},
                "claimRef": {"kind": "PersistentVolumeClaim", "namespace": namespace, "name": name, "uid": claim.uid()},
            },
        });
        let volumes: Api<PersistentVolume> = Api::all(host.client.clone());
        match volumes.create(&PostParams::default(), &serde_json::from_value(object)?).await {
            Ok(_) => {}
            // Another node of this cluster was quicker.
            Err(kube::Error::Api(status)) if status.code == 409 => continue,
            Err(error) => return Err(error).context("failed to make a volume"),
        }
        let claims: Api<PersistentVolumeClaim> = Api::namespaced(host.client.clone(), &namespace);
        let bound: Value = json!({"metadata": {"annotations": {BOUND: "yes"}}, "spec": {"volumeName": volume}});
        claims.patch(&name, &PatchParams::default(), &Patch::Merge(bound)).await?;
        let status = json!({"status": {"phase": "Bound"}});
        claims.patch_status(&name, &PatchParams::default(), &Patch::Merge(status)).await?;
    }
    Ok(())
}
