//! HTTP clients that present a client certificate and verify the server's role and name.

use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};

use crate::credentials::{Error, TrustAnchors, alpn_protocols, provider};
use crate::dialer::{CONNECT_TIMEOUT, Dialer};
use crate::serve::MAX_REMOTE_AGENT_STREAMS;
use crate::{Identity, Peer, Role};

/// Interval and timeout of HTTP/2 pings. They detect a dead peer within seconds instead of TCP's 15 minutes.
const KEEP_ALIVE: Duration = Duration::from_secs(5);
/// Idle time before an agent pings. It exceeds the heartbeat interval, so an agent that gets acknowledgments never pings.
const AGENT_PING_INTERVAL: Duration = Duration::from_millis(5_500);
/// HTTP/2 flow-control window of each stream to a remote agent, in bytes.
const REMOTE_AGENT_STREAM_WINDOW: u32 = 256 * 1024;

/// Creates a client for servers with the given role. It has no request timeout, so each caller must set one.
pub fn client(identity: &Arc<Identity>, server_role: Role) -> Result<reqwest::Client, Error> {
    Ok(with_certificate(identity, ExpectedServer::any(server_role), None)?.build()?)
}

/// Creates an agent's client for a [`Dialer`], optionally through a proxy such as `http://proxy:3128`. The proxy uses
/// CONNECT and sees only the destination.
pub fn client_with_proxy(identity: &Arc<Identity>, proxy: Option<&str>) -> Result<reqwest::Client, Error> {
    let builder = Dialer::configure(with_certificate(identity, ExpectedServer::any(Role::Replica), proxy)?);
    // The pool counts a connection that carries only the stream as idle, and would open a second one for the next report.
    Ok(builder.pool_idle_timeout(None).http2_keep_alive_interval(AGENT_PING_INTERVAL).build()?)
}

/// Creates a client like [`client_with_proxy`] for a remote agent, whose members share one connection.
///
/// The connection window is the sum of all stream windows, so one unread stream cannot block the others.
pub fn remote_agent_client(identity: &Arc<Identity>, proxy: Option<&str>) -> Result<reqwest::Client, Error> {
    let builder = Dialer::configure(with_certificate(identity, ExpectedServer::any(Role::Replica), proxy)?);
    let builder = builder.http2_initial_stream_window_size(REMOTE_AGENT_STREAM_WINDOW);
    Ok(builder.http2_initial_connection_window_size(REMOTE_AGENT_STREAM_WINDOW * MAX_REMOTE_AGENT_STREAMS).build()?)
}

/// Creates a client for one member's webhook. Any other member's server is rejected, regardless of its address.
///
/// A certificate whose [`Peer::enrolled_at`] is before `valid_from` (Unix seconds) is revoked, and is rejected too.
pub fn member_webhook_client(identity: &Arc<Identity>, name: &str, valid_from: i64) -> Result<reqwest::Client, Error> {
    let expected = ExpectedServer { role: Role::Member, name: Some(name.to_owned()), valid_from };
    Ok(with_certificate(identity, expected, None)?.build()?)
}

/// Creates a client without a certificate that trusts the replica CA bundle (PEM), optionally through a proxy.
pub fn anonymous_client(replica_ca_bundle: &[u8], proxy: Option<&str>) -> Result<reqwest::Client, Error> {
    let anchors = TrustAnchors::from_pem("the replica CA bundle", replica_ca_bundle)?;
    let expected = ExpectedServer::any(Role::Replica);
    let builder = builder(ServerVerifier { trust: Trust::Fixed(anchors.roots), expected })?;
    Ok(http_builder(builder.with_no_client_auth(), proxy)?.build()?)
}

fn with_certificate(
    identity: &Arc<Identity>,
    expected: ExpectedServer,
    proxy: Option<&str>,
) -> Result<reqwest::ClientBuilder, Error> {
    let builder = builder(ServerVerifier { trust: Trust::Identity(Arc::clone(identity)), expected })?;
    // The annotation fixes the type before it is coerced to a client certificate resolver.
    let resolver: Arc<Identity> = Arc::clone(identity);
    http_builder(builder.with_client_cert_resolver(resolver), proxy)
}

type Builder = rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert>;

fn builder(verifier: ServerVerifier) -> Result<Builder, Error> {
    let builder = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    // rustls calls any custom verifier "dangerous". This one checks role and name instead of the address.
    Ok(builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier)))
}

fn http_builder(mut config: ClientConfig, proxy: Option<&str>) -> Result<reqwest::ClientBuilder, Error> {
    config.alpn_protocols = alpn_protocols();
    config.resumption = Resumption::disabled();
    let builder = reqwest::Client::builder()
        .tls_backend_preconfigured(config)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .http2_keep_alive_timeout(KEEP_ALIVE)
        .http2_keep_alive_while_idle(true)
        .tcp_nodelay(true)
        .connect_timeout(CONNECT_TIMEOUT)
        .redirect(reqwest::redirect::Policy::none())
        .https_only(true);
    // Ignore proxy environment variables, which are meant for other processes.
    Ok(match proxy {
        Some(proxy) => builder.proxy(reqwest::Proxy::https(proxy)?),
        None => builder.no_proxy(),
    })
}

/// The role and name that the server's certificate must have.
#[derive(Debug)]
struct ExpectedServer {
    role: Role,
    /// The required name, or `None` to accept any server with the role.
    name: Option<String>,
    /// The earliest accepted enrollment time, in Unix seconds.
    valid_from: i64,
}

impl ExpectedServer {
    fn any(role: Role) -> Self {
        Self { role, name: None, valid_from: 0 }
    }
}

#[derive(Debug)]
enum Trust {
    Identity(Arc<Identity>),
    Fixed(Arc<RootCertStore>),
}

#[derive(Debug)]
struct ServerVerifier {
    trust: Trust,
    expected: ExpectedServer,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let ExpectedServer { role, name, valid_from } = &self.expected;
        let roots = match &self.trust {
            Trust::Identity(identity) => Arc::clone(&identity.require_credentials()?.anchors(*role).roots),
            Trust::Fixed(roots) => Arc::clone(roots),
        };
        let certificate = ParsedCertificate::try_from(end_entity)?;
        let algorithms = provider().signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&certificate, &roots, intermediates, now, algorithms)?;
        match Peer::from_certificate(end_entity) {
            Some(peer) if peer.role == *role && name.as_ref().is_none_or(|name| *name == peer.name) => {
                // Externally issued certificates carry no enrollment time.
                if peer.enrolled_at != 0 && peer.enrolled_at < *valid_from {
                    return Err(rustls::Error::InvalidCertificate(CertificateError::Revoked));
                }
                Ok(ServerCertVerified::assertion())
            }
            _ => Err(rustls::Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure)),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &provider().signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &provider().signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}
