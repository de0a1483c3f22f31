//! The configuration: a YAML file, parsed and checked once; every problem is named, not only the first.

mod alerts;
mod certificates;
mod etcd;
mod gates;
mod history;
mod prometheus;
mod server;

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use federated_store::{JournalLimits, ReplicaConfig};
use rollout_core::GateSettings;
use serde::Deserialize;

use crate::logging::LogFormat;
pub use alerts::{AlertsConfig, ReceiverConfig};
pub use certificates::{Certificates, Issuing};
pub use etcd::Etcd;
pub use prometheus::SourceConfig;
pub use server::{Credentials, Headers, Server, ServerTls, User};

/// The namespace into which the charts install, and so that of the epoch's `ConfigMap` unless told otherwise.
const DEFAULT_NAMESPACE: &str = "rollout-system";
/// A configuration is a page of text.
const MAX_BYTES: u64 = 1024 * 1024;

/// A checked configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The id of this replica, one of `store.replicas`.
    pub id: String,
    /// Folder of this replica's store; unused with an etcd.
    pub data_dir: PathBuf,
    /// The hub.
    pub hub: Hub,
    /// Addresses to listen on.
    pub listen: Listen,
    /// The command line's address in the place of 0.0.0.0.
    pub address: Option<IpAddr>,
    /// The place where the certificates of replicas and members come from.
    pub certificates: Certificates,
    /// The replicated store.
    pub store: Store,
    /// The command line's word about the store, which a changed file doesn't take back.
    pub store_argument: Option<String>,
    /// The listeners at which people have to log in.
    pub login: LoginAt,
    /// True if programs show a token of the hub before they read figures.
    pub operations_login: bool,
    /// The settings that are read again when the file changes.
    pub settings: Settings,
    /// The format of log lines.
    pub log_format: LogFormat,
}

/// The settings that a change of the file changes without a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// The settings for decisions about metrics.
    pub gates: Arc<GateSettings>,
    /// The Prometheus servers that gates may ask. Who names none means the first.
    pub sources: Vec<SourceConfig>,
    /// The receivers of alerts, and how they are told.
    pub alerts: AlertsConfig,
}

/// The hub.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Hub {
    /// Kubeconfig; absent: the pod's own service account.
    pub kubeconfig: Option<PathBuf>,
    /// Namespace of the `ConfigMap` `rollout-epoch`.
    pub namespace: String,
    /// The member that is the hub itself: its agent changes objects on the hub that stand for members.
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
    /// Agents and other replicas, by mutual TLS.
    pub agents: SocketAddr,
    /// Dashboard and API for people, by plain HTTP.
    pub people: SocketAddr,
    /// A second address of dashboard and API, for an ingress. `people` can then stay on loopback, where a port-forward
    /// arrives.
    #[serde(default)]
    pub exposed: Option<SocketAddr>,
    /// `/healthz`, `/readyz` and `/metrics`, by plain HTTP.
    pub operations: SocketAddr,
}

/// The replicated store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Store {
    /// The store's name.
    pub cluster: String,
    /// All replicas of the controller, this one included.
    pub replicas: Vec<ReplicaConfig>,
    /// True if this replica waits to be added to a store that exists, if its folder is new.
    pub join: bool,
    /// The `StatefulSet` in the hub's namespace whose pods the replicas are; the store then follows its scale.
    pub stateful_set: Option<String>,
    /// The etcd that is the store; none: the replicas are.
    pub etcd: Option<Etcd>,
    /// The bounds of what is kept of the past.
    pub history: JournalLimits,
}

/// One thing that is wrong with a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigProblem {
    /// Path of the field, as in `store.replicas[1].url`.
    pub field: String,
    /// The fault: what is wrong, with the value, and what it must be.
    pub message: String,
}

impl std::fmt::Display for ConfigProblem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.field, self.message)
    }
}

/// The reason why a configuration can't be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file can't be read.
    #[error("failed to read '{path}'")]
    Read {
        /// The file.
        path: PathBuf,
        /// The reason for the failure.
        source: std::io::Error,
    },
    /// The file is larger than any configuration.
    #[error("'{path}' is larger than {MAX_BYTES} bytes")]
    TooLarge {
        /// The file.
        path: PathBuf,
    },
    /// The file is not the YAML that is expected.
    #[error("failed to parse the configuration")]
    Parse(#[from] crds::yaml::Error),
    /// Values don't fit.
    #[error("unfit configuration: {}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Unfit(Vec<ConfigProblem>),
}

impl Config {
    /// Reads and checks a file; `id` and `store` are the command line's and win over the file's own.
    pub fn read(path: &Path, id: Option<&str>, store: Option<&str>) -> Result<Self, Error> {
        let unreadable = |source| Error::Read { path: path.to_owned(), source };
        if std::fs::metadata(path).map_err(unreadable)?.len() > MAX_BYTES {
            return Err(Error::TooLarge { path: path.to_owned() });
        }
        Self::parse(&std::fs::read_to_string(path).map_err(unreadable)?, id, store)
    }

    /// True if the controller asks people at `listen.people` for a token before it shows them anything.
    pub fn login_required(&self) -> bool {
        match self.login {
            LoginAt::Always => true,
            LoginAt::Exposed => !self.listen.people.ip().is_loopback(),
            LoginAt::Proxy => false,
        }
    }

    /// True if the dashboard is reached through this host alone, and nobody logs in.
    pub fn is_for_this_host(&self) -> bool {
        self.login == LoginAt::Exposed && !self.login_required()
    }

    /// This configuration, listening on `address` wherever the file says 0.0.0.0.
    #[must_use]
    pub fn listening_on(mut self, address: Option<IpAddr>) -> Self {
        let Listen { agents, people, exposed, operations } = &mut self.listen;
        for listener in [agents, people, operations].into_iter().chain(exposed) {
            if let Some(address) = address.filter(|_| listener.ip().is_unspecified()) {
                listener.set_ip(address);
            }
        }
        Self { address, ..self }
    }

    /// Parses and checks a text.
    pub fn parse(text: &str, id: Option<&str>, store_argument: Option<&str>) -> Result<Self, Error> {
        let File {
            id: own,
            data_dir,
            hub,
            listen,
            tls,
            enrolment,
            people,
            operations,
            store,
            gates,
            prometheus,
            alerts,
            log,
        } = crds::yaml::from_str(text)?;
        let id = id.map(str::to_owned).or(own).unwrap_or_default();
        let replicas: Vec<_> = store.replicas.into_iter().map(Replica::into_config).collect();
        let mut problems = Problems::default();
        problems.require(!id.is_empty(), "id", || "must be set here or by --id".to_owned());
        let known: Vec<&str> = replicas.iter().map(|replica| replica.id.as_str()).collect();
        problems.require(id.is_empty() || known.contains(&id.as_str()), "id", || {
            format!("'{id}' is not one of store.replicas: {}", known.join(", "))
        });
        let etcd = etcd::check(store.etcd, store_argument, &mut problems);
        problems
            .require(etcd.is_some() || !data_dir.as_os_str().is_empty(), "dataDir", || "must be a folder".to_owned());
        let history = history::check(store.history, etcd.is_some(), &mut problems);
        let certificates = certificates::check(tls, enrolment, &id, &mut problems);
        problems.require(!store.cluster.is_empty(), "store.cluster", || "must be a name".to_owned());
        problems.require(!hub.namespace.is_empty(), "hub.namespace", || "must be a namespace".to_owned());
        problems.require(crds::is_dns_label(&hub.member), "hub.member", || {
            format!("'{}' must be the name of a MemberCluster", hub.member)
        });
        check_replicas(&replicas, store.join, etcd.is_some(), &mut problems);
        if let Some(set) = &store.stateful_set {
            problems.require(crate::stateful_set::are_pods(set, &replicas), "store.statefulSet", || {
                format!(
                    "'{set}': store.replicas must be its pods in order, as {set}-0, numbered from 1, each with its name in its url"
                )
            });
            problems.require(!store.join, "store.join", || "must not be set: pods join by themselves".to_owned());
        }
        let sources = prometheus::check(prometheus, &mut problems);
        let gates = Arc::new(gates::check(gates, &sources, &mut problems));
        let alerts = alerts::check(alerts, &mut problems);
        problems.into_result(Self {
            id,
            data_dir,
            hub,
            listen,
            address: None,
            certificates,
            login: people.login,
            operations_login: operations.login,
            store: Store {
                cluster: store.cluster,
                replicas,
                join: store.join,
                stateful_set: store.stateful_set,
                etcd,
                history,
            },
            store_argument: store_argument.map(str::to_owned),
            settings: Settings { gates, sources, alerts },
            log_format: log.format,
        })
    }
}

fn check_replicas(replicas: &[ReplicaConfig], join: bool, etcd: bool, problems: &mut Problems) {
    let count = replicas.len();
    // One that joins lists itself beside a store's members, however many these are; beside an etcd they don't vote.
    let fits = matches!(count, 1 | 3 | 5) || (join && count > 1) || (etcd && count > 0);
    problems.require(fits, "store.replicas", || format!("{count} replicas: must be 1, 3 or 5, or with join several"));
    let (mut ids, mut numbers) = (BTreeSet::new(), BTreeSet::new());
    for (index, ReplicaConfig { id, number, url }) in replicas.iter().enumerate() {
        let field = |name: &str| format!("store.replicas[{index}].{name}");
        problems.require(!id.is_empty(), &field("id"), || "must be a name".to_owned());
        problems.require(ids.insert(id), &field("id"), || format!("'{id}' is used twice"));
        problems.require(*number > 0, &field("number"), || "0: must be 1 or more".to_owned());
        problems.require(numbers.insert(number), &field("number"), || format!("{number} is used twice"));
        let sound = url.strip_prefix("https://").is_some_and(|rest| !rest.is_empty());
        problems.require(sound, &field("url"), || format!("'{url}' must be https://host:port"));
    }
}

#[derive(Default)]
struct Problems(Vec<ConfigProblem>);

impl Problems {
    fn require(&mut self, holds: bool, field: &str, message: impl FnOnce() -> String) {
        if !holds {
            self.0.push(ConfigProblem { field: field.to_owned(), message: message() });
        }
    }

    fn into_result<T>(self, value: T) -> Result<T, Error> {
        if self.0.is_empty() { Ok(value) } else { Err(Error::Unfit(self.0)) }
    }
}

/// The file as it is written. Unknown fields are refused: a misspelt one would be a setting ignored.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct File {
    id: Option<String>,
    #[serde(default)]
    data_dir: PathBuf,
    #[serde(default)]
    hub: Hub,
    listen: Listen,
    tls: Option<certificates::Tls>,
    enrolment: Option<certificates::Section>,
    #[serde(default)]
    people: People,
    #[serde(default)]
    operations: Operations,
    store: StoreSection,
    #[serde(default)]
    gates: gates::Section,
    #[serde(default)]
    prometheus: prometheus::Section,
    #[serde(default)]
    alerts: alerts::Section,
    #[serde(default)]
    log: Log,
}

/// The place where people log in before they see the dashboard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum LoginAt {
    /// At the controller, unless it listens on loopback, where only a port-forward leads.
    #[default]
    Exposed,
    /// At the controller, in any case.
    Always,
    /// At a proxy in front of it, which may pass on a token of the person for the buttons.
    Proxy,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
struct People {
    login: LoginAt,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
struct Operations {
    login: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct StoreSection {
    cluster: String,
    replicas: Vec<Replica>,
    #[serde(default)]
    join: bool,
    stateful_set: Option<String>,
    etcd: Option<etcd::Section>,
    #[serde(default)]
    history: history::Section,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Replica {
    id: String,
    number: u64,
    url: String,
}

impl Replica {
    fn into_config(self) -> ReplicaConfig {
        let Self { id, number, url } = self;
        ReplicaConfig { id, number, url }
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
struct Log {
    format: LogFormat,
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = "
id: controller-1
dataDir: /data
listen: {agents: '127.0.0.1:1', people: '127.0.0.1:2', operations: '127.0.0.1:3'}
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
    fn what_is_left_out_has_the_safe_default() {
        let config = Config::parse(GOOD, None, None).unwrap();
        assert_eq!(config.settings.gates.when_unconfigured, crds::GateMode::Hold);
        assert_eq!(config.log_format, LogFormat::Json);
        assert_eq!(config.hub, Hub::default());
    }

    #[test]
    fn the_command_line_names_the_replica_in_a_shared_file() {
        let shared = GOOD.replace("id: controller-1\ndata", "data");
        assert!(problems(&shared).contains("id: must be set here or by --id"));
        assert_eq!(Config::parse(&shared, Some("controller-1"), None).unwrap().id, "controller-1");
        let wrong = Config::parse(GOOD, Some("controller-9"), None).unwrap_err().to_string();
        assert!(wrong.contains("'controller-9' is not one of store.replicas: controller-1"), "{wrong}");
    }

    #[test]
    fn all_problems_are_named_with_their_fields() {
        let spoilt =
            GOOD.replace("number: 1", "number: 0").replace("https://127", "http://127").replace("playground", "''");
        let text = problems(&spoilt);
        for words in ["store.replicas[0].number: 0", "store.replicas[0].url: 'http://127.0.0.1:1'", "store.cluster"] {
            assert!(text.contains(words), "no '{words}' in {text}");
        }
    }

    #[test]
    fn beside_an_etcd_any_number_of_replicas_will_do_and_no_folder_is_needed() {
        let second = "  - {id: controller-2, number: 2, url: 'https://127.0.0.1:9'}\n";
        let two = format!("{}{second}", GOOD.replace("dataDir: /data\n", ""));
        let text = problems(&two);
        assert!(text.contains("dataDir: must") && text.contains("2 replicas: must be 1, 3 or 5"), "{text}");
        let parsed = Config::parse(&two, None, Some("etcd://127.0.0.1:2379"));
        if cfg!(feature = "etcd") {
            assert_eq!(parsed.unwrap().store.etcd.unwrap().endpoints, ["127.0.0.1:2379"]);
        } else {
            let text = parsed.unwrap_err().to_string();
            let built_without = "store.etcd: this build has no etcd backend: build it without --no-default-features";
            assert!(text.contains(built_without), "{text}");
            assert!(!text.contains("dataDir") && !text.contains("replicas"), "{text}");
        }
    }

    #[test]
    fn a_pods_own_address_takes_the_place_of_all_addresses_and_of_no_other() {
        let config = Config::parse(&GOOD.replace("127.0.0.1:1', people", "0.0.0.0:1', people"), None, None).unwrap();
        let listen = config.listening_on(Some("10.0.0.7".parse().unwrap())).listen;
        assert_eq!([listen.agents, listen.people].map(|one| one.to_string()), ["10.0.0.7:1", "127.0.0.1:2"]);
    }

    #[test]
    fn certificates_come_from_a_folder_or_from_the_controller_and_not_from_both() {
        let enrolment = "enrolment: {certificateSeconds: 20, authoritySeconds: 160, address: 'https://hub:7443'}";
        let issued = GOOD.replace("tls: {dir: /tls}", enrolment);
        assert!(matches!(Config::parse(&issued, None, None).unwrap().certificates, Certificates::Issued(_)));
        assert!(problems(&format!("{GOOD}{enrolment}\n")).contains("tls: both are here"));
        assert!(problems(&GOOD.replace("tls: {dir: /tls}", "")).contains("tls: none is here"));
        let short = problems(&issued.replace("160", "159"));
        assert!(short.contains("enrolment.authoritySeconds: 159: must be 160 or more"), "{short}");
    }

    #[test]
    fn a_misspelt_field_is_refused_and_not_ignored() {
        let error = Config::parse(&format!("{GOOD}gates: {{whenUnconfigurd: TimerOnly}}\n"), None, None).unwrap_err();
        let cause = std::error::Error::source(&error).unwrap().to_string();
        assert!(cause.contains("whenUnconfigurd"), "{cause}");
    }
}
