//! A follower's exchange with the real routes of a leader.

use mutual_tls::Role;

use super::*;
use crate::test_replica::Replica;
use crate::test_world::{names, serve};

/// Two replicas, each over a store of its own: heartbeats never get there.
struct Pair {
    leader: Replica,
    follower: Replica,
    url: String,
}

impl Pair {
    async fn new() -> Self {
        let (leader, follower) = tokio::join!(Replica::unread(), Replica::unread());
        let url = serve(leader.routes(Role::Replica, "follower")).await;
        Self { leader, follower, url }
    }

    /// Does one exchange after `prepare`; both again where a busy machine has missed the request's deadline.
    async fn exchange<T>(&self, prepare: impl Fn() -> T) {
        let client = reqwest::Client::builder().no_proxy().build().unwrap();
        let patience = Instant::now() + Duration::from_mins(1);
        loop {
            let _prepared = prepare();
            let Err(error) = exchange(&self.follower.pictures, &self.follower.inquiries, &client, &self.url).await
            else {
                return;
            };
            assert!(error.is_timeout() && Instant::now() < patience, "{error}");
        }
    }

    async fn close(self) {
        self.leader.close().await;
        self.follower.close().await;
    }
}

fn age(replica: &Replica, member: &str) -> Duration {
    replica.pictures.presence().age(member, Instant::now()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_38_a_heartbeat_is_no_younger_for_having_been_handed_on() {
    let (pair, old) = (Pair::new().await, Duration::from_secs(20));
    pair.exchange(|| pair.leader.pictures.hear_elsewhere([("there".to_owned(), 20_000)])).await;
    assert!(age(&pair.follower, "there") >= old, "a follower without agents learns of the others too");
    assert_eq!(pair.follower.pictures.presence().take_fresh(Instant::now()), [], "it is not brought back");
    pair.exchange(|| pair.follower.pictures.presence().hear_here("here", Instant::now() - old)).await;
    assert!(age(&pair.leader, "here") >= old);
    pair.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn more_heartbeats_than_the_leader_takes_at_once_all_reach_it() {
    let (pair, members) = (Pair::new().await, names(MAX_HEARTBEATS + 1));
    pair.exchange(|| members.iter().for_each(|member| pair.follower.pictures.hear_here(member))).await;
    assert_eq!(pair.leader.pictures.presence().ages(Instant::now()).count(), members.len());
    pair.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inquiry_of_the_leader_wakes_the_members_stream_at_the_follower() {
    let pair = Pair::new().await;
    let stream = pair.follower.pictures.streams.subscribe("m");
    let inquire = || {
        pair.follower.pictures.hear_here("m");
        pair.leader.inquiries.open("m", (vec!["up".to_owned()], 7), Instant::now()).unwrap()
    };
    pair.exchange(inquire).await;
    assert!(stream.has_changed().unwrap());
    assert_eq!(pair.follower.inquiries.take("m", Instant::now())[0].queries, ["up"]);
    pair.close().await;
}
