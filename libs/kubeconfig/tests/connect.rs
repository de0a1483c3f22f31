//! Kubeconfigs against a TLS server that describes each request in its response.

#![allow(clippy::unwrap_used)] // The helpers are test code too.

use std::path::Path;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, date_time_ymd};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::ring::default_provider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

type Ca = CertifiedIssuer<'static, KeyPair>;

#[derive(Debug)]
struct AnyClient;

impl ClientCertVerifier for AnyClient {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer,
        _: &[CertificateDer],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        default_provider().signature_verification_algorithms.supported_schemes()
    }
}

fn params(change: impl FnOnce(&mut CertificateParams)) -> CertificateParams {
    let mut params = CertificateParams::new(["127.0.0.1".to_owned(), "gateway".to_owned()]).unwrap();
    change(&mut params);
    params
}

fn as_ca(params: &mut CertificateParams) {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
}

fn new_ca() -> Ca {
    Ca::self_signed(params(as_ca), KeyPair::generate().unwrap()).unwrap()
}

fn issue(ca: &Ca, change: impl FnOnce(&mut CertificateParams)) -> Ca {
    Ca::signed_by(params(change), KeyPair::generate().unwrap(), ca).unwrap()
}

async fn read_head(stream: &mut (impl AsyncRead + Unpin)) -> std::io::Result<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await?.into());
    }
    Ok(head)
}

/// Starts a server and returns its address. The server is also its own HTTP and SOCKS proxy. It rejects every request
/// that contains "rejected", and redirects every request that contains "moved".
async fn serve(certificate: &Ca) -> String {
    let config = ServerConfig::builder_with_provider(default_provider().into()).with_safe_default_protocol_versions();
    let key = certificate.key().serialize_der().try_into().unwrap();
    let config = config.unwrap().with_client_cert_verifier(Arc::new(AnyClient));
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(
        config.with_single_cert(vec![certificate.der().clone()], key).unwrap(),
    ));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let proxy = accept_proxy(&mut stream).await.unwrap();
            let Ok(mut stream) = acceptor.accept(stream).await else { continue };
            let certificates = stream.get_ref().1.peer_certificates().map_or(0, <[_]>::len);
            let body = format!("{proxy}{}certificates={certificates}", read_head(&mut stream).await.unwrap());
            let status = if body.contains("rejected") {
                "401 X"
            } else if body.contains("moved") {
                "302 X\r\nlocation: https://login/?code=sesame"
            } else {
                "200 X"
            };
            let head = format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n", body.len());
            stream.write_all((head + &body).as_bytes()).await.unwrap();
        }
    });
    address
}

async fn accept_proxy(stream: &mut TcpStream) -> std::io::Result<String> {
    let mut bytes = [0; 10];
    stream.peek(&mut bytes).await?;
    if bytes[0] == 5 {
        stream.read_exact(&mut bytes[..3]).await?;
        stream.write_all(&[5, 0]).await?;
        stream.read_exact(&mut bytes).await?;
        stream.write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]).await.map(|()| "SOCKS ".to_owned())
    } else if bytes[0] == b'C' {
        let head = read_head(stream).await?;
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.map(|()| head)
    } else {
        Ok(String::new())
    }
}

fn text(cluster: &str, user: &str) -> String {
    format!(
        "current-context: x\ncontexts: [{{name: x, context: {{cluster: c, user: u}}}}]\n\
         clusters: [{{name: c, cluster: {{{cluster}}}}}]\nusers: [{{name: u, user: {{{user}}}}}]\n"
    )
}

async fn connect(dir: &Path, text: impl AsRef<[u8]>) -> Result<kube::Client, kubeconfig::Error> {
    std::fs::write(dir.join("config"), text).unwrap();
    Ok(kubeconfig::connect(kubeconfig::load(Some(&dir.join("config")), None)?).await?.build())
}

async fn get(client: &kube::Client) -> String {
    let response = client.request_text(http::Request::get("/version").body(Vec::new()).unwrap()).await;
    response.unwrap_or_else(|error| error.to_string())
}

/// Asserts that the response or the error contains `expected`, and that no error shows the credential "sesame".
async fn check(dir: &Path, text: impl AsRef<[u8]>, expected: &str) {
    let result = match connect(dir, &text).await {
        Ok(client) => get(&client).await,
        Err(error) => error.to_string(),
    };
    assert!(result.contains(expected), "{}\n{result}", String::from_utf8_lossy(text.as_ref()));
    assert!(result.contains("certificates=") || !result.contains("sesame"), "{result}");
}

/// Returns a directory with the fixtures and `ca.crt`, the CA, and the fields of a cluster that works.
async fn fixture() -> (tempfile::TempDir, Ca, String) {
    let (dir, ca) = (tempfile::tempdir().unwrap(), new_ca());
    for entry in std::fs::read_dir("tests/fixtures").unwrap().flatten() {
        std::fs::copy(entry.path(), dir.path().join(entry.file_name())).unwrap();
    }
    std::fs::write(dir.path().join("ca.crt"), ca.pem()).unwrap();
    let cluster = format!("server: 'https://{}', certificate-authority: ca.crt", serve(&issue(&ca, |_| {})).await);
    (dir, ca, cluster)
}

fn exec(script: &str) -> String {
    format!(
        "exec: {{command: sh, args: [-c, {script:?}], env: [{{name: KEY, value: sesame}}], interactiveMode: Never}}"
    )
}

#[tokio::test]
async fn user_works_or_fails_with_the_true_reason() {
    let (dir, ca, cluster) = fixture().await;
    let write = |name: &str, text: String| std::fs::write(dir.path().join(name), text).unwrap();
    let (client, expired) = (issue(&ca, |_| {}), issue(&ca, |params| params.not_after = date_time_ymd(2001, 1, 1)));
    write("chain.pem", client.pem() + &ca.pem() + &client.key().serialize_pem());
    write("expired.pem", expired.pem() + &expired.key().serialize_pem());
    write("token", "sesame\n".to_owned());
    let status =
        serde_json::json!({"clientCertificateData": client.pem(), "clientKeyData": client.key().serialize_pem()});
    write("credential", serde_json::json!({"status": status}).to_string());
    let pair = |file: &str| format!("client-certificate: {file}, client-key: {file}");
    for (user, expected) in [
        (pair("sec1.pem"), "certificates=1"),
        (pair("pkcs1.pem"), "certificates=1"),
        (pair("ed25519.pem"), "certificates=1"),
        (pair("chain.pem"), "certificates=2"),
        (pair("p521.pem"), "not P-521"),
        (pair("expired.pem") + ", as: rejected", "client certificate expired at 2001-01-01"),
        (pair("missing.pem"), "missing.pem' cannot be read"),
        ("client-certificate: sec1.pem, client-key: chain.pem".into(), "does not belong"),
        ("client-certificate: sec1.pem, client-key: token".into(), "not an unencrypted PEM"),
        ("client-key-data: 'sesame!'".into(), "user.client-key-data is not valid base64"),
        ("tokenFile: token, token: old".into(), "Bearer sesame\r\n"),
        ("token: sesame, tokenFile: '', client-certificate-data: '', exec: null, as: ''".into(), "Bearer sesame"),
        ("token: [sesame]".into(), "'users[0].user.token' has the wrong type"),
        // The background process holds the error output open until the reader closes it.
        (
            exec(r#"while [ -p /dev/stderr ] && echo; do sleep 1; done >&2 & echo '{"status": {"token": "sesame"}}'"#),
            "Bearer sesame",
        ),
        ("username: a, password: b".into(), "Basic YTpi"),
        ("as: jo, as-groups: [dev]".into(), "impersonate-group: dev"),
        ("auth-provider: {name: oidc, config: {id-token: sesame}}".into(), "Bearer sesame"),
        ("auth-provider: {name: oidc, config: {id-token: rejected}}".into(), "not refreshed"),
        ("auth-provider: {name: gcp, config: null}".into(), "removed from kubectl"),
        (exec(r#"echo "{\"status\": {\"token\": \"$KEY\"}}""#), "Bearer sesame"),
        (exec(&format!("cat {}/credential", dir.path().display())), "certificates=1"),
        (exec("echo $KEY"), "did not print an ExecCredential"),
        (exec("echo $KEY; echo $KEY is expired >&2; exit 3"), "failed (exit status: 3)"),
        ("exec: {command: missing, installHint: Install it}".into(), "Install it"),
    ] {
        check(dir.path(), text(&cluster, &user), expected).await;
    }
}

#[tokio::test]
async fn cluster_works_or_fails_with_the_true_reason() {
    let (dir, ca, cluster) = fixture().await;
    let at = async |certificate: &Ca, roots: &str| {
        let wrapped = STANDARD.encode(roots).as_bytes().chunks(64).collect::<Vec<_>>().join(&b"\\n"[..]);
        let data = String::from_utf8(wrapped).unwrap();
        format!("server: 'https://{}', certificate-authority-data: \"{data}\"", serve(certificate).await)
    };
    let (leaf, other, root) = (issue(&ca, |_| {}), new_ca(), ca.pem());
    let (old, address) = (issue(&ca, |params| params.not_after = date_time_ymd(2001, 1, 1)), serve(&leaf).await);
    let server = |url: String| format!("server: '{url}', certificate-authority: ca.crt");
    let bundle = format!("# Root\n{}subject=x\n{root}", other.pem()).replace('\n', "\r\n");
    for (cluster, expected) in [
        (at(&leaf, &bundle).await, "GET /version "),
        (at(&leaf, &leaf.pem()).await, "GET /version "),
        (at(&ca, &root).await, "GET /version "),
        (at(&issue(&ca, as_ca), &root).await, "GET /version "),
        (at(&ca, &root).await + ", tls-server-name: other", "set tls-server-name"),
        (at(&other, &root).await, "not signed by"),
        (at(&issue(&other, as_ca), &root).await, "not signed by"),
        (at(&leaf, &other.pem()).await, "not signed by"),
        (at(&old, &old.pem()).await, "is valid only from"),
        (at(&issue(&ca, |params| params.subject_alt_names.clear()), &root).await, "no subject alternative names"),
        (at(&leaf, "text").await, "contains no PEM certificate"),
        (
            format!("server: 'https://{address}', insecure-skip-tls-verify: true, certificate-authority-data: ''"),
            "GET /",
        ),
        (
            server(format!("https://{address}/k8s/clusters/c-1/")) + ", tls-server-name: gateway",
            "GET /k8s/clusters/c-1/version ",
        ),
        (server(format!("https://{address}/moved")), "redirects to login (302 Found)"),
        (server(address.clone()), "GET /version "),
        (server("https://[::1]:1".to_owned()), "cannot connect to https://[::1]:1: tcp"),
        (server(format!("https://a:sesame@{address}")), "credentials in its server URL"),
        (server("https://gateway".to_owned()) + &format!(", proxy-url: 'http://a:b@{address}'"), "Basic YTpi"),
        (format!("{cluster}, proxy-url: 'socks5://{address}'"), "SOCKS GET"),
        (format!("{cluster}, proxy-url: 'http://a:sesame@127.0.0.1:1'"), "through proxy 127.0.0.1"),
        (format!("{cluster}, proxy-url: 'ftp://a:sesame@proxy'"), "not an http, https or socks5 URL"),
    ] {
        check(dir.path(), text(&cluster, ""), expected).await;
    }
}

#[tokio::test]
async fn file_works_or_fails_with_the_true_reason() {
    let (dir, _, cluster) = fixture().await;
    let good = text(&cluster, "token: sesame, extensions: [{name: a}, {name: b, extension: {c: 1}}]");
    let with_context = |entry: &str| good.replace("contexts: [", &format!("contexts: [{entry}, "));
    for (file, expected) in [
        (format!("\u{feff}{good}").replace('\n', "\r\n"), "GET /"),
        (serde_saphyr::from_str::<serde_json::Value>(&good).unwrap().to_string(), "GET /"),
        (format!("current-context: old\npreferences: []\nextensions: null\n{good}---\nusers: null"), "GET /"),
        (with_context("{name: broken, context: {}}, {name: empty, context: null}, {}, null"), "GET /"),
        (with_context("{name: x, context: {cluster: d}}"), "context 'x' is defined more than once"),
        (good.replace("current-context: x", "current-context: ''"), "current-context is not set"),
        (good.replace("user: u", "user: v"), "user 'v' of context 'x' not found"),
        (good.replace("sesame,", "sesame}}]]"), "line 4"),
        ("clusters: null\ncontexts: null\nusers: null".to_owned(), "no context defined"),
        (String::new(), "no context defined"),
    ] {
        check(dir.path(), file, expected).await;
    }
    check(dir.path(), format!("\u{feff}{good}").encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>(), "GET /")
        .await;
}

#[tokio::test]
async fn rejected_credentials_are_obtained_again() {
    let (dir, _, cluster) = fixture().await;
    let file = dir.path().join("credential");
    std::fs::write(&file, r#"{"status": {"token": "rejected"}}"#).unwrap();
    let client = connect(dir.path(), text(&cluster, &exec(&format!("cat {}", file.display())))).await.unwrap();
    std::fs::write(&file, r#"{"status": {"token": "renewed"}}"#).unwrap();
    let renewed = async {
        while !get(&client).await.contains("Bearer renewed") {
            tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_mins(1), renewed).await.unwrap();
}
