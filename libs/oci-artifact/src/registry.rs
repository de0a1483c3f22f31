//! Pushes and pulls artifacts.
//!
//! This module sends its own requests. `oci-client` cannot use our TLS settings, and reads responses without a size
//! limit, which would let one registry exhaust the controller's memory.

use std::time::Duration;

use oci_client::Reference;
use oci_client::manifest::{
    IMAGE_CONFIG_MEDIA_TYPE, IMAGE_DOCKER_CONFIG_MEDIA_TYPE, IMAGE_MANIFEST_LIST_MEDIA_TYPE, IMAGE_MANIFEST_MEDIA_TYPE,
    OCI_IMAGE_INDEX_MEDIA_TYPE, OCI_IMAGE_MEDIA_TYPE,
};
use reqwest::header::{ACCEPT, AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, LOCATION, WWW_AUTHENTICATE};
use reqwest::{RequestBuilder, Response, StatusCode, Url};
use serde::Deserialize;
use serde_json::json;
use sha2::{Digest as _, Sha256};

use crate::error::Error;
use crate::reference::{check_digest, parse_url};

/// The content of the config blob.
const CONFIG: &[u8] = b"{}";
const FLUX_CONFIG: &str = "application/vnd.cncf.flux.config.v1+json";
const FLUX_CONTENT: &str = "application/vnd.cncf.flux.content.v1.tar+gzip";
const HELM_CONFIG: &str = "application/vnd.cncf.helm.config.v1+json";
/// Indexes are accepted only to explain the mistake. A registry would otherwise report them as missing.
const ACCEPTED: [&str; 5] = [
    OCI_IMAGE_MEDIA_TYPE,
    IMAGE_MANIFEST_MEDIA_TYPE,
    OCI_IMAGE_INDEX_MEDIA_TYPE,
    IMAGE_MANIFEST_LIST_MEDIA_TYPE,
    "*/*",
];
const USER_AGENT: &str = concat!("clusterrollout/", env!("CARGO_PKG_VERSION"));

/// The maximum size of an OCI manifest or a token response. Both take a few KiB.
const MAX_METADATA_BYTES: usize = 256 * 1024;
/// Twice the size of the largest bundle, because a layer also has comments and other files.
const MAX_LAYER_BYTES: usize = 8 * 1024 * 1024;
/// The limit of Go's HTTP client, which most registry clients use.
const MAX_REDIRECTS: usize = 10;
/// How long a pull waits for a connection or for the next bytes.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// Enough for the largest layer at 140 KiB/s.
const PULL_DEADLINE: Duration = Duration::from_mins(1);
/// Longer than for a pull, because a workstation's uplink may be slow.
const PUSH_DEADLINE: Duration = Duration::from_mins(5);

/// How to connect to a registry.
#[derive(Clone, Default)]
pub struct Registry {
    /// The user name and password.
    pub credentials: Option<(String, String)>,
    /// Whether to use HTTP instead of HTTPS.
    pub plain_http: bool,
    /// Additional CA certificates, as PEM.
    pub ca: Option<Vec<u8>>,
}

impl Registry {
    /// Pushes to `oci://HOST/REPOSITORY[:TAG]`, and returns the same as [`locate`]. The default tag is the first 12 digits
    /// of the digest, because registries may delete untagged artifacts.
    pub async fn push(&self, url: &str, layer: Vec<u8>, version: Option<&str>) -> Result<(String, String), Error> {
        let (repository, digest) = locate(url, &layer, version)?;
        let reference = parse_url(url, &digest["sha256:".len()..][..12])?;
        let manifest = build_manifest(&layer, version);
        // The read timeout would also limit the upload.
        let mut session = self.connect(reference, "pull,push", PUSH_DEADLINE)?;
        within(PUSH_DEADLINE, Box::pin(session.upload([CONFIG.to_vec(), layer], manifest))).await??;
        Ok((repository, digest))
    }

    fn connect(
        &self,
        reference: Reference,
        actions: &'static str,
        read_timeout: Duration,
    ) -> Result<Session<'_>, Error> {
        let roots = self.ca.as_deref().map_or(Ok(Vec::new()), client_tls::parse_roots);
        let builder = roots.and_then(|roots| client_tls::http_client(&client_tls::Trust::System(roots), None));
        let client = builder
            .map_err(|error| Error::request(&error))?
            // This also applies to redirects and to the token service.
            .https_only(!self.plain_http)
            .redirect(reqwest::redirect::Policy::none())
            .connect_timeout(IDLE_TIMEOUT)
            .read_timeout(read_timeout)
            .user_agent(USER_AGENT)
            .build()?;
        Ok(Session { registry: self, client, reference, actions, authorization: Authorization::None })
    }

    /// Returns the layer of the artifact with this digest, after verifying both. At most 8 MiB, within one minute.
    pub async fn pull(&self, url: &str, digest: &str) -> Result<Vec<u8>, Error> {
        let mut pull = self.connect(parse_url(url, "")?, "pull", IDLE_TIMEOUT)?;
        let download = async {
            let layer = find_layer(&pull.fetch("artifact", "manifests", digest, MAX_METADATA_BYTES).await?)?;
            pull.fetch("layer", "blobs", &layer.digest, layer.size).await
        };
        within(PULL_DEADLINE, download).await?
    }

    fn with_credentials(&self, request: RequestBuilder) -> RequestBuilder {
        match &self.credentials {
            Some((user, password)) => request.basic_auth(user, Some(password)),
            None => request,
        }
    }
}

/// Returns the URL without its tag, and the digest that a push would have. The digest depends only on the layer and the
/// version, which becomes an annotation.
pub fn locate(url: &str, layer: &[u8], version: Option<&str>) -> Result<(String, String), Error> {
    let reference = parse_url(url, "")?;
    let digest = sha256(build_manifest(layer, version).as_bytes());
    Ok((format!("oci://{}/{}", reference.registry(), reference.repository()), digest))
}

fn build_manifest(layer: &[u8], version: Option<&str>) -> String {
    let describe =
        |media_type: &str, blob: &[u8]| json!({"mediaType": media_type, "digest": sha256(blob), "size": blob.len()});
    let mut manifest = json!({
        "schemaVersion": 2,
        "mediaType": OCI_IMAGE_MEDIA_TYPE,
        "config": describe(FLUX_CONFIG, CONFIG),
        "layers": [describe(FLUX_CONTENT, layer)],
        "annotations": {
            "org.opencontainers.image.created": "1970-01-01T00:00:00Z",
            "org.opencontainers.image.source": "kubectl-clusterrollout",
            "org.opencontainers.image.revision": sha256(layer),
        },
    });
    if let Some(version) = version {
        manifest["annotations"][crds::VERSION_ANNOTATION] = version.into();
    }
    manifest.to_string()
}

/// The state of one pull or push.
struct Session<'a> {
    registry: &'a Registry,
    client: reqwest::Client,
    reference: Reference,
    /// The actions in the scope of a token.
    actions: &'static str,
    authorization: Authorization,
}

enum Authorization {
    None,
    Basic,
    Bearer(String),
}

impl Session<'_> {
    /// Downloads and verifies a manifest or a blob. `name` describes it in errors.
    async fn fetch(
        &mut self,
        name: &'static str,
        endpoint: &str,
        digest: &str,
        limit: usize,
    ) -> Result<Vec<u8>, Error> {
        check_digest(digest)?;
        let request = self.client.get(self.url(&format!("{endpoint}/{digest}"))).header(ACCEPT, ACCEPTED.join(", "));
        let response = self.send(request).await?;
        let body = read_body(response, name, limit).await?;
        let actual = sha256(&body);
        if actual == digest { Ok(body) } else { Err(Error::DigestMismatch { expected: digest.to_owned(), actual }) }
    }

    /// Uploads each blob in one piece, because not all registries support chunks, and then the manifest.
    async fn upload(&mut self, blobs: [Vec<u8>; 2], manifest: String) -> Result<(), Error> {
        for blob in blobs {
            let started = self.send(self.client.post(self.url("blobs/uploads/")).header(CONTENT_LENGTH, 0)).await?;
            check_status(&started, "repository")?;
            let location = parse_location(&started)
                .ok_or_else(|| Error::Request("the registry named no upload location".to_owned()))?;
            let request = self.client.put(location).query(&[("digest", sha256(&blob))]);
            check_status(
                &self.send(request.header(CONTENT_TYPE, "application/octet-stream").body(blob)).await?,
                "layer",
            )?;
        }
        let request = self.client.put(self.url(&format!("manifests/{}", self.reference.tag().unwrap_or_default())));
        check_status(&self.send(request.header(CONTENT_TYPE, OCI_IMAGE_MEDIA_TYPE).body(manifest)).await?, "artifact")
    }

    fn url(&self, path: &str) -> String {
        let scheme = if self.registry.plain_http { "http" } else { "https" };
        format!("{scheme}://{}/v2/{}/{path}", self.reference.resolve_registry(), self.reference.repository())
    }

    /// Sends a request, and repeats it once if the registry asks for credentials. No other origin may ask.
    async fn send(&mut self, request: RequestBuilder) -> Result<Response, Error> {
        let registry = parse_address(&self.url(""))?;
        let repetition = request.try_clone();
        let response = self.follow_redirects(self.authorize(request), &registry).await?;
        match repetition {
            Some(request)
                if response.status() == StatusCode::UNAUTHORIZED && response.url().origin() == registry.origin() =>
            {
                self.authorization = self.authenticate(response).await?;
                self.follow_redirects(self.authorize(request), &registry).await
            }
            _ => Ok(response),
        }
    }

    /// Sends a request and follows redirects. Only the origin of `trusted` receives the credentials.
    ///
    /// `reqwest` drops them for a redirect to another origin, but sends them again if that origin redirects to itself.
    async fn follow_redirects(&self, request: RequestBuilder, trusted: &Url) -> Result<Response, Error> {
        let mut request = request.build()?;
        for _ in 0..=MAX_REDIRECTS {
            if request.url().origin() != trusted.origin() {
                request.headers_mut().remove(AUTHORIZATION);
            }
            let repetition = request.try_clone();
            let response = self.client.execute(request).await?;
            match (repetition, parse_location(&response)) {
                (Some(repetition), Some(location)) if response.status().is_redirection() => {
                    request = repetition;
                    *request.url_mut() = location;
                }
                _ => return Ok(response),
            }
        }
        Err(Error::Request("too many redirects".to_owned()))
    }

    fn authorize(&self, request: RequestBuilder) -> RequestBuilder {
        match &self.authorization {
            Authorization::None => request,
            Authorization::Basic => self.registry.with_credentials(request),
            Authorization::Bearer(token) => request.bearer_auth(token),
        }
    }

    /// Answers a challenge as in <https://distribution.github.io/distribution/spec/auth/token/>.
    async fn authenticate(&self, rejection: Response) -> Result<Authorization, Error> {
        #[derive(Deserialize)]
        struct Grant {
            token: Option<String>,
            access_token: Option<String>,
        }
        let Some(realm) = bearer_parameter(&rejection, "realm") else { return Ok(Authorization::Basic) };
        let scope = format!("repository:{}:{}", self.reference.repository(), self.actions);
        let query = [("scope", Some(scope)), ("service", bearer_parameter(&rejection, "service"))];
        let request = self.registry.with_credentials(self.client.get(&realm).query(&query));
        let response = self.follow_redirects(request, &parse_address(&realm)?).await?;
        let grant = serde_json::from_slice::<Grant>(&read_body(response, "token", MAX_METADATA_BYTES).await?).ok();
        let token = grant.and_then(|grant| grant.token.filter(|token| !token.is_empty()).or(grant.access_token));
        token.map(Authorization::Bearer).ok_or_else(|| Error::Request("the token service returned no token".to_owned()))
    }
}

fn parse_address(address: &str) -> Result<Url, Error> {
    Url::parse(address).map_err(|error| Error::request(&error))
}

fn parse_location(response: &Response) -> Option<Url> {
    response.url().join(response.headers().get(LOCATION)?.to_str().ok()?).ok()
}

fn bearer_parameter(response: &Response, name: &str) -> Option<String> {
    let headers = response.headers().get_all(WWW_AUTHENTICATE).into_iter();
    let mut challenges = headers.filter_map(|header| http_auth::parse_challenges(header.to_str().ok()?).ok()).flatten();
    let bearer = challenges.find(|challenge| challenge.scheme.eq_ignore_ascii_case("bearer"))?;
    bearer.params.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.to_unescaped())
}

fn check_status(response: &Response, name: &'static str) -> Result<(), Error> {
    match response.status() {
        status if status.is_success() => Ok(()),
        StatusCode::NOT_FOUND => Err(Error::NotFound(name)),
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Err(Error::Unauthorized),
        status => Err(Error::Request(format!("HTTP {status} for the {name}"))),
    }
}

/// Reads a successful response. The body of any other is never read, so a redirect cannot leak it into a condition.
async fn read_body(mut response: Response, name: &'static str, limit: usize) -> Result<Vec<u8>, Error> {
    check_status(&response, name)?;
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > limit {
            return Err(Error::Request(format!("the response for the {name} exceeds {limit} bytes")));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// An OCI descriptor without `urls`, with which the author of an artifact could send the controller to any address.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Descriptor {
    media_type: String,
    digest: String,
    size: usize,
}

/// Returns the layer with the manifests. Like Flux, accepts any single tar.gz layer, as `oras` and `crane` push them.
fn find_layer(manifest: &[u8]) -> Result<Descriptor, Error> {
    #[derive(Deserialize)]
    struct OciManifest {
        config: Descriptor,
        layers: Vec<Descriptor>,
    }
    let OciManifest { config, layers } = serde_json::from_slice(manifest)
        .map_err(|_| Error::NotManifests("a multi-platform container image, or has an unknown format"))?;
    match (config.media_type.as_str(), <[Descriptor; 1]>::try_from(layers)) {
        (HELM_CONFIG, _) => Err(Error::NotRendered("the artifact is a packaged Helm chart".to_owned())),
        (_, Ok([layer])) if layer.size <= MAX_LAYER_BYTES => Ok(layer),
        (IMAGE_CONFIG_MEDIA_TYPE | IMAGE_DOCKER_CONFIG_MEDIA_TYPE, _) => Err(Error::NotManifests("a container image")),
        (_, Ok(_)) => Err(Error::TooLarge("the layer exceeds 8 MiB; publish only the manifests")),
        (_, Err(_)) => Err(Error::NotManifests("not a single layer")),
    }
}

fn sha256(bytes: &[u8]) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(bytes)))
}

async fn within<T>(deadline: Duration, future: impl Future<Output = T>) -> Result<T, Error> {
    let result = tokio::time::timeout(deadline, future).await;
    result.map_err(|_| Error::Request(format!("timed out after {}s", deadline.as_secs())))
}

#[cfg(test)]
#[path = "registry_test.rs"]
mod tests;
