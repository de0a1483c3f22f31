//! Resolves a container's environment variables and expands them in its arguments.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};
use k8s_openapi::api::core::v1::{ConfigMap, Container, EnvVar, Pod, Secret};
use kube::{Api, Client, ResourceExt as _};

/// Resolves a container's environment. Errors mirror the kubelet's messages for a waiting container.
pub(super) async fn variables(
    cluster: &super::Cluster,
    pod: &Pod,
    container: &Container,
    address: &str,
) -> Result<BTreeMap<String, String>> {
    let server = cluster.server.url.trim_start_matches("https://").rsplit_once(':');
    let (host, port) = server.context("the API server URL has no port")?;
    let builtin = [("KUBERNETES_SERVICE_HOST", host), ("KUBERNETES_SERVICE_PORT", port)];
    let mut variables = BTreeMap::from(builtin.map(|(name, value)| (name.to_owned(), value.to_owned())));
    for variable in container.env.iter().flatten() {
        let value = resolve_variable(&cluster.client, pod, container, variable, address).await?;
        variables.insert(variable.name.clone(), expand(&value, &variables));
    }
    Ok(variables)
}

async fn resolve_variable(
    client: &Client,
    pod: &Pod,
    container: &Container,
    variable: &EnvVar,
    address: &str,
) -> Result<String> {
    let Some(from) = &variable.value_from else { return Ok(variable.value.clone().unwrap_or_default()) };
    let namespace = pod.namespace().unwrap_or_default();
    if let Some(field) = &from.field_ref {
        return Ok(match field.field_path.as_str() {
            "metadata.name" => pod.name_any(),
            "metadata.namespace" => namespace,
            "status.podIP" => address.to_owned(),
            other => bail!("unsupported fieldRef {other}"),
        });
    }
    if let Some(field) = &from.resource_field_ref {
        return Ok(super::resources::resolve_field(container, field)?.to_string());
    }
    if let Some(key) = &from.secret_key_ref {
        let secret = Api::<Secret>::namespaced(client.clone(), &namespace).get_opt(&key.name).await?;
        let Some(secret) = secret else { bail!("secret \"{}\" not found", key.name) };
        let bytes = secret.data.and_then(|mut data| data.remove(&key.key));
        let Some(bytes) = bytes else { bail!("couldn't find key {} in Secret {namespace}/{}", key.key, key.name) };
        return Ok(String::from_utf8(bytes.0)?);
    }
    if let Some(key) = &from.config_map_key_ref {
        let map = Api::<ConfigMap>::namespaced(client.clone(), &namespace).get_opt(&key.name).await?;
        let Some(map) = map else { bail!("configmap \"{}\" not found", key.name) };
        let text = map.data.and_then(|mut data| data.remove(&key.key));
        let Some(text) = text else { bail!("couldn't find key {} in ConfigMap {namespace}/{}", key.key, key.name) };
        return Ok(text);
    }
    bail!("unsupported valueFrom source in variable {}", variable.name)
}

/// Replaces each `$(NAME)` reference to a defined variable.
pub(super) fn expand(text: &str, variables: &BTreeMap<String, String>) -> String {
    variables.iter().fold(text.to_owned(), |text, (name, value)| text.replace(&format!("$({name})"), value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expands_only_defined_variables() {
        let variables = [("IP".to_owned(), "127.0.0.7".to_owned())].into();
        assert_eq!(expand("--address=$(IP):$(PORT)", &variables), "--address=127.0.0.7:$(PORT)");
    }
}
