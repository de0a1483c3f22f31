//! Argo CD: the Secrets in which it keeps its clusters.

use kube::api::DynamicObject;
use kube::core::ApiResource;
use serde_json::{Value, json};

use super::{
    Credentials, Inventory, ListedCluster, SecretData, kubeconfig, labels, member_name, resource, secret_text,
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

    /// The credentials are in the cluster's Secret itself.
    fn credentials(&self, _: &DynamicObject) -> Credentials {
        Credentials::None
    }

    fn cluster(&self, object: &DynamicObject, _: Option<&SecretData>) -> Result<ListedCluster, String> {
        let data = object.data.get("data").cloned().unwrap_or_default();
        let data: SecretData =
            serde_json::from_value(data).map_err(|error| format!("its data can't be read: {error}"))?;
        let shown = secret_text(&data, "name").ok_or("it has no key 'name'")?;
        let name = member_name(&shown).ok_or_else(|| format!("its name '{shown}' fits no member"))?;
        let server = secret_text(&data, "server").ok_or("it has no key 'server'")?;
        let config = secret_text(&data, "config").unwrap_or_else(|| "{}".to_owned());
        let config: Value =
            serde_json::from_str(&config).map_err(|error| format!("its key 'config' is no JSON: {error}"))?;
        let (cluster, user) = access(&server, &config)?;
        Ok(ListedCluster { name, labels: labels(object, &[]), way: kubeconfig(&cluster, &user) })
    }
}

/// The cluster and the user of a kubeconfig, from Argo CD's own form.
fn access(server: &str, config: &Value) -> Result<(Value, Value), String> {
    for program in ["execProviderConfig", "awsAuthConfig"] {
        if config.get(program).is_some_and(|value| !value.is_null()) {
            return Err(format!("{program} runs a program, which is refused: give it a token or a client certificate"));
        }
    }
    let (mut cluster, mut user) = (json!({"server": server}), json!({}));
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
        return Err("its key 'config' has no credentials".to_owned());
    }
    Ok((cluster, user))
}
