//! The check of a real store: it never calls sound what it has not seen.

use federated_store::{MAX_OPERATIONS, Op};

use super::*;
use crate::keys;
use crate::records::put;
use crate::test_replica::Replica;
use crate::test_world::names;

async fn ready() -> Replica {
    let replica = Replica::mirrored().await;
    replica.pictures.change_hub(|hub| hub.fill(Vec::new(), &[]));
    replica
}

async fn findings(replica: &Replica) -> Result<Findings, Error> {
    check(&replica.pictures, &replica.store, &replica.metrics).await
}

fn unreadable(member: &str) -> Op {
    put(keys::upload_complete(member), &"no number").unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_said_while_the_hub_is_unread_or_the_mirror_is_of_several_instants() {
    let replica = Replica::mirrored().await;
    replica.write(vec![put(keys::EPOCH.to_owned(), &1).unwrap()]).await;
    assert!(matches!(findings(&replica).await, Err(Error::Incomplete)));
    replica.pictures.change_hub(|hub| hub.fill(Vec::new(), &[]));
    assert_eq!(findings(&replica).await.unwrap().faults, []);
    let mut torn = replica.pictures.mirror().clone();
    torn.whole_from = u64::MAX;
    replica.pictures.replace_mirror(torn);
    assert!(matches!(findings(&replica).await, Err(Error::Incomplete)));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn faults_on_every_page_are_counted_and_only_the_first_are_listed() {
    let replica = ready().await;
    for some in names(PAGE + 1).chunks(MAX_OPERATIONS) {
        replica.write(some.iter().map(|member| unreadable(member)).collect()).await;
    }
    let Findings { checked, found, faults } = findings(&replica).await.unwrap();
    assert_eq!((checked.keys, found, faults.len()), (PAGE + 1, PAGE + 1, MAX_LISTED));
    assert_eq!(faults[0].subject, keys::upload_complete("m000"));
    assert_eq!(usize::try_from(replica.metrics.consistency_faults.get()), Ok(found));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_figure_falls_when_a_fault_is_mended_and_not_when_the_store_can_not_be_read() {
    let replica = ready().await;
    replica.write(vec![unreadable("a"), unreadable("b")]).await;
    assert_eq!(findings(&replica).await.unwrap().found, 2);
    replica.write(vec![Op::Delete { key: keys::upload_complete("a") }]).await;
    findings(&replica).await.unwrap();
    replica.close().await;
    assert!(matches!(findings(&replica).await, Err(Error::Read(_))));
    assert_eq!(replica.metrics.consistency_faults.get(), 1);
}
