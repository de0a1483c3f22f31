//! The `prometheus` section of the configuration.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use crds::{MAX_NAME_BYTES, QueryLanguage, is_dns_label};
use prometheus_query::Address;
use reqwest::Url;
use rollout_core::SourceLabels;
use serde::Deserialize;

use super::Problems;
use super::notifications::normalize_url;
use super::server::{
    BasicSection, Credentials, Headers, OAuth2Section, SecretSection, Server, ServerFields, ServerTls, TlsSection,
    USE_CREDENTIAL_FIELDS, check_range,
};

/// Maximum number of servers. Each has its own connections and metrics, and a typical fleet has only a few.
const MAX_SOURCES: usize = 32;
/// A Prometheus-compatible server that gates may query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceConfig {
    /// The name that rollouts use for the server. Must be a DNS label.
    pub name: String,
    /// The base URL of the query API.
    pub address: Address,
    /// The URL of the web UI, ending with a slash. Every dashboard user can see it.
    pub external_url: Option<String>,
    /// The language of the queries, unless a rollout declares another.
    pub query_language: QueryLanguage,
    /// The labels by which the default gate selects a workload on a member.
    pub labels: SourceLabels,
    /// TLS settings for https.
    pub tls: ServerTls,
    /// The credentials for the server.
    pub credentials: Credentials,
    /// The headers sent with each query.
    pub headers: Headers,
    /// The timeout of one attempt, 1s to 60s.
    pub timeout: Duration,
    /// The number of retries after an attempt without a response, 0 to 5.
    pub retries: u32,
    /// The maximum number of concurrent queries, 1 to 64.
    pub max_concurrent: usize,
    /// The member namespaces whose rollouts may use the server. Empty allows all.
    pub namespaces: BTreeSet<String>,
}

impl SourceConfig {
    /// Returns the configuration of a server with default settings and no credentials.
    pub fn new(name: &str, address: Address) -> Self {
        Self {
            name: name.to_owned(),
            address,
            external_url: None,
            query_language: QueryLanguage::default(),
            labels: SourceLabels::default(),
            tls: ServerTls::default(),
            credentials: Credentials::None,
            headers: Headers::default(),
            timeout: Duration::from_secs(default_timeout()),
            retries: default_retries(),
            max_concurrent: default_concurrency(),
            namespaces: BTreeSet::new(),
        }
    }
}

/// The raw `prometheus` section.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub(crate) struct Section {
    sources: Vec<SourceSection>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct SourceSection {
    name: String,
    address: String,
    external_url: Option<String>,
    #[serde(default)]
    query_language: QueryLanguage,
    #[serde(default)]
    labels: LabelsSection,
    cluster_value: Option<String>,
    tls: Option<TlsSection>,
    bearer_token_file: Option<PathBuf>,
    basic_auth: Option<BasicSection>,
    secret_ref: Option<SecretSection>,
    oauth2: Option<OAuth2Section>,
    #[serde(default)]
    headers: Headers,
    #[serde(default = "default_timeout")]
    timeout_seconds: u64,
    #[serde(default = "default_retries")]
    retries: u32,
    #[serde(default = "default_concurrency")]
    max_concurrent: usize,
    #[serde(default)]
    namespaces: BTreeSet<String>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct LabelsSection {
    cluster: Option<String>,
    namespace: Option<String>,
    pod: Option<String>,
}

fn default_timeout() -> u64 {
    10
}

fn default_retries() -> u32 {
    2
}

/// A tenant gets half, and a tenant with 100 gated rollouts needs eight. Prometheus runs up to 20 queries at once.
fn default_concurrency() -> usize {
    16
}

/// Validates the section and returns its servers in order.
pub(super) fn validate(section: Section, problems: &mut Problems) -> Vec<SourceConfig> {
    let Section { sources } = section;
    problems.require(sources.len() <= MAX_SOURCES, "prometheus.sources", || {
        format!("{} servers: at most {MAX_SOURCES} are allowed", sources.len())
    });
    let mut names = BTreeSet::new();
    for (index, source) in sources.iter().enumerate() {
        problems.require(names.insert(source.name.clone()), &format!("prometheus.sources[{index}].name"), || {
            format!("'{}' is used twice", source.name)
        });
    }
    let numbered = sources.into_iter().enumerate();
    let check = |(index, source)| check_source(source, &format!("prometheus.sources[{index}]"), problems);
    numbered.filter_map(check).collect()
}

fn check_source(source: SourceSection, path: &str, problems: &mut Problems) -> Option<SourceConfig> {
    let SourceSection {
        name,
        address,
        external_url,
        query_language,
        labels,
        cluster_value,
        tls,
        bearer_token_file,
        basic_auth,
        secret_ref,
        oauth2,
        headers,
        timeout_seconds,
        retries,
        max_concurrent,
        namespaces,
    } = source;
    problems.require(is_dns_label(&name), &format!("{path}.name"), || {
        format!("'{name}' must be a DNS label: at most {MAX_NAME_BYTES} characters from a-z, 0-9 and '-'")
    });
    let fields = ServerFields { address, tls, bearer_token_file, basic_auth, secret_ref, oauth2, headers };
    let (address, Server { tls, credentials, headers, .. }) = check_server(fields, path, problems);
    check_range(timeout_seconds, 1, 60, &format!("{path}.timeoutSeconds"), problems);
    check_range(u64::from(retries), 0, 5, &format!("{path}.retries"), problems);
    check_range(max_concurrent as u64, 1, 64, &format!("{path}.maxConcurrent"), problems);
    for namespace in namespaces.iter().filter(|namespace| !is_dns_label(namespace)) {
        problems.add(&format!("{path}.namespaces"), format!("'{namespace}' must be a DNS label"));
    }
    let labels = check_labels(labels, cluster_value.as_deref(), path, problems);
    let external_url =
        external_url.filter(|url| !url.is_empty()).and_then(|url| check_external_url(&url, path, problems));
    Some(SourceConfig {
        name,
        address: address?,
        external_url,
        query_language,
        labels,
        tls,
        credentials,
        headers,
        timeout: Duration::from_secs(timeout_seconds),
        retries,
        max_concurrent,
        namespaces,
    })
}

/// Validates the label names, which become a part of queries, and the template of the cluster's value.
fn check_labels(
    section: LabelsSection,
    cluster_value: Option<&str>,
    path: &str,
    problems: &mut Problems,
) -> SourceLabels {
    let defaults = SourceLabels::default();
    let mut check_name = |field: &str, name: Option<String>, default: String| {
        let name = name.unwrap_or(default);
        problems.require(crds::is_series_label(&name), &format!("{path}.labels.{field}"), || {
            format!("'{name}' must be a label name, such as k8s_cluster_name or k8s.cluster.name")
        });
        name
    };
    let cluster = check_name("cluster", section.cluster, defaults.cluster);
    let namespace = check_name("namespace", section.namespace, defaults.namespace);
    let pod = check_name("pod", section.pod, defaults.pod);
    problems.require(BTreeSet::from([&cluster, &namespace, &pod]).len() == 3, &format!("{path}.labels"), || {
        "cluster, namespace and pod must be different labels".to_owned()
    });
    let template = cluster_value.unwrap_or("{{cluster}}");
    let key = template
        .strip_prefix("{{labels.")
        .and_then(|rest| rest.strip_suffix("}}"))
        .filter(|key| crds::is_label_key(key));
    problems.require(key.is_some() || template == "{{cluster}}", &format!("{path}.clusterValue"), || {
        format!(
            "'{template}' must be {{{{cluster}}}} or {{{{labels.KEY}}}}, where KEY is a label of each MemberCluster"
        )
    });
    SourceLabels { cluster, namespace, pod, cluster_value_from: key.map(str::to_owned) }
}

/// Validates a URL that browsers receive. A query string is refused because it may hold a token.
fn check_external_url(text: &str, path: &str, problems: &mut Problems) -> Option<String> {
    let is_public = |url: Url| url.username().is_empty() && url.password().is_none() && url.query().is_none();
    let url = normalize_url(text).filter(|url| Url::parse(url).is_ok_and(is_public));
    problems.require(url.is_some(), &format!("{path}.externalUrl"), || {
        "must be an http or https URL without credentials or a query string".to_owned()
    });
    url
}

/// Validates the connection settings. The address may have more forms than that of other servers.
fn check_server(fields: ServerFields, path: &str, problems: &mut Problems) -> (Option<Address>, Server) {
    let has_credentials = fields.count_authorizations() > 0;
    let prefers_https = has_credentials || fields.tls.is_some() || fields.headers.secret_sources().next().is_some();
    let parsed =
        if prefers_https { Address::parse_preferring_https(&fields.address) } else { Address::parse(&fields.address) };
    let field = format!("{path}.address");
    let is_public = problems.check_public(&fields.address, &field, USE_CREDENTIAL_FIELDS);
    let address = if is_public { parsed.map_err(|error| problems.add(&field, error.to_string())).ok() } else { None };
    // The stand-in lets the other fields be checked without a second problem about the address.
    let base_url = address.as_ref().map_or_else(|| "https://invalid".to_owned(), Address::to_string);
    (address, ServerFields { address: base_url, ..fields }.validate(path, problems))
}

#[cfg(test)]
mod tests {
    use super::super::server::Username;
    use super::*;

    fn parse(text: &str) -> (Vec<SourceConfig>, String) {
        let mut problems = Problems::default();
        let sources = validate(crds::yaml::from_str(text).unwrap(), &mut problems);
        (sources, problems.0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
    }

    #[test]
    fn omitted_fields_have_defaults() {
        let (sources, problems) = parse("{sources: [{name: central, address: 'http://prometheus:9090/base'}]}");
        assert_eq!(problems, "");
        let expected = SourceConfig {
            name: "central".into(),
            address: Address::parse("http://prometheus:9090/base").unwrap(),
            external_url: None,
            query_language: QueryLanguage::PromQl,
            labels: SourceLabels::default(),
            tls: ServerTls::default(),
            credentials: Credentials::None,
            headers: Headers::default(),
            timeout: Duration::from_secs(10),
            retries: 2,
            max_concurrent: 16,
            namespaces: BTreeSet::new(),
        };
        assert_eq!(sources, [expected]);
    }

    #[test]
    fn labels_are_names_and_the_cluster_value_is_one_placeholder() {
        let with = |more: &str| parse(&format!("{{sources: [{{name: a, address: a, {more}}}]}}"));
        let (sources, problems) =
            with("labels: {cluster: k8s.cluster.name}, clusterValue: '{{labels.example.com/id}}'");
        let SourceLabels { cluster, pod, cluster_value_from, .. } = &sources[0].labels;
        assert_eq!(
            (&**cluster, &**pod, cluster_value_from.as_deref(), &*problems),
            ("k8s.cluster.name", "pod", Some("example.com/id"), "")
        );
        for (more, field) in [
            (r#"labels: {pod: 'a"} or up{'}"#, "labels.pod"),
            ("labels: {cluster: __name__}", "labels.cluster"),
            ("labels: {cluster: pod}", "labels: cluster, namespace and pod"),
            ("clusterValue: 'eks-{{cluster}}'", "clusterValue"),
        ] {
            assert!(with(more).1.contains(field), "{more}");
        }
    }

    #[test]
    fn external_url_is_http_and_has_no_credentials() {
        let with = |url: &str| parse(&format!("{{sources: [{{name: a, address: a, externalUrl: '{url}'}}]}}"));
        assert_eq!(with("https://b/base").0[0].external_url.as_deref(), Some("https://b/base/"));
        for url in ["javascript:hunter2", "https://:hunter2@b", "https://hunter2@b", "https://b?key=hunter2", "b"] {
            let (_, problems) = with(url);
            assert!(problems.contains("sources[0].externalUrl") && !problems.contains("hunter2"), "{url}: {problems}");
        }
    }

    #[test]
    fn all_authentication_methods_are_accepted() {
        let with = |more: &str| {
            let (sources, problems) = parse(&format!("{{sources: [{{name: a, address: 'https://a', {more}}}]}}"));
            assert_eq!(problems, "");
            sources.into_iter().next().unwrap()
        };
        assert_eq!(with("bearerTokenFile: /t").credentials, Credentials::BearerFile("/t".into()));
        let secret = Credentials::Secret { name: "s".into(), key: "k".into() };
        assert_eq!(with("secretRef: {name: s, key: k}").credentials, secret);
        let basic = |user| Credentials::Basic { user, password: "/p".into() };
        assert_eq!(with("basicAuth: {username: me, passwordFile: /p}").credentials, basic(Username::Name("me".into())));
        assert_eq!(
            with("basicAuth: {usernameFile: /u, passwordFile: /p}").credentials,
            basic(Username::File("/u".into()))
        );
        let tls = with("tls: {caFile: /ca, certFile: /c, keyFile: /k}").tls;
        assert_eq!(tls.ca, Some("/ca".into()));
        assert_eq!(tls.client_certificate, Some(("/c".into(), "/k".into())));
    }

    #[test]
    fn all_problems_are_reported_with_field_paths() {
        let (_, problems) = parse(
            "sources:
- {name: A, address: 'ftp://a', timeoutSeconds: 61, retries: 6, maxConcurrent: 0}
- {name: b, address: 'a/api/v1/write', bearerTokenFile: /t, secretRef: {name: s, key: k}}
- {name: b, address: 'http://a?x=1', tls: {certFile: /c}, basicAuth: {passwordFile: /p}}
- {name: c, address: 'https://me@a', headers: {Cookie: x, 'a b': '{{cluster}}', fine: \"a\\nb\"}, secretRef: {name: '', key: k}}
",
        );
        for expected in [
            "prometheus.sources[0].name: 'A' must be a DNS label",
            "prometheus.sources[0].address: must be an http or https URL",
            "prometheus.sources[0].timeoutSeconds: 61: must be 1 to 60",
            "prometheus.sources[0].retries: 6: must be 0 to 5",
            "prometheus.sources[0].maxConcurrent: 0: must be 1 to 64",
            "prometheus.sources[1].address: is a remote-write",
            "prometheus.sources[1]: must set at most one of",
            "prometheus.sources[2].name: 'b' is used twice",
            "prometheus.sources[3].address: must not contain a user name",
            "prometheus.sources[2].tls: requires an https address",
            "prometheus.sources[2].tls: certFile and keyFile must be set together",
            "prometheus.sources[2].basicAuth: must have either username",
            "prometheus.sources[3].headers: 'Cookie' cannot be set here",
            "prometheus.sources[3].headers: 'a b' is not a valid header name",
            "prometheus.sources[3].headers: the value of 'a b' contains a placeholder",
            "prometheus.sources[3].headers: the value of 'fine'",
            "prometheus.sources[3].secretRef: name and key must be set",
        ] {
            assert!(problems.contains(expected), "expected '{expected}' in {problems}");
        }
    }

    #[test]
    fn invalid_oauth2_and_secret_headers_are_reported() {
        let (_, problems) = parse(
            "sources:
- {name: a, address: a, oauth2: {tokenUrl: 'https://me:hunter2@a', clientId: '', endpointParams: {client_secret: hunter2}}}
- {name: b, address: b, oauth2: {tokenUrl: 'http://a', clientId: a, clientSecretRef: {name: s, key: ''}, tls: {caFile: /c}}}
- {name: c, address: c, oauth2: {tokenUrl: 'http://a', clientId: a, clientSecretFile: /s}, headers: {authorization: {file: /a}}}
- {name: d, address: d, headers: {Authorization: hunter2, Host: {file: /a}, X-Key: {secretRef: {name: '', key: k}}}}
",
        );
        for expected in [
            "[0].oauth2.tokenUrl: must not contain a user name",
            "[0].oauth2.clientId: must not be empty",
            "[0].oauth2.endpointParams: 'client_secret' cannot be set here",
            "[0].oauth2: must have either clientSecretFile or clientSecretRef",
            "[1].oauth2.tls: requires an https tokenUrl",
            "[1].oauth2.clientSecretRef: name and key must be set",
            "[2]: must set at most one of",
            "[3].headers: 'Authorization' cannot be set here as plain text",
            "[3].headers: 'Host' cannot be set here",
            "[3].headers.X-Key.secretRef: name and key must be set",
        ] {
            assert!(problems.contains(expected), "expected '{expected}' in {problems}");
        }
        assert!(!problems.contains("hunter2"), "{problems}");
    }

    #[test]
    fn rule_46_parameters_and_headers_are_never_printed() {
        let (sources, problems) =
            parse("{sources: [{name: a, address: 'https://a?tenant=hunter2', headers: {X-Key: hunter2}}]}");
        assert_eq!(problems, "");
        assert!(!format!("{:?}", sources[0]).contains("hunter2"));
    }
}
