//! The `tls` and `enrollment` sections: the source of certificates and the settings published for enrollment.

use std::path::PathBuf;
use std::time::Duration;

use serde::Deserialize;

use super::Problems;

/// Default lifetimes of a leaf certificate (90 days) and a CA (10 years).
const DEFAULT_CERTIFICATE_SECONDS: u64 = 90 * DAY;
const DEFAULT_CA_SECONDS: u64 = 3_650 * DAY;
const DAY: u64 = 86_400;
/// Minimum leaf certificate lifetime. Renewal happens in the last third.
const MIN_CERTIFICATE_SECONDS: u64 = 15;
/// Minimum CA lifetime, in leaf certificate lifetimes. The CA rotates three leaf lifetimes before it expires.
const MIN_CA_LIFETIME_FACTOR: u64 = 8;

/// The source of replica and member certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Certificates {
    /// Externally issued, in a directory with `ca.crt`, `tls.crt` and `tls.key`.
    Files(PathBuf),
    /// Issued by the controller's built-in CAs.
    Issued(IssuerConfig),
}

/// The lifetimes of leaf certificates and CAs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifetimes {
    /// The lifetime of a leaf certificate.
    pub certificate: Duration,
    /// The lifetime of a CA, at least eight times that of a leaf certificate.
    pub ca: Duration,
}

/// The settings of the built-in certificate issuer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IssuerConfig {
    /// The lifetimes of leaf certificates and CAs.
    pub lifetimes: Lifetimes,
    /// Comma-separated URLs at which members reach the controllers.
    pub address: Option<String>,
    /// The agent image for enrolled clusters.
    pub agent_image: Option<String>,
    /// The CPU architecture of the agent image, if the image has only one.
    pub agent_architecture: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Tls {
    /// The certificate directory. `{id}` is replaced by the replica ID.
    dir: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Section {
    #[serde(default = "default_certificate_seconds")]
    certificate_seconds: u64,
    #[serde(default = "default_ca_seconds")]
    ca_seconds: u64,
    #[serde(default)]
    address: String,
    #[serde(default)]
    agent_image: String,
    #[serde(default)]
    agent_architecture: String,
}

fn default_certificate_seconds() -> u64 {
    DEFAULT_CERTIFICATE_SECONDS
}

fn default_ca_seconds() -> u64 {
    DEFAULT_CA_SECONDS
}

pub(super) fn validate(
    tls: Option<Tls>,
    enrollment: Option<Section>,
    id: &str,
    problems: &mut Problems,
) -> Certificates {
    let section = match (tls, enrollment) {
        (Some(Tls { dir }), None) => {
            problems.require(!dir.is_empty(), "tls.dir", || "must be a directory path".to_owned());
            return Certificates::Files(dir.replace("{id}", id).into());
        }
        (None, Some(section)) => section,
        (tls, _) => {
            let found = if tls.is_some() { "both are set" } else { "neither is set" };
            let hint =
                "set either tls.dir to use existing certificates, or enrollment to let the controller issue them";
            problems.add("tls", format!("{found}: {hint}"));
            return Certificates::Files(PathBuf::new());
        }
    };
    let Section { certificate_seconds, ca_seconds, address, agent_image, agent_architecture } = section;
    problems.require(certificate_seconds >= MIN_CERTIFICATE_SECONDS, "enrollment.certificateSeconds", || {
        format!("{certificate_seconds}: must be at least {MIN_CERTIFICATE_SECONDS}")
    });
    let min_ca_seconds = certificate_seconds.saturating_mul(MIN_CA_LIFETIME_FACTOR);
    let is_valid = (min_ca_seconds..=DEFAULT_CA_SECONDS * 10).contains(&ca_seconds);
    problems.require(is_valid, "enrollment.caSeconds", || {
        format!("{ca_seconds}: must be at least {min_ca_seconds} ({MIN_CA_LIFETIME_FACTOR} times certificateSeconds) and at most 100 years")
    });
    for url in address.split(',').filter(|url| !url.is_empty()) {
        problems.check_controller_url(url, "enrollment.address");
    }
    let lifetimes = Lifetimes {
        certificate: Duration::from_secs(certificate_seconds),
        ca: Duration::from_secs(ca_seconds.min(DEFAULT_CA_SECONDS * 10)),
    };
    let non_empty = |text: String| Some(text).filter(|text| !text.is_empty());
    Certificates::Issued(IssuerConfig {
        lifetimes,
        address: non_empty(address),
        agent_image: non_empty(agent_image),
        agent_architecture: non_empty(agent_architecture),
    })
}
