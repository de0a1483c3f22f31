//! Shows the progress of a replay on the standard error.

use std::io::{IsTerminal as _, stderr};

use parking_lot::Mutex;
use replay::{Progress, Task};

use crate::stdio;

/// Returns to the start of the line and erases it.
const ERASE_LINE: &str = "\r\x1b[K";

/// Keeps one line up to date on a terminal. Elsewhere, it prints one line for each task.
pub(super) struct ProgressPrinter {
    is_terminal: bool,
    started: Mutex<Vec<Task>>,
}

impl ProgressPrinter {
    pub fn new() -> Self {
        Self { is_terminal: stderr().is_terminal(), started: Mutex::default() }
    }

    pub fn print(&self, progress: Progress) {
        // The text is the plugin's own, so it needs no escaping.
        stdio::write(stderr(), &self.format(progress));
    }

    /// Removes the line from a terminal.
    pub fn clear(&self) {
        if self.is_terminal {
            stdio::write(stderr(), ERASE_LINE);
        }
    }

    fn format(&self, Progress { task, done, total }: Progress) -> String {
        let title = match task {
            Task::Scan => "Reading the history of pods",
            Task::FindReleases => "Finding releases",
            Task::Judge => "Judging releases",
            Task::Advise => "Trying other settings",
            Task::Chart => "Preparing charts",
        };
        if self.is_terminal {
            return format!("{ERASE_LINE}{title}: {done}/{total}");
        }
        let mut started = self.started.lock();
        if started.contains(&task) {
            return String::new();
        }
        started.push(task);
        format!("{title}...\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terminal_gets_one_line_and_a_log_gets_one_for_each_task() {
        let print = |is_terminal| {
            let printer = ProgressPrinter { is_terminal, started: Mutex::default() };
            let steps = [(Task::Judge, 0), (Task::Judge, 1), (Task::Advise, 0)];
            steps.map(|(task, done)| printer.format(Progress { task, done, total: 2 })).concat()
        };
        assert_eq!(print(false), "Judging releases...\nTrying other settings...\n");
        assert_eq!(
            print(true),
            "\r\x1b[KJudging releases: 0/2\r\x1b[KJudging releases: 1/2\r\x1b[KTrying other settings: 0/2"
        );
    }
}
