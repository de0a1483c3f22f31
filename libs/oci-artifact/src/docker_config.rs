//! Reads credentials from a Docker `config.json` or a Secret of type `kubernetes.io/dockerconfigjson`.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::Value;

use crate::error::Error;
use crate::reference::parse_url;

/// Returns the user name and password for `url` from the `auths` of a Docker configuration. As for the kubelet, a key may
/// have a path, and the longest match wins.
pub fn docker_credentials(config_json: &str, url: &str) -> Result<Option<(String, String)>, Error> {
    let config: Value = serde_json::from_str(config_json).map_err(|_| Error::DockerConfig("not valid JSON"))?;
    let reference = parse_url(url, "")?;
    let target = format!("{}/{}/", canonical_host(reference.registry()), reference.repository());
    let entries = config["auths"].as_object().into_iter().flatten().map(|(key, entry)| (key_prefix(key), entry));
    let matching = entries.filter(|(prefix, _)| target.starts_with(prefix));
    let Some((_, entry)) = matching.max_by_key(|(prefix, _)| prefix.len()) else { return Ok(None) };
    let field = |name: &str| entry[name].as_str().filter(|text| !text.is_empty()).map(str::to_owned);
    let Some(auth) = field("auth") else { return Ok(field("username").zip(field("password"))) };
    let decoded = STANDARD.decode(auth.trim()).ok().and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_default();
    let (user, password) =
        decoded.split_once(':').ok_or(Error::DockerConfig("auth must be USER:PASSWORD in base64"))?;
    // After `az acr login`, the password is empty, and the registry accepts the identity token in its place.
    Ok(Some((user.to_owned(), field("identitytoken").unwrap_or_else(|| password.to_owned()))))
}

/// Converts a key such as `https://index.docker.io/v1/` to `HOST/` or `HOST/PATH/`.
fn key_prefix(key: &str) -> String {
    let key = key.split_once("://").map_or(key, |(_, rest)| rest).trim_end_matches('/');
    match key.split_once('/').unwrap_or((key, "")) {
        (host, "" | "v1" | "v2") => format!("{}/", canonical_host(host)),
        (host, path) => format!("{}/{path}/", canonical_host(host)),
    }
}

fn canonical_host(host: &str) -> &str {
    if matches!(host, "index.docker.io" | "registry-1.docker.io") { "docker.io" } else { host }
}
