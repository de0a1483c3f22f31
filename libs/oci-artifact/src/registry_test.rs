//! Token authentication and misbehaving registries. The cluster tests use a real registry.

use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse as _, Redirect, Response};

use super::*;
use crate::docker_config::docker_credentials;

const LAYER: &str = "layer";

fn manifest(config_type: &str, layers: usize, size: usize) -> String {
    let layer =
        json!({"mediaType": FLUX_CONTENT, "digest": sha256(LAYER.as_bytes()), "size": size, "urls": ["http://a"]});
    json!({"config": {"mediaType": config_type, "digest": "", "size": 2}, "layers": vec![layer; layers]}).to_string()
}

/// A registry with token authentication, in which the repository name selects a fault.
fn respond(request: &Request) -> Response {
    let header = |name: &str| request.headers().get(name).map_or("", |value| value.to_str().unwrap());
    let endless = || Body::from_stream(futures::stream::repeat(Ok::<_, std::convert::Infallible>(" ".repeat(4096))));
    let (uri, host) = (request.uri().to_string(), header("host"));
    let other_origin = format!("http://{}/gateway", host.replace("127.0.0.1", "localhost"));
    match (&request.uri().path().split('/').skip(1).collect::<Vec<_>>()[..], header("authorization")) {
        (["token"], _) if uri.contains("endless-token") => endless().into_response(),
        (["token"], "Basic dTpw") if uri.ends_with("%3Apull&service=test") || uri.contains("upload%3Apull%2Cpush") => {
            r#"{"access_token": "t"}"#.into_response()
        }
        (["gateway"], "") => Redirect::temporary("/storage").into_response(),
        (["storage"], "") => LAYER.into_response(),
        (_, authorization) if authorization != "Bearer t" => {
            let challenge = format!(r#"Bearer realm="http://{host}/token",service="test""#);
            (StatusCode::UNAUTHORIZED, [(WWW_AUTHENTICATE, challenge)], endless()).into_response()
        }
        ([.., "uploads", ""], _) => (StatusCode::ACCEPTED, [(LOCATION, other_origin)]).into_response(),
        ([_, fault, endpoint, _], _) => match (fault.strip_suffix(endpoint), *endpoint) {
            (Some("endless-"), _) => endless().into_response(),
            (Some("looping-"), _) => Redirect::temporary(&uri).into_response(),
            (Some("wrong-"), _) => "wrong".into_response(),
            (Some("missing-"), _) => (StatusCode::NOT_FOUND, endless()).into_response(),
            (_, "manifests") => manifest(FLUX_CONFIG, 1, LAYER.len()).into_response(),
            _ => Redirect::temporary(&other_origin).into_response(),
        },
        _ => StatusCode::BAD_REQUEST.into_response(),
    }
}

/// Starts a registry, and returns its settings and the URL of the repository.
async fn start_registry(repository: &str, password: &str) -> (Registry, String) {
    let _ = rustls::crypto::ring::default_provider().install_default();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("oci://{}/{repository}", listener.local_addr().unwrap());
    let router = axum::Router::new().fallback(async |request: Request| respond(&request));
    tokio::spawn(axum::serve(listener, router).into_future());
    let registry = Registry { credentials: Some(("u".to_owned(), password.to_owned())), plain_http: true, ca: None };
    (registry, url)
}

async fn pull(repository: &str, password: &str) -> Result<Vec<u8>, Error> {
    let (registry, url) = start_registry(repository, password).await;
    registry.pull(&url, &sha256(manifest(FLUX_CONFIG, 1, LAYER.len()).as_bytes())).await
}

#[tokio::test]
async fn pull_gets_a_token_and_does_not_send_it_to_other_hosts() {
    assert_eq!(pull("good", "p").await.unwrap(), LAYER.as_bytes());
    assert!(matches!(pull("good", "wrong").await, Err(Error::Unauthorized)));
}

#[tokio::test]
async fn push_sends_no_credentials_to_an_upload_location_on_another_host() {
    let (registry, url) = start_registry("upload", "p").await;
    registry.push(&url, LAYER.into(), None).await.unwrap();
}

#[tokio::test]
async fn every_response_is_bounded_and_verified() {
    for (repository, expected) in [
        ("endless-token", "token exceeds"),
        ("endless-manifests", "artifact exceeds"),
        ("endless-blobs", "layer exceeds"),
        ("looping-blobs", "too many redirects"),
        ("wrong-manifests", "digest mismatch"),
        ("wrong-blobs", "digest mismatch"),
        ("missing-manifests", "artifact not found"),
        ("missing-blobs", "layer not found"),
    ] {
        let error = pull(repository, "p").await.unwrap_err();
        assert!(error.to_string().contains(expected), "{repository}: {error}");
    }
}

#[test]
fn other_artifacts_are_recognized() {
    for (manifest, expected) in [
        (manifest(HELM_CONFIG, 1, 1), "packaged Helm chart"),
        (manifest(IMAGE_CONFIG_MEDIA_TYPE, 2, 1), "container image"),
        (r#"{"manifests": []}"#.to_owned(), "container image"),
        (manifest(FLUX_CONFIG, 1, MAX_LAYER_BYTES + 1), "exceeds 8 MiB"),
    ] {
        assert!(find_layer(manifest.as_bytes()).is_err_and(|error| error.to_string().contains(expected)), "{manifest}");
    }
}

#[test]
fn references_cannot_leave_their_repository() {
    assert_eq!(parse_url("oci://r:5000/a/b:V1", "x").unwrap().whole(), "r:5000/a/b:V1");
    for url in ["r/a", "oci://r:5000", "oci://r/a/../b", "oci://r/a//b", "oci://r/a?b", "oci://u@r/a", "oci://r/A"] {
        assert!(parse_url(url, "x").is_err(), "{url}");
    }
    assert!(check_digest("../../other/blobs/sha256:0").is_err());
}

#[test]
fn docker_credentials_match_the_host_and_path() {
    let config = json!({"auths": {
        "https://r/v1/": {"auth": "dTpw"}, "r/shop": {"username": "shop", "password": "p"}, "helper": {},
    }});
    let user = |url: &str| docker_credentials(&config.to_string(), url).unwrap().unwrap_or_default().0;
    assert_eq!(
        ["oci://r/shopping:v1", "oci://r/shop/a", "oci://r:1/a", "oci://helper/a"].map(user),
        ["u", "shop", "", ""]
    );
}
