//! Failure modes specific to etcd: rejected credentials, late startup, and other clients modifying the store's keys.

use etcd_client::AlarmAction;
use store::{EtcdUser, OpenError, Store, TxnOutcome};

use crate::backend::{Backend, Requirement, all_handles, wait_for_leader};
use crate::common::{eventually, put, read, wait_for_leadership, write};
use crate::etcd::Etcd;

#[tokio::test(flavor = "multi_thread")]
async fn wrong_password_is_rejected_immediately() {
    let backend = Etcd::start(Requirement::Basic).await;
    let mut config = backend.config(0);
    config.user = Some(EtcdUser { name: "rollout".into(), password: "wrong".into() });
    let rejected = Store::open_etcd(config).await.map(|_| ());
    assert!(matches!(rejected, Err(OpenError::Etcd(_))), "{rejected:?}");
    backend.shut_down().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_auth_token_is_retried_for_reads_and_writes() {
    let backend = Etcd::with_separate_tokens().await;
    let store = Store::open_etcd(backend.config(0)).await.unwrap();
    // Four in nine requests are rejected twice in a row, and the etcd client tries only twice.
    for round in 0..20 {
        let value = round.to_string();
        write(&store, "a", &value).await;
        assert_eq!(read(&store, "a").await, Some(value));
    }
    store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_config_reports_every_problem() {
    let backend = Etcd::start(Requirement::Basic).await;
    let mut config = backend.config(0);
    (config.tls, config.prefix, config.lease) = (None, Some("x".into()), std::time::Duration::from_millis(2_500));
    let Err(OpenError::Config { problem }) = Store::open_etcd(config).await.map(|_| ()) else { panic!("opened") };
    for fragment in ["requires a CA certificate", "prefix 'x'", "2.5s"] {
        assert!(problem.contains(fragment), "no '{fragment}' in {problem}");
    }
    backend.shut_down().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn store_waits_for_etcd_to_start() {
    let mut backend = Etcd::unstarted();
    let store = Store::open_etcd(backend.config(0)).await.unwrap();
    backend.start_servers().await;
    wait_for_leadership(&store).await;
    write(&store, "a", "1").await;
    store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_the_leader_key_invalidates_the_fence() {
    let backend = Etcd::start(Requirement::Basic).await;
    let (_, old) = wait_for_leader(&backend, &all_handles(&backend)).await;
    backend.delete_leader().await;
    let old = old.fence.unwrap();
    let store = backend.store(0);
    assert_eq!(store.txn(Some(old), vec![], vec![put("a", "old")]).await.unwrap(), TxnOutcome::Fenced);
    let mut views = Vec::new();
    for index in all_handles(&backend) {
        let mut view = backend.store(index).leadership();
        let newer = view.wait_for(|view| view.leader.is_some() && view.term > old.0);
        views.push(tokio::time::timeout(crate::common::TIMEOUT, newer).await.expect("no new term").unwrap().clone());
    }
    let (_, new) = wait_for_leader(&backend, &all_handles(&backend)).await;
    let outcome = store.txn(new.fence, vec![], vec![put("a", "new")]).await.unwrap();
    assert!(matches!(outcome, TxnOutcome::Committed { .. }), "{outcome:?} under {new:?} after {views:?}");
    backend.shut_down().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn space_alarm_is_reported_until_it_is_disarmed() {
    let backend = Etcd::with_users().await;
    let store = Store::open_etcd(backend.config(0)).await.unwrap();
    wait_for_leadership(&store).await;
    let revision = write(&store, "a", "1").await;
    assert_eq!(store.write_error(), None);

    backend.set_space_alarm(AlarmAction::Activate).await;
    let unwritable = eventually(async || store.unwritable_replicas().await.pop().ok_or("no alarm")).await;
    assert!(unwritable.id == "etcd" && unwritable.reason.contains("database space exceeded"), "{unwritable:?}");
    assert_eq!(read(&store, "a").await.as_deref(), Some("1"));

    backend.set_space_alarm(AlarmAction::Deactivate).await;
    eventually(async || store.write_error().map_or(Ok(()), Err)).await;
    assert_eq!(write(&store, "a", "2").await, revision + 1, "the probe wrote something");
    store.close().await;
}
