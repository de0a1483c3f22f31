//! Certificates in a folder that somebody else fills.

use std::time::{Duration, SystemTime};

use mutual_tls::{Authority, Peer, Request, Role, new_key, request};
use tempfile::TempDir;

use super::{Error, load};

/// A folder with a certificate of this holder.
fn folder(role: Role, name: &str) -> TempDir {
    let (now, life, key) = (SystemTime::now(), Duration::from_hours(1), new_key().unwrap());
    let authority = Authority::new(role, now, life).unwrap();
    let asked = Request::parse(&request(&key, name).unwrap()).unwrap();
    let certificate = authority.sign(&asked, &Peer::new(role, name), now, life).unwrap();
    let folder = tempfile::tempdir().unwrap();
    for (file, text) in [("ca.crt", authority.certificate()), ("tls.crt", &certificate), ("tls.key", &key)] {
        std::fs::write(folder.path().join(file), text).unwrap();
    }
    folder
}

#[test]
fn a_replica_takes_no_certificate_but_its_own() {
    load(folder(Role::Replica, "c1").path(), "c1").unwrap();
    for (role, name) in [(Role::Replica, "c10"), (Role::Member, "c1"), (Role::Host, "c1")] {
        let error = load(folder(role, name).path(), "c1").unwrap_err().to_string();
        assert!(error.ends_with(&format!("is of {role:?} '{name}', but this is replica 'c1'")), "{error}");
    }
}

#[test]
fn a_folder_in_the_middle_of_a_renewal_is_not_taken_up() {
    for (file, text) in [("tls.key", new_key().unwrap()), ("tls.crt", String::new()), ("ca.crt", String::new())] {
        let folder = folder(Role::Replica, "c1");
        std::fs::write(folder.path().join(file), text).unwrap();
        assert!(matches!(load(folder.path(), "c1"), Err(Error::Credentials { .. })), "{file}");
    }
}
