use store_node::HardState;

use super::*;
use crate::disk::identity::Formation;

fn bootstrapped_layout(data_dir: &Path) -> Layout {
    let layout = Layout::new(data_dir).unwrap();
    let mut identity = Identity::open(&layout, "test", "controller-1", 1).unwrap();
    let members = [("controller-1".to_owned(), identity.incarnation)].into();
    identity.formation = Some(Formation { members, restored: None });
    identity.save(&layout).unwrap();
    layout
}

fn backup_of(replica: &Path, scratch_dir: &Path) -> Result<Summary, Error> {
    from_data_dir(replica, Entries::All, &scratch_dir.join("backup"), scratch_dir, 1)
}

#[test]
fn summary_shows_where_the_log_ends_when_only_a_snapshot_exists() {
    let temporary = tempfile::tempdir().unwrap();
    let replica = temporary.path().join("replica");
    recover::bootstrap(&bootstrapped_layout(&replica), &recover::Options::for_scratch_copy()).unwrap();
    let summary = backup_of(&replica, temporary.path()).unwrap();
    assert_eq!((summary.term, summary.index), (1, 1));
}

#[test]
fn directory_under_repair_is_not_backed_up() {
    let temporary = tempfile::tempdir().unwrap();
    let replica = temporary.path().join("replica");
    let layout = bootstrapped_layout(&replica);
    recover::bootstrap(&layout, &recover::Options::for_scratch_copy()).unwrap();
    assert!(backup_of(&replica, temporary.path()).is_ok());
    std::fs::remove_file(temporary.path().join("backup")).unwrap();

    let last = Position { term: 3, index: 9 };
    RepairMarker::new("a bit flipped".to_owned(), &HardState::default(), last).save(&layout).unwrap();
    let error = backup_of(&replica, temporary.path()).unwrap_err().to_string();
    for fragment in [replica.to_str().unwrap(), "is under repair", "index 9 of term 3", "a bit flipped"] {
        assert!(error.contains(fragment), "no '{fragment}' in: {error}");
    }
}

#[test]
fn joined_replica_without_snapshot_has_no_state_to_back_up() {
    let temporary = tempfile::tempdir().unwrap();
    let replica = temporary.path().join("replica");
    recover::init_for_join(&bootstrapped_layout(&replica), &recover::Options::for_scratch_copy()).unwrap();
    let error = backup_of(&replica, temporary.path()).unwrap_err();
    assert!(matches!(error, Error::NoState { .. }), "{error}");
}
