//! The command-line options of the remote agent, and their validation.

use std::net::IpAddr;
use std::path::PathBuf;

use super::{CommonOptions, ValidationErrors, address, check_dns_label, parse_hub_urls, parse_proxy};
use crate::agentless::RemoteAgentSettings;
use crate::agentless::directory::KubeconfigDirSettings;
use crate::apply::policy::Chart;
use crate::cluster::limits::MIB;
use crate::common::logging::LogFormat;

/// Manage agentless members: those with connection.type Kubeconfig, and those in a directory of kubeconfigs.
#[derive(Debug, clap::Args)]
pub struct RemoteAgentOptions {
    /// Comma-separated base URLs of the controllers' agent listener.
    #[arg(long, value_name = "URL[,URL…]", value_delimiter = ',', required = true)]
    pub hub: Vec<String>,
    /// Path to the hub's kubeconfig. Defaults to the pod's service account.
    #[arg(long, value_name = "FILE")]
    pub hub_kubeconfig: Option<PathBuf>,
    /// Directory of kubeconfigs. Each context in each file becomes a `MemberCluster` on the hub. Exec plugins and file
    /// references in these kubeconfigs are allowed.
    #[arg(long, value_name = "DIR")]
    pub kubeconfig_dir: Option<PathBuf>,
    /// Name that identifies the directory across all remote agents (a DNS label). Members created under this name are
    /// cordoned when they are removed from the directory.
    #[arg(long, value_name = "NAME", default_value = "dir", requires = "kubeconfig_dir")]
    pub dir_name: String,
    /// Proxy for connections to the controllers, such as `http://proxy:3128`. Defaults to no proxy.
    #[arg(long, value_name = "URL")]
    pub proxy: Option<String>,
    /// Directory that contains ca.crt, tls.crt and tls.key, which are reloaded when they change. By default, the
    /// controllers issue a certificate.
    #[arg(long, value_name = "DIR")]
    pub tls_dir: Option<PathBuf>,
    /// Listen address for /healthz, /readyz and /metrics (plain HTTP).
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8081")]
    pub operations: String,
    /// IP address to bind instead of 0.0.0.0 in --operations, such as the pod IP.
    #[arg(long, value_name = "IP")]
    pub address: Option<IpAddr>,
    /// Memory that the assignments and API responses of one member may take, in MiB, at least 64. A member that exceeds
    /// it gets the condition Connected=False.
    #[arg(long, value_name = "MIB", default_value_t = 256, value_parser = clap::value_parser!(u16).range(64..))]
    pub member_memory_mib: u16,
    #[command(flatten)]
    #[allow(missing_docs, reason = "flattened into the parent options")]
    pub common: CommonOptions,
    /// Log format.
    #[arg(long, value_enum, default_value_t)]
    pub log_format: LogFormat,
}

impl RemoteAgentOptions {
    /// Validates the options and returns all problems.
    pub fn validate(self) -> Result<RemoteAgentSettings, ValidationErrors> {
        let mut problems = Vec::new();
        let Self { hub, hub_kubeconfig, kubeconfig_dir, dir_name, .. } = self;
        problems.extend(check_dns_label("--dir-name", &dir_name).err());
        let hub = parse_hub_urls(&hub, &mut problems);
        let proxy = parse_proxy(self.proxy, &mut problems);
        let common = self.common.validate(Chart::Hub, &mut problems);
        match address("--operations", &self.operations, self.address, &mut problems) {
            Some(operations) if problems.is_empty() => Ok(RemoteAgentSettings {
                hub_urls: hub,
                hub_kubeconfig,
                member_memory_bytes: usize::from(self.member_memory_mib) * MIB,
                kubeconfig_dir: kubeconfig_dir.map(|path| KubeconfigDirSettings { path, name: dir_name }),
                proxy,
                tls_dir: self.tls_dir,
                operations_address: operations,
                common,
            }),
            _ => Err(ValidationErrors(problems)),
        }
    }
}
