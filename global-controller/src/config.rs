//! The controller's YAML configuration. It is parsed and validated once, and validation reports all problems.

pub(crate) mod alerts;
pub(crate) mod certificates;
mod dashboard;
pub(crate) mod etcd;
mod gates;
mod history;
pub(crate) mod hub_client;
pub(crate) mod notifications;
pub(crate) mod prometheus;
mod registries;
pub(crate) mod server;
pub(crate) mod stateful_set;
mod web;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rollout_core::GateSettings;
use serde::Deserialize;
use store::{JournalLimits, ReplicaConfig};

use crate::common::logging::LogFormat;
pub use alerts::{AlertsConfig, ReceiverConfig};
pub use certificates::{Certificates, IssuerConfig, Lifetimes};
pub(crate) use dashboard::DashboardAccess;
pub use dashboard::LoginMode;
pub use etcd::Etcd;
pub use hub_client::KubeconfigError;
pub(crate) use hub_client::{hub_client, hub_config};
pub use notifications::{NotificationFormat, NotificationReceiver};
pub use prometheus::SourceConfig;
pub use registries::{Registries, RegistryConfig};
pub use server::{Credentials, HeaderSource, Headers, OAuth2, SecretSource, Server, ServerTls, Username};
pub use web::WebSourceConfig;

/// The namespace that the charts install into, and the default namespace of the epoch `ConfigMap`.
const DEFAULT_NAMESPACE: &str = "rollout-system";
/// Maximum file size. A typical configuration is a few KiB.
const MAX_BYTES: u64 = 1024 * 1024;

/// A validated configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The ID of this replica, one of `store.replicas`.
    pub id: String,
    /// The directory of this replica's store. Unused with etcd.
    pub data_dir: PathBuf,
    /// The connection to the hub.
    pub hub: Hub,
    /// Addresses to listen on.
    pub listen: Listen,
    /// The IP address from the command line that replaces 0.0.0.0 in the listeners.
    pub listen_address: Option<IpAddr>,
    /// The source of replica and member certificates.
    pub certificates: Certificates,
    /// The replicated store.
    pub store: Store,
    /// The `--store` argument. It continues to override the file after a reload.
    pub store_argument: Option<String>,
    /// Where dashboard users log in.
    pub login: LoginMode,
    /// True if reading metrics requires a hub token.
    pub operations_login: bool,
    /// The settings that are reloaded when the file changes.
    pub settings: Settings,
    /// The format of log lines.
    pub log_format: LogFormat,
}

/// The settings that are reloaded without a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// The settings for gates and analysis.
    pub gates: Arc<GateSettings>,
    /// The Prometheus servers that gates may query. The first is the default.
    pub sources: Vec<SourceConfig>,
    /// The servers that web checks may call, by name.
    pub web_sources: BTreeMap<String, WebSourceConfig>,
    /// The Alertmanagers and their settings.
    pub alerts: AlertsConfig,
    /// The receivers of notifications.
    pub notifications: Vec<NotificationReceiver>,
    /// The repositories from which rollouts may use artifacts.
    pub registries: Registries,
}

/// The connection to the hub.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Hub {
    /// Path to a kubeconfig. Defaults to the pod's service account.
    pub kubeconfig: Option<PathBuf>,
    /// The namespace of the `rollout-epoch` `ConfigMap`.
    pub namespace: String,
    /// The member that represents the hub itself. Its agent changes hub objects on behalf of other members.
    pub member: String,
}

impl Default for Hub {
    fn default() -> Self {
        Self { kubeconfig: None, namespace: DEFAULT_NAMESPACE.to_owned(), member: "hub".to_owned() }
    }
}

/// Addresses to listen on.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Listen {
    /// The listener for agents and other replicas (mutual TLS).
    pub agents: SocketAddr,
    /// The listener for the dashboard and its API (plain HTTP).
    pub dashboard: SocketAddr,
    /// A second dashboard listener, for an ingress. It lets `dashboard` stay on loopback, where port-forwards arrive.
    #[serde(default)]
    pub exposed: Option<SocketAddr>,
    /// The listener for `/healthz`, `/readyz` and `/metrics` (plain HTTP or TLS).
    pub operations: SocketAddr,
}

/// The replicated store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Store {
    /// The store's name. It is unrelated to Kubernetes cluster names.
    pub cluster: String,
    /// All controller replicas, including this one.
    pub replicas: Vec<ReplicaConfig>,
    /// If true, a replica with an empty data directory waits to be added to an existing store.
    pub join: bool,
    /// The Raft tick, a tenth of the election timeout.
    pub tick: std::time::Duration,
    /// The `StatefulSet` in the hub's namespace that runs the replicas. If set, store membership follows its scale.
    pub stateful_set: Option<String>,
    /// The etcd backend. If `None`, the replicas form an embedded store.
    pub etcd: Option<Etcd>,
    /// Retention limits for the history.
    pub history: JournalLimits,
}

/// One validation error in a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigProblem {
    /// The field path, such as `store.replicas[1].url`.
    pub field: String,
    /// The invalid value and the requirement that it violates.
    pub message: String,
}

impl std::fmt::Display for ConfigProblem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.field, self.message)
    }
}

/// An error while loading the configuration.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file cannot be read.
    #[error("failed to read '{path}'")]
    Read {
        /// The path of the file.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The file exceeds the size limit.
    #[error("'{path}' is larger than {MAX_BYTES} bytes")]
    TooLarge {
        /// The path of the file.
        path: PathBuf,
    },
    /// The file is not valid YAML or does not match the schema.
    #[error("failed to parse the configuration")]
    Parse(#[from] crds::yaml::Error),
    /// Validation failed.
    #[error("invalid configuration: {}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Invalid(Vec<ConfigProblem>),
}

impl Config {
    /// Reads and validates a file. `id` and `store` come from the command line and override the file.
    pub fn read(path: &Path, id: Option<&str>, store: Option<&str>) -> Result<Self, Error> {
        let read_error = |source| Error::Read { path: path.to_owned(), source };
        if std::fs::metadata(path).map_err(read_error)?.len() > MAX_BYTES {
            return Err(Error::TooLarge { path: path.to_owned() });
        }
        Self::parse(&std::fs::read_to_string(path).map_err(read_error)?, id, store)
    }

    /// Replaces 0.0.0.0 with `address` in every listener.
    #[must_use]
    pub fn with_listen_address(mut self, address: Option<IpAddr>) -> Self {
        let Listen { agents, dashboard, exposed, operations } = &mut self.listen;
        for listener in [agents, dashboard, operations].into_iter().chain(exposed) {
            if let Some(address) = address
                && listener.ip().is_unspecified()
            {
                listener.set_ip(address);
            }
        }
        Self { listen_address: address, ..self }
    }

    /// Parses and validates a configuration.
    pub fn parse(text: &str, id: Option<&str>, store_argument: Option<&str>) -> Result<Self, Error> {
        let ConfigFile {
            id: file_id,
            data_dir,
            hub,
            listen,
            tls,
            enrollment,
            dashboard,
            operations,
            store,
            gates,
            prometheus,
            web,
            alerts,
            notifications,
            registries,
            log,
        } = crds::yaml::from_str(text).map_err(|error| redact_parse_error(&error))?;
        let id = id.map(str::to_owned).or(file_id).unwrap_or_default();
        let replicas: Vec<_> = store.replicas.into_iter().map(ReplicaSection::into_config).collect();
        let mut problems = Problems::default();
        problems.require(!id.is_empty(), "id", || "must be set in the file or with --id".to_owned());
        let replica_ids: Vec<&str> = replicas.iter().map(|replica| replica.id.as_str()).collect();
        problems.require(id.is_empty() || replica_ids.contains(&id.as_str()), "id", || {
            format!("'{id}' is not one of store.replicas: {}", replica_ids.join(", "))
        });
        let etcd = etcd::validate(store.etcd, store_argument, &mut problems);
        problems.require(etcd.is_some() || !data_dir.as_os_str().is_empty(), "dataDir", || {
            "must be a directory path".to_owned()
        });
        let history = history::validate(store.history, etcd.is_some(), &mut problems);
        let certificates = certificates::validate(tls, enrollment, &id, &mut problems);
        problems.require(!store.cluster.is_empty(), "store.cluster", || "must not be empty".to_owned());
        problems.require(!hub.namespace.is_empty(), "hub.namespace", || "must not be empty".to_owned());
        problems.require(crds::is_dns_label(&hub.member), "hub.member", || {
            format!("'{}' must be the name of a MemberCluster", hub.member)
        });
        let tick = parse_tick(store.election_timeout_millis, &mut problems);
        check_replicas(&replicas, store.join, etcd.is_some(), &mut problems);
        if let Some(set) = &store.stateful_set {
            problems.require(stateful_set::matches_pods(set, &replicas), "store.statefulSet", || {
                format!(
                    "'{set}': store.replicas must list its pods in order, starting with {set}-0, numbered from 1, each with its pod name in its url"
                )
            });
            problems.require(!store.join, "store.join", || {
                "must not be set with statefulSet, whose pods join automatically".to_owned()
            });
        }
        let sources = prometheus::validate(prometheus, &mut problems);
        let web_sources = web::validate(web, &mut problems);
        let alerts = alerts::validate(alerts, &mut problems);
        let has_alertmanager = !alerts.alertmanagers.is_empty();
        let gates = Arc::new(gates::validate(gates, &sources, &web_sources, has_alertmanager, &mut problems));
        let notifications = notifications::validate(notifications, alerts.external_url.as_deref(), &mut problems);
        registries.validate(&mut problems);
        let login = dashboard::validate(dashboard, &mut problems);
        problems.into_result(Self {
            id,
            data_dir,
            hub,
            listen,
            listen_address: None,
            certificates,
            login,
            operations_login: operations.login,
            store: Store {
                cluster: store.cluster,
                replicas,
                join: store.join,
                tick,
                stateful_set: store.stateful_set,
                etcd,
                history,
            },
            store_argument: store_argument.map(str::to_owned),
            settings: Settings { gates, sources, web_sources, alerts, notifications, registries },
            log_format: log.format,
        })
    }
}

/// Removes the string that a type error quotes, which may be a password in the place of its file or Secret.
fn redact_parse_error(error: &crds::yaml::Error) -> crds::yaml::Error {
    let message = error.to_string();
    let around = message.split_once(" string \"").zip(message.rsplit_once("\", expected "));
    let message = match around {
        Some(((before, _), (_, after))) => format!("{before} string, expected {after}"),
        None => crds::credentials::redact(&message),
    };
    serde::de::Error::custom(message)
}

fn parse_tick(election_timeout_millis: Option<u64>, problems: &mut Problems) -> std::time::Duration {
    let Some(millis) = election_timeout_millis else { return store::Config::TICK };
    problems.require((200..=5000).contains(&millis), "store.electionTimeoutMillis", || {
        format!("{millis} must be from 200 to 5000")
    });
    std::time::Duration::from_millis(millis / 10)
}

fn check_replicas(replicas: &[ReplicaConfig], join: bool, has_etcd: bool, problems: &mut Problems) {
    let count = replicas.len();
    // A joining replica lists itself in addition to any number of existing replicas. With etcd, replicas do not vote.
    let is_valid = matches!(count, 1 | 3 | 5) || (join && count > 1) || (has_etcd && count > 0);
    problems.require(is_valid, "store.replicas", || {
        format!("{count} replicas: must be 1, 3 or 5, or at least 2 with join")
    });
    let mut ids = BTreeSet::new();
    let mut raft_ids = BTreeSet::new();
    for (index, ReplicaConfig { id, raft_id: number, url }) in replicas.iter().enumerate() {
        let field = |name: &str| format!("store.replicas[{index}].{name}");
        problems.require(!id.is_empty(), &field("id"), || "must not be empty".to_owned());
        problems.require(ids.insert(id), &field("id"), || format!("'{id}' is used twice"));
        problems.require(*number > 0, &field("number"), || "0: must be 1 or more".to_owned());
        problems.require(raft_ids.insert(number), &field("number"), || format!("{number} is used twice"));
        problems.check_controller_url(url, &field("url"));
    }
}

#[derive(Default)]
struct Problems(Vec<ConfigProblem>);

impl Problems {
    fn add(&mut self, field: &str, message: impl AsRef<str>) {
        self.0.push(ConfigProblem { field: field.to_owned(), message: crds::credentials::redact(message.as_ref()) });
    }

    /// Refuses an address with credentials, and returns whether it has none. The configuration is a `ConfigMap` (rule 98).
    fn check_public(&mut self, address: &str, field: &str, advice: &str) -> bool {
        let is_public = !crds::credentials::is_in_address(address);
        self.require(is_public, field, || format!("must not contain a user name, a password or a token; {advice}"));
        is_public
    }

    /// Checks a URL at which agents or other replicas reach a controller.
    fn check_controller_url(&mut self, url: &str, field: &str) {
        if self.check_public(url, field, "clients authenticate with their certificates") {
            let is_valid = url.strip_prefix("https://").is_some_and(|rest| !rest.is_empty());
            self.require(is_valid, field, || format!("'{url}' must be https://host:port"));
        }
    }

    fn require(&mut self, condition: bool, field: &str, message: impl FnOnce() -> String) {
        if !condition {
            self.add(field, message());
        }
    }

    fn into_result<T>(self, value: T) -> Result<T, Error> {
        if self.0.is_empty() { Ok(value) } else { Err(Error::Invalid(self.0)) }
    }
}

/// The raw file. Unknown fields are rejected, so that a misspelled setting is not silently ignored.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ConfigFile {
    id: Option<String>,
    #[serde(default)]
    data_dir: PathBuf,
    #[serde(default)]
    hub: Hub,
    listen: Listen,
    tls: Option<certificates::Tls>,
    enrollment: Option<certificates::Section>,
    #[serde(default)]
    dashboard: dashboard::Section,
    #[serde(default)]
    operations: OperationsSection,
    store: StoreSection,
    #[serde(default)]
    gates: gates::Section,
    #[serde(default)]
    prometheus: prometheus::Section,
    #[serde(default)]
    web: web::Section,
    #[serde(default)]
    alerts: alerts::Section,
    #[serde(default)]
    notifications: notifications::Section,
    #[serde(default)]
    registries: Registries,
    #[serde(default)]
    log: LogSection,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
struct OperationsSection {
    login: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct StoreSection {
    cluster: String,
    replicas: Vec<ReplicaSection>,
    #[serde(default)]
    join: bool,
    election_timeout_millis: Option<u64>,
    stateful_set: Option<String>,
    etcd: Option<etcd::Section>,
    #[serde(default)]
    history: history::Section,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ReplicaSection {
    id: String,
    number: u64,
    url: String,
}

impl ReplicaSection {
    fn into_config(self) -> ReplicaConfig {
        let Self { id, number, url } = self;
        ReplicaConfig { id, raft_id: number, url }
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
struct LogSection {
    format: LogFormat,
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALID_CONFIG: &str = "
id: controller-1
dataDir: /data
listen: {agents: '127.0.0.1:1', dashboard: '127.0.0.1:2', operations: '127.0.0.1:3'}
tls: {dir: /tls}
store:
  cluster: playground
  replicas:
  - {id: controller-1, number: 1, url: 'https://127.0.0.1:1'}
";

    fn problems(text: &str) -> String {
        Config::parse(text, None, None).unwrap_err().to_string()
    }

    #[test]
    fn rule_98_credentials_are_refused_in_every_address_and_never_quoted() {
        let sections = [
            "prometheus: {sources: [{name: a, address: '@'}]}",
            "prometheus: {sources: [{name: a, address: a, externalUrl: '@'}]}",
            "prometheus: {sources: [{name: a, address: a, oauth2: {tokenUrl: '@', clientId: a, clientSecretFile: /s}}]}",
            "prometheus: {sources: [{name: a, address: a, headers: {X-Api-Key: '@'}}]}",
            "prometheus: {sources: [{name: a, address: a, basicAuth: '@'}]}",
            "web: {sources: [{name: a, address: '@'}]}",
            "alerts: {alertmanagers: [{address: '@'}]}",
            "alerts: {externalUrl: '@'}",
            "notifications: {externalUrl: '@'}",
            "notifications: {receivers: [{name: a, address: '@', signingKeyFile: /k}]}",
            "gates: {allowedPrometheusOrigins: ['@']}",
            "registries: [{url: '@'}]",
            "  etcd: {endpoints: ['@']}",
        ];
        let mut files = Vec::from(sections.map(|section| format!("{VALID_CONFIG}{section}")));
        files.push(VALID_CONFIG.replace("https://127.0.0.1:1", "@"));
        files.push(VALID_CONFIG.replace("tls: {dir: /tls}", "enrollment: {address: '@'}"));
        for address in
            ["https://me:MARK@a:1", "https://MARK@a", "me:MARK@a:1", "https://me:x/MARK@a", "https://a?token=MARK"]
        {
            for file in &files {
                let message = problems(&file.replace('@', address));
                assert!(!message.contains("MARK"), "{message}");
            }
        }
        let plaintext = format!("{VALID_CONFIG}  etcd: {{endpoints: ['a:1'], user: me, passwordFile: /p}}");
        assert!(problems(&plaintext).contains("would be sent unencrypted"));
    }

    #[test]
    fn omitted_fields_have_safe_defaults() {
        let config = Config::parse(VALID_CONFIG, None, None).unwrap();
        assert_eq!(config.settings.gates.when_unconfigured, crds::GateMode::Hold);
        assert_eq!(config.log_format, LogFormat::Json);
        assert_eq!(config.hub, Hub::default());
    }

    #[test]
    fn id_flag_selects_replica_in_shared_file() {
        let shared = VALID_CONFIG.replace("id: controller-1\ndata", "data");
        assert!(problems(&shared).contains("id: must be set in the file or with --id"));
        assert_eq!(Config::parse(&shared, Some("controller-1"), None).unwrap().id, "controller-1");
        let wrong = Config::parse(VALID_CONFIG, Some("controller-9"), None).unwrap_err().to_string();
        assert!(wrong.contains("'controller-9' is not one of store.replicas: controller-1"), "{wrong}");
    }

    #[test]
    fn all_problems_are_reported_with_field_paths() {
        let invalid = VALID_CONFIG
            .replace("number: 1", "number: 0")
            .replace("https://127", "http://127")
            .replace("playground", "''");
        let text = problems(&invalid);
        for expected in ["store.replicas[0].number: 0", "store.replicas[0].url: 'http://127.0.0.1:1'", "store.cluster"]
        {
            assert!(text.contains(expected), "expected '{expected}' in {text}");
        }
    }

    #[test]
    fn etcd_allows_any_replica_count_and_no_data_dir() {
        let second = "  - {id: controller-2, number: 2, url: 'https://127.0.0.1:9'}\n";
        let two = format!("{}{second}", VALID_CONFIG.replace("dataDir: /data\n", ""));
        let text = problems(&two);
        assert!(text.contains("dataDir: must") && text.contains("2 replicas: must be 1, 3 or 5"), "{text}");
        let parsed = Config::parse(&two, None, Some("etcd://127.0.0.1:2379"));
        if cfg!(feature = "etcd") {
            assert_eq!(parsed.unwrap().store.etcd.unwrap().endpoints, ["127.0.0.1:2379"]);
        } else {
            let text = parsed.unwrap_err().to_string();
            let built_without = "store.etcd: this build has no etcd backend; rebuild without --no-default-features";
            assert!(text.contains(built_without), "{text}");
            assert!(!text.contains("dataDir") && !text.contains("replicas"), "{text}");
        }
    }

    #[test]
    fn address_replaces_only_unspecified_listeners() {
        let config =
            Config::parse(&VALID_CONFIG.replace("127.0.0.1:1', dashboard", "0.0.0.0:1', dashboard"), None, None)
                .unwrap();
        let listen = config.with_listen_address(Some("10.0.0.7".parse().unwrap())).listen;
        assert_eq!([listen.agents, listen.dashboard].map(|address| address.to_string()), ["10.0.0.7:1", "127.0.0.1:2"]);
    }

    #[test]
    fn tls_and_enrollment_are_mutually_exclusive() {
        let enrollment = "enrollment: {certificateSeconds: 20, caSeconds: 160, address: 'https://hub:7443'}";
        let issued = VALID_CONFIG.replace("tls: {dir: /tls}", enrollment);
        assert!(matches!(Config::parse(&issued, None, None).unwrap().certificates, Certificates::Issued(_)));
        assert!(problems(&format!("{VALID_CONFIG}{enrollment}\n")).contains("tls: both are set"));
        assert!(problems(&VALID_CONFIG.replace("tls: {dir: /tls}", "")).contains("tls: neither is set"));
        let short = problems(&issued.replace("160", "159"));
        assert!(short.contains("enrollment.caSeconds: 159: must be at least 160"), "{short}");
    }

    #[test]
    fn proxy_login_requires_a_secret_on_every_listener_that_pods_can_reach() {
        for section in ["{login: Proxy}", "{login: Proxy, proxySecretFile: ''}", "{proxySecretFile: /secret}"] {
            assert!(problems(&format!("{VALID_CONFIG}dashboard: {section}")).contains("dashboard.proxySecretFile"));
        }
        let text = format!("{VALID_CONFIG}dashboard: {{login: Proxy, proxySecretFile: /secret}}");
        let login = Config::parse(&text, None, None).unwrap().login;
        let proxy = DashboardAccess::Proxy("/secret".into());
        assert_eq!(login.exposed_access(), proxy);
        assert_eq!(login.dashboard_access("0.0.0.0:8080".parse().unwrap()), proxy);
        assert_eq!(login.dashboard_access("127.0.0.1:8080".parse().unwrap()), DashboardAccess::Loopback);
    }

    #[test]
    fn unknown_field_is_rejected() {
        let error =
            Config::parse(&format!("{VALID_CONFIG}gates: {{whenUnconfigurd: TimerOnly}}\n"), None, None).unwrap_err();
        let cause = std::error::Error::source(&error).unwrap().to_string();
        assert!(cause.contains("whenUnconfigurd"), "{cause}");
    }
}
