//! Cluster enrollment: the messages for enrollment and certificate renewal, and the objects that bootstrap the
//! connection between agent and hub.

use serde::{Deserialize, Serialize};

/// The hub namespace that holds one `ServiceAccount` per pending enrollment. Anyone who can create tokens in it can
/// join clusters.
pub const ENROLLMENT_NAMESPACE: &str = "rollout-enrollment";
/// The audience of enrollment tokens. The API server does not accept these tokens for its own API.
pub const ENROLLMENT_AUDIENCE: &str = "rollout.example.com/enrollment";
/// The `ConfigMap` in the controller's namespace on the hub that holds everything needed to join a cluster, except the
/// token.
pub const JOIN_CONFIG_MAP: &str = "rollout-join";
/// The key in [`JOIN_CONFIG_MAP`] and [`ENROLLMENT_SECRET`] that holds the PEM-encoded CA certificates of the replicas.
pub const CA_BUNDLE_KEY: &str = "ca.crt";
/// The optional key in [`JOIN_CONFIG_MAP`] that holds the comma-separated URLs at which members reach the controllers.
pub const ADDRESS_KEY: &str = "address";
/// The optional key in [`JOIN_CONFIG_MAP`] that holds the agent image.
pub const AGENT_IMAGE_KEY: &str = "agentImage";
/// The key in [`JOIN_CONFIG_MAP`] that holds the CPU architecture of the agent image, if the image has only one.
pub const AGENT_ARCHITECTURE_KEY: &str = "agentArchitecture";
/// The Secret in the agent's namespace on the member that the agent uses to enroll.
pub const ENROLLMENT_SECRET: &str = "cluster-agent-enrollment";
/// The key in [`ENROLLMENT_SECRET`] that holds the name of the `MemberCluster`.
pub const MEMBER_KEY: &str = "member";
/// The key in [`ENROLLMENT_SECRET`] that holds the comma-separated URLs of the controllers.
pub const HUB_KEY: &str = "hub";
/// The key in [`ENROLLMENT_SECRET`] that holds the token.
pub const TOKEN_KEY: &str = "token";

/// Returns the second audience of a member's enrollment token. This audience binds the token to the `MemberCluster` with
/// the given UID, so that the token cannot enroll a recreated member of the same name.
pub fn member_audience(member_uid: &str) -> String {
    format!("{ENROLLMENT_AUDIENCE}/{member_uid}")
}

/// The body of `POST /v1/enroll`, which a member sends without a client certificate to request its first certificate.
///
/// A remote agent sends the same body to `POST /v1/enroll-remote-agent` whenever it needs a certificate.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EnrollRequest {
    /// The token from [`ENROLLMENT_SECRET`]. A remote agent uses a token of its own `ServiceAccount` with the same
    /// audience.
    pub token: String,
    /// A PEM-encoded certificate signing request (PKCS #10) for the member or remote agent.
    pub request: String,
}

impl std::fmt::Debug for EnrollRequest {
    /// Omits the token.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EnrollRequest").field("request", &self.request).finish_non_exhaustive()
    }
}

/// The body of `POST /v1/renew`, which a member sends with its current certificate to request the next one.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RenewRequest {
    /// A PEM-encoded certificate signing request (PKCS #10) for the member.
    pub request: String,
}

/// The response to an enrollment or renewal request.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct IssuedCertificate {
    /// The PEM-encoded certificate.
    pub certificate: String,
    /// The PEM-encoded CA certificates to trust for replica certificates from now on.
    pub ca_bundle: String,
}
