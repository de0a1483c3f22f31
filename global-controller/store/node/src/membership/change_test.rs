use proptest::prelude::*;

use super::*;
use crate::log_places::EXPIRY_TICKS;

fn all() -> Vec<MembershipChange> {
    let info = ReplicaInfo { name: "controller-4".into(), url: "https://controller-4:9443".into(), incarnation: 7 };
    vec![
        MembershipChange::AddLearner { number: 4, info },
        MembershipChange::Promote { number: 4 },
        MembershipChange::Remove { number: 4 },
    ]
}

#[test]
fn a_change_reads_back_from_its_entry_and_leaves_nothing_to_rafts_parser() {
    for change in all() {
        let entry = change.to_entry();
        assert!(entry.data.is_empty());
        assert_eq!(MembershipChange::of_entry(&entry), Ok(Some(change)));
    }
    assert_eq!(MembershipChange::of_entry(&Entry::default()), Ok(None));
}

#[test]
fn an_entry_of_another_type_or_with_data_is_refused_as_a_change() {
    for change in all() {
        let mut entry = change.to_entry();
        entry.data = Bytes::from_static(b"parse me");
        assert!(MembershipChange::of_entry(&entry).is_err());
        let mut entry = change.to_entry();
        entry.set_entry_type(EntryType::EntryConfChangeV2);
        assert!(MembershipChange::of_entry(&entry).is_err());
    }
}

#[test]
fn a_change_whose_place_went_to_another_term_takes_no_effect_and_one_that_a_snapshot_skips_is_unknown() {
    let mut requests = ChangeRequests::default();
    requests.place(1, Position { term: 3, index: 10 });
    requests.place(2, Position { term: 4, index: 11 });
    let mut answers = Vec::new();
    requests.applied(Position { term: 4, index: 10 }, None, &mut answers);
    requests.applied(Position { term: 5, index: 20 }, None, &mut answers);
    let replaced = MembershipOutcome::Refused { reason: Refusal::Replaced };
    assert_eq!(answers, vec![(1, replaced), (2, MembershipOutcome::Unknown)]);
}

#[test]
fn a_change_that_nothing_is_heard_of_is_given_up() {
    let mut requests = ChangeRequests::default();
    requests.place(1, Position { term: 3, index: 10 });
    let mut answers = Vec::new();
    for _ in 0..EXPIRY_TICKS {
        requests.tick(&mut answers);
    }
    assert_eq!(answers, vec![(1, MembershipOutcome::Unknown)]);
}

proptest! {
    #[test]
    fn any_context_is_read_without_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..100), joint: bool) {
        let mut entry = Entry { context: bytes.into(), ..Entry::default() };
        entry.set_entry_type(if joint { EntryType::EntryConfChangeV2 } else { EntryType::EntryConfChange });
        let _ = MembershipChange::of_entry(&entry);
    }
}
