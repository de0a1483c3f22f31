//! The stream of a page: its coding, pages that fall behind, and too many of them.

use std::io::Read as _;

use flate2::read::GzDecoder;
use futures::FutureExt as _;
use tokio::sync::{broadcast, watch};

use super::*;
use crate::test_world::pictures;

const SNAPSHOT: &[u8] = b"event: snapshot\n";

fn pages() -> Pages {
    Pages::new(Board::new(pictures(&[]), watch::Sender::default().subscribe(), "fleet".to_owned()))
}

async fn open(pages: &Pages, codings: &str) -> Response {
    serve(
        State(pages.clone()),
        Extension(Sight::All),
        None,
        [(ACCEPT_ENCODING, codings.parse().unwrap())].into_iter().collect(),
    )
    .await
}

/// The items that a stream has without waiting.
fn ready<T>(stream: &mut (impl Stream<Item = T> + Unpin)) -> Vec<T> {
    std::iter::from_fn(|| stream.next().now_or_never().flatten()).collect()
}

#[tokio::test]
async fn a_page_gets_everything_at_once_in_a_coding_that_it_takes() {
    for (codings, is_gzip) in [("", false), ("br", false), ("gzip; q=0", false), ("br, GZip;q=0.5", true)] {
        let answer = open(&pages(), codings).await;
        assert_eq!(answer.headers().contains_key(CONTENT_ENCODING), is_gzip, "{codings}");
        let chunks = ready(&mut answer.into_body().into_data_stream());
        let sent: Vec<u8> = chunks.into_iter().flat_map(Result::unwrap).collect();
        let mut start = sent[..SNAPSHOT.len()].to_vec();
        if is_gzip {
            GzDecoder::new(sent.as_slice()).read_exact(&mut start).unwrap();
        }
        assert_eq!(start, SNAPSHOT, "{codings}");
    }
}

#[test]
fn a_page_that_fell_behind_gets_everything_again_and_no_older_change_after_it() {
    let (Pages { board, .. }, (sender, receiver)) = (pages(), broadcast::channel(2));
    let follower = Follower { board, receiver, next: None };
    let mut page = Box::pin(updates(follower).map(|update| update.text().starts_with(SNAPSHOT)));
    for (changes, are_snapshots) in [(2, vec![false, false]), (3, vec![true])] {
        for number in 0..changes {
            sender.send(Update::new("rollout", &number)).unwrap();
        }
        assert_eq!(ready(&mut page), are_snapshots);
    }
}

#[tokio::test]
async fn a_page_holds_its_place_until_it_is_closed() {
    let pages = pages();
    let mut held = futures::future::join_all((0..MAX_PAGES).map(|_| open(&pages, ""))).await;
    assert_eq!(open(&pages, "").await.status(), 503);
    assert_eq!(held.pop().unwrap().status(), 200);
    assert_eq!(open(&pages, "").await.status(), 200);
}
