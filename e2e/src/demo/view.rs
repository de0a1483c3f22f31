//! Renders snapshots as text: a live table for terminals, and change lines for other output.

use crds::Seconds;

use super::scenario::{NAME, Scenario};
use super::snapshot::{Row, Snapshot};
use crate::progress::format_duration;

/// Width of the progress bar, in characters.
const BAR_WIDTH: usize = 30;
/// Width of the status message. With its indent, it fits a terminal of 80 columns, which would cut off a longer line.
const MESSAGE_COLUMNS: usize = 78;
/// Lines reserved for the status message, so that the table below it does not move.
pub(super) const MESSAGE_LINES: usize = 3;

/// Color support of the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColorMode {
    /// No colors.
    Plain,
    /// ANSI color codes.
    Ansi,
}

impl ColorMode {
    pub(super) fn paint(self, code: &str, text: &str) -> String {
        match self {
            Self::Plain => text.to_owned(),
            Self::Ansi => format!("\x1b[{code}m{text}\x1b[0m"),
        }
    }
}

/// Renders the full frame, one string per line.
pub(super) fn render_table(snapshot: &Snapshot, colors: ColorMode) -> Vec<String> {
    let mut lines = render_progress(snapshot, colors).to_vec();
    let message = describe_wait(snapshot).map(|text| wrap(&text, MESSAGE_COLUMNS)).unwrap_or_default();
    lines.extend(message.iter().map(|line| format!("  {}", colors.paint("33", line))));
    lines.extend(std::iter::repeat_n(String::new(), MESSAGE_LINES.saturating_sub(message.len())));
    lines.extend(render_members(snapshot, colors));
    lines
}

/// Renders the headline and the progress bar.
pub(super) fn render_progress(snapshot: &Snapshot, colors: ColorMode) -> [String; 2] {
    [render_headline(snapshot, colors), format!("  {}", render_bar(snapshot, colors))]
}

/// Renders a header and one line per member.
pub(super) fn render_members(snapshot: &Snapshot, colors: ColorMode) -> Vec<String> {
    let width = snapshot.rows.iter().map(|row| row.member.len()).max().unwrap_or(0).max("CLUSTER".len());
    let mut lines = vec![colors.paint("2", &format!("  {:width$}  {:18}  {:>5}  STATE", "CLUSTER", "IMAGE", "READY"))];
    for row in &snapshot.rows {
        let (state, color) = state_and_color(row, &snapshot.image);
        let image = row.workload.as_ref().map_or("?", |view| short_image(&view.image));
        let ready = row.workload.as_ref().map_or("?".to_owned(), |view| format!("{}/{}", view.ready, view.desired));
        let state = colors.paint(color, &state);
        lines.push(format!("  {:width$}  {image:18}  {ready:>5}  {state}", row.member));
    }
    lines
}

/// Renders one line for each difference from the previous snapshot. Used when stdout is not a terminal.
pub(super) fn render_changes(before: Option<&Snapshot>, now: &Snapshot) -> Vec<String> {
    let mut lines = Vec::new();
    let progress_key = |snapshot: &Snapshot| {
        let reason = snapshot.waiting.as_ref().map(|waiting| waiting.reason.to_string());
        (snapshot.phase.clone(), snapshot.step.clone(), snapshot.healthy, reason)
    };
    if before.map(progress_key) != Some(progress_key(now)) {
        lines.push(render_status(now));
    }
    for (index, row) in now.rows.iter().enumerate() {
        let old = before.and_then(|snapshot| snapshot.rows.get(index));
        let describe = |row: &Row| {
            let image = row.workload.as_ref().map_or("?", |view| short_image(&view.image)).to_owned();
            (image, state_and_color(row, &now.image).0)
        };
        let (image, state) = describe(row);
        if old.map(describe) != Some((image.clone(), state.clone())) {
            lines.push(format!("  {}: {image}, {state}", row.member));
        }
    }
    lines
}

/// Renders the headline and what the rollout waits for, on one line.
pub(super) fn render_status(snapshot: &Snapshot) -> String {
    let wait = describe_wait(snapshot).map_or(String::new(), |text| format!(" - {text}"));
    format!("{}{wait}", render_headline(snapshot, ColorMode::Plain))
}

/// Renders the final state of each member and the gate result.
pub(super) fn render_summary(last: &Snapshot, scenario: &Scenario) -> Vec<String> {
    let mut lines = Vec::new();
    for row in &last.rows {
        let expected = scenario.expected_image(&row.member);
        let text = match &row.workload {
            None => "API server unreachable".to_owned(),
            Some(view) if view.image == expected => {
                format!("running {}, {}/{} pods ready", short_image(&view.image), view.ready, view.desired)
            }
            Some(view) => {
                format!("running {}, expected {}", short_image(&view.image), short_image(expected))
            }
        };
        lines.push(format!("  {}: {text}", row.member));
    }
    if let Some(gate) = &last.gate {
        lines.push(format!("  Analysis: {}", gate.message));
    }
    lines
}

fn render_headline(snapshot: &Snapshot, colors: ColorMode) -> String {
    let color = match snapshot.phase.as_str() {
        "Succeeded" => "1;32",
        "Holding" if snapshot.awaits_approval() => "1;33",
        "Holding" | "RollingBack" | "RolledBack" | "Failed" => "1;31",
        _ => "1;36",
    };
    let phase = colors.paint(color, &snapshot.phase);
    let step = if snapshot.step.is_empty() { "–" } else { &snapshot.step };
    format!(
        "Rollout {NAME}  {phase}  step {step}  weight {}%  {}/{} clusters updated  {}",
        snapshot.weight,
        snapshot.healthy,
        snapshot.total,
        format_duration(snapshot.elapsed)
    )
}

fn render_bar(snapshot: &Snapshot, colors: ColorMode) -> String {
    let total = usize::try_from(snapshot.total).unwrap_or(0).max(1);
    let healthy = usize::try_from(snapshot.healthy).unwrap_or(0).min(total);
    let full = BAR_WIDTH * healthy / total;
    let allowed = (BAR_WIDTH * usize::try_from(snapshot.weight).unwrap_or(0).min(100)).div_ceil(100).max(full);
    let done = colors.paint("32", &"█".repeat(full));
    let pending = colors.paint("33", &"▒".repeat(allowed - full));
    format!("{done}{pending}{}", "░".repeat(BAR_WIDTH - allowed))
}

/// Returns what the rollout waits for, with the time left.
pub(super) fn describe_wait(snapshot: &Snapshot) -> Option<String> {
    let waiting = snapshot.waiting.as_ref()?;
    let left = waiting.seconds_left.map_or(String::new(), |left| format!(" ({} left)", Seconds(left)));
    Some(format!("{}{left}: {}", waiting.reason, waiting.message))
}

/// Splits text at spaces into lines of at most `columns` characters.
pub(super) fn wrap(text: &str, columns: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.len() + word.len() < columns => *line = format!("{line} {word}"),
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

fn state_and_color(row: &Row, desired_image: &str) -> (String, &'static str) {
    match &row.workload {
        None => ("API server unreachable".to_owned(), "31"),
        Some(view) if view.image != desired_image => ("○ Previous image".to_owned(), "2"),
        Some(view) if view.is_rolled_out() => ("● Updated".to_owned(), "32"),
        Some(_) => (row.pod_canary.as_ref().map_or("◐ Updating".to_owned(), |size| format!("◐ Canary: {size}")), "33"),
    }
}

/// Returns the image name and tag without the registry.
fn short_image(image: &str) -> &str {
    image.rsplit('/').next().unwrap_or(image)
}

#[cfg(test)]
mod tests {
    use super::super::snapshot::example;
    use super::*;

    #[test]
    fn table_shows_step_reason_countdown_and_members() {
        let text = render_table(&example(), ColorMode::Plain).join("\n");
        assert_eq!(
            text,
            "Rollout checkout  Verifying  step 1/3  weight 10%  1/2 clusters updated  7.0s
  ███████████████░░░░░░░░░░░░░░░
  Pause (12s left): step 1 is healthy


  CLUSTER   IMAGE               READY  STATE
  member-1  checkout:v2           3/3  ● Updated
  member-2  checkout:v1           3/3  ○ Previous image"
        );
    }

    #[test]
    fn long_message_fits_a_narrow_terminal() {
        let mut snapshot = example();
        snapshot.waiting.as_mut().unwrap().message = "slow ".repeat(80) + "warm-up";
        let lines = render_table(&snapshot, ColorMode::Plain);
        assert!(lines.iter().all(|line| line.chars().count() <= 80), "{lines:#?}");
        assert!(lines.iter().any(|line| line.ends_with("warm-up")), "{lines:#?}");
    }

    #[test]
    fn waiting_for_approval_is_not_red() {
        let is_red = |reason: &str| {
            let mut snapshot = example();
            snapshot.phase = "Holding".to_owned();
            snapshot.waiting.as_mut().unwrap().reason = reason.into();
            render_table(&snapshot, ColorMode::Ansi).concat().contains("31m")
        };
        assert_eq!(["Approval", "GateFailed"].map(is_red), [false, true]);
    }

    #[test]
    fn failed_gate_shows_its_verdict_without_queries() {
        let mut last = example();
        let message = "metric success-rate failed on cluster member-1 (98%, minimum 99.5%, 750 requests)".to_owned();
        let queries = vec!["good".to_owned(), "total".to_owned()];
        let measured_at = Some(crds::micro_time_from_millis(1_500));
        last.gate = Some(crds::GateStatus { message, queries, measured_at, ..Default::default() });
        let lines = render_summary(&last, &Scenario::failing_requests(None));
        let shown: Vec<&str> = lines.iter().map(String::as_str).skip(2).take(4).collect();
        let metrics = "  Analysis: metric success-rate failed on cluster member-1 (98%, minimum 99.5%, 750 requests)";
        assert_eq!(shown, [metrics]);
    }

    #[test]
    fn only_changes_are_printed_without_a_terminal() {
        let before = example();
        assert!(render_changes(Some(&before), &before).is_empty());
        let mut after = before.clone();
        after.rows.get_mut(1).unwrap().workload = None;
        assert_eq!(render_changes(Some(&before), &after), ["  member-2: ?, API server unreachable"]);
    }
}
