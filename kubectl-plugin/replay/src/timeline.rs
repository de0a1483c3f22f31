//! When each pod template of a workload ran on one cluster, and the changes that follow from that.

use std::collections::BTreeMap;

use rollout_core::{TimeDelta, Timestamp};

/// The shortest absence in which a template can have left and returned.
const SHORTEST_ABSENCE: TimeDelta = TimeDelta::from_secs(10);

/// A period in which a template had samples: after `start`, and until `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub start: Timestamp,
    pub end: Timestamp,
    /// The time between two samples of a pod. It is too long if the pods lived for only a part of what was read at once.
    pub interval: TimeDelta,
}

impl Span {
    /// Returns the longest time without samples that does not show that the pods were gone.
    fn tolerance(self) -> TimeDelta {
        (self.interval * 5 / 2).max(SHORTEST_ABSENCE)
    }

    fn overlaps(self, start: Timestamp, end: Timestamp) -> bool {
        self.start < end && start < self.end
    }

    fn extend(&mut self, next: Self) {
        self.end = self.end.max(next.end);
        self.interval = self.interval.min(next.interval);
    }
}

/// The replacement of one template by another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Change {
    pub from: String,
    pub to: String,
    pub started_at: Timestamp,
    /// The time before `started_at` in which neither template had a sample.
    pub unseen: TimeDelta,
    /// The time from which only the new template ran, unless it never did.
    pub finished_at: Option<Timestamp>,
    /// The start of the next change, or else the last sample of the template.
    pub ended_at: Timestamp,
    /// The time between two samples of a pod.
    pub interval: TimeDelta,
}

/// The spans of each template.
#[derive(Clone, Debug, Default)]
pub(crate) struct Timeline(BTreeMap<String, Vec<Span>>);

impl Timeline {
    /// Adds a span. It extends an adjacent one with about the same interval, so that a template that keeps running costs no memory.
    pub fn add(&mut self, template: &str, span: Span) {
        let Some(spans) = self.0.get_mut(template) else {
            self.0.insert(template.to_owned(), vec![span]);
            return;
        };
        let continues = |last: &&mut Span| {
            let is_alike = last.interval <= span.interval * 2 && span.interval <= last.interval * 2;
            is_alike && last.start <= span.start && span.start <= last.end + last.interval
        };
        match spans.iter_mut().rfind(continues) {
            Some(last) => last.extend(span),
            None => spans.push(span),
        }
    }

    /// Removes what is known from `start` until `end`.
    pub fn clear(&mut self, start: Timestamp, end: Timestamp) {
        for spans in self.0.values_mut().filter(|spans| spans.iter().any(|span| span.overlaps(start, end))) {
            let outside = |span: &Span| {
                [Span { end: span.end.min(start), ..*span }, Span { start: span.start.max(end), ..*span }]
            };
            *spans = spans.iter().flat_map(outside).filter(|span| span.start < span.end).collect();
        }
    }

    pub fn template_count(&self) -> usize {
        self.0.len()
    }

    pub fn spans(&self) -> impl Iterator<Item = Span> {
        self.0.values().flatten().copied()
    }

    /// Returns the time before the first sample.
    pub fn start(&self) -> Option<Timestamp> {
        self.spans().map(|span| span.start).min()
    }

    /// Returns the templates that ran at any time from `start` until `end`.
    pub fn list_templates(&self, start: Timestamp, end: Timestamp) -> Vec<&str> {
        let running = self.0.iter().filter(|(_, spans)| spans.iter().any(|span| span.overlaps(start, end)));
        running.map(|(template, _)| template.as_str()).collect()
    }

    /// Returns the shortest interval of a template, or of any, from `start` until `end`.
    pub fn find_interval(&self, template: Option<&str>, start: Timestamp, end: Timestamp) -> Option<TimeDelta> {
        let wanted = self.0.iter().filter(|(name, _)| template.is_none_or(|template| template == *name));
        wanted.flat_map(|(_, spans)| spans).filter(|span| span.overlaps(start, end)).map(|span| span.interval).min()
    }

    /// Returns each time that a template ran, by its start. A template has left only if another ran without it, because a gap in the
    /// data and a scale to zero are no changes.
    pub fn list_runs(&self) -> Vec<(&str, Span)> {
        let mut runs = Vec::new();
        for (template, spans) in &self.0 {
            let mut spans = spans.clone();
            spans.sort_by_key(|span| span.start);
            let mut merged: Vec<Span> = Vec::new();
            // The interval where the last span ends. Older data may be downsampled.
            let mut tolerance = TimeDelta::ZERO;
            for span in spans {
                // Around a gap, the first and the last samples of two templates differ by up to an interval.
                let is_replaced = |last: &Span| {
                    let mut others = self.0.iter().filter(|(other, _)| *other != template).flat_map(|(_, spans)| spans);
                    let shortest = tolerance.min(span.tolerance());
                    span.start > last.end + shortest
                        && others.any(|other| other.end.min(span.start) - other.start.max(last.end) > shortest)
                };
                match merged.last_mut() {
                    Some(last) if !is_replaced(last) => last.extend(span),
                    _ => merged.push(span),
                }
                tolerance = span.tolerance();
            }
            runs.extend(merged.into_iter().map(|span| (template.as_str(), span)));
        }
        runs.sort_by_key(|(_, span)| (span.start, span.end));
        runs
    }

    /// Returns the templates that ran when the data begins, of which the last is the one that stays, and all changes after that.
    pub fn list_changes(&self) -> (Vec<String>, Vec<Change>) {
        let runs = self.list_runs();
        let Some((_, first)) = runs.first() else { return (Vec::new(), Vec::new()) };
        let (initial, later) =
            runs.split_at(runs.partition_point(|(_, run)| run.start <= first.start + first.tolerance()));
        let mut active = initial.to_vec();
        active.sort_by_key(|(_, run)| run.end);
        let initial = active.iter().map(|(template, _)| (*template).to_owned()).collect();
        let mut changes = Vec::new();
        for next in later.iter().map(Some).chain([None]) {
            return_to_older(&mut active, next.map_or(Timestamp::MAX, |(_, run)| run.start), &mut changes);
            let Some(&(template, run)) = next else { break };
            let Some(&(from, old)) = active.last() else { break };
            active.retain(|(_, other)| other.end > run.start);
            if template != from {
                let finished_at =
                    active.iter().map(|(_, other)| other.end).fold(run.start + TimeDelta::from_secs(1), Timestamp::max);
                let interval = run.interval.min(old.interval);
                push_change(&mut changes, (from, old), (template, Span { interval, ..run }), finished_at);
            }
            active.push((template, run));
        }
        for change in &mut changes {
            change.finished_at = change.finished_at.filter(|finished_at| *finished_at < change.ended_at);
        }
        (initial, changes)
    }
}

/// Ends each newest template that is gone `before` a time, while an older one stays. Its update was reverted before it had finished.
fn return_to_older(active: &mut Vec<(&str, Span)>, before: Timestamp, changes: &mut Vec<Change>) {
    while let Some(&(gone, last)) = active.last() {
        let stays = |(_, run): &(&str, Span)| run.end.min(before) > last.end + run.tolerance();
        let Some(position) = active.iter().rposition(stays) else { return };
        active.truncate(position + 1);
        let Some((&(template, run), older)) = active.split_last() else { return };
        let finished_at = older.iter().map(|(_, other)| other.end).fold(last.end, Timestamp::max);
        push_change(changes, (gone, last), (template, Span { start: last.end, ..run }), finished_at);
    }
}

fn push_change(changes: &mut Vec<Change>, (from, old): (&str, Span), (to, new): (&str, Span), finished_at: Timestamp) {
    if let Some(last) = changes.last_mut() {
        last.ended_at = new.start;
    }
    changes.push(Change {
        from: from.to_owned(),
        to: to.to_owned(),
        started_at: new.start,
        unseen: new.start.saturating_since(old.end),
        finished_at: Some(finished_at),
        ended_at: new.end,
        interval: new.interval,
    });
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn minute(minutes: i64) -> Timestamp {
        Timestamp::EPOCH + TimeDelta::from_mins(minutes)
    }

    /// Returns a timeline with samples every 30 seconds, given the first and the last minute of each span.
    pub(crate) fn timeline(spans: &[(&str, i64, i64)]) -> Timeline {
        let mut timeline = Timeline::default();
        for &(template, start, end) in spans {
            timeline.add(template, Span { start: minute(start), end: minute(end), interval: TimeDelta::from_secs(30) });
        }
        timeline
    }

    /// Returns each change as "from>to start-finish-end", in minutes.
    fn changes(spans: &[(&str, i64, i64)]) -> Vec<String> {
        let minutes = |at: Timestamp| (at.as_secs() / 60).to_string();
        let describe = |change: Change| {
            let finish = change.finished_at.map_or("never".to_owned(), minutes);
            format!(
                "{}>{} {}-{finish}-{}",
                change.from,
                change.to,
                minutes(change.started_at),
                minutes(change.ended_at)
            )
        };
        timeline(spans).list_changes().1.into_iter().map(describe).collect()
    }

    #[test]
    fn rule_100_update_lasts_until_the_old_pods_are_gone() {
        assert_eq!(changes(&[("a", 0, 62), ("b", 60, 101), ("a", 100, 200)]), ["a>b 60-62-100", "b>a 100-101-200"]);
        assert_eq!(changes(&[("a", 0, 59), ("b", 60, 200)]), ["a>b 60-60-200"], "Recreate");
    }

    #[test]
    fn rule_100_gap_scale_to_zero_and_missed_scrape_are_no_changes() {
        assert!(changes(&[("a", 0, 60), ("a", 300, 400)]).is_empty());
        assert_eq!(changes(&[("a", 0, 62), ("a", 63, 70), ("b", 60, 100), ("b", 150, 200)]), ["a>b 60-70-200"]);
    }

    #[test]
    fn rule_100_gap_during_an_update_is_no_revert() {
        assert_eq!(changes(&[("a", 0, 63), ("a", 68, 70), ("b", 60, 64), ("b", 67, 200)]), ["a>b 60-70-200"]);
    }

    #[test]
    fn rule_100_template_that_leaves_before_the_old_one_was_reverted() {
        assert_eq!(changes(&[("a", 0, 200), ("b", 60, 70)]), ["a>b 60-never-70", "b>a 70-70-200"]);
        assert_eq!(changes(&[("a", 0, 71), ("b", 60, 70)]), ["a>b 60-never-70"], "the data ends during the update");
        assert_eq!(changes(&[("a", 0, 75), ("b", 60, 72), ("c", 70, 200)]), ["a>b 60-never-70", "b>c 70-75-200"]);
    }

    #[test]
    fn rule_100_update_in_progress_when_the_data_begins_is_no_change() {
        let (initial, changes) = timeline(&[("new", 0, 100), ("old", 0, 5)]).list_changes();
        assert_eq!((initial, changes), (vec!["old".to_owned(), "new".to_owned()], Vec::new()));
    }
}
