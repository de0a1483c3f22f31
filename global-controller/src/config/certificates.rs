//! The part about certificates: who makes them, and what those who enrol clusters are told.

use std::path::PathBuf;
use std::time::Duration;

use serde::Deserialize;

use super::Problems;
use crate::certificates::Lives;

/// Days of a certificate and of an authority unless the file says otherwise: 90 days, ten years.
const CERTIFICATE_SECONDS: u64 = 90 * DAY;
const AUTHORITY_SECONDS: u64 = 3_650 * DAY;
const DAY: u64 = 86_400;
/// The shortest life of a certificate: its last third is the time to renew it.
const LEAST_SECONDS: u64 = 15;
/// The lives of a certificate that an authority must last: it gets its successor three before its end.
const LIVES_OF_AUTHORITY: u64 = 8;

/// The place where the certificates of replicas and members come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Certificates {
    /// Somebody else makes them: a folder with `ca.crt`, `tls.crt` and `tls.key`.
    Files(PathBuf),
    /// The controller is the authority of both.
    Issued(Issuing),
}

/// The settings for certificates that the controller signs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issuing {
    /// The lives of certificates and authorities.
    pub lives: Lives,
    /// URLs at which members reach the controllers, separated by commas.
    pub address: Option<String>,
    /// Image of the agent for clusters that are enrolled.
    pub agent_image: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Tls {
    /// The folder; `{id}` stands for the replica.
    dir: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Section {
    #[serde(default = "certificate_seconds")]
    certificate_seconds: u64,
    #[serde(default = "authority_seconds")]
    authority_seconds: u64,
    #[serde(default)]
    address: String,
    #[serde(default)]
    agent_image: String,
}

fn certificate_seconds() -> u64 {
    CERTIFICATE_SECONDS
}

fn authority_seconds() -> u64 {
    AUTHORITY_SECONDS
}

pub(super) fn check(tls: Option<Tls>, enrolment: Option<Section>, id: &str, problems: &mut Problems) -> Certificates {
    let section = match (tls, enrolment) {
        (Some(Tls { dir }), None) => {
            problems.require(!dir.is_empty(), "tls.dir", || "must be a folder".to_owned());
            return Certificates::Files(dir.replace("{id}", id).into());
        }
        (None, Some(section)) => section,
        (both, _) => {
            let found = if both.is_some() { "both are here" } else { "none is here" };
            problems.require(false, "tls", || {
                format!(
                    "{found}: name a folder with certificates in tls.dir, or let the controller make them by enrolment"
                )
            });
            return Certificates::Files(PathBuf::new());
        }
    };
    let Section { certificate_seconds, authority_seconds, address, agent_image } = section;
    problems.require(certificate_seconds >= LEAST_SECONDS, "enrolment.certificateSeconds", || {
        format!("{certificate_seconds}: must be {LEAST_SECONDS} or more")
    });
    let least = certificate_seconds.saturating_mul(LIVES_OF_AUTHORITY);
    let is_sound = (least..=AUTHORITY_SECONDS * 10).contains(&authority_seconds);
    problems.require(is_sound, "enrolment.authoritySeconds", || {
        format!("{authority_seconds}: must be {least} or more, {LIVES_OF_AUTHORITY} times certificateSeconds, and at most a century")
    });
    for url in address.split(',').filter(|url| !url.is_empty()) {
        let sound = url.strip_prefix("https://").is_some_and(|rest| !rest.is_empty());
        problems.require(sound, "enrolment.address", || format!("'{url}' must be https://host:port"));
    }
    let lives = Lives {
        certificate: Duration::from_secs(certificate_seconds),
        authority: Duration::from_secs(authority_seconds.min(AUTHORITY_SECONDS * 10)),
    };
    let given = |text: String| Some(text).filter(|text| !text.is_empty());
    Certificates::Issued(Issuing { lives, address: given(address), agent_image: given(agent_image) })
}
