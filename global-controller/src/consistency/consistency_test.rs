//! The check of a real store: it never calls sound what it has not seen.

#![allow(clippy::unwrap_used)]

use federated_store::{MAX_OPERATIONS, Op};

use super::*;
use crate::keys;
use crate::records::put;
use crate::test_world::{mirrored, names, write};

async fn ready(folder: &std::path::Path) -> Arc<World> {
    let world = mirrored(folder).await;
    world.pictures.change_hub(|hub| hub.fill(Vec::new(), &[]));
    world
}

fn unreadable(member: &str) -> Op {
    put(keys::upload_complete(member), &"no number").unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_said_while_the_hub_is_unread_or_the_mirror_is_of_several_instants() {
    let folder = tempfile::tempdir().unwrap();
    let world = mirrored(folder.path()).await;
    write(&world, vec![put(keys::EPOCH.to_owned(), &1).unwrap()]).await;
    assert!(matches!(check(&world).await, Err(Error::Incomplete)));
    world.pictures.change_hub(|hub| hub.fill(Vec::new(), &[]));
    assert_eq!(check(&world).await.unwrap().faults, []);
    let mut torn = world.pictures.mirror().clone();
    torn.whole_from = u64::MAX;
    world.pictures.replace_mirror(torn);
    assert!(matches!(check(&world).await, Err(Error::Incomplete)));
    world.store.clone().close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn faults_on_every_page_are_counted_and_only_the_first_are_listed() {
    let folder = tempfile::tempdir().unwrap();
    let world = ready(folder.path()).await;
    for some in names(PAGE + 1).chunks(MAX_OPERATIONS) {
        write(&world, some.iter().map(|member| unreadable(member)).collect()).await;
    }
    let Findings { checked, found, faults } = check(&world).await.unwrap();
    assert_eq!((checked.keys, found, faults.len()), (PAGE + 1, PAGE + 1, MAX_LISTED));
    assert_eq!(faults[0].subject, keys::upload_complete("m000"));
    assert_eq!(usize::try_from(world.metrics.consistency_faults.get()), Ok(found));
    world.store.clone().close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_figure_falls_when_a_fault_is_mended_and_not_when_the_store_can_not_be_read() {
    let folder = tempfile::tempdir().unwrap();
    let world = ready(folder.path()).await;
    write(&world, vec![unreadable("a"), unreadable("b")]).await;
    assert_eq!(check(&world).await.unwrap().found, 2);
    write(&world, vec![Op::Delete { key: keys::upload_complete("a") }]).await;
    check(&world).await.unwrap();
    world.store.clone().close().await;
    assert!(matches!(check(&world).await, Err(Error::Read(_))));
    assert_eq!(world.metrics.consistency_faults.get(), 1);
}
