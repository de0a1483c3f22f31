//! The files that a pod's volumes and service account put into its root folder.

use std::collections::BTreeMap;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use k8s_openapi::api::authentication::v1::BoundObjectReference;
use k8s_openapi::api::core::v1::{ConfigMap, KeyToPath, PersistentVolumeClaim, Pod, Secret, ServiceAccount, Volume};
use kube::{Api, ResourceExt as _};

use super::Cluster;
use super::files::{KUBECONFIG, Mount, make_folder, write};
use super::translation::Translation;
use crate::cluster_client;
use crate::kubeconfig::{self, User};

/// Folder of the token and the authority, as clients look for them.
const ACCOUNT: &str = "var/run/secrets/kubernetes.io/serviceaccount";
/// The time after which a pod gets a new token.
pub(super) const RENEW_TOKEN_AFTER: Duration = Duration::from_hours(1);
/// Life of the token: it outlasts a night in which the machine sleeps.
const TOKEN_SECONDS: i64 = 86_400;

/// The volumes of a pod that can be written. Each gets a link of its name in the pod's folder `dir`.
pub(super) async fn mounts(cluster: &Cluster, pod: &Pod, dir: &Path) -> Result<Vec<Mount>> {
    let mut mounts = Vec::new();
    for (volume, to) in volumes(pod)? {
        let from = if let Some(source) = &volume.persistent_volume_claim {
            let claim = beside::<PersistentVolumeClaim>(cluster, pod).get(&source.claim_name).await?;
            cluster.dir.join(claim.spec.and_then(|spec| spec.volume_name).context("the claim has no volume yet")?)
        } else if let Some(source) = &volume.host_path {
            PathBuf::from(&source.path)
        } else {
            continue;
        };
        make_folder(&from)?;
        make_folder(&super::root(dir).join(to))?;
        symlink(&from, dir.join(&volume.name))?;
        mounts.push(Mount { from, to: to.to_owned() });
    }
    Ok(mounts)
}

/// Writes the files of a pod's `ConfigMap`s and Secrets, as they are now.
pub(super) async fn write_volumes(pod: &Pod, translation: &Translation<'_>) -> Result<()> {
    for (volume, to) in volumes(pod)? {
        for (name, bytes) in content(pod, volume, translation).await? {
            write(&translation.root.join(to).join(name), &bytes)?;
        }
    }
    Ok(())
}

/// The volumes that the pod's container mounts, each with its path there, without the first slash.
fn volumes(pod: &Pod) -> Result<Vec<(&Volume, &str)>> {
    let spec = pod.spec.as_ref().context("the pod has no specification")?;
    let mut mounted = Vec::new();
    for mount in spec.containers.iter().flat_map(|container| container.volume_mounts.iter().flatten()) {
        if mount.sub_path.is_some() || mount.sub_path_expr.is_some() {
            bail!("volume {} is mounted by a sub-path, whose files a kubelet never renews", mount.name);
        }
        let volume = spec.volumes.iter().flatten().find(|volume| volume.name == mount.name);
        let volume = volume.with_context(|| format!("there is no volume {}", mount.name))?;
        mounted.push((volume, mount.mount_path.trim_start_matches('/')));
    }
    Ok(mounted)
}

/// The files of a volume by their paths in it; none of a volume that can be written.
async fn content(pod: &Pod, volume: &Volume, translation: &Translation<'_>) -> Result<BTreeMap<String, Vec<u8>>> {
    let secrets = beside::<Secret>(translation.cluster, pod);
    let mut files = BTreeMap::new();
    if let Some(source) = &volume.config_map {
        let map = beside::<ConfigMap>(translation.cluster, pod).get(&source.name).await?;
        for (name, text) in map.data.unwrap_or_default() {
            files.insert(name, translation.configuration(&text)?.into_bytes());
        }
    } else if let Some(source) = &volume.secret {
        let secret = secrets.get(source.secret_name.as_deref().unwrap_or_default()).await?;
        files.extend(secret.data.into_iter().flatten().map(|(name, bytes)| (name, bytes.0)));
    } else if let Some(projected) = &volume.projected {
        for source in projected.sources.iter().flatten() {
            let source = source.secret.as_ref().context("only Secrets can be projected here")?;
            let mut data = secrets.get(&source.name).await?.data.unwrap_or_default();
            for KeyToPath { key, path, .. } in source.items.iter().flatten() {
                let bytes = data.remove(key).with_context(|| format!("Secret {} has no key {key}", source.name))?;
                files.insert(path.clone(), bytes.0);
            }
        }
    } else if volume.persistent_volume_claim.is_none() && volume.host_path.is_none() {
        bail!("no node here knows what volume {} is", volume.name)
    }
    Ok(files)
}

/// The pod's own token and the API server's authority, as an admission plugin and the kubelet together bring them.
pub(super) async fn write_account(pod: &Pod, translation: &Translation<'_>) -> Result<()> {
    let Translation { cluster, root, .. } = translation;
    let spec = pod.spec.as_ref().context("the pod has no specification")?;
    let (Some(name), Some(true)) = (&spec.service_account_name, spec.automount_service_account_token) else {
        return Ok(());
    };
    let bound = BoundObjectReference {
        api_version: Some("v1".to_owned()),
        kind: Some("Pod".to_owned()),
        name: Some(pod.name_any()),
        uid: pod.uid(),
    };
    let accounts = beside::<ServiceAccount>(cluster, pod);
    let token = cluster_client::token(&accounts, name, TOKEN_SECONDS, Some(bound)).await?;
    let (folder, namespace) = (root.join(ACCOUNT), pod.namespace().unwrap_or_default());
    for (name, text) in [("token", &token), ("ca.crt", &cluster.server.ca), ("namespace", &namespace)] {
        write(&folder.join(name), text.as_bytes())?;
    }
    if translation.is_on_machine() {
        let user = User::TokenFile(folder.join("token"));
        kubeconfig::write(&root.join(KUBECONFIG), &cluster.name, &cluster.server, &user)?;
    }
    Ok(())
}

/// The objects of a kind in a pod's namespace.
fn beside<K>(cluster: &Cluster, pod: &Pod) -> Api<K>
where
    K: kube::Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>,
{
    Api::namespaced(cluster.client.clone(), &pod.namespace().unwrap_or_default())
}
