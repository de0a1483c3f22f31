//! The way of a cluster into the fleet: the messages of enrolment and renewal, and the objects through which both ends find
//! each other.

use serde::{Deserialize, Serialize};

/// Namespace on the hub with one `ServiceAccount` for each enrolment that is under way. Whoever may make tokens there can
/// join clusters.
pub const ENROLMENT_NAMESPACE: &str = "rollout-enrolment";
/// Audience of the tokens with which clusters are enrolled. The API server takes none of them for itself.
pub const ENROLMENT_AUDIENCE: &str = "rollout.example.com/enrolment";
/// `ConfigMap` on the hub, in the controller's namespace, with all that is needed to join a cluster but a token.
pub const JOIN_CONFIG_MAP: &str = "rollout-join";
/// Key of [`JOIN_CONFIG_MAP`] and of [`ENROLMENT_SECRET`] with the certificates of the replicas' authorities, PEM.
pub const AUTHORITIES_KEY: &str = "ca.crt";
/// Key of [`JOIN_CONFIG_MAP`] with the URLs at which members reach the controllers, separated by commas. It may be
/// missing.
pub const ADDRESS_KEY: &str = "address";
/// Key of [`JOIN_CONFIG_MAP`] with the image of the agent. It may be missing.
pub const AGENT_IMAGE_KEY: &str = "agentImage";
/// Secret in the member, in the agent's namespace, with which the agent joins.
pub const ENROLMENT_SECRET: &str = "cluster-agent-enrolment";
/// Key of [`ENROLMENT_SECRET`] with the name of the `MemberCluster`.
pub const MEMBER_KEY: &str = "member";
/// Key of [`ENROLMENT_SECRET`] with the URLs of the controllers, separated by commas.
pub const HUB_KEY: &str = "hub";
/// Key of [`ENROLMENT_SECRET`] with the token.
pub const TOKEN_KEY: &str = "token";

/// Body of `POST /v1/enrol`, which a member sends without a certificate: it asks for its first one. A host sends the same
/// to `POST /v1/enrol-host`, whenever it wants one.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Enrol {
    /// The token from [`ENROLMENT_SECRET`]; that of a host is of its own `ServiceAccount`, for the same audience.
    pub token: String,
    /// Request for a certificate (PKCS #10) in the name of the member or host, PEM.
    pub request: String,
}

impl std::fmt::Debug for Enrol {
    /// Leaves the token out.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Enrol").field("request", &self.request).finish_non_exhaustive()
    }
}

/// Body of `POST /v1/renew`, which a member sends under its present certificate: it asks for the next one.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Renew {
    /// Request for a certificate (PKCS #10) in the member's name, PEM.
    pub request: String,
}

/// The answer to an enrolment or a renewal.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct IssuedCertificate {
    /// The certificate, PEM.
    pub certificate: String,
    /// The authorities that replicas' certificates may be of from now on, PEM.
    pub authorities: String,
}
