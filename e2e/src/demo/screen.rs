//! Terminal output: a live frame at the bottom, with log lines scrolling above it. Prints plain lines when stdout is
//! not a terminal.

use std::io::{IsTerminal as _, Write as _, stdout};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::view::ColorMode;

/// The longest time without output. After that, a viewer wonders whether the demo hangs.
const MAX_SILENCE: Duration = Duration::from_secs(15);

/// The demo's terminal. Clones share state, so log lines and the live frame do not corrupt each other.
#[derive(Clone, Debug)]
pub struct Screen {
    is_terminal: bool,
    color_mode: ColorMode,
    /// The frame currently on screen.
    frame: Arc<Mutex<Vec<String>>>,
    printed_at: Arc<Mutex<Instant>>,
}

impl Screen {
    /// Creates a screen on stdout. Respects `NO_COLOR`.
    pub fn new() -> Self {
        let is_terminal = stdout().is_terminal();
        let use_color = is_terminal && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
        let color_mode = if use_color { ColorMode::Ansi } else { ColorMode::Plain };
        Self { is_terminal, color_mode, frame: Arc::default(), printed_at: Arc::new(Mutex::new(Instant::now())) }
    }

    /// Returns the terminal's color mode.
    pub fn color_mode(&self) -> ColorMode {
        self.color_mode
    }

    /// Prints a permanent line above the frame.
    pub fn line(&self, text: &str) {
        let frame = self.frame.lock();
        let text = format!("{}{text}\n{}", erase(frame.len()), draw(&frame));
        self.print(&text);
    }

    /// Redraws the frame, or prints `changes` as lines when stdout is not a terminal.
    pub fn show(&self, frame: &[String], changes: &[String]) {
        if !self.is_terminal {
            for change in changes {
                self.line(change);
            }
            return;
        }
        let mut old = self.frame.lock();
        self.print(&format!("{}{}", erase(old.len()), draw(frame)));
        *old = frame.to_vec();
    }

    /// Leaves the last frame on screen permanently.
    pub fn finish(&self) {
        self.frame.lock().clear();
    }

    /// Returns whether it is time to repeat a status that has not changed.
    pub(super) fn is_quiet(&self) -> bool {
        self.printed_at.lock().elapsed() >= MAX_SILENCE * 2 / 3
    }

    /// Prints a line whenever nothing else has for a while, as during a build. Never returns.
    pub async fn report_silence(self) {
        loop {
            tokio::time::sleep(Duration::from_secs(1)).await;
            if self.printed_at.lock().elapsed() >= MAX_SILENCE {
                self.line("Still working...");
            }
        }
    }

    fn print(&self, text: &str) {
        *self.printed_at.lock() = Instant::now();
        let mut out = stdout().lock();
        // Ignore a closed pipe. The exit code reports the demo's result.
        let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
    }
}

impl Default for Screen {
    fn default() -> Self {
        Self::new()
    }
}

fn erase(lines: usize) -> String {
    if lines == 0 { String::new() } else { format!("\x1b[{lines}A\x1b[J") }
}

fn draw(frame: &[String]) -> String {
    if frame.is_empty() {
        return String::new();
    }
    // Disable line wrapping: a wrapped line takes two rows and would not be erased completely.
    format!("\x1b[?7l{}\n\x1b[?7h", frame.join("\n"))
}
