//! Tracks the records that exist, but cannot be decoded.
//!
//! A record that only decisions write puts its rollout on hold. Any other record, such as a report or a sample, has a
//! source that replaces it. It counts as unreadable until then, or until an operator discards it.

use std::collections::{BTreeMap, BTreeSet};

use rollout_core::{Fact, FactKey};
use serde::de::DeserializeOwned;

use crate::cache::bus::Notification;
use crate::common::keys::{self, Key};
use crate::common::records::{parse, parse_fact};

/// A change to one key, which remembers whether its value failed to decode.
pub(super) struct Change<'a> {
    pub key: &'a str,
    /// `None` if the key was deleted.
    pub value: Option<&'a [u8]>,
    pub revision: u64,
    pub error: Option<String>,
}

impl Change<'_> {
    /// Returns the record, or `None` if it was deleted or is unreadable.
    pub fn decode<T: DeserializeOwned>(&mut self) -> Option<T> {
        parse(self.key, self.value?).inspect_err(|error| self.error = Some(error.to_string())).ok()
    }

    /// Like [`Self::decode`], for the fact with this key.
    pub fn decode_fact(&mut self, fact: &FactKey) -> Option<Fact> {
        parse_fact(self.key, fact, self.value?).inspect_err(|error| self.error = Some(error.to_string())).ok()
    }
}

/// A record that cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UnreadableRecord {
    /// The store revision of the key.
    pub revision: u64,
    pub error: String,
}

/// All unreadable records of the mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct UnreadableRecords {
    records: BTreeMap<String, UnreadableRecord>,
    /// The keys that hold a rollout, by its UID.
    by_uid: BTreeMap<String, BTreeSet<String>>,
    /// The same for keys that have only the rollout's name.
    by_name: BTreeMap<String, BTreeSet<String>>,
}

impl UnreadableRecords {
    pub fn count(&self) -> usize {
        self.records.len()
    }

    pub fn get(&self, key: &str) -> Option<&UnreadableRecord> {
        self.records.get(key)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&String, &UnreadableRecord)> {
        self.records.iter()
    }

    /// Returns the keys that put a rollout on hold.
    pub fn keys_holding<'a>(&'a self, uid: &str, name: &str) -> impl Iterator<Item = &'a String> + use<'a> {
        self.by_uid.get(uid).into_iter().chain(self.by_name.get(name)).flatten()
    }

    /// Returns whether the runs of a rollout are unknown, because its header or its plan is unreadable.
    pub fn hides_runs(&self, uid: &str) -> bool {
        self.by_uid.get(uid).is_some_and(|held| held.contains(&keys::header(uid)) || held.contains(&keys::plan(uid)))
    }

    /// Records the result of decoding a change. Returns a notification if that can start or end a hold.
    pub(super) fn update(&mut self, Change { key, revision, error, .. }: Change<'_>) -> Option<Notification> {
        let is_unreadable = error.is_some();
        if let Some(error) = error {
            tracing::error!(key, error, "unreadable store record");
            self.records.insert(key.to_owned(), UnreadableRecord { revision, error });
        } else {
            self.records.remove(key)?;
        }
        let (index, owner, notification) = match Key::parse(key)? {
            Key::Header { uid }
            | Key::Plan { uid }
            | Key::History { uid }
            | Key::Payload { uid, .. }
            | Key::Member { uid, .. }
            | Key::Claims { uid } => (&mut self.by_uid, uid, Notification::Rollout { uid: uid.to_owned() }),
            Key::Assignment { rollout, .. } | Key::UploadedAssignment { rollout, .. } => {
                (&mut self.by_name, rollout, Notification::Everything)
            }
            _ => return None,
        };
        if is_unreadable {
            index.entry(owner.to_owned()).or_default().insert(key.to_owned());
        } else if index.get_mut(owner).is_some_and(|held| held.remove(key) && held.is_empty()) {
            index.remove(owner);
        }
        Some(notification)
    }
}
