//! The journal: records are read by partition, whether they are in the table or in sealed files.

use std::time::{SystemTime, UNIX_EPOCH};

use store::{ExceededLimit, JournalPartition, JournalRecord, Op, Retention, Store};

use crate::backend::{Backend, Requirement};
use crate::common::eventually;

const RUNS: JournalPartition<'static> = JournalPartition { retention: Retention::Lasting, name: "runs" };
const OTHERS: JournalPartition<'static> = JournalPartition { retention: Retention::Lasting, name: "runs-of-others" };

fn now_millis() -> u64 {
    u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap()
}

async fn write(store: &Store, partition: JournalPartition<'_>, at: u64, name: &str) {
    let value = format!("{name} ").repeat(20).into();
    store.txn(None, vec![], vec![Op::Put { key: partition.key(at, name), value }]).await.unwrap();
}

fn names(records: &[JournalRecord]) -> Vec<&str> {
    records.iter().map(|record| record.name.as_str()).collect()
}

pub async fn partition_is_paged_newest_first<B: Backend>() {
    let backend = B::start(Requirement::Basic).await;
    let start = now_millis();
    for n in 0..120_u64 {
        write(&backend.store(0), RUNS, start + n / 2, &format!("{n:03}")).await;
        write(&backend.store(1), OTHERS, start + n, "x").await;
    }
    for index in 0..backend.handle_count() {
        let (store, mut found, mut before) = (backend.store(index), Vec::new(), None::<(u64, String)>);
        loop {
            let from = before.as_ref().map(|(at, name)| (*at, name.as_str()));
            let page = store.journal(RUNS, from, 50).await.unwrap();
            // A recently sealed file may not have reached this replica yet.
            if page.missing_files > 0 {
                (found, before) = (Vec::new(), None);
                continue;
            }
            assert_eq!((page.truncation, page.records.len()), (None, 50.min(120 - found.len())));
            before = page.records.last().map(|last| (last.at_millis, last.name.clone()));
            found.extend(page.records);
            if !page.more {
                break;
            }
        }
        let expected: Vec<String> = (0..120).rev().map(|n| format!("{n:03}")).collect();
        assert_eq!(names(&found), expected, "handle {index}");
        assert_eq!(found[0].value, "119 ".repeat(20));
    }
    backend.shut_down().await;
}

pub async fn expired_records_are_deleted_and_marked<B: Backend>() {
    let backend = B::start(Requirement::Basic).await;
    let store = backend.store(0);
    for n in 0..30 {
        write(&store, RUNS, 1000 + n, "of 1970").await;
    }
    let truncation = eventually(async || {
        let page = store.journal(RUNS, None, 50).await.unwrap();
        page.truncation.filter(|_| page.records.is_empty()).ok_or(format!("{} records remain", page.records.len()))
    })
    .await;
    assert!(truncation.reason == ExceededLimit::Age && truncation.until_millis >= 1029, "{truncation:?}");
    write(&store, RUNS, now_millis(), "new").await;
    tokio::time::sleep(std::time::Duration::from_millis(300)).await;
    assert_eq!(names(&store.journal(RUNS, None, 50).await.unwrap().records), ["new"]);
    backend.shut_down().await;
}
