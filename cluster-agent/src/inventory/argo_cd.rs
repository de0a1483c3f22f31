//! The Argo CD inventory, which reads Argo CD's cluster Secrets.

use kube::api::DynamicObject;
use kube::core::ApiResource;
use serde_json::{Value, json};

use super::{
    ConnectionMethod, CredentialsRef, Inventory, ListedCluster, MAX_PARSED_BYTES, SecretData, kubeconfig_connection,
    labels, member_name, resource, secret_text,
};

pub(super) struct ArgoCd;

impl Inventory for ArgoCd {
    fn name(&self) -> &'static str {
        "argo-cd"
    }

    fn resources(&self) -> Vec<ApiResource> {
        vec![resource("", "v1", "Secret", "secrets")]
    }

    fn selector(&self) -> Option<&'static str> {
        Some("argocd.argoproj.io/secret-type=cluster")
    }

    /// The cluster Secret embeds its credentials.
    fn credentials(&self, _: &DynamicObject) -> CredentialsRef {
        CredentialsRef::None
    }

    fn cluster(&self, object: &DynamicObject, _: Option<&SecretData>) -> Result<ListedCluster, String> {
        let data = object.data.get("data").cloned().unwrap_or_default();
        let data: SecretData = serde_json::from_value(data).map_err(|error| format!("invalid Secret data: {error}"))?;
        let display_name = secret_text(&data, "name").ok_or("missing key 'name'")?;
        let name = member_name(&display_name)
            .ok_or_else(|| format!("name '{display_name}' cannot be converted to a valid member name"))?;
        let server = secret_text(&data, "server").ok_or("missing key 'server'")?;
        let config = secret_text(&data, "config").unwrap_or_else(|| "{}".to_owned());
        if crds::parsed_size(config.as_bytes()) > MAX_PARSED_BYTES {
            return Err(format!("key 'config' would need more than {MAX_PARSED_BYTES} bytes of memory"));
        }
        let config: Value =
            serde_json::from_str(&config).map_err(|error| format!("key 'config' is not valid JSON: {error}"))?;
        Ok(ListedCluster { name, labels: labels(object, &[]), connection: connection(&server, &config)? })
    }
}

/// Converts Argo CD's cluster config to a kubeconfig. Nothing is copied from a config that runs a command, which whoever
/// registers the cluster could choose.
fn connection(server: &str, config: &Value) -> Result<ConnectionMethod, String> {
    if !config["execProviderConfig"].is_null() || !config["awsAuthConfig"].is_null() {
        return Ok(ConnectionMethod::NoCredentials);
    }
    let mut cluster = json!({"server": server});
    let mut user = json!({});
    let tls = config.get("tlsClientConfig").cloned().unwrap_or_default();
    let cluster_fields = [
        ("caData", "certificate-authority-data"),
        ("serverName", "tls-server-name"),
        ("insecure", "insecure-skip-tls-verify"),
    ];
    for (from, to) in cluster_fields {
        if let Some(value) = tls.get(from).filter(|value| !value.is_null()) {
            cluster[to] = value.clone();
        }
    }
    let user_fields = [
        (&tls, "certData", "client-certificate-data"),
        (&tls, "keyData", "client-key-data"),
        (config, "bearerToken", "token"),
        (config, "username", "username"),
        (config, "password", "password"),
    ];
    for (source, from, to) in user_fields {
        let value = source.get(from).and_then(Value::as_str).filter(|text| !text.is_empty());
        if let Some(value) = value {
            user[to] = json!(value);
        }
    }
    if user.as_object().is_none_or(serde_json::Map::is_empty) {
        return Err("key 'config' has no credentials".to_owned());
    }
    Ok(kubeconfig_connection(&cluster, &user))
}
