//! The journal: records that are read by book, wherever they lie by now.

use std::time::{SystemTime, UNIX_EPOCH};

use federated_store::{Book, JournalRecord, Lifetime, Op, PassedLimit, Store};

use crate::backend::{Backend, Needs};
use crate::common::eventually;

const RUNS: Book<'static> = Book { lifetime: Lifetime::Lasting, name: "runs" };
const OTHERS: Book<'static> = Book { lifetime: Lifetime::Lasting, name: "runs-of-others" };

fn now_millis() -> u64 {
    u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap()
}

async fn write(store: &Store, book: Book<'_>, at: u64, name: &str) {
    let value = format!("{name} ").repeat(20).into();
    store.txn(None, vec![], vec![Op::Put { key: book.key(at, name), value }]).await.unwrap();
}

fn names(records: &[JournalRecord]) -> Vec<&str> {
    records.iter().map(|record| record.name.as_str()).collect()
}

pub async fn records_of_a_book_are_read_in_pages_the_newest_first<B: Backend>() {
    let backend = B::start(Needs::Use).await;
    let began = now_millis();
    for n in 0..120_u64 {
        write(&backend.store(0), RUNS, began + n / 2, &format!("{n:03}")).await;
        write(&backend.store(1), OTHERS, began + n, "x").await;
    }
    for place in 0..backend.places() {
        let (store, mut found, mut before) = (backend.store(place), Vec::new(), None::<(u64, String)>);
        loop {
            let from = before.as_ref().map(|(at, name)| (*at, name.as_str()));
            let page = store.journal(RUNS, from, 50).await.unwrap();
            // One that was sealed a moment ago may be on its way here.
            if page.missing_files > 0 {
                (found, before) = (Vec::new(), None);
                continue;
            }
            assert_eq!((page.end, page.records.len()), (None, 50.min(120 - found.len())));
            before = page.records.last().map(|last| (last.at_millis, last.name.clone()));
            found.extend(page.records);
            if !page.more {
                break;
            }
        }
        let expected: Vec<String> = (0..120).rev().map(|n| format!("{n:03}")).collect();
        assert_eq!(names(&found), expected, "place {place}");
        assert_eq!(found[0].value, "119 ".repeat(20));
    }
    backend.end().await;
}

pub async fn records_that_are_too_old_are_let_go_and_that_is_said<B: Backend>() {
    let backend = B::start(Needs::Use).await;
    let store = backend.store(0);
    for n in 0..30 {
        write(&store, RUNS, 1000 + n, "of 1970").await;
    }
    let end = eventually(async || {
        let page = store.journal(RUNS, None, 50).await.unwrap();
        page.end.filter(|_| page.records.is_empty()).ok_or(format!("they are still there: {}", page.records.len()))
    })
    .await;
    assert!(end.why == PassedLimit::Age && end.until_millis >= 1029, "{end:?}");
    write(&store, RUNS, now_millis(), "new").await;
    tokio::time::sleep(std::time::Duration::from_millis(300)).await;
    assert_eq!(names(&store.journal(RUNS, None, 50).await.unwrap().records), ["new"]);
    backend.end().await;
}
