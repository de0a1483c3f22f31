//! The `store.etcd` section of the configuration.

use std::path::PathBuf;

use serde::Deserialize;

use super::Problems;

/// The URL scheme of the `--store` flag.
const SCHEME: &str = "etcd://";
/// Maximum key prefix length that the store accepts, in bytes.
const MAX_PREFIX_BYTES: usize = 256;

/// The settings of the etcd backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Etcd {
    /// The etcd endpoints as `host:port`, optionally prefixed with `https://` or `http://`.
    pub endpoints: Vec<String>,
    /// The prefix of all keys. Defaults to `/clusterrollout/<cluster>/`.
    pub prefix: Option<String>,
    /// TLS settings. If `None`, the connection is plaintext.
    pub tls: Option<EtcdTls>,
    /// The user name and the path of the password file.
    pub user: Option<(String, PathBuf)>,
}

/// Paths of PEM files for TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcdTls {
    /// The CA that signed etcd's certificates.
    pub ca: PathBuf,
    /// The client certificate and its key.
    pub client_certificate: Option<(PathBuf, PathBuf)>,
}

/// The raw `store.etcd` section.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Section {
    #[serde(default)]
    endpoints: Vec<String>,
    prefix: Option<String>,
    tls: Option<TlsSection>,
    user: Option<String>,
    password_file: Option<PathBuf>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct TlsSection {
    dir: Option<PathBuf>,
    ca: Option<PathBuf>,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
}

/// Validates the section and the `--store` flag, whose endpoints take precedence. Returns `None` if neither is set.
pub(super) fn validate(section: Option<Section>, argument: Option<&str>, problems: &mut Problems) -> Option<Etcd> {
    let endpoints_field = if argument.is_some() { "--store" } else { "store.etcd.endpoints" };
    let flag_endpoints = argument.map(|argument| {
        let endpoint_list = argument.strip_prefix(SCHEME);
        problems.require(endpoint_list.is_some(), "--store", || format!("must be {SCHEME}host:port[,host:port]..."));
        endpoint_list
            .unwrap_or_default()
            .split(',')
            .filter(|endpoint| !endpoint.is_empty())
            .map(str::to_owned)
            .collect::<Vec<_>>()
    });
    if section.is_none() && flag_endpoints.is_none() {
        return None;
    }
    problems.require(cfg!(feature = "etcd"), "store.etcd", || store::OpenError::NoEtcd.to_string());
    let Section { endpoints, prefix, tls, user, password_file } = section.unwrap_or_default();
    let endpoints = flag_endpoints.unwrap_or(endpoints);
    problems.require(!endpoints.is_empty(), endpoints_field, || "must list at least one endpoint".to_owned());
    for endpoint in &endpoints {
        if problems.check_public(endpoint, endpoints_field, "use user and passwordFile") {
            check_endpoint(endpoint, endpoints_field, tls.is_some(), problems);
        }
    }
    let is_plaintext_implicit = tls.is_none() && endpoints.iter().any(|endpoint| !endpoint.contains("://"));
    problems.require(password_file.is_none() || !is_plaintext_implicit, "store.etcd.passwordFile", || {
        "would be sent unencrypted; set store.etcd.tls, or start each endpoint with http:// to allow that".to_owned()
    });
    if let Some(prefix) = &prefix {
        let is_valid = prefix.ends_with('/') && prefix.len() <= MAX_PREFIX_BYTES;
        problems.require(is_valid, "store.etcd.prefix", || {
            format!("'{prefix}' must end with '/' and be at most {MAX_PREFIX_BYTES} bytes long")
        });
    }
    let tls = tls.and_then(|tls| check_tls(tls, problems));
    Some(Etcd { endpoints, prefix, tls, user: check_user(user, password_file, problems) })
}

fn check_endpoint(endpoint: &str, field: &str, has_tls: bool, problems: &mut Problems) {
    let (scheme, address) = match endpoint.split_once("://") {
        Some((scheme, address)) => (Some(scheme), address),
        None => (None, endpoint),
    };
    let (host, port) = address.rsplit_once(':').unwrap_or_default();
    let is_valid = matches!(scheme, None | Some("http" | "https"))
        && !host.is_empty()
        && !host.contains('/')
        && port.parse::<u16>().is_ok_and(|port| port > 0);
    problems.require(is_valid, field, || format!("'{endpoint}' must be [http[s]://]host:port"));
    problems.require(scheme != Some("https") || has_tls, field, || format!("'{endpoint}' requires store.etcd.tls"));
    problems.require(scheme != Some("http") || !has_tls, field, || {
        format!("'{endpoint}' is plaintext, but tls is configured")
    });
}

fn check_tls(section: TlsSection, problems: &mut Problems) -> Option<EtcdTls> {
    const FIELD: &str = "store.etcd.tls";
    match section {
        TlsSection { dir: Some(dir), ca: None, cert: None, key: None } => {
            let client_certificate = Some((dir.join("tls.crt"), dir.join("tls.key")));
            Some(EtcdTls { ca: dir.join("ca.crt"), client_certificate })
        }
        TlsSection { dir: None, ca: Some(ca), cert, key } => {
            problems.require(cert.is_some() == key.is_some(), FIELD, || "cert and key must be set together".to_owned());
            Some(EtcdTls { ca, client_certificate: cert.zip(key) })
        }
        _ => {
            problems.add(FIELD, "must have either dir, or ca with optional cert and key");
            None
        }
    }
}

fn check_user(user: Option<String>, file: Option<PathBuf>, problems: &mut Problems) -> Option<(String, PathBuf)> {
    let is_valid = user.as_ref().is_none_or(|user| !user.is_empty()) && user.is_some() == file.is_some();
    problems.require(is_valid, "store.etcd.user", || "user and passwordFile must be set together".to_owned());
    user.zip(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str, argument: Option<&str>) -> (Option<Etcd>, String) {
        let mut problems = Problems::default();
        let section = (!text.is_empty()).then(|| crds::yaml::from_str(text).unwrap());
        let etcd = validate(section, argument, &mut problems);
        // These tests cover the syntax, regardless of whether the etcd feature is enabled.
        let problems = problems.0.into_iter().filter(|problem| problem.field != "store.etcd");
        (etcd, problems.map(|problem| problem.to_string()).collect::<Vec<_>>().join("; "))
    }

    #[test]
    fn etcd_is_disabled_by_default() {
        assert_eq!(parse("", None), (None, String::new()));
    }

    #[test]
    fn tls_dir_and_user_are_accepted() {
        let text = "{endpoints: ['a:2379', 'https://b:2379'], prefix: /x/, tls: {dir: /t}, user: me, passwordFile: /p}";
        let (etcd, problems) = parse(text, None);
        assert_eq!(problems, "");
        let client_certificate = Some(("/t/tls.crt".into(), "/t/tls.key".into()));
        let expected = Etcd {
            endpoints: vec!["a:2379".into(), "https://b:2379".into()],
            prefix: Some("/x/".into()),
            tls: Some(EtcdTls { ca: "/t/ca.crt".into(), client_certificate }),
            user: Some(("me".into(), "/p".into())),
        };
        assert_eq!(etcd, Some(expected));
    }

    #[test]
    fn store_flag_overrides_only_endpoints() {
        let (etcd, problems) = parse("{endpoints: ['a:2379'], tls: {ca: /ca}}", Some("etcd://b:1,c:2"));
        assert_eq!(problems, "");
        let etcd = etcd.unwrap();
        assert_eq!(etcd.endpoints, ["b:1", "c:2"]);
        assert_eq!(etcd.tls, Some(EtcdTls { ca: "/ca".into(), client_certificate: None }));
        assert!(parse("", Some("zookeeper://a:1")).1.contains("--store: must be etcd://host:port"));
    }

    #[test]
    fn all_problems_are_reported() {
        let text = "{endpoints: ['a', 'ftp://a:1', 'http://a:1', ':1', 'a:0'], prefix: x, \
                     tls: {dir: /t, ca: /c}, user: me}";
        let (_, problems) = parse(text, None);
        for expected in ["'a' must", "'ftp://a:1' must", "'http://a:1' is plain", "':1' must", "'a:0' must", "'x' must"]
        {
            assert!(problems.contains(expected), "expected '{expected}' in {problems}");
        }
        for expected in ["either dir, or ca", "user and passwordFile must be set together"] {
            assert!(problems.contains(expected), "expected '{expected}' in {problems}");
        }
        assert!(parse("{endpoints: ['https://a:1']}", None).1.contains("requires store.etcd.tls"));
        assert!(
            parse("{endpoints: ['a:1'], tls: {ca: /c, key: /k}}", None).1.contains("cert and key must be set together")
        );
        assert!(parse("{endpoints: []}", None).1.contains("at least one endpoint"));
    }
}
