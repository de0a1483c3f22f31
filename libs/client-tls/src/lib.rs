//! The TLS settings for external servers. They accept the certificates that Go accepts, so a server that works
//! with kubectl or Prometheus works here.

use std::error::Error as StdError;
use std::sync::Arc;

use jiff::Timestamp;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{CryptoProvider, ring, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use x509_parser::certificate::X509Certificate;

/// The reason why certificates cannot be used. The message never contains a key.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

/// The key types that `ring` implements.
const SUPPORTED_KEYS: &str =
    "supported keys are RSA with 2048 to 4096 bits, ECDSA P-256 and P-384, and Ed25519, but not P-521";

/// Returns the certificates in a CA bundle, in DER. Anything else in the bundle is skipped.
pub fn parse_roots(pem: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
    let roots: Vec<_> = CertificateDer::pem_slice_iter(pem).flatten().map(|root| root.to_vec()).collect();
    if roots.is_empty() {
        return Err(Error("the certificate authority contains no PEM certificate".to_owned()));
    }
    Ok(roots)
}

/// How the server's certificate is verified.
#[derive(Clone, PartialEq)]
pub enum Trust {
    /// Against these certificates, in DER.
    Roots(Vec<Vec<u8>>),
    /// Against the operating system's certificates, and these additional ones in DER.
    System(Vec<Vec<u8>>),
    /// Not at all.
    Any,
}

/// Returns the builder of an HTTP client. `identity` is a client certificate and its key, in PEM.
pub fn http_client(trust: &Trust, identity: Option<&(Vec<u8>, Vec<u8>)>) -> Result<reqwest::ClientBuilder, Error> {
    let (mut config, _) = client_config(trust, identity)?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(reqwest::Client::builder().tls_backend_preconfigured(config))
}

/// Like [`http_client`], for one server whose CA bundle, in PEM, replaces the system's. The client follows no
/// redirects, which could leak credentials.
pub fn server_client(
    is_https: bool,
    ca: Option<&[u8]>,
    identity: Option<&(Vec<u8>, Vec<u8>)>,
) -> Result<reqwest::ClientBuilder, Error> {
    let builder = match ca {
        Some(pem) => http_client(&Trust::Roots(parse_roots(pem)?), identity)?,
        None if is_https => http_client(&Trust::System(Vec::new()), identity)?,
        // Plain HTTP must work on a system without certificates.
        None => reqwest::Client::builder().tls_certs_only([]),
    };
    Ok(builder.redirect(reqwest::redirect::Policy::none()))
}

/// Returns an error and its causes, including those that an I/O error wraps and `source` skips.
pub fn causes<'a>(error: &'a (dyn StdError + 'static)) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    std::iter::successors(Some(error), |cause| match cause.downcast_ref::<std::io::Error>() {
        Some(io) => io.get_ref().map(|inner| inner as &dyn StdError),
        None => (*cause).source(),
    })
}

/// Returns the TLS settings for an identity in PEM, and the expiry of its certificate.
pub fn client_config(
    trust: &Trust,
    identity: Option<&(Vec<u8>, Vec<u8>)>,
) -> Result<(ClientConfig, Option<Timestamp>), Error> {
    let provider = Arc::new(ring::default_provider());
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider)).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| Error(error.to_string()))?.dangerous();
    let builder = builder.with_custom_certificate_verifier(Arc::new(Verifier::new(trust, &provider)?));
    let Some((chain, key)) = identity else { return Ok((builder.with_no_client_auth(), None)) };
    let chain: Vec<_> = CertificateDer::pem_slice_iter(chain).flatten().collect();
    let leaf = chain.first().and_then(|leaf| parse_certificate(leaf));
    let leaf = leaf.ok_or_else(|| Error("the client certificate is not a PEM certificate".to_owned()))?;
    let key = PrivateKeyDer::from_pem_slice(key);
    let key = key.map_err(|_| Error("the client key is not an unencrypted PEM private key".to_owned()))?;
    let key = provider.key_provider.load_private_key(key);
    let key = key.map_err(|_| Error(format!("the client key is malformed or unsupported: {SUPPORTED_KEYS}")))?;
    // `rustls` has the same check, but cannot parse an X.509 v1 certificate for it.
    if key.public_key().is_some_and(|public| *public != *leaf.public_key().raw) {
        return Err(Error("the client key does not belong to the client certificate".to_owned()));
    }
    let expiry = Timestamp::from_second(leaf.validity().not_after.timestamp()).ok();
    let resolver = SingleCertAndKey::from(CertifiedKey::new(chain, key));
    Ok((builder.with_client_cert_resolver(Arc::new(resolver)), expiry))
}

/// Explains the TLS errors whose own message does not state the cause.
pub fn explain(error: &rustls::Error) -> Option<String> {
    use {AlertDescription as Alert, CertificateError as Certificate, rustls::Error as Tls};
    Some(match error {
        Tls::InvalidCertificate(
            Certificate::UnsupportedSignatureAlgorithmContext { .. }
            | Certificate::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        )
        | Tls::PeerMisbehaved(rustls::PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme) => {
            format!("the server's certificate or its CA has an unsupported key or signature: {SUPPORTED_KEYS}")
        }
        Tls::AlertReceived(Alert::BadCertificate | Alert::CertificateRequired | Alert::UnknownCA) => {
            format!("the server requires a client certificate that it trusts ({error})")
        }
        Tls::InvalidMessage(_) => "the server does not speak TLS on this port".to_owned(),
        Tls::Other(reason) => reason.to_string(),
        _ => return None,
    })
}

fn parse_certificate(der: &[u8]) -> Option<X509Certificate<'_>> {
    x509_parser::parse_x509_certificate(der).ok().map(|(_, certificate)| certificate)
}

#[derive(Debug)]
struct Verifier {
    /// The verifier of certificate chains, or `None` to accept any server.
    chains: Option<Arc<dyn ServerCertVerifier>>,
    roots: Vec<Vec<u8>>,
    provider: Arc<CryptoProvider>,
}

impl Verifier {
    fn new(trust: &Trust, provider: &Arc<CryptoProvider>) -> Result<Self, Error> {
        let (chains, roots): (Option<Arc<dyn ServerCertVerifier>>, _) = match trust {
            Trust::Any => (None, Vec::new()),
            Trust::System(roots) => {
                let extra = roots.iter().cloned().map(CertificateDer::from);
                let system = rustls_platform_verifier::Verifier::new_with_extra_roots(extra, Arc::clone(provider));
                let describe = |error| Error(format!("no certificate authority is set: {error}"));
                (Some(Arc::new(system.map_err(describe)?)), roots.clone())
            }
            Trust::Roots(roots) => {
                let mut store = RootCertStore::empty();
                store.add_parsable_certificates(roots.iter().map(|root| CertificateDer::from_slice(root)));
                let chains = WebPkiServerVerifier::builder_with_provider(store.into(), Arc::clone(provider)).build();
                let describe = |_| Error("the certificate authority contains no valid certificate".to_owned());
                (Some(chains.map_err(describe)?), roots.clone())
            }
        };
        Ok(Self { chains, roots, provider: Arc::clone(provider) })
    }

    /// Returns true for the certificates that Go trusts and `webpki` does not: one that is itself in the CA bundle, and
    /// one with `CA:TRUE` that a root without name constraints has signed.
    fn is_trusted_directly(&self, der: &[u8], leaf: &X509Certificate<'_>) -> bool {
        let has_signed = |root: X509Certificate<'_>| {
            root.is_ca()
                && matches!(root.name_constraints(), Ok(None))
                && leaf.verify_signature(Some(root.public_key())).is_ok()
        };
        let is_for_servers = leaf
            .extended_key_usage()
            .is_ok_and(|usage| usage.is_none_or(|usage| usage.value.server_auth || usage.value.any));
        let mut roots = self.roots.iter();
        is_for_servers
            && roots.any(|root| root == der || (leaf.is_ca() && parse_certificate(root).is_some_and(has_signed)))
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let Some(chains) = &self.chains else { return Ok(ServerCertVerified::assertion()) };
        let Err(error) = chains.verify_server_cert(der, intermediates, name, ocsp, now) else {
            return Ok(ServerCertVerified::assertion());
        };
        let Some(leaf) = parse_certificate(der) else { return Err(error) };
        let reject = |problem: &str| {
            Err(rustls::OtherError(Arc::new(Error(format!("the server's certificate {problem}")))).into())
        };
        let validity = leaf.validity();
        if !validity.is_valid() {
            return reject(&format!("is valid only from {} to {}", validity.not_before, validity.not_after));
        }
        if matches!(leaf.subject_alternative_name(), Ok(None)) {
            return reject("has no subject alternative names, which kubectl also requires");
        }
        if !self.is_trusted_directly(der, &leaf) {
            let is_unknown =
                [CertificateError::UnknownIssuer.into(), CertificateError::BadSignature.into()].contains(&error);
            if is_unknown || leaf.is_ca() {
                return reject("is not signed by the configured certificate authority (by default, the system's)");
            }
            return Err(error);
        }
        verify_server_name(&ParsedCertificate::try_from(der)?, name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let verify = |_| verify_tls12_signature(message, der, signed, &self.provider.signature_verification_algorithms);
        self.chains.as_ref().map_or(Ok(HandshakeSignatureValid::assertion()), verify)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let verify = |_| verify_tls13_signature(message, der, signed, &self.provider.signature_verification_algorithms);
        self.chains.as_ref().map_or(Ok(HandshakeSignatureValid::assertion()), verify)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = self.provider.signature_verification_algorithms.supported_schemes();
        // With this offer, a server with such a key sends its certificate, and the error can name the cause.
        schemes.push(SignatureScheme::ECDSA_NISTP521_SHA512);
        schemes
    }
}
