//! The limit on what the hub and the agents keep of deleted rollouts (rule 51).

use std::collections::BTreeMap;

/// The maximum number of deleted rollouts of which a kind of record is retained. Every decision scans this many entries.
const MAX_RETAINED_ROLLOUTS: usize = 256;

/// Removes and returns the records beyond the limit.
///
/// The owner with the most records loses its oldest first. A team that deletes many rollouts thus cannot displace the
/// records of another.
pub fn split_off_surplus<T, O: Ord>(newest_first: &mut Vec<T>, owner_of: impl Fn(&T) -> O) -> Vec<T> {
    if newest_first.len() <= MAX_RETAINED_ROLLOUTS {
        return Vec::new();
    }
    let mut counts = BTreeMap::<O, usize>::new();
    let mut ranked = Vec::new();
    for record in newest_first.drain(..) {
        let count = counts.entry(owner_of(&record)).or_default();
        *count += 1;
        ranked.push((*count, record));
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    newest_first.extend(ranked.into_iter().map(|(_, record)| record));
    newest_first.split_off(MAX_RETAINED_ROLLOUTS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_51_owner_with_the_most_records_loses_its_oldest() {
        let mut records: Vec<_> = (0..MAX_RETAINED_ROLLOUTS).map(|age| ("pay", age)).chain([("shop", 999)]).collect();
        assert_eq!(split_off_surplus(&mut records, |(owner, _)| *owner), [("pay", MAX_RETAINED_ROLLOUTS - 1)]);
        assert!(split_off_surplus(&mut records, |(owner, _)| *owner).is_empty());
    }
}
