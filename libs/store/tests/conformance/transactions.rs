//! Transactions: atomicity, preconditions and limits.

use store::{MAX_KEY_BYTES, MAX_TXN_BYTES, Store, TxnOutcome, WatchEvent, WriteError};

use crate::backend::{Backend, Requirement, get_existing};
use crate::common::{absent, at, commit_txn, delete, next_event, put, read, write};

pub async fn transaction_requires_all_preconditions<B: Backend>() {
    let backend = B::start(Requirement::Basic).await;
    let store = backend.store(1);
    let a = commit_txn(&store, vec![absent("a")], vec![put("a", "1")]).await;
    let b = commit_txn(&store, vec![at("a", a), absent("b")], vec![put("b", "1")]).await;
    let failing_preconditions = [
        vec![absent("a")],
        vec![at("a", a + 1_000_000)],
        vec![at("missing", a)],
        vec![at("a", a), at("b", a)],
        vec![at("b", b), absent("c"), absent("a")],
    ];
    for when in failing_preconditions {
        let outcome = store.txn(None, when.clone(), vec![put("a", "2"), put("c", "2"), delete("b")]).await.unwrap();
        assert!(matches!(outcome, TxnOutcome::Conflict { .. }), "{when:?}: {outcome:?}");
    }
    assert_eq!(get_existing(&store, "a").await.revision, a);
    assert_eq!(get_existing(&store, "b").await.revision, b);
    assert_eq!(read(&store, "c").await, None);
    let when = vec![at("a", a), at("b", b), absent("c")];
    let last = commit_txn(&store, when, vec![put("a", "2"), put("c", "2"), delete("b")]).await;
    assert_eq!(get_existing(&backend.store(0), "c").await.revision, last);
    assert_eq!(read(&backend.store(0), "b").await, None);
    backend.shut_down().await;
}

pub async fn conflict_reports_revision_for_each_precondition<B: Backend>() {
    let backend = B::start(Requirement::Basic).await;
    let store = backend.store(2);
    let a = write(&store, "a", "1").await;
    let b = write(&store, "b", "1").await;
    let when = vec![at("b", b), absent("a"), at("c", 1), absent("d"), absent("a")];
    let outcome = store.txn(None, when, vec![put("c", "1")]).await.unwrap();
    let current = [("b", Some(b)), ("a", Some(a)), ("c", None), ("d", None), ("a", Some(a))];
    let current = current.map(|(key, revision)| (key.to_owned(), revision)).to_vec();
    assert_eq!(outcome, TxnOutcome::Conflict { current });
    backend.shut_down().await;
}

pub async fn revision_zero_never_matches<B: Backend>() {
    let backend = B::start(Requirement::Basic).await;
    let store = backend.store(0);
    let outcome = store.txn(None, vec![at("a", 0)], vec![put("a", "1")]).await.unwrap();
    assert_eq!(outcome, TxnOutcome::Conflict { current: vec![("a".to_owned(), None)] });
    let revision = write(&store, "a", "1").await;
    let outcome = store.txn(None, vec![at("a", 0)], vec![put("a", "2")]).await.unwrap();
    assert_eq!(outcome, TxnOutcome::Conflict { current: vec![("a".to_owned(), Some(revision))] });
    backend.shut_down().await;
}

pub async fn transaction_uses_a_single_revision<B: Backend>() {
    let backend = B::start(Requirement::Basic).await;
    let store = backend.store(1);
    write(&store, "k7", "old").await;
    let revision = commit_txn(&store, vec![], (0..10).map(|n| put(&format!("k{n}"), "v")).collect()).await;
    let page = backend.store(2).range("k", None, 100).await.unwrap();
    assert_eq!(page.items.len(), 10);
    assert!(page.items.iter().all(|item| item.revision == revision && item.value.as_ref() == b"v"));
    backend.shut_down().await;
}

pub async fn transaction_limits_are_enforced<B: Backend>() {
    let backend = B::start(Requirement::Basic).await;
    let store = backend.store(1);
    let puts = |count: usize| (0..count).map(|n| put(&format!("k{n}"), "v")).collect::<Vec<_>>();
    let conditions = |count: usize| (0..count).map(|n| absent(&format!("c{n}"))).collect::<Vec<_>>();
    let invalid_transactions = [
        (vec![], puts(store.max_operations() + 1)),
        (conditions(51), puts(store.max_operations() - 50)),
        (vec![], vec![put("a", "1"), delete("a")]),
        (vec![], vec![put("a", &"x".repeat(MAX_TXN_BYTES))]),
        (vec![], vec![put("", "1")]),
        (vec![absent(&"k".repeat(MAX_KEY_BYTES + 1))], vec![]),
    ];
    for (when, then) in invalid_transactions {
        let rejected = store.txn(None, when, then).await;
        assert!(matches!(rejected, Err(WriteError::Invalid { .. })), "{rejected:?}");
    }
    assert!(store.range("", None, 1).await.unwrap().items.is_empty());
    commit_txn(&store, vec![], puts(store.max_operations())).await;
    commit_txn(&store, conditions(50), puts(store.max_operations() - 50)).await;
    let longest = |n: usize| format!("{n:03}{}", "k".repeat(MAX_KEY_BYTES - 3));
    let value = "x".repeat(18 * 1024);
    let when = (0..50).map(|n| absent(&longest(n))).collect();
    commit_txn(&store, when, (0..50).map(|n| put(&longest(n), &value)).collect()).await;
    let value = "x".repeat(MAX_TXN_BYTES - 2 * MAX_KEY_BYTES);
    commit_txn(&store, vec![], vec![put("large", &value)]).await;
    assert_eq!(get_existing(&backend.store(0), "large").await.value.len(), value.len());
    backend.shut_down().await;
}

pub async fn no_op_transaction_does_not_advance_the_revision<B: Backend>() {
    let backend = B::start(Requirement::Basic).await;
    let store = backend.store(1);
    let first = write(&store, "a", "1").await;
    let mut watch = store.watch("", first);
    let before = store.range("", None, 1).await.unwrap().revision;
    for (when, then) in [(vec![], vec![delete("b"), delete("c")]), (vec![at("a", first)], vec![]), (vec![], vec![])] {
        let revision = commit_txn(&store, when, then).await;
        assert!(revision >= before, "{revision} is older than {before}");
    }
    let conflict = store.txn(None, vec![absent("a")], vec![]).await.unwrap();
    assert_eq!(conflict, TxnOutcome::Conflict { current: vec![("a".to_owned(), Some(first))] });
    // Only one of the two deletes has an effect, and only that one is delivered.
    let last = commit_txn(&store, vec![], vec![delete("a"), delete("b")]).await;
    let change = store::KeyChange { key: "a".into(), value: None };
    assert_eq!(next_event(&mut watch).await, WatchEvent::Changes { revision: last, changes: vec![change] });
    backend.shut_down().await;
}

pub async fn concurrent_increments_are_not_lost<B: Backend>() {
    let backend = B::start(Requirement::Basic).await;
    write(&backend.store(0), "n", "0").await;
    let has_elections = backend.handle_count() > 1;
    let tasks: Vec<_> = (0..9).map(|task| tokio::spawn(increment(backend.store(task), 20, has_elections))).collect();
    for task in tasks {
        task.await.unwrap();
    }
    assert_eq!(read(&backend.store(0), "n").await.as_deref(), Some("180"));
    backend.shut_down().await;
}

async fn increment(store: Store, times: usize, has_elections: bool) {
    let mut done = 0;
    while done < times {
        let before = get_existing(&store, "n").await;
        let value: u64 = String::from_utf8(before.value.to_vec()).unwrap().parse().unwrap();
        let then = vec![put("n", &(value + 1).to_string())];
        match store.txn(None, vec![at("n", before.revision)], then).await {
            Ok(TxnOutcome::Committed { .. }) => done += 1,
            Ok(TxnOutcome::Conflict { .. }) => {}
            Err(WriteError::NotApplied { .. }) if has_elections => {}
            other => panic!("{other:?}"),
        }
    }
}
