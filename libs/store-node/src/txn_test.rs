use proptest::prelude::*;

use super::*;

fn put(key: &str, value: &[u8]) -> Op {
    Op::Put { key: key.into(), value: Bytes::copy_from_slice(value) }
}

#[test]
fn too_many_operations_are_rejected() {
    let ops = |count: usize| (0..count).map(|n| put(&format!("k{n}"), b"v")).collect::<Vec<_>>();
    let when = vec![Precondition::Absent { key: "a".into() }];
    assert!(Txn::new(None, when.clone(), ops(MAX_OPERATIONS - 1)).is_ok());
    assert_eq!(Txn::new(None, when, ops(MAX_OPERATIONS)), Err(Error::TooManyOperations { found: MAX_OPERATIONS + 1 }));
}

#[test]
fn duplicate_key_is_rejected() {
    let rejected = Txn::new(None, vec![], vec![put("a", b"1"), Op::Delete { key: "a".into() }]);
    assert_eq!(rejected, Err(Error::DuplicateKey { key: "a".into() }));
}

#[test]
fn key_length_and_size_limits_are_enforced() {
    assert_eq!(Txn::new(None, vec![], vec![put("", b"")]), Err(Error::KeyLength { found: 0 }));
    let long = "k".repeat(MAX_KEY_BYTES + 1);
    assert_eq!(Txn::new(None, vec![], vec![put(&long, b"")]), Err(Error::KeyLength { found: MAX_KEY_BYTES + 1 }));
    let rejected = Txn::new(None, vec![], vec![put("k", &vec![0; MAX_TXN_BYTES])]);
    assert!(matches!(rejected, Err(Error::TooLarge { .. })));
}

#[test]
fn newer_encoding_version_is_rejected() {
    let mut bytes = Txn::new(None, vec![], vec![put("a", b"1")]).unwrap().encode();
    bytes[0] = 9;
    assert!(matches!(Txn::decode(bytes.into()), Err(Error::Codec(codec::Error::Newer { found: 9, supported: 1, .. }))));
}

proptest! {
    #[test]
    fn transaction_round_trips(
        fence in proptest::option::of(any::<u64>()),
        keys in proptest::collection::btree_set("[a-z/]{1,20}", 0..10),
        value in proptest::collection::vec(any::<u8>(), 0..200),
    ) {
        let when = keys.iter().map(|key| Precondition::AtRevision { key: key.clone(), revision: key.len() as u64 }).collect();
        let then = keys.iter().map(|key| put(key, &value)).collect();
        let txn = Txn::new(fence.map(TermFence), when, then).unwrap();
        prop_assert_eq!(Txn::decode(txn.encode().into()).unwrap(), txn);
    }

    #[test]
    fn decoding_arbitrary_bytes_does_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        let _ = Txn::decode(bytes.into());
    }
}
