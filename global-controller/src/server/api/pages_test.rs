//! Tests of the event stream: content encoding and the stream limit.

use std::io::Read as _;

use axum::http::header::ACCEPT_ENCODING;
use flate2::read::GzDecoder;
use tokio::sync::watch;

use super::*;
use crate::testing::environment::{caches, commit};

const FIRST_EVENT: &[u8] = b"event: time\n";

fn streams() -> EventStreams {
    let caches = caches(&[]);
    commit(&caches, Vec::new());
    EventStreams::new(DashboardView::new(caches, watch::Sender::default().subscribe(), "fleet".to_owned()))
}

async fn open_stream(streams: &EventStreams, encodings: &str) -> Response {
    serve(streams.clone(), PageKind::Rollouts, watch_request(encodings)).await
}

fn watch_request(encodings: &str) -> Parts {
    let request = axum::http::Request::get("/?watch=true").header(ACCEPT_ENCODING, encodings);
    request.extension(Visibility::All).body(()).unwrap().into_parts().0
}

#[tokio::test]
async fn stream_uses_an_accepted_encoding() {
    for (encodings, is_gzip) in [("", false), ("br", false), ("gzip; q=0", false), ("br, GZip;q=0.5", true)] {
        let response = open_stream(&streams(), encodings).await;
        assert_eq!(response.headers().contains_key(CONTENT_ENCODING), is_gzip, "{encodings}");
        let chunks: Vec<_> = response.into_body().into_data_stream().take(2).collect().await;
        let sent: Vec<u8> = chunks.into_iter().flat_map(Result::unwrap).collect();
        let mut start = sent[..FIRST_EVENT.len()].to_vec();
        if is_gzip {
            GzDecoder::new(sent.as_slice()).read_exact(&mut start).unwrap();
        }
        assert_eq!(start, FIRST_EVENT, "{encodings}");
    }
}

#[tokio::test]
async fn stream_holds_its_permit_until_closed() {
    let streams = streams();
    let mut open_responses = futures::future::join_all((0..MAX_STREAMS).map(|_| open_stream(&streams, ""))).await;
    assert_eq!(open_stream(&streams, "").await.status(), 503);
    assert_eq!(open_responses.pop().unwrap().status(), 200);
    assert_eq!(open_stream(&streams, "").await.status(), 200);
}

#[tokio::test]
async fn one_user_cannot_take_every_stream() {
    let streams = streams();
    let open_as = |user: &str| {
        let mut parts = watch_request("");
        parts.extensions.insert(Username(user.into()));
        serve(streams.clone(), PageKind::Rollouts, parts)
    };
    let open_responses = futures::future::join_all((0..MAX_STREAMS).map(|_| open_as("eve"))).await;
    assert_eq!([open_as("eve").await.status(), open_as("ada").await.status()], [429, 200]);
    drop(open_responses);
    assert_eq!(open_as("eve").await.status(), 200);
}

#[test]
fn invalid_filter_is_quoted() {
    for (query, expected) in [
        ("search=a&state=failed", "\"state=failed\" is not a valid filter"),
        ("offset=-1&sort=name", "\"offset=-1\" is not a valid filter"),
        ("sort=name&sort=state", "a filter is given more than once"),
    ] {
        assert_eq!(parse_query(&format!("/?{query}").parse().unwrap()).unwrap_err(), expected);
    }
}
