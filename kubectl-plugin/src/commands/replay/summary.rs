//! The sentences that compare the gate's verdicts with what the team did.

use replay::{ReplayedRelease, Report, Verdict, WorkloadSummary, count_releases};
use rollout_core::Timestamp;

use crate::output::format_names;

/// Maximum number of reverts whose delays are listed. More get a range.
const MAX_LISTED_DELAYS: usize = 3;
/// Fewer failed requests are background noise, of which a percentage says nothing.
const MIN_FAILED_REQUESTS: u64 = 50;

/// Returns the paragraphs that follow the table of workloads.
pub(super) fn summarize(report: &Report) -> Vec<String> {
    let idle = report.workloads.iter().filter(|workload| workload.releases == 0);
    let idle: Vec<String> = idle.map(|workload| name_workload(report, workload)).collect();
    let mut paragraphs = Vec::new();
    if !idle.is_empty() {
        paragraphs.push(format!("No release in this period: {}.", format_names(&idle)));
    } else if report.releases.is_empty() {
        paragraphs.push("No release in this period.".to_owned());
    }
    if !report.releases.is_empty() {
        paragraphs.push(compare_verdicts(&report.releases));
    }
    paragraphs
}

/// Returns true if a workload's name is not enough to identify it.
pub(super) fn has_several_namespaces(report: &Report) -> bool {
    report.workloads.iter().any(|workload| workload.namespace != report.workloads[0].namespace)
}

/// Names a workload, with its namespace if the report has several.
pub(super) fn name_workload(report: &Report, WorkloadSummary { namespace, workload, .. }: &WorkloadSummary) -> String {
    if has_several_namespaces(report) { format!("{namespace}/{workload}") } else { workload.clone() }
}

fn compare_verdicts(releases: &[ReplayedRelease]) -> String {
    let (reverted, kept): (Vec<_>, Vec<_>) = releases.iter().partition(|release| release.reverted_at.is_some());
    let mut sentences = vec![describe_reverts(&reverted)];
    let stopped: Vec<_> = reverted.iter().copied().filter(|release| release.verdict == Verdict::RollBack).collect();
    if !stopped.is_empty() {
        sentences.push(describe_stops(&stopped, reverted.len()));
    }
    for (verdict, verb, suffix) in [
        (Verdict::Hold, "would have held", " for a person to decide"),
        (Verdict::Pass, "would have passed", ""),
        (Verdict::NotJudged, "could not judge", ""),
    ] {
        let count = count_verdicts(&reverted, verdict);
        if count > 0 {
            let subject = if sentences.len() == 1 { "The gate" } else { "It" };
            sentences.push(format!("{subject} {verb} {}{suffix}.", name_part(count, reverted.len())));
        }
    }
    let false_alarms = count_verdicts(&kept, Verdict::RollBack);
    if false_alarms > 0 {
        sentences
            .push(format!("The gate would have rolled back {} that you did not revert.", count_releases(false_alarms)));
    }
    sentences.join(" ")
}

fn count_verdicts(releases: &[&ReplayedRelease], verdict: Verdict) -> usize {
    releases.iter().filter(|release| release.verdict == verdict).count()
}

/// Refers to `count` of the `total` reverted releases.
fn name_part(count: usize, total: usize) -> String {
    match count {
        _ if count < total => format!("{count} of them"),
        1 => "it".to_owned(),
        2 => "both".to_owned(),
        _ => format!("all {count}"),
    }
}

/// Returns the seconds from the start of a release to `time`.
pub(super) fn seconds_until(release: &ReplayedRelease, time: Timestamp) -> i64 {
    (time.as_secs() - release.started_at.as_secs()).max(0)
}

fn describe_reverts(reverted: &[&ReplayedRelease]) -> String {
    let mut seconds: Vec<i64> =
        reverted.iter().filter_map(|release| Some(seconds_until(release, release.reverted_at?))).collect();
    seconds.sort_unstable();
    let mut delays: Vec<Delay> = seconds.into_iter().map(Delay::nearest).collect();
    delays.dedup();
    let after = match delays.as_slice() {
        [] => return "You reverted no release.".to_owned(),
        [only] => only.to_string(),
        [first, .., last] if reverted.len() > MAX_LISTED_DELAYS => format!("{} to {last}", first.before(&delays)),
        [earlier @ .., last] => {
            let earlier: Vec<String> = earlier.iter().map(|delay| delay.before(&delays)).collect();
            format!("{} and {last}", earlier.join(", "))
        }
    };
    format!("You reverted {}, after {after}.", count_releases(reverted.len()))
}

fn describe_stops(stopped: &[&ReplayedRelease], reverted: usize) -> String {
    let slowest = stopped.iter().map(|release| seconds_until(release, release.decided_at)).max().unwrap_or(0);
    let avoided = describe_avoided_failures(stopped).unwrap_or_default();
    format!(
        "The gate would have stopped {} within {}{avoided}.",
        name_part(stopped.len(), reverted),
        Delay::above(slowest)
    )
}

/// Sums the failed requests of the releases that have a count. Returns `None` unless a rollback would have avoided some.
fn describe_avoided_failures(stopped: &[&ReplayedRelease]) -> Option<String> {
    let mut total: u64 = 0;
    let mut avoided: u64 = 0;
    let counted: Vec<_> = stopped.iter().filter_map(|release| release.failed_requests).collect();
    for failed in &counted {
        total = total.saturating_add(failed.total);
        avoided = avoided.saturating_add(failed.total.saturating_sub(failed.before_rollback));
    }
    if total < MIN_FAILED_REQUESTS {
        return None;
    }
    let percent = u128::from(avoided) * 100 / u128::from(total);
    let total = group_digits(total);
    let requests = match counted.len() {
        count if count < stopped.len() => format!("the {total} failed requests of the {count} with errors"),
        1 => format!("its {total} failed requests"),
        _ => format!("their {total} failed requests"),
    };
    (percent > 0).then(|| format!(", before {percent}% of {requests}"))
}

fn group_digits(number: u64) -> String {
    if number < 1000 { number.to_string() } else { format!("{},{:03}", group_digits(number / 1000), number % 1000) }
}

/// A duration in words, with one unit.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Delay {
    count: i64,
    unit: &'static str,
}

impl Delay {
    /// Returns the name and the seconds of the unit for a duration.
    fn choose_unit(seconds: i64) -> (&'static str, i64) {
        match seconds {
            ..60 => ("second", 1),
            60..7_200 => ("minute", 60),
            7_200..172_800 => ("hour", 3_600),
            _ => ("day", 86_400),
        }
    }

    fn nearest(seconds: i64) -> Self {
        let (unit, length) = Self::choose_unit(seconds);
        Self { count: (seconds + length / 2) / length, unit }
    }

    /// Rounds up, for a limit.
    fn above(seconds: i64) -> Self {
        let (unit, length) = Self::choose_unit(seconds);
        Self { count: (seconds + length - 1) / length, unit }
    }

    /// Formats a delay that is not the last of `all`. A unit that all share is named only once, at the end.
    fn before(self, all: &[Self]) -> String {
        if all.iter().all(|other| other.unit == self.unit) { self.count.to_string() } else { self.to_string() }
    }
}

impl std::fmt::Display for Delay {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{} {}{}", self.count, self.unit, if self.count == 1 { "" } else { "s" })
    }
}

#[cfg(test)]
mod tests {
    use replay::Verdict::{Hold, NotJudged, Pass, RollBack};

    use super::*;
    use crate::commands::replay::testing::{kept, reverted};

    #[test]
    fn sentences_are_true_for_any_number_of_reverts_and_any_verdicts() {
        let uncounted = || ReplayedRelease { failed_requests: None, ..reverted(RollBack, 5, 0) };
        for (releases, expected) in [
            (vec![kept(Pass), kept(Hold)], "You reverted no release."),
            (
                vec![kept(RollBack)],
                "You reverted no release. The gate would have rolled back 1 release that you did not revert.",
            ),
            (
                vec![reverted(RollBack, 1, 1_000_000)],
                "You reverted 1 release, after 1 minute. The gate would have stopped it within 2 minutes, before 96% of its \
                 1,000,000 failed requests.",
            ),
            (
                vec![reverted(RollBack, 41, 3)],
                "You reverted 1 release, after 41 minutes. The gate would have stopped it within 2 minutes.",
            ),
            (
                vec![reverted(RollBack, 5, 500), reverted(RollBack, 180, 500), uncounted()],
                "You reverted 3 releases, after 5 minutes and 3 hours. The gate would have stopped all 3 within 2 minutes, before \
                 96% of the 1,000 failed requests of the 2 with errors.",
            ),
            (
                vec![uncounted()],
                "You reverted 1 release, after 5 minutes. The gate would have stopped it within 2 minutes.",
            ),
            (vec![reverted(Pass, 41, 500)], "You reverted 1 release, after 41 minutes. The gate would have passed it."),
            (
                vec![reverted(Hold, 9, 500), reverted(Hold, 7, 500)],
                "You reverted 2 releases, after 7 and 9 minutes. The gate would have held both for a person to decide.",
            ),
            (
                vec![
                    reverted(RollBack, 4, 500),
                    reverted(Hold, 5, 900),
                    reverted(Pass, 6, 0),
                    reverted(NotJudged, 63, 0),
                ],
                "You reverted 4 releases, after 4 to 63 minutes. The gate would have stopped 1 of them within 2 minutes, before \
                 96% of its 500 failed requests. It would have held 1 of them for a person to decide. It would have passed 1 of \
                 them. It could not judge 1 of them.",
            ),
        ] {
            assert_eq!(compare_verdicts(&releases), expected);
        }
    }

    #[test]
    fn empty_report_says_so() {
        assert_eq!(summarize(&Report::default()), ["No release in this period."]);
    }
}
