//! The command-line options of the agent, and their validation.

mod inventory;
mod remote;

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use crds::{MAX_NAME_BYTES, is_dns_label};
use reqwest::Url;

use self::inventory::InventoryOptions;
use self::remote::RemoteAgentOptions;
use super::prometheus::PrometheusOptions;
use crate::analysis::prometheus::MemberPrometheus;
use crate::apply::policy::{Chart, Policy};
use crate::common::logging::LogFormat;
use crate::controller::CommonSettings;

/// The maximum number of hub URLs. It exceeds any realistic number of controller replicas and matches the chart's
/// limit.
const MAX_HUB_URLS: usize = 16;
/// The maximum length of a pod name.
const MAX_IDENTITY_BYTES: usize = 253;

/// The ClusterRollout agent for one member cluster. It applies assignments from the hub, watches workload health and
/// reports status.
#[derive(Debug, clap::Parser)]
#[command(version, about, args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct Arguments {
    /// A subcommand to run instead of the agent.
    #[command(subcommand)]
    pub command: Option<Command>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "flattened into the parent options")]
    pub agent: AgentOptions,
}

/// The subcommands of this binary.
#[derive(Debug, clap::Subcommand)]
#[allow(clippy::large_enum_variant)] // Only one value is ever created.
pub enum Command {
    /// Manage agentless members through their kubeconfigs
    Remote(RemoteAgentOptions),
    /// Import clusters that other systems have registered on the hub as members
    Inventory(InventoryOptions),
}

impl Arguments {
    /// Returns the log format.
    pub fn log_format(&self) -> LogFormat {
        match &self.command {
            Some(Command::Remote(options)) => options.log_format,
            Some(Command::Inventory(options)) => options.log_format,
            None => self.agent.log_format,
        }
    }
}

/// The options of the agent. Required options are `Option`s, because they are omitted when a subcommand is used.
#[derive(Debug, clap::Args)]
pub struct AgentOptions {
    /// Name of this cluster. Must match its `MemberCluster` on the hub and its certificate.
    #[arg(long, value_name = "NAME", required = true, env = "CLUSTER_AGENT_MEMBER")]
    pub member: Option<String>,
    /// Comma-separated base URLs of the controllers' agent listener.
    #[arg(long, value_name = "URL[,URL…]", value_delimiter = ',', required = true, env = "CLUSTER_AGENT_HUB")]
    pub hub: Vec<String>,
    /// Proxy for connections to the hub, such as `http://proxy:3128`. Defaults to no proxy; the standard proxy
    /// environment variables are ignored.
    #[arg(long, value_name = "URL", env = "CLUSTER_AGENT_PROXY", hide_env_values = true)]
    pub proxy: Option<String>,
    /// Directory that contains ca.crt, tls.crt and tls.key, which are reloaded when they change. By default, the hub
    /// issues the certificate at enrollment, and it is stored in the Secret cluster-agent-tls.
    #[arg(long, value_name = "DIR")]
    pub tls_dir: Option<PathBuf>,
    /// Listen address for the /reconcile webhook (mutual TLS).
    #[arg(long, value_name = "ADDR", required = true)]
    pub listen: Option<String>,
    /// Listen address for /healthz, /readyz and /metrics (plain HTTP).
    #[arg(long, value_name = "ADDR", required = true)]
    pub operations: Option<String>,
    /// IP address to bind instead of 0.0.0.0 in --listen and --operations, such as the pod IP.
    #[arg(long, value_name = "IP")]
    pub address: Option<IpAddr>,
    /// Path to this cluster's kubeconfig. Defaults to the pod's service account.
    #[arg(long, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "flattened into the parent options")]
    pub common: CommonOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "flattened into the parent options")]
    pub prometheus: PrometheusOptions,
    /// Log format.
    #[arg(long, value_enum, default_value_t)]
    pub log_format: LogFormat,
}

/// The validated options of the agent.
#[derive(Clone, Debug)]
pub struct AgentSettings {
    /// The name of this cluster.
    pub member: String,
    /// The base URLs of the hub. There is at least one, and each is an https URL without a path.
    pub hub_urls: Vec<Url>,
    /// The proxy for connections to the hub.
    pub proxy: Option<String>,
    /// The certificate directory, or `None` if the hub issues the certificate.
    pub tls_dir: Option<PathBuf>,
    /// The listen address of the webhook.
    pub listen: SocketAddr,
    /// The listen address of the operations server.
    pub operations: SocketAddr,
    /// The kubeconfig, or `None` for in-cluster configuration.
    pub kubeconfig: Option<PathBuf>,
    /// This cluster's Prometheus.
    pub prometheus: Option<MemberPrometheus>,
    /// The settings shared with the remote agent.
    pub common: CommonSettings,
}

/// All validation errors in the command line.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.join("\n"))]
pub struct ValidationErrors(pub Vec<String>);

impl AgentOptions {
    /// Validates the options and returns all problems.
    pub fn validate(self) -> Result<AgentSettings, ValidationErrors> {
        let mut problems = Vec::new();
        let Self {
            member,
            hub,
            proxy,
            tls_dir,
            listen,
            operations,
            address: bind_ip,
            kubeconfig,
            common,
            prometheus,
            log_format: _,
        } = self;
        let member = member.unwrap_or_default();
        let listen = listen.unwrap_or_default();
        let operations = operations.unwrap_or_default();
        problems.extend(check_dns_label("--member", &member).err());
        let common = common.validate(Chart::Member, &mut problems);
        let hub = parse_hub_urls(&hub, &mut problems);
        let proxy = parse_proxy(proxy, &mut problems);
        let prometheus = prometheus.validate().map_err(|problem| problems.push(problem)).ok().flatten();
        let listen = address("--listen", &listen, bind_ip, &mut problems);
        match (listen, address("--operations", &operations, bind_ip, &mut problems)) {
            (Some(listen), Some(operations)) if problems.is_empty() => Ok(AgentSettings {
                member,
                hub_urls: hub,
                proxy,
                tls_dir,
                listen,
                operations,
                kubeconfig,
                prometheus,
                common,
            }),
            _ => Err(ValidationErrors(problems)),
        }
    }
}

/// The options that the agent and the remote agent share.
#[derive(Debug, clap::Args)]
pub struct CommonOptions {
    /// Namespace in the member cluster for the agent's Lease and `ConfigMap`s.
    #[arg(long, value_name = "NS", default_value = "rollout-system")]
    pub namespace: String,
    /// Namespace of the controllers on the hub. Rollouts cannot change anything in a namespace of this name, unless an
    /// in-cluster agent runs in it.
    #[arg(long, value_name = "NS", default_value = "rollout-system")]
    pub controller_namespace: String,
    /// Unique name of this process among those that manage the same member, usually the pod name.
    #[arg(long, value_name = "ID", required = true)]
    pub identity: Option<String>,
    /// Comma-separated namespaces in which rollouts may change images. Defaults to all namespaces except kube-system
    /// and --namespace.
    #[arg(long, value_name = "NS[,NS…]", value_delimiter = ',')]
    pub workload_namespaces: Vec<String>,
    /// Resources that rollouts may manage with manifests or workload.set, as the JSON form of the member chart's
    /// manifests value. Defaults to none, whatever the credentials allow.
    #[arg(long, value_name = "JSON", default_value = "{}")]
    pub manifests: String,
    /// Whether to run analysis Jobs and what they may use, as the JSON form of the member chart's analysis.jobs value.
    /// Defaults to no Jobs, whatever the credentials allow.
    #[arg(long, value_name = "JSON", default_value = "{}")]
    pub analysis_jobs: String,
    /// Whether web checks may call Services through the API server's service proxy.
    #[arg(long, value_name = "BOOL", default_value_t = false, action = clap::ArgAction::Set)]
    pub analysis_web: bool,
    /// Report `StatefulSet` pods that block a rollback or an update instead of deleting them.
    #[arg(long)]
    pub keep_stuck_pods: bool,
    /// Number of log lines of a failed container to report to the hub, at most 10. Anyone who can view rollouts on the
    /// hub can read them.
    #[arg(long, value_name = "LINES", default_value_t = 0, value_parser = clap::value_parser!(u8).range(..=10))]
    pub failure_log_lines: u8,
}

impl CommonOptions {
    /// Validates the options and appends any errors to `problems`.
    pub fn validate(self, chart: Chart, problems: &mut Vec<String>) -> CommonSettings {
        let Self { namespace, controller_namespace, workload_namespaces, .. } = self;
        let identity = self.identity.unwrap_or_default();
        problems.extend(check_dns_label("--namespace", &namespace).err());
        problems
            .extend(workload_namespaces.iter().filter_map(|name| check_dns_label("--workload-namespaces", name).err()));
        if identity.is_empty() || identity.len() > MAX_IDENTITY_BYTES {
            problems.push(format!("--identity must be 1 to {MAX_IDENTITY_BYTES} characters long"));
        }
        problems.extend(check_dns_label("--controller-namespace", &controller_namespace).err());
        let manifests = crds::permissions::ManifestRules::parse(&self.manifests)
            .map_err(|problem| problems.push(format!("--manifests is invalid: {problem}")))
            .unwrap_or_default();
        let jobs = crds::permissions::jobs::JobRules::parse(&self.analysis_jobs)
            .map_err(|problem| problems.push(format!("--analysis-jobs is invalid: {problem}")))
            .unwrap_or_default();
        let policy = Policy {
            chart,
            controller_namespace,
            agent_namespace: namespace.clone(),
            image_namespaces: workload_namespaces.into_iter().collect(),
            manifests,
            jobs,
            allows_web_checks: self.analysis_web,
            keeps_stuck_pods: self.keep_stuck_pods,
        };
        CommonSettings { namespace, process_name: identity, policy, log_lines: self.failure_log_lines }
    }
}

fn check_dns_label(flag: &str, name: &str) -> Result<(), String> {
    if !is_dns_label(name) {
        return Err(format!("{flag} '{name}' must be a DNS label of at most {MAX_NAME_BYTES} characters"));
    }
    Ok(())
}

/// Parses a listen address. If its IP is unspecified (0.0.0.0), `bind_ip` replaces it.
fn address(flag: &str, text: &str, bind_ip: Option<IpAddr>, problems: &mut Vec<String>) -> Option<SocketAddr> {
    let Ok(mut parsed) = text.parse::<SocketAddr>() else {
        problems.push(format!("{flag} '{text}' must be an address such as 0.0.0.0:9443"));
        return None;
    };
    if parsed.ip().is_unspecified()
        && let Some(bind_ip) = bind_ip
    {
        parsed.set_ip(bind_ip);
    }
    Some(parsed)
}

fn parse_proxy(proxy: Option<String>, problems: &mut Vec<String>) -> Option<String> {
    let proxy = proxy.filter(|url| !url.is_empty())?;
    if !proxy.starts_with("http://") {
        problems.push("--proxy must have the form http://host:port".to_owned());
    }
    Some(proxy)
}

/// Parses the base URLs of the controllers.
fn parse_hub_urls(texts: &[String], problems: &mut Vec<String>) -> Vec<Url> {
    if texts.len() > MAX_HUB_URLS {
        problems.push(format!("--hub has {} URLs, maximum {MAX_HUB_URLS}", texts.len()));
    }
    let mut ok_or_record = |parsed: Result<Url, String>| parsed.map_err(|problem| problems.push(problem)).ok();
    texts.iter().filter_map(|text| ok_or_record(parse_hub_url(text))).collect()
}

fn parse_hub_url(text: &str) -> Result<Url, String> {
    if crds::credentials::is_in_address(text) {
        return Err("--hub must not contain credentials; the agent authenticates with its certificate".to_owned());
    }
    let invalid = |reason: &str| format!("--hub '{text}' {reason}");
    let url: Url = text.parse().map_err(|error| invalid(&format!("is not a valid URL: {error}")))?;
    if url.scheme() != "https" {
        return Err(invalid("must be an https URL"));
    }
    let is_base_url = url.path() == "/" && url.query().is_none() && url.fragment().is_none();
    if is_base_url { Ok(url) } else { Err(invalid("must contain only a scheme, host and port")) }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    fn parse(arguments: &[&str]) -> Result<AgentSettings, ValidationErrors> {
        let rest = ["--tls-dir", "/tls", "--operations", "127.0.0.1:8081", "--identity", "pod-1"];
        let arguments = Arguments::try_parse_from(["cluster-agent"].iter().chain(&rest).chain(arguments)).unwrap();
        arguments.agent.validate()
    }

    #[test]
    fn subcommands_do_not_require_agent_options() {
        let line = "cluster-agent remote --hub https://hub:7443 --identity remote-1 --kubeconfig-dir clusters";
        let arguments = Arguments::try_parse_from(line.split(' ')).unwrap();
        let Some(Command::Remote(options)) = arguments.command else { unreachable!("{arguments:?}") };
        assert_eq!(options.validate().unwrap().kubeconfig_dir.unwrap().name, "dir");
        let missing = Arguments::try_parse_from(["cluster-agent", "--member", "east"]).unwrap_err().to_string();
        assert!(missing.contains("--hub") && missing.contains("--identity"), "{missing}");
        let unknown = Arguments::try_parse_from(["cluster-agent", "inventory", "--from", "rancher"]).unwrap();
        let Some(Command::Inventory(options)) = unknown.command else { unreachable!("{unknown:?}") };
        let problems = options.validate().unwrap_err().to_string();
        assert!(problems.contains("valid values: kubefed"), "{problems}");
    }

    #[test]
    fn hub_urls_are_comma_separated() {
        let hub = "https://127.0.0.1:7443,https://controller-2:7443/";
        let settings =
            parse(&["--member", "east", "--namespace", "rollout-system", "--listen", "0.0.0.0:9443", "--hub", hub]);
        assert_eq!(settings.unwrap().hub_urls.len(), 2);
    }

    #[test]
    fn prometheus_url_allows_a_path_but_no_credentials() {
        let with = |url: &str| {
            let rest = ["--member", "east", "--namespace", "n", "--listen", "0.0.0.0:9443", "--hub", "https://hub"];
            parse(&[&rest[..], &["--prometheus-url", url, "--prometheus-token-file", "/token"]].concat())
        };
        let prometheus = with("prometheus:9090/base/api/v1/query").unwrap().prometheus.unwrap();
        assert_eq!(prometheus.url.to_string(), "https://prometheus:9090/base", "a token implies https");
        let error = with("http://me:secret@prometheus").unwrap_err().to_string();
        assert!(error.contains("must not contain credentials") && !error.contains("secret"), "{error}");
    }

    #[test]
    fn all_problems_are_reported_together() {
        let problems = parse(&[
            "--member",
            "East",
            "--namespace",
            "-",
            "--listen",
            "9443",
            "--hub",
            "http://hub,https://hub/path",
            "--prometheus-url",
            "ftp://prometheus",
        ])
        .unwrap_err();
        insta::assert_snapshot!(problems.to_string(), @r"
        --member 'East' must be a DNS label of at most 63 characters
        --namespace '-' must be a DNS label of at most 63 characters
        --hub 'http://hub' must be an https URL
        --hub 'https://hub/path' must contain only a scheme, host and port
        --prometheus-url must be an http or https URL, such as https://prometheus.example.com:9090
        --listen '9443' must be an address such as 0.0.0.0:9443
        ");
    }
}
