//! Cluster services for pods: name resolution through `/etc/hosts`, volume provisioning and load balancing.

use std::fmt::Write as _;
use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim, Pod, Service};
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::Cluster;

/// Annotation that marks a claim as bound for the scheduler.
const BOUND_ANNOTATION: &str = "pv.kubernetes.io/bind-completed";

/// The DNS names that pods can resolve.
pub(super) struct ClusterServices {
    /// Pairs of DNS name and IP address.
    pub names: Vec<(String, String)>,
}

impl ClusterServices {
    /// Binds claims, assigns load balancer addresses and collects DNS names on a hub. Does nothing on members, whose
    /// agents need none of these.
    pub async fn sync(cluster: &Cluster, pods: &[Pod]) -> Result<Self> {
        let mut names = Vec::new();
        if !cluster.is_hub {
            return Ok(Self { names });
        }
        if !pods.iter().all(super::is_scheduled) {
            bind_claims(cluster).await?;
        }
        for pod in pods {
            let Some(spec) = &pod.spec else { continue };
            if let (Some(name), Some(domain)) = (&spec.hostname, &spec.subdomain) {
                let namespace = pod.namespace().unwrap_or_default();
                names.push((format!("{name}.{domain}.{namespace}.svc"), address_of(&cluster.server.url, name)));
            }
        }
        let services: Api<Service> = Api::all(cluster.client.clone());
        for service in services.list(&ListParams::default().labels(&super::pod_selector())).await?.items {
            let backend = pods.iter().find(|pod| is_ready(pod) && is_selected(&service, pod));
            let Some(address) = backend.and_then(|pod| pod.status.as_ref()?.pod_ip.clone()) else { continue };
            let (name, namespace) = (service.name_any(), service.namespace().unwrap_or_default());
            names.push((format!("{name}.{namespace}.svc"), address.clone()));
            let spec = service.spec.as_ref();
            let current_ip = service
                .status
                .as_ref()
                .and_then(|status| status.load_balancer.as_ref()?.ingress.as_ref()?.first()?.ip.as_ref());
            if spec.is_some_and(|spec| spec.type_.as_deref() == Some("LoadBalancer")) && current_ip != Some(&address) {
                let services: Api<Service> = Api::namespaced(cluster.client.clone(), &namespace);
                let status = json!({"status": {"loadBalancer": {"ingress": [{"ip": address}]}}});
                services.patch_status(&name, &PatchParams::default(), &Patch::Merge(status)).await?;
            }
        }
        Ok(Self { names })
    }

    /// Writes a pod's `/etc/hosts`.
    pub fn write_hosts(&self, root: &Path) -> Result<()> {
        let mut text = "127.0.0.1 localhost\n".to_owned();
        for (name, address) in &self.names {
            writeln!(text, "{address} {name}")?;
        }
        super::files::write(&root.join("etc/hosts"), text.as_bytes())
    }
}

/// Returns the loopback address of a pod or slot. It is derived from a hash, so it is stable and very likely unique.
pub(super) fn address_of(cluster: &str, name: &str) -> String {
    let name = format!("{cluster}/{name}");
    let hash = Sha256::digest(name.as_bytes());
    // Avoid 127.0.x.y, which other software uses, and a last octet of 0 or 255.
    Ipv4Addr::new(127, 1 + hash[0] % 250, hash[1], 1 + hash[2] % 250).to_string()
}

fn is_ready(pod: &Pod) -> bool {
    let conditions = pod.status.as_ref().and_then(|status| status.conditions.as_ref());
    conditions.is_some_and(|all| all.iter().any(|condition| condition.type_ == "Ready" && condition.status == "True"))
}

fn is_selected(service: &Service, pod: &Pod) -> bool {
    let selector = service.spec.as_ref().and_then(|spec| spec.selector.as_ref());
    let has_label = |(key, value): (&String, &String)| pod.labels().get(key) == Some(value);
    service.namespace() == pod.namespace() && selector.is_some_and(|selector| selector.iter().all(has_label))
}

/// Binds each pending claim to its own volume, a directory inside the test directory.
async fn bind_claims(cluster: &Cluster) -> Result<()> {
    let claims: Api<PersistentVolumeClaim> = Api::all(cluster.client.clone());
    for claim in claims.list(&ListParams::default()).await?.items {
        let Some(spec) = claim.spec.as_ref().filter(|spec| spec.volume_name.is_none()) else { continue };
        let (name, namespace) = (claim.name_any(), claim.namespace().unwrap_or_default());
        // Named after the UID, so a recreated claim gets an empty volume.
        let volume = format!("pvc-{}", claim.uid().unwrap_or_default());
        let size = spec.resources.as_ref().and_then(|resources| resources.requests.as_ref()?.get("storage").cloned());
        let size = size.map_or(json!("1Gi"), |size| json!(size.0));
        let path = cluster.dir.join(&volume);
        let object = json!({
            "metadata": {"name": volume},
            "spec": {
                "capacity": {"storage": size}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": path},
                "claimRef": {"kind": "PersistentVolumeClaim", "namespace": namespace, "name": name, "uid": claim.uid()},
            },
        });
        let volumes: Api<PersistentVolume> = Api::all(cluster.client.clone());
        match volumes.create(&PostParams::default(), &serde_json::from_value(object)?).await {
            Ok(_) => {}
            // An earlier sync created the volume but did not bind it.
            Err(kube::Error::Api(status)) if status.code == 409 => {}
            Err(error) => return Err(error).context("failed to create a PersistentVolume"),
        }
        let claims: Api<PersistentVolumeClaim> = Api::namespaced(cluster.client.clone(), &namespace);
        let bound: Value =
            json!({"metadata": {"annotations": {BOUND_ANNOTATION: "yes"}}, "spec": {"volumeName": volume}});
        claims.patch(&name, &PatchParams::default(), &Patch::Merge(bound)).await?;
        let status = json!({"status": {"phase": "Bound"}});
        claims.patch_status(&name, &PatchParams::default(), &Patch::Merge(status)).await?;
    }
    Ok(())
}
