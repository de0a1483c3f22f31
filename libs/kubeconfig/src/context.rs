//! Selects a context and converts it to the settings of a client.

use std::env;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use http::Uri;
use hyper_util::client::proxy::matcher::Matcher;
use kube::Config;
use kube::config::{AuthInfo, Cluster, ExecAuthCluster, Kubeconfig};

use crate::credentials::read_field;
use crate::{Error, read};

/// The cluster extension that is passed to an exec plugin.
const EXEC_EXTENSION: &str = "client.authentication.k8s.io/exec";

/// Loads a context, by default the current one. Without a `path`, merges the files in `KUBECONFIG` or reads
/// `~/.kube/config`, and falls back to the pod's service account.
///
/// # Errors
///
/// Fails if a file cannot be read, or if [`select_context`] or [`to_config`] fails.
pub fn load(path: Option<&Path>, context: Option<&str>) -> Result<Config, Error> {
    let paths = path.map_or_else(default_paths, |path| vec![path.to_owned()]);
    let mut merged = Kubeconfig::default();
    for path in &paths {
        merged = merged.merge(read(path)?).map_err(|error| Error(error.to_string()))?;
    }
    if paths.is_empty() && context.is_none() {
        return Config::incluster().map_err(|_| Error("no kubeconfig found; set KUBECONFIG".to_owned()));
    }
    to_config(&select_context(&merged, context)?)
}

/// Returns the default files that exist.
fn default_paths() -> Vec<PathBuf> {
    let mut paths: Vec<_> = match env::var_os("KUBECONFIG").filter(|list| !list.is_empty()) {
        Some(list) => env::split_paths(&list).collect(),
        None => env::home_dir().map(|home| home.join(".kube").join("config")).into_iter().collect(),
    };
    paths.retain(|path| path.try_exists().unwrap_or(true));
    paths
}

/// Reduces a kubeconfig to one context, by default the current one, with its cluster and user. No I/O.
///
/// # Errors
///
/// Fails if the context, its cluster or its user is missing or defined twice, or if the server is not a URL.
pub fn select_context(kubeconfig: &Kubeconfig, context: Option<&str>) -> Result<Kubeconfig, Error> {
    let name = context.or(kubeconfig.current_context.as_deref()).ok_or_else(|| {
        let problem = if kubeconfig.contexts.is_empty() { "no context defined" } else { "current-context is not set" };
        Error(format!("{problem}; select a context with kubectl config use-context"))
    })?;
    let context = find(&kubeconfig.contexts, |entry| entry.name == name, &format!("context '{name}'"))?;
    let selected = context.context.clone().unwrap_or_default();
    let subject = format!("cluster '{}' of context '{name}'", selected.cluster);
    let mut cluster = find(&kubeconfig.clusters, |entry| entry.name == selected.cluster, &subject)?;
    let user = selected.user.map(|user| {
        find(&kubeconfig.auth_infos, |entry| entry.name == user, &format!("user '{user}' of context '{name}'"))
    });
    let settings = cluster.cluster.get_or_insert_default();
    let server = server_url(settings, user.is_some()).map_err(|problem| Error(format!("{subject} {problem}")))?;
    // A server without TLS, such as `kubectl proxy`, needs no user.
    let user = user.filter(|user| user.is_ok() || server.starts_with("https://")).transpose()?;
    settings.server = Some(server);
    Ok(Kubeconfig {
        current_context: Some(name.to_owned()),
        contexts: vec![context],
        clusters: vec![cluster],
        auth_infos: user.into_iter().collect(),
        ..Kubeconfig::default()
    })
}

/// Returns the only entry that matches. With two, either one could be the wrong cluster.
fn find<T: Clone>(entries: &[T], is_match: impl Fn(&&T) -> bool, subject: &str) -> Result<T, Error> {
    let mut found = entries.iter().filter(is_match);
    match (found.next(), found.next()) {
        (Some(entry), None) => Ok(entry.clone()),
        (Some(_), Some(_)) => Err(Error(format!("{subject} is defined more than once; give each entry its own name"))),
        (None, _) => Err(Error(format!("{subject} not found"))),
    }
}

/// Returns the server's URL with a scheme, and without a query or a trailing slash.
fn server_url(cluster: &Cluster, has_user: bool) -> Result<String, &'static str> {
    let server = cluster.server.as_deref().ok_or("has no server")?.trim();
    let has_ca = cluster.certificate_authority.is_some() || cluster.certificate_authority_data.is_some();
    let default_scheme = if has_ca || has_user { "https" } else { "http" };
    let url = if server.contains("://") { server.to_owned() } else { format!("{default_scheme}://{server}") };
    let url: Uri = url.parse().map_err(|_| "has a server that is not a valid URL")?;
    match (url.scheme_str(), url.authority()) {
        (_, Some(authority)) if authority.as_str().contains('@') => {
            Err("has credentials in its server URL; move them to the user's username and password")
        }
        (Some(scheme @ ("http" | "https")), Some(authority)) => {
            Ok(format!("{scheme}://{authority}{}", url.path().trim_end_matches('/')))
        }
        _ => Err("has a server that is not an http or https URL"),
    }
}

/// Converts the result of [`select_context`] to the settings for [`crate::connect`].
///
/// # Errors
///
/// Fails if the certificate authority cannot be read, or the proxy is not a URL.
pub fn to_config(selected: &Kubeconfig) -> Result<Config, Error> {
    let cluster = selected.clusters.first().and_then(|entry| entry.cluster.clone()).unwrap_or_default();
    let mut user: AuthInfo = selected.auth_infos.first().and_then(|entry| entry.auth_info.clone()).unwrap_or_default();
    let server = cluster.server.as_deref().unwrap_or_default().parse();
    let mut config = Config::new(server.map_err(|_| Error("cluster.server is not a valid URL".to_owned()))?);
    let ca_data = cluster.certificate_authority_data.as_deref();
    let ca_file = cluster.certificate_authority.as_deref();
    let ca = read_field("cluster.certificate-authority", ca_data, ca_file)?;
    config.root_cert = ca.as_deref().map(client_tls::parse_roots).transpose()?;
    if ca_data.is_none() {
        config.root_cert_file = ca_file.map(PathBuf::from);
    }
    config.accept_invalid_certs = cluster.insecure_skip_tls_verify.unwrap_or_default();
    config.tls_server_name.clone_from(&cluster.tls_server_name);
    let proxy = cluster.proxy_url.clone().or_else(|| proxy_from_environment(&config.cluster_url));
    let invalid_proxy = |_| Error("cluster.proxy-url or HTTPS_PROXY is not a valid URL".to_owned());
    config.proxy_url = proxy.map(|proxy| proxy.parse()).transpose().map_err(invalid_proxy)?;
    if let Some(namespace) = selected.contexts.first().and_then(|entry| entry.context.as_ref()?.namespace.clone()) {
        config.default_namespace = namespace;
    }
    if let Some(exec) = user.exec.as_mut().filter(|exec| exec.provide_cluster_info) {
        let extension = cluster.extensions.into_iter().flatten().find(|entry| entry.name == EXEC_EXTENSION);
        exec.cluster = Some(ExecAuthCluster {
            server: cluster.server,
            insecure_skip_tls_verify: cluster.insecure_skip_tls_verify,
            certificate_authority_data: ca,
            proxy_url: cluster.proxy_url,
            tls_server_name: cluster.tls_server_name,
            config: extension.map(|entry| entry.extension),
        });
    }
    if config.cluster_url.scheme_str() == Some("http") {
        // As in kubectl, credentials are never sent without TLS. They would also replace those of `kubectl proxy`.
        let AuthInfo { impersonate, impersonate_uid, impersonate_groups, impersonate_user_extra, .. } = user;
        user = AuthInfo {
            impersonate,
            impersonate_uid,
            impersonate_groups,
            impersonate_user_extra,
            ..AuthInfo::default()
        };
    }
    config.auth_info = user;
    Ok(config)
}

/// Returns the proxy that the environment sets for a server.
fn proxy_from_environment(server: &Uri) -> Option<String> {
    let variable = |name: &str| {
        [name.to_uppercase(), name.to_owned()].iter().filter_map(|name| env::var(name).ok()).find(|v| !v.is_empty())
    };
    let proxy = variable(&format!("{}_proxy", server.scheme_str()?))?;
    uses_proxy(server, &proxy, &variable("no_proxy").unwrap_or_default()).then_some(proxy)
}

/// Returns whether a server is reached through `proxy`. As in kubectl, a loopback address never is.
fn uses_proxy(server: &Uri, proxy: &str, no_proxy: &str) -> bool {
    let host = server.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_loopback = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    // The matcher knows neither ports nor wildcards, so "*.example.com:6443" is reduced to ".example.com".
    let port = format!(":{}", server.port_u16().unwrap_or(443));
    let entries = no_proxy.split(',').map(|entry| entry.trim().trim_end_matches(&port).trim_matches(['[', ']']));
    let exceptions: Vec<_> =
        entries.map(|entry| entry.strip_prefix('*').filter(|rest| rest.starts_with('.')).unwrap_or(entry)).collect();
    let matcher = Matcher::builder().all(proxy.to_owned()).no(exceptions.join(",")).build();
    !is_loopback && !exceptions.contains(&"*") && matcher.intercept(server).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first case is fabric8io/kubernetes-client#2506.
    #[test]
    fn no_proxy_is_read_as_in_kubectl() {
        for (server, no_proxy, expected) in [
            ("https://test-api.mydomain.com:6443", "*.mydomain.com", false),
            ("https://test-api.mydomain.com:6443", "other, *.mydomain.com:6443", false),
            ("https://test-api.mydomain.com:6443", "mydomain.com:443,*.domain.com", true),
            ("https://[fd00::1]:6443", "[fd00::1]:6443", false),
            ("https://10.0.0.1", "10.0.0.0/8", false),
            ("https://10.0.0.1", "*", false),
            ("https://10.0.0.1", "", true),
            ("https://127.0.0.1", "", false),
        ] {
            assert_eq!(
                uses_proxy(&server.parse().unwrap(), "http://proxy:3128", no_proxy),
                expected,
                "{server} {no_proxy}"
            );
        }
    }
}
