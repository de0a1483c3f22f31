//! The compressed form of a large [`ManifestState`]: gzip-compressed JSON lines. The first line is the state without the
//! objects of its snapshot, and each further line is one of those objects. The last applied objects follow in the same
//! way, after an empty line. No I/O.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};

use field_ownership::FieldSet;
use flate2::{Compression, bufread::GzDecoder, write::GzEncoder};

use super::{ManifestState, SavedObject};
use crate::cluster::chunks;
use crate::cluster::limits::{self, MIB};
use crate::common::packed::PackedJson;

/// The maximum length of all lines. Field sets can make a snapshot three times as long as its 8 MiB of objects, and the
/// objects of superseded revisions add to that. The last applied objects take as much again.
const MAX_JSON_BYTES: usize = 64 * MIB;

/// Compresses a state. Returns `None` if it is too large to be stored and read back.
pub(super) fn compress(state: &ManifestState) -> Option<Vec<u8>> {
    let mut state = state.clone();
    let objects = state.snapshot.as_mut().map(|snapshot| std::mem::take(&mut snapshot.objects)).unwrap_or_default();
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    let mut remaining = MAX_JSON_BYTES;
    let last_applied = std::mem::take(&mut state.last_applied);
    let lines = [serde_json::to_string(&state)].into_iter().chain(objects.iter().map(serde_json::to_string));
    for line in lines.chain([Ok(String::new())]).chain(last_applied.iter().map(serde_json::to_string)) {
        let line = line.ok().filter(|line| limits::can_parse(line))?;
        remaining = remaining.checked_sub(line.len() + 1)?;
        writeln!(encoder, "{line}").ok()?;
    }
    encoder.finish().ok().filter(|bytes| bytes.len() <= chunks::MAX_BYTES)
}

/// Reverses [`compress`].
pub(super) fn decompress(bytes: &[u8]) -> io::Result<ManifestState> {
    let mut lines = BufReader::new(GzDecoder::new(bytes).take(MAX_JSON_BYTES as u64)).lines();
    let mut state: ManifestState = limits::parse_embedded(&lines.next().transpose()?.unwrap_or_default())?;
    let objects = read_objects(&mut lines)?;
    if let Some(snapshot) = &mut state.snapshot {
        snapshot.objects = objects;
    }
    state.last_applied = read_objects(lines)?;
    Ok(state)
}

/// Reads objects up to an empty line.
fn read_objects(lines: impl Iterator<Item = io::Result<String>>) -> io::Result<Vec<SavedObject>> {
    let mut objects = Vec::new();
    // A reconcile rejects a state with more objects.
    for line in lines.take(super::MAX_REFERENCES + 1).take_while(|line| !line.as_ref().is_ok_and(String::is_empty)) {
        let mut saved: SavedObject = limits::parse_embedded(&line?)?;
        // This value stays parsed, so it must be small.
        saved.replicas.take_if(|replicas| replicas.is_object() || replicas.is_array());
        objects.push(saved);
    }
    Ok(objects)
}

/// Returns the approximate length of a state as JSON, without unpacking its objects.
pub(super) fn json_len(state: &ManifestState) -> usize {
    let mut state = state.clone();
    let mut packed = 0;
    let empty = PackedJson::new(FieldSet::default());
    for saved in state.snapshot.iter_mut().flat_map(|snapshot| &mut snapshot.objects).chain(&mut state.last_applied) {
        packed += std::mem::replace(&mut saved.set, empty.clone()).json_len();
        packed += saved.fields.take().map_or(0, |fields| fields.json_len());
    }
    // Serializing plain data cannot fail.
    packed + serde_json::to_string(&state).unwrap_or_default().len()
}
