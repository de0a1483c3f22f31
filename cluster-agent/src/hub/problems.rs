//! Reports to the hub which error blocks the member, and when it has recovered.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crds::{AgentProblem, ProblemReason, ProblemReport};
use mtls::Identity;
use reqwest::StatusCode;
use tokio::time::Instant;

use super::identity::CertificateManager;
use super::{Error, HubClient};
use crate::cluster::lease::LeaseWatch;
use crate::common::logging::with_causes;
use crate::common::problems::Problems;

/// The interval between checks for a change.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The interval at which an unchanged report is repeated, so that it outlasts a store loss and other pods' reports.
const REPEAT_INTERVAL: Duration = Duration::from_secs(30);
/// The interval at which a standby repeats its report. The hub ignores it until the member is unreachable, after 15s.
const STANDBY_REPEAT_INTERVAL: Duration = Duration::from_secs(10);

/// Reports the problems of one member.
pub struct ProblemReporter<'a> {
    /// The name of the member.
    pub member: &'a str,
    /// The client for the hub's controller replicas.
    pub hub: &'a HubClient,
    /// The failing steps.
    pub problems: &'a Problems,
    /// Indicates whether this process holds the Lease.
    pub lease_watch: &'a LeaseWatch,
    /// The certificate for the hub.
    pub identity: &'a Identity,
    /// The source of the enrollment token, or `None` in a remote agent.
    pub certificates: Option<Arc<CertificateManager>>,
}

impl ProblemReporter<'_> {
    /// Sends each change. A standby without a problem sends nothing. Never returns.
    pub async fn run<T>(self) -> T {
        let mut sent = ProblemReport::default();
        let mut repeat_at = Instant::now();
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let has_certificate = self.identity.credentials().is_some_and(|own| !own.is_expired(SystemTime::now()));
            let problem = self.problems.current(|reason| match reason {
                ProblemReason::EnrollmentFailed => !has_certificate,
                // In a `DaemonSet`, all pods but one wait for the Lease.
                ProblemReason::LeaseHeld => self.certificates.is_none(),
                ProblemReason::ControllerUnreachable => false,
                _ => true,
            });
            let standby = !self.lease_watch.is_held();
            let report = ProblemReport { member: self.member.to_owned(), problem, standby, token: None };
            let is_idle = standby && report.problem.is_none() && sent.problem.is_none();
            let is_confirmed = report.problem.is_none() && self.hub.link.is_confirmed();
            if is_idle || (report == sent && (is_confirmed || Instant::now() < repeat_at)) {
                continue;
            }
            let is_accepted = self.send(&report, has_certificate).await;
            repeat_at =
                Instant::now() + if is_accepted && !standby { REPEAT_INTERVAL } else { STANDBY_REPEAT_INTERVAL };
            sent = report;
        }
    }

    /// Sends a report with the certificate, or with the enrollment token if the hub does not accept the certificate.
    async fn send(&self, report: &ProblemReport, has_certificate: bool) -> bool {
        let problem = if has_certificate {
            match self.hub.post("/v1/problems", report).await {
                Err(error @ Error::Status { status: StatusCode::FORBIDDEN, .. }) => {
                    let enrollment = self.problems.current(|reason| reason == ProblemReason::EnrollmentFailed);
                    enrollment
                        .or_else(|| Some(AgentProblem::new(ProblemReason::EnrollmentFailed, &with_causes(&error))))
                }
                result => return result.is_ok(),
            }
        } else {
            report.problem.clone()
        };
        if let (Some(certificates), Some(problem)) = (&self.certificates, problem)
            && let Err(error) = certificates.report_with_token(problem).await
        {
            tracing::debug!(error = with_causes(&error), "failed to report a problem with the enrollment token");
        }
        false
    }
}
