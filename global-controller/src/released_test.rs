//! The store as each release has left it, in `released/VERSION.backup`: every later release must read all of it.

use std::path::Path;

use crate::test_replica::Replica;
use crate::{consistency, past};

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_of_each_release_is_restored_with_its_records_and_its_past() {
    let backups: Vec<_> = Path::new(env!("CARGO_MANIFEST_DIR")).join("released").read_dir().unwrap().collect();
    assert!(!backups.is_empty());
    for backup in backups {
        let path = backup.unwrap().path();
        let replica = Replica::restored(&path).await;
        replica.list(Vec::new());
        let findings = consistency::check(&replica.pictures, &replica.store, &replica.metrics).await.unwrap();
        assert_eq!((findings.faults, findings.checked.unknown_keys), (Vec::new(), 0), "{}", path.display());
        assert!(findings.checked.rollouts > 0);
        let runs = past::list(&replica.store, |_| true, None, 100).await.unwrap().runs;
        let mut rounds = 0;
        for record in &runs {
            let story = past::story(&replica.pictures, &replica.store, &record.uid, record.run.run).await;
            let story = story.unwrap().unwrap();
            assert!(!story.decisions.is_empty(), "{record:?}");
            rounds += story.rounds.len();
        }
        assert!(runs.len() > 1 && rounds > 0, "{}: {runs:?}", path.display());
        replica.close().await;
    }
}
