//! The cursor with which clients page through the finished runs.

use std::collections::BTreeSet;
use std::fmt;

use crds::RunRecord;

/// Where the next page of runs starts. Its text is `MILLIS/NAME`, followed by `~UID.RUN` for each tombstone.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct RunsCursor {
    /// The time and the name of the record after which the page starts. `None` starts at the newest record.
    pub position: Option<(u64, String)>,
    /// The runs that had a tombstone on an earlier page, and whose record is still to come.
    tombstones: BTreeSet<String>,
}

impl RunsCursor {
    /// Parses a client's cursor. An invalid position starts at the newest record.
    pub fn parse(text: &str) -> Self {
        let mut parts = text.split('~');
        let position = parts.next().and_then(parse_position);
        Self { position, tombstones: parts.map(str::to_owned).collect() }
    }

    /// Advances past a record. `name` is set only if the record was returned to the caller.
    ///
    /// A position without a name rescans all records of that millisecond, so it never replaces a named position in the same
    /// millisecond.
    pub fn advance(&mut self, at: u64, name: Option<&str>) {
        let is_named = self.position.as_ref().is_some_and(|(time, name)| *time == at && !name.is_empty());
        match name {
            Some(name) => self.position = Some((at, name.to_owned())),
            None if is_named => {}
            None => self.position = Some((at + 1, String::new())),
        }
    }

    /// Remembers a tombstone, which hides the next older record of its run.
    pub fn add_tombstone(&mut self, record: &RunRecord) {
        self.tombstones.insert(run_id(record));
    }

    /// Removes the tombstone of a record's run, and returns whether there was one.
    pub fn take_tombstone(&mut self, record: &RunRecord) -> bool {
        self.tombstones.remove(&run_id(record))
    }
}

impl fmt::Display for RunsCursor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((at, name)) = &self.position {
            write!(formatter, "{at}/{name}")?;
        }
        self.tombstones.iter().try_for_each(|id| write!(formatter, "~{id}"))
    }
}

fn parse_position(text: &str) -> Option<(u64, String)> {
    let (at, name) = text.split_once('/')?;
    Some((at.parse().ok()?, name.to_owned()))
}

fn run_id(record: &RunRecord) -> String {
    format!("{}.{}", record.uid, record.run.run)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_neither_leaks_filtered_rollouts_nor_repeats_runs() {
        let mut cursor = RunsCursor::default();
        for (at, name, expected) in
            [(9, None, "10/"), (8, None, "9/"), (8, Some("mine"), "8/mine"), (8, None, "8/mine"), (7, None, "8/")]
        {
            cursor.advance(at, name);
            assert_eq!(cursor.to_string(), expected);
        }
    }

    #[test]
    fn text_round_trips_and_an_invalid_position_is_the_start() {
        for text in ["", "8/", "8/checkout_u_3", "8/checkout_u_3~u.1~v.2"] {
            assert_eq!(RunsCursor::parse(text).to_string(), text);
        }
        for text in ["8", "x/name", "-1/"] {
            assert_eq!(RunsCursor::parse(text), RunsCursor::default(), "{text}");
        }
    }
}
