//! The client: it shows our certificate, and talks only to the servers that it wants.

use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};

use crate::credentials::{Anchors, Error, protocols, provider};
use crate::serve::MAX_HOSTED;
use crate::{Identity, Peer, Role};

/// A handshake is two round trips; from another continent under a second.
const CONNECT_DEADLINE: Duration = Duration::from_secs(2);
/// A peer that vanished without closing is noticed after seconds and not after TCP's quarter of an hour.
const KEEP_ALIVE: Duration = Duration::from_secs(5);
/// Bytes of each answer that may be under way to a host before it reads them.
const HOSTED_WINDOW: u32 = 256 * 1024;

/// A client for servers of one role. Requests have no deadline of their own: each caller sets it.
pub fn client(identity: &Arc<Identity>, server: Role) -> Result<reqwest::Client, Error> {
    Ok(with_certificate(identity, WantedServer { role: server, name: None }, None)?.build()?)
}

/// A client for replicas behind a proxy, an URL such as `http://proxy:3128`. The proxy sees only whom we talk to: it is
/// asked to CONNECT.
pub fn client_through(identity: &Arc<Identity>, proxy: Option<&str>) -> Result<reqwest::Client, Error> {
    Ok(with_certificate(identity, WantedServer { role: Role::Replica, name: None }, proxy)?.build()?)
}

/// A client as [`client_through`] makes it, for a host: all its members share a connection. The window of the whole
/// connection is that of all streams together, so a member whose stream is not read keeps no other one waiting.
pub fn client_for_host(identity: &Arc<Identity>, proxy: Option<&str>) -> Result<reqwest::Client, Error> {
    let builder = with_certificate(identity, WantedServer { role: Role::Replica, name: None }, proxy)?;
    let builder = builder.http2_initial_stream_window_size(HOSTED_WINDOW);
    Ok(builder.http2_initial_connection_window_size(HOSTED_WINDOW * MAX_HOSTED).build()?)
}

/// A client for the webhook of one member: another member's server is refused, wherever it listens.
pub fn client_of_member(identity: &Arc<Identity>, name: &str) -> Result<reqwest::Client, Error> {
    Ok(with_certificate(identity, WantedServer { role: Role::Member, name: Some(name.to_owned()) }, None)?.build()?)
}

/// A client without a certificate, for replicas of these authorities (PEM), perhaps through a proxy.
pub fn stranger(replicas: &[u8], proxy: Option<&str>) -> Result<reqwest::Client, Error> {
    let anchors = Anchors::of("the replicas' authorities", replicas)?;
    let wanted = WantedServer { role: Role::Replica, name: None };
    let builder = builder(ServerVerifier { trust: Trust::Fixed(anchors.roots), wanted })?;
    Ok(built(builder.with_no_client_auth(), proxy)?.build()?)
}

fn with_certificate(
    identity: &Arc<Identity>,
    wanted: WantedServer,
    proxy: Option<&str>,
) -> Result<reqwest::ClientBuilder, Error> {
    let builder = builder(ServerVerifier { trust: Trust::Identity(Arc::clone(identity)), wanted })?;
    // The type says which of the identity's two sides is meant.
    let ours: Arc<Identity> = Arc::clone(identity);
    built(builder.with_client_cert_resolver(ours), proxy)
}

type Builder = rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert>;

fn builder(verifier: ServerVerifier) -> Result<Builder, Error> {
    let builder = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    // "Dangerous" is any verifier of one's own. This one compares role and name instead of the address.
    Ok(builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier)))
}

fn built(mut config: ClientConfig, proxy: Option<&str>) -> Result<reqwest::ClientBuilder, Error> {
    config.alpn_protocols = protocols();
    config.resumption = Resumption::disabled();
    let builder = reqwest::Client::builder()
        .tls_backend_preconfigured(config)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .http2_keep_alive_timeout(KEEP_ALIVE)
        .http2_keep_alive_while_idle(true)
        .tcp_nodelay(true)
        .connect_timeout(CONNECT_DEADLINE)
        .redirect(reqwest::redirect::Policy::none())
        .https_only(true);
    // None of the environment: it is meant for other programs.
    Ok(match proxy {
        Some(proxy) => builder.proxy(reqwest::Proxy::https(proxy)?),
        None => builder.no_proxy(),
    })
}

/// The server that is wanted.
#[derive(Debug)]
struct WantedServer {
    role: Role,
    /// The server's name; none: any of the role.
    name: Option<String>,
}

#[derive(Debug)]
enum Trust {
    Identity(Arc<Identity>),
    Fixed(Arc<RootCertStore>),
}

#[derive(Debug)]
struct ServerVerifier {
    trust: Trust,
    wanted: WantedServer,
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
        let WantedServer { role, name } = &self.wanted;
        let roots = match &self.trust {
            Trust::Identity(identity) => Arc::clone(&identity.present()?.anchors(*role).roots),
            Trust::Fixed(roots) => Arc::clone(roots),
        };
        let certificate = ParsedCertificate::try_from(end_entity)?;
        let algorithms = provider().signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&certificate, &roots, intermediates, now, algorithms)?;
        match Peer::of(end_entity) {
            Some(peer) if peer.role == *role && name.as_ref().is_none_or(|name| *name == peer.name) => {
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
