//! The command-line options of the `inventory` command, and their validation.

use std::net::IpAddr;
use std::path::PathBuf;

use super::{ValidationErrors, address, check_dns_label};
use crate::common::logging::LogFormat;
use crate::inventory::{InventorySettings, all_inventories};

/// Import clusters that other systems have registered on the hub as members, and keep them in sync.
#[derive(Debug, clap::Args)]
pub struct InventoryOptions {
    /// Comma-separated inventories to import from: kubefed, cluster-profile, open-cluster-management, karmada,
    /// cluster-api, argo-cd.
    #[arg(long, value_name = "NAME[,NAME…]", value_delimiter = ',', required = true)]
    pub from: Vec<String>,
    /// Comma-separated namespaces to search for clusters. Defaults to all namespaces.
    #[arg(long, value_name = "NS[,NS…]", value_delimiter = ',')]
    pub namespaces: Vec<String>,
    /// Name of the hub's own member. An inventory gets this member only through a handover.
    #[arg(long, value_name = "NAME", default_value = "hub")]
    pub hub_member: String,
    /// Path to the hub's kubeconfig. Defaults to the pod's service account.
    #[arg(long, value_name = "FILE")]
    pub hub_kubeconfig: Option<PathBuf>,
    /// Listen address for /healthz, /readyz and /metrics (plain HTTP).
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8081")]
    pub operations: String,
    /// IP address to bind instead of 0.0.0.0 in --operations, such as the pod IP.
    #[arg(long, value_name = "IP")]
    pub address: Option<IpAddr>,
    /// Log format.
    #[arg(long, value_enum, default_value_t)]
    pub log_format: LogFormat,
}

impl InventoryOptions {
    /// Validates the options and returns all problems.
    pub fn validate(self) -> Result<InventorySettings, ValidationErrors> {
        let Self { from: inventories, hub_member, hub_kubeconfig, .. } = self;
        let mut problems = Vec::new();
        let mut namespaces: Vec<String> = self.namespaces.into_iter().filter(|name| !name.is_empty()).collect();
        namespaces.sort();
        namespaces.dedup();
        problems.extend(namespaces.iter().filter_map(|name| check_dns_label("--namespaces", name).err()));
        problems.extend(check_dns_label("--hub-member", &hub_member).err());
        let supported: Vec<&str> = all_inventories().iter().map(|inventory| inventory.name()).collect();
        for name in inventories.iter().filter(|name| !supported.contains(&name.as_str())) {
            problems.push(format!("--from '{name}' is not a known inventory; valid values: {}", supported.join(", ")));
        }
        match address("--operations", &self.operations, self.address, &mut problems) {
            Some(operations) if problems.is_empty() => {
                Ok(InventorySettings { inventories, namespaces, hub_member, hub_kubeconfig, operations })
            }
            _ => Err(ValidationErrors(problems)),
        }
    }
}
