//! The compressed form of a large [`ManifestState`]: gzip-compressed JSON lines. The first line is the state without the
//! objects of its snapshot, and each further line is one of those objects. No I/O.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};

use flate2::{Compression, bufread::GzDecoder, write::GzEncoder};

use super::{ManifestState, SavedObject};
use crate::apply::field_set::FieldSet;
use crate::cluster::chunks;
use crate::cluster::limits::{self, MIB};
use crate::common::packed::PackedJson;

/// The maximum length of all lines. Field sets can make a snapshot three times as long as its 8 MiB of objects, and the
/// objects of superseded revisions add to that.
const MAX_JSON_BYTES: usize = 40 * MIB;

/// Compresses a state. Returns `None` if it is too large to be stored and read back.
pub(super) fn compress(state: &ManifestState) -> Option<Vec<u8>> {
    let mut state = state.clone();
    let objects = state.snapshot.as_mut().map(|snapshot| std::mem::take(&mut snapshot.objects)).unwrap_or_default();
    let (mut encoder, mut remaining) = (GzEncoder::new(Vec::new(), Compression::fast()), MAX_JSON_BYTES);
    for line in [serde_json::to_string(&state)].into_iter().chain(objects.iter().map(serde_json::to_string)) {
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
    if let Some(snapshot) = &mut state.snapshot {
        // A reconcile rejects a state with more objects.
        for line in lines.take(super::MAX_REFERENCES + 1) {
            let mut saved: SavedObject = limits::parse_embedded(&line?)?;
            // This value stays parsed, so it must be small.
            saved.replicas.take_if(|replicas| replicas.is_object() || replicas.is_array());
            snapshot.objects.push(saved);
        }
    }
    Ok(state)
}

/// Returns the approximate length of a state as JSON, without unpacking its objects.
pub(super) fn json_len(state: &ManifestState) -> usize {
    let (mut state, mut packed) = (state.clone(), 0);
    let empty = PackedJson::new(FieldSet::default());
    for saved in state.snapshot.iter_mut().flat_map(|snapshot| &mut snapshot.objects) {
        packed += std::mem::replace(&mut saved.set, empty.clone()).json_len();
        packed += saved.fields.take().map_or(0, |fields| fields.json_len());
    }
    // Serializing plain data cannot fail.
    packed + serde_json::to_string(&state).unwrap_or_default().len()
}
