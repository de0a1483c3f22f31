//! The command line, checked once.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use crds::{MAX_NAME_BYTES, is_dns_label};
use reqwest::Url;

use crate::host::HostOptions;
use crate::inventory::InventoryOptions;
use crate::logging::LogFormat;
use crate::prometheus::MemberPrometheus;
use crate::reconcile::grounds::Grounds;

/// URLs of the hub at most: more than any number of controller replicas; the chart allows as many.
const MAX_HUB_URLS: usize = 16;
/// Longest name of a pod.
const MAX_IDENTITY_BYTES: usize = 253;

/// The agent of one member cluster: takes the hub's assignments, sets images, watches health, reports.
#[derive(Debug, clap::Parser)]
#[command(version, about, args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct Arguments {
    /// Something else than an agent.
    #[command(subcommand)]
    pub command: Option<Command>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "its fields become options")]
    pub agent: Options,
}

/// The other things that this program can be.
#[derive(Debug, clap::Subcommand)]
#[allow(clippy::large_enum_variant)] // There is one.
pub enum Command {
    /// Looks after members without an agent, each with a kubeconfig
    Hosted(HostOptions),
    /// Makes members of clusters that are registered elsewhere on the hub
    Inventory(InventoryOptions),
}

impl Arguments {
    /// The format of log lines.
    pub fn log_format(&self) -> LogFormat {
        match &self.command {
            Some(Command::Hosted(options)) => options.log_format,
            Some(Command::Inventory(options)) => options.log_format,
            None => self.agent.log_format,
        }
    }
}

/// The options of an agent. Those that must be there can be missing here all the same: beside another command nobody gives
/// them.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Name of this cluster: that of its `MemberCluster` on the hub and of the certificate.
    #[arg(long, value_name = "NAME", required = true, env = "CLUSTER_AGENT_MEMBER")]
    pub member: Option<String>,
    /// Base URLs of the controllers' agents listener, separated by commas.
    #[arg(long, value_name = "URL[,URL…]", value_delimiter = ',', required = true, env = "CLUSTER_AGENT_HUB")]
    pub hub: Vec<String>,
    /// Proxy through which the hub is reached, such as `http://proxy:3128`. Default: none, whatever the environment says.
    #[arg(long, value_name = "URL", env = "CLUSTER_AGENT_PROXY")]
    pub proxy: Option<String>,
    /// Folder with ca.crt, tls.crt and tls.key; may change. Default: the hub makes the certificate once this cluster is
    /// enrolled, and key and certificate lie in Secret cluster-agent-tls.
    #[arg(long, value_name = "DIR")]
    pub tls_dir: Option<PathBuf>,
    /// Address of the webhook /reconcile, over mutual TLS.
    #[arg(long, value_name = "ADDR", required = true)]
    pub listen: Option<String>,
    /// Address of /healthz, /readyz and /metrics, over plain HTTP.
    #[arg(long, value_name = "ADDR", required = true)]
    pub operations: Option<String>,
    /// Address to listen on wherever the other options say 0.0.0.0, such as the pod's own.
    #[arg(long, value_name = "IP")]
    pub address: Option<IpAddr>,
    /// Kubeconfig of this cluster. Default: the service account of the pod.
    #[arg(long, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "its fields become options")]
    pub care: CareOptions,
    /// Base URL of this cluster's Prometheus, which is asked for rollouts with analysis.from: Member. Default: none,
    /// and such rollouts hold at their pauses.
    #[arg(long, value_name = "URL")]
    pub prometheus_url: Option<String>,
    /// File with a bearer token for Prometheus; may change.
    #[arg(long, value_name = "FILE", requires = "prometheus_url")]
    pub prometheus_token_file: Option<PathBuf>,
    /// File with the certificates (PEM) that Prometheus's own may be signed by; may change. Default: those of the
    /// system.
    #[arg(long, value_name = "FILE", requires = "prometheus_url")]
    pub prometheus_ca_file: Option<PathBuf>,
    /// Format of log lines.
    #[arg(long, value_enum, default_value_t)]
    pub log_format: LogFormat,
}

/// The options of the command line, checked.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Name of this cluster.
    pub member: String,
    /// Base URLs of the hub: at least one, each an https URL without path.
    pub hub: Vec<Url>,
    /// Proxy on the way to the hub.
    pub proxy: Option<String>,
    /// Folder of the certificate; none: it comes from the hub.
    pub tls_dir: Option<PathBuf>,
    /// Address of the webhook.
    pub listen: SocketAddr,
    /// Address of the operations server.
    pub operations: SocketAddr,
    /// Kubeconfig, or in-cluster.
    pub kubeconfig: Option<PathBuf>,
    /// The Prometheus of this cluster.
    pub prometheus: Option<MemberPrometheus>,
    /// The bounds within which the member is looked after.
    pub care: Care,
}

/// The problems with the command line: all of them, not only the first.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.join("\n"))]
pub struct Problems(pub Vec<String>);

impl Options {
    /// Checks everything.
    pub fn validate(self) -> Result<Settings, Problems> {
        let mut problems = Vec::new();
        let Self {
            member,
            hub,
            proxy,
            tls_dir,
            listen,
            operations,
            address: own,
            kubeconfig,
            care,
            prometheus_url,
            prometheus_token_file: token_file,
            prometheus_ca_file: ca_file,
            log_format: _,
        } = self;
        let (member, listen) = (member.unwrap_or_default(), listen.unwrap_or_default());
        let operations = operations.unwrap_or_default();
        problems.extend(no_label("--member", &member));
        let care = care.validate(&mut problems);
        let (hub, proxy) = (hub_urls(&hub, &mut problems), proxy_of(proxy, &mut problems));
        let mut keep = |parsed: Result<Url, String>| parsed.map_err(|problem| problems.push(problem)).ok();
        let prometheus = prometheus_url.as_deref().and_then(|text| keep(prometheus_url_of(text)));
        let prometheus = prometheus.map(|url| MemberPrometheus { url, token_file, ca_file });
        let listen = address("--listen", &listen, own, &mut problems);
        match (listen, address("--operations", &operations, own, &mut problems)) {
            (Some(listen), Some(operations)) if problems.is_empty() => {
                Ok(Settings { member, hub, proxy, tls_dir, listen, operations, kubeconfig, prometheus, care })
            }
            _ => Err(Problems(problems)),
        }
    }
}

/// The bounds within which members are looked after, by an agent or by a host.
#[derive(Debug, clap::Args)]
pub struct CareOptions {
    /// Namespace of the Lease and of the `ConfigMap`s that are kept in the member.
    #[arg(long, value_name = "NS", default_value = "rollout-system")]
    pub namespace: String,
    /// Name of this process among all that look after the same member: the pod's name.
    #[arg(long, value_name = "ID", required = true)]
    pub identity: Option<String>,
    /// Namespaces in which rollouts may change images, separated by commas. Default: all but kube-system and --namespace.
    #[arg(long, value_name = "NS[,NS…]", value_delimiter = ',')]
    pub workload_namespaces: Vec<String>,
    /// Lets rollouts set labels of Pod Security on namespaces. Whoever rolls out there could then allow themselves
    /// privileged pods.
    #[arg(long)]
    pub allow_pod_security_labels: bool,
    /// Lines of a failed container's log that the hub is told, at most 10. Whoever may see rollouts there reads them.
    #[arg(long, value_name = "LINES", default_value_t = 0, value_parser = clap::value_parser!(u8).range(..=10))]
    pub failure_log_lines: u8,
}

/// The bounds within which members are looked after, checked.
#[derive(Clone, Debug)]
pub struct Care {
    /// Namespace of Lease and `ConfigMap`s in the member.
    pub namespace: String,
    /// Name of this process.
    pub identity: String,
    /// The grounds on which rollouts may change something.
    pub grounds: Grounds,
    /// Lines of a failed container's log that the hub is told.
    pub log_lines: u8,
}

impl CareOptions {
    /// Checks everything; what is wrong is added to the problems.
    pub fn validate(self, problems: &mut Vec<String>) -> Care {
        let Self { namespace, workload_namespaces, .. } = self;
        let identity = self.identity.unwrap_or_default();
        problems.extend(no_label("--namespace", &namespace));
        problems.extend(workload_namespaces.iter().filter_map(|name| no_label("--workload-namespaces", name)));
        if identity.is_empty() || identity.len() > MAX_IDENTITY_BYTES {
            problems.push(format!("--identity must have 1 to {MAX_IDENTITY_BYTES} characters"));
        }
        let grounds = Grounds {
            own: namespace.clone(),
            images: workload_namespaces.into_iter().collect(),
            pod_security_labels: self.allow_pod_security_labels,
        };
        Care { namespace, identity, grounds, log_lines: self.failure_log_lines }
    }
}

pub(crate) fn no_label(flag: &str, name: &str) -> Option<String> {
    let wrong = || format!("{flag} '{name}' is no DNS label of at most {MAX_NAME_BYTES} characters");
    (!is_dns_label(name)).then(wrong)
}

/// The address to listen on; `own` stands for 0.0.0.0.
pub(crate) fn address(flag: &str, text: &str, own: Option<IpAddr>, problems: &mut Vec<String>) -> Option<SocketAddr> {
    let Ok(mut address) = text.parse::<SocketAddr>() else {
        problems.push(format!("{flag} '{text}' is no address like 0.0.0.0:9443"));
        return None;
    };
    if let Some(own) = own.filter(|_| address.ip().is_unspecified()) {
        address.set_ip(own);
    }
    Some(address)
}

pub(crate) fn proxy_of(proxy: Option<String>, problems: &mut Vec<String>) -> Option<String> {
    let proxy = proxy.filter(|url| !url.is_empty())?;
    if !proxy.starts_with("http://") {
        problems.push(format!("--proxy '{proxy}' must be http://host:port"));
    }
    Some(proxy)
}

/// Base URLs of controllers.
pub(crate) fn hub_urls(texts: &[String], problems: &mut Vec<String>) -> Vec<Url> {
    if texts.len() > MAX_HUB_URLS {
        problems.push(format!("--hub has {} URLs, at most {MAX_HUB_URLS}", texts.len()));
    }
    let mut keep = |parsed: Result<Url, String>| parsed.map_err(|problem| problems.push(problem)).ok();
    texts.iter().filter_map(|text| keep(hub_url(text))).collect()
}

fn hub_url(text: &str) -> Result<Url, String> {
    let wrong = |why: &str| format!("--hub '{text}' {why}");
    let url: Url = text.parse().map_err(|error| wrong(&format!("is no URL: {error}")))?;
    if url.scheme() != "https" {
        return Err(wrong("is no https URL"));
    }
    let bare = url.path() == "/" && url.query().is_none() && url.fragment().is_none();
    let anonymous = url.username().is_empty() && url.password().is_none();
    if bare && anonymous { Ok(url) } else { Err(wrong("must be scheme, host and port only")) }
}

/// The base URL of Prometheus, checked. It may have a path, as behind a proxy. Credentials are in a file, so that no
/// list of processes shows them.
fn prometheus_url_of(text: &str) -> Result<Url, String> {
    let wrong = |why: &str| format!("--prometheus-url '{text}' {why}");
    let url: Url = text.parse().map_err(|error| wrong(&format!("is no URL: {error}")))?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(wrong("is no http or https URL"));
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err("--prometheus-url must have no credentials in it: use --prometheus-token-file".to_owned());
    }
    let bare = url.query().is_none() && url.fragment().is_none();
    if bare { Ok(url) } else { Err(wrong("must have no query and no fragment")) }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    fn parse(arguments: &[&str]) -> Result<Settings, Problems> {
        let rest = ["--tls-dir", "/tls", "--operations", "127.0.0.1:8081", "--identity", "pod-1"];
        let arguments = Arguments::try_parse_from(["cluster-agent"].iter().chain(&rest).chain(arguments)).unwrap();
        arguments.agent.validate()
    }

    #[test]
    fn another_command_needs_nothing_of_an_agent() {
        let line = "cluster-agent hosted --hub https://hub:7443 --identity host-1 --kubeconfig-dir clusters";
        let arguments = Arguments::try_parse_from(line.split(' ')).unwrap();
        let Some(Command::Hosted(options)) = arguments.command else { unreachable!("{arguments:?}") };
        assert_eq!(options.validate().unwrap().folder.unwrap().name, "folder");
        let missing = Arguments::try_parse_from(["cluster-agent", "--member", "east"]).unwrap_err().to_string();
        assert!(missing.contains("--hub") && missing.contains("--identity"), "{missing}");
        let unknown = Arguments::try_parse_from(["cluster-agent", "inventory", "--from", "rancher"]).unwrap();
        let Some(Command::Inventory(options)) = unknown.command else { unreachable!("{unknown:?}") };
        let problems = options.validate().unwrap_err().to_string();
        assert!(problems.contains("there are kubefed"), "{problems}");
    }

    #[test]
    fn several_hub_urls_are_separated_by_commas() {
        let hub = "https://127.0.0.1:7443,https://controller-2:7443/";
        let settings =
            parse(&["--member", "east", "--namespace", "rollout-system", "--listen", "0.0.0.0:9443", "--hub", hub]);
        assert_eq!(settings.unwrap().hub.len(), 2);
    }

    #[test]
    fn the_prometheus_may_have_a_path_and_no_credentials() {
        let with = |url: &str| {
            let rest = ["--member", "east", "--namespace", "n", "--listen", "0.0.0.0:9443", "--hub", "https://hub"];
            parse(&[&rest[..], &["--prometheus-url", url, "--prometheus-token-file", "/token"]].concat())
        };
        let beside = with("https://prometheus.monitoring:9090/base").unwrap().prometheus.unwrap();
        assert_eq!((beside.url.path(), beside.token_file), ("/base", Some("/token".into())));
        let refused = with("http://me:secret@prometheus").unwrap_err().to_string();
        assert!(refused.contains("no credentials") && !refused.contains("secret"), "{refused}");
    }

    #[test]
    fn all_mistakes_are_named_at_once() {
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
        --member 'East' is no DNS label of at most 63 characters
        --namespace '-' is no DNS label of at most 63 characters
        --hub 'http://hub' is no https URL
        --hub 'https://hub/path' must be scheme, host and port only
        --prometheus-url 'ftp://prometheus' is no http or https URL
        --listen '9443' is no address like 0.0.0.0:9443
        ");
    }
}
