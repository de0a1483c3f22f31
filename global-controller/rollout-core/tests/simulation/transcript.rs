//! Records what a simulation does: its commands, Events, status and measurements, each with its time.
//!
//! With `TRANSCRIPTS=DIR`, every simulation writes a detailed transcript to that directory. `diff -r` on the directories of two
//! commits then shows each change in behavior.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use rollout_core::{MeasurementRequest, Outlook, Summary};
use serde_json::json;

use super::metrics::source_key;
use super::{START, Simulation};

thread_local! {
    /// The name of this thread's transcripts, and their number so far.
    static NAME: RefCell<(String, usize)> = RefCell::new((thread_name(), 0));
}

/// Returns the name of the running test.
pub fn thread_name() -> String {
    std::thread::current().name().unwrap_or_default().replace("::", "/")
}

/// Names the transcripts of the simulations that this thread creates from now on.
pub fn set_name(name: String) {
    NAME.set((name, 0));
}

/// The transcript of a simulation and of its clones. The default one records nothing.
#[derive(Clone, Default)]
pub struct Transcript(Option<Arc<Mutex<Log>>>);

#[derive(Default)]
struct Log {
    text: String,
    /// The file of a detailed transcript.
    path: Option<PathBuf>,
    /// The last value of each field. Only changes are recorded.
    fields: BTreeMap<String, String>,
}

impl Drop for Log {
    fn drop(&mut self) {
        let Some(path) = &self.path else { return };
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, &self.text).unwrap();
    }
}

impl Transcript {
    /// Returns a detailed transcript if `TRANSCRIPTS` is set.
    pub fn from_env() -> Self {
        let Some(directory) = std::env::var_os("TRANSCRIPTS") else { return Self::default() };
        let file = NAME.with_borrow_mut(|(name, count)| {
            *count += 1;
            format!("{name}-{count}.txt")
        });
        let mut log = Log::default();
        log.path = Some(PathBuf::from(directory).join(file));
        Self(Some(Arc::new(Mutex::new(log))))
    }

    /// Returns a transcript that is short enough to read.
    pub fn readable() -> Self {
        Self(Some(Arc::default()))
    }

    pub fn text(&self) -> String {
        self.0.as_ref().map(|log| log.lock().unwrap().text.clone()).unwrap_or_default()
    }

    fn is_detailed(&self) -> bool {
        self.0.as_ref().is_some_and(|log| log.lock().unwrap().path.is_some())
    }
}

impl Simulation {
    /// Adds lines to the transcript. They are computed only if it records.
    pub(super) fn transcribe(&self, lines: impl FnOnce() -> Vec<String>) {
        let Some(log) = &self.transcript.0 else { return };
        for line in lines() {
            writeln!(log.lock().unwrap().text, "{:>5}s {line}", (self.now - START).as_secs()).unwrap();
        }
    }

    /// Like [`Self::transcribe`], for what only a detailed transcript has.
    pub(super) fn transcribe_detail(&self, line: impl FnOnce() -> String) {
        if self.transcript.is_detailed() {
            self.transcribe(|| vec![line()]);
        }
    }

    pub(super) fn transcribe_status(&self, summary: &Summary) {
        let Some(log) = &self.transcript.0 else { return };
        let mut fields = if self.transcript.is_detailed() { self.list_details(summary) } else { Vec::new() };
        let status = &summary.status;
        let waiting = status.waiting_on.as_ref().map(|one| format!(", {}: {}", one.reason, one.message));
        fields.push(("Status".to_owned(), format!("{:?}{}", status.phase.unwrap(), waiting.unwrap_or_default())));
        fields.retain(|(name, value)| {
            log.lock().unwrap().fields.insert(name.clone(), value.clone()).as_ref() != Some(value)
        });
        self.transcribe(|| {
            fields.iter().map(|(name, value)| self.replace_hashes(format!("{name}: {value}"))).collect()
        });
    }

    fn list_details(&self, summary: &Summary) -> Vec<(String, String)> {
        let mut status = json!(summary.status);
        // The checkpoint is a stored format, and not behavior.
        status["checkpoint"].take();
        let mut fields: Vec<_> =
            status.as_object().unwrap().iter().map(|(name, value)| (name.clone(), value.to_string())).collect();
        fields.extend(summary.conditions.iter().map(|condition| (condition.kind.to_owned(), format!("{condition:?}"))));
        fields.push(("fields".to_owned(), format!("{:?}", status.as_object().unwrap().keys().collect::<Vec<_>>())));
        fields.push(("alerts".to_owned(), format!("{:?}", self.alerts())));
        fields.push(("outlook".to_owned(), format!("{:?}", Outlook::of_runs(&self.state, &self.inputs()))));
        fields.push(("wakeAt".to_owned(), format!("{:?}", self.wake_at)));
        fields
    }
}

/// Formats a request with a hash of its queries, which are long.
pub fn format_request(request: &MeasurementRequest) -> String {
    let checks = request.data_checks.iter().map(|check| &check.query);
    let queries: Vec<_> =
        checks.chain(&request.queries).map(|query| (&query.target, &query.text, &query.check)).collect();
    let hash = crds::short_sha256(&format!("{queries:?}"));
    format!(
        "Query {} at {}s: {} queries, {:.8}",
        source_key(request),
        (request.at - START).as_secs(),
        queries.len(),
        hash
    )
}
