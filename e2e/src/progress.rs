//! Progress messages, prefixed with the elapsed time.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crds::Seconds;

type Sink = dyn Fn(&str) + Send + Sync;

/// Destination for progress lines. Cheap to clone; clones share the start time.
#[derive(Clone)]
pub struct Progress {
    started: Instant,
    /// Text between the elapsed time and the message.
    prefix: String,
    sink: Arc<Sink>,
}

impl fmt::Debug for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Progress").field("started", &self.started).finish_non_exhaustive()
    }
}

impl Progress {
    /// Sends each line to `sink`, without a trailing newline.
    pub fn new(sink: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self { started: Instant::now(), prefix: String::new(), sink: Arc::new(sink) }
    }

    /// Prints lines to stdout.
    pub fn stdout() -> Self {
        Self::new(|line| println!("{line}"))
    }

    /// Prints lines to stderr, for tests and for binaries whose stdout is their result.
    pub fn stderr() -> Self {
        Self::new(|line| eprintln!("{line}"))
    }

    /// Returns a copy for one of several long tasks. Its lines start with a prefix such as `(2/5)`, which replaces any
    /// earlier prefix.
    #[must_use]
    pub fn for_task(&self, number: usize, total: usize) -> Self {
        Self { prefix: format!("({number}/{total}) "), ..self.clone() }
    }

    /// Emits one line, prefixed with the elapsed time.
    pub fn line(&self, text: impl fmt::Display) {
        (self.sink)(&format!("[{:>6}] {}{text}", format_duration(self.started.elapsed()), self.prefix));
    }
}

/// Formats a measured time, with tenths of a second below a minute: `4.2s` or `3m40s`.
pub fn format_duration(duration: Duration) -> String {
    match i64::try_from(duration.as_secs()) {
        Ok(seconds @ 60..) => Seconds(seconds).to_string(),
        _ => format!("{:.1}s", duration.as_secs_f64()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_durations_like_kubectl() {
        assert_eq!(format_duration(Duration::from_millis(4230)), "4.2s");
        assert_eq!(format_duration(Duration::from_secs(220)), "3m40s");
    }
}
