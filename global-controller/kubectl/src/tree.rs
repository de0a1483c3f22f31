//! A rollout as a tree for people who watch it: its steps, what the present one waits for, and members that need attention.
//! No I/O.

use crds::{Approval, ClusterScopeRollout, ClusterScopeRolloutStatus, Counts, Phase, Step};
use jiff::Timestamp;
use kube::ResourceExt as _;

use crate::output::{age, on_a_line};

/// Members that are listed below a step.
const MAX_MEMBERS: usize = 12;
/// Escape sequences for colours: green, red, yellow, grey, and back.
const COLOURS: [&str; 5] = ["\x1b[32m", "\x1b[31m", "\x1b[33m", "\x1b[90m", "\x1b[0m"];

/// The standing of a part of the tree, which has a sign and a colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    Done,
    Bad,
    Present,
    ToCome,
}

/// The form in which a tree is drawn.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Style {
    /// True if lines may have colours.
    pub colours: bool,
    /// Letters of the longest line.
    pub width: usize,
}

impl Standing {
    fn of(phase: Option<Phase>) -> Self {
        match phase {
            Some(Phase::Succeeded) => Self::Done,
            Some(Phase::RollingBack | Phase::RolledBack | Phase::Failed) => Self::Bad,
            Some(Phase::Progressing | Phase::Verifying | Phase::Paused | Phase::Holding) => Self::Present,
            Some(Phase::Pending) | None => Self::ToCome,
        }
    }

    fn sign(self, style: Style) -> String {
        let (sign, colour) = match self {
            Self::Done => ("✔", 0),
            Self::Bad => ("✖", 1),
            Self::Present => ("●", 2),
            Self::ToCome => ("○", 3),
        };
        if style.colours { format!("{}{sign}{}", COLOURS[colour], COLOURS[4]) } else { sign.to_owned() }
    }
}

/// The lines of a rollout.
pub(crate) fn lines(rollout: &ClusterScopeRollout, now: Timestamp, style: Style) -> Vec<String> {
    let unknown = ClusterScopeRolloutStatus::default();
    let status = rollout.status.as_ref().unwrap_or(&unknown);
    let mut lines = vec![(Some(Standing::of(status.phase)), String::new(), head(rollout, status, now))];
    let steps = steps(rollout);
    let last = steps.len();
    for (number, step) in (1..).zip(&steps) {
        let (is_last, is_present) = (number == last, i32::try_from(number) == Ok(status.step) && status.run > 0);
        let standing = match status.phase {
            _ if i32::try_from(number).is_ok_and(|number| number < status.step) => Standing::Done,
            phase if is_present => Standing::of(phase),
            _ => Standing::ToCome,
        };
        lines.push((Some(standing), branch(is_last).to_owned(), step.clone()));
        if is_present {
            let trunk = if is_last { "   " } else { "│  " };
            lines.extend(details(status, trunk));
        }
    }
    if status.run == 0 {
        lines.extend(details(status, ""));
    }
    let drawn = lines.into_iter().map(|(standing, before, text)| {
        let sign = standing.map(|standing| format!("{} ", standing.sign(style))).unwrap_or_default();
        let room = style.width.saturating_sub(before.chars().count() + 2);
        format!("{before}{sign}{}", shortened(&text, room))
    });
    drawn.collect()
}

fn head(rollout: &ClusterScopeRollout, status: &ClusterScopeRolloutStatus, now: Timestamp) -> String {
    let (name, phase) = (rollout.name_any(), status.phase.map_or("not looked at yet", Phase::as_str));
    if status.run == 0 {
        return format!("{name}  {phase}");
    }
    let (from, until) = (status.started_at.as_ref(), status.finished_at.as_ref().map_or(now, |time| time.0));
    let took = from.map_or_else(String::new, |from| format!(", {}", age(until.as_second() - from.0.as_second())));
    let failed = if status.counts.failed == 0 { String::new() } else { format!(", {} failed", status.counts.failed) };
    format!("{name}  {phase}  run {}, {} healthy{failed}{took}", status.run, status.healthy_summary)
}

/// The steps in words, with the implicit last one: all members, then the soak.
fn steps(rollout: &ClusterScopeRollout) -> Vec<String> {
    let canary = &rollout.spec.rollout_strategy.canary;
    let soak = canary.soak_seconds.or_else(|| canary.steps.iter().filter_map(|step| step.pause).max());
    let last = Step { set_weight: 100, pause: soak, approval: None };
    let words = |step: &Step| {
        let pause = step.pause.filter(|pause| *pause > 0).map(|pause| format!(", then {}", age(pause)));
        let approval = step.approval.map(|Approval::Required| ", then an approval").unwrap_or_default();
        format!("{}%{}{approval}", step.set_weight, pause.unwrap_or_default())
    };
    canary.steps.iter().chain([&last]).map(words).collect()
}

/// The members by state, as "4 healthy, 1 updating, 5 to come"; none without members.
fn counted(counts: Counts) -> Option<String> {
    let Counts { healthy, in_flux, owed, returning, returned, not_started, .. } = counts;
    let states = [
        (healthy, "healthy"),
        (in_flux, "updating"),
        (owed, "owed"),
        (returning, "going back"),
        (returned, "back"),
        (not_started, "to come"),
    ];
    let words: Vec<String> =
        states.iter().filter(|(count, _)| *count > 0).map(|(count, state)| format!("{count} {state}")).collect();
    (!words.is_empty()).then(|| words.join(", "))
}

/// The members by state, the wait, and the members that need attention.
fn details(status: &ClusterScopeRolloutStatus, trunk: &str) -> Vec<(Option<Standing>, String, String)> {
    let mut texts: Vec<(Option<Standing>, String)> = Vec::new();
    texts.extend(counted(status.counts).map(|text| (None, text)));
    if let Some(waiting) = &status.waiting_on {
        texts.push((None, format!("{}: {}", waiting.reason, waiting.message)));
    }
    let members = status.clusters.iter().take(MAX_MEMBERS);
    texts.extend(members.map(|one| (Some(Standing::Bad), format!("{}  {}: {}", one.name, one.state, one.message))));
    let more = status.clusters.len().saturating_sub(MAX_MEMBERS);
    if more > 0 {
        texts.push((None, format!("and {more} more")));
    }
    let count = texts.len();
    let line = |(index, (standing, text)): (usize, (Option<Standing>, String))| {
        (standing, format!("{trunk}{}", branch(index + 1 == count)), text)
    };
    texts.into_iter().enumerate().map(line).collect()
}

fn branch(is_last: bool) -> &'static str {
    if is_last { "└─ " } else { "├─ " }
}

/// A text that fits into so many letters.
fn shortened(text: &str, room: usize) -> String {
    let line = on_a_line(text);
    if line.chars().count() <= room {
        return line;
    }
    line.chars().take(room.saturating_sub(1)).chain(['…']).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn drawn(status: &Value, width: usize) -> String {
        let object = json!({
            "apiVersion": "rollout.example.com/v1alpha1",
            "kind": "ClusterScopeRollout",
            "metadata": {"name": "checkout"},
            "spec": {"targetClusters": ["east"], "rolloutStrategy": {"canary": {"steps": [
                {"setWeight": 10, "pause": 300}, {"setWeight": 50, "approval": "Required"}]}}},
            "status": status,
        });
        let now = "2026-01-01T00:10:00Z".parse().unwrap();
        let style = Style { colours: false, width };
        lines(&serde_json::from_value(object).unwrap(), now, style).join("\n")
    }

    #[test]
    fn a_tree_has_the_steps_the_wait_and_the_members_that_need_attention() {
        let status = json!({
            "phase": "Holding", "run": 2, "step": 2, "stepSummary": "2/3", "healthySummary": "4/10",
            "startedAt": "2026-01-01T00:00:00Z", "counts": {"failed": 1, "healthy": 4, "inFlux": 1, "notStarted": 5},
            "waitingOn": {"reason": "MemberFailed", "message": "1 member unhealthy"},
            "clusters": [{"name": "prod-eu", "state": "Unhealthy", "message": "pod 'web-1'\tcrashes\u{1b}"}],
        });
        let expected = "\
● checkout  Holding  run 2, 4/10 healthy, 1 failed, 10m
├─ ✔ 10%, then 5m
├─ ● 50%, then an approval
│  ├─ 4 healthy, 1 updating, 5 to come
│  ├─ MemberFailed: 1 member unhealthy
│  └─ ✖ prod-eu  Unhealthy: pod 'web-1' crashes 
└─ ○ 100%, then 5m";
        assert_eq!(drawn(&status, 100), expected);
        assert!(drawn(&status, 30).lines().all(|line| line.chars().count() <= 30), "{}", drawn(&status, 30));
    }

    #[test]
    fn one_that_has_not_begun_says_why() {
        let status =
            json!({"phase": "Pending", "waitingOn": {"reason": "TargetMissing", "message": "no MemberCluster"}});
        assert_eq!(
            drawn(&status, 100),
            "○ checkout  Pending\n├─ ○ 10%, then 5m\n├─ ○ 50%, then an approval\n└─ ○ 100%, then 5m\n└─ TargetMissing: no MemberCluster"
        );
    }
}
