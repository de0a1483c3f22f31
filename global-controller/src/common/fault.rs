//! Fault injection for tests: crash points that act like `kill -9`, clock skew, and damaged records.
//!
//! `CLUSTERROLLOUT_FAULT_FILE` names a file. While the file exists and contains `STAGE` or `STAGE:N`, the leader kills
//! itself the Nth time it reaches that stage (N defaults to 1). It deletes the file first, so one file causes exactly
//! one crash, whichever replica leads, and the replacement process survives. Without the variable, a crash point costs
//! one read of a static.
//!
//! While the same path with the suffix `.clock` contains `ID MILLISECONDS`, the clock of that replica runs ahead by
//! that amount.
//!
//! If the same path with the suffix `.put` contains `["KEY", "VALUE"]`, one replica deletes the file and writes that value to
//! the store. If the path with the suffix `.delete` contains a prefix, one replica deletes its keys, and then the file.

mod stage;

use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use parking_lot::Mutex;
use store::{Leadership, Op, Store};
use tokio::sync::watch;

pub(crate) use self::stage::Stage;

/// The environment variable that names the file.
const FAULT_FILE_ENV: &str = "CLUSTERROLLOUT_FAULT_FILE";

impl Stage {
    const ALL: [Self; 7] =
        [Self::Watch, Self::Plan, Self::Act, Self::Observe, Self::Decide, Self::Publish, Self::Notify];

    fn as_str(self) -> &'static str {
        match self {
            Self::Watch => "watch",
            Self::Plan => "plan",
            Self::Act => "act",
            Self::Observe => "observe",
            Self::Decide => "decide",
            Self::Publish => "publish",
            Self::Notify => "notify",
        }
    }
}

/// The fault file, and the hit count since its contents last changed.
#[derive(Debug)]
struct FaultFile {
    path: PathBuf,
    leadership: watch::Receiver<Leadership>,
    hits: Mutex<HitCounter>,
}

#[derive(Debug, Default)]
struct HitCounter {
    text: String,
    count: u32,
}

static FAULT_FILE: OnceLock<Option<FaultFile>> = OnceLock::new();

/// Enables fault injection if the environment variable is set. It can only be enabled at process start.
pub(crate) fn init(store: &Store) {
    let file = std::env::var_os(FAULT_FILE_ENV).map(PathBuf::from);
    if let Some(file) = &file {
        tokio::spawn(write_requested_values(store.clone(), file.with_added_extension("put")));
        tokio::spawn(delete_requested_keys(store.clone(), file.with_added_extension("delete")));
        let file = file.display();
        tracing::warn!(%file, "{FAULT_FILE_ENV} is set: fault injection is enabled and this process may kill itself (for tests only)");
    }
    // The variable does not change while the process runs, so a second call would set the same value.
    let _ = FAULT_FILE.set(file.map(|file| FaultFile {
        path: file,
        leadership: store.leadership(),
        hits: Mutex::default(),
    }));
}

async fn write_requested_values(store: Store, file: PathBuf) {
    loop {
        tokio::time::sleep(Duration::from_millis(200)).await;
        if let Ok(text) = std::fs::read_to_string(&file)
            && let Ok((key, value)) = serde_json::from_str::<(String, String)>(&text)
            && std::fs::remove_file(&file).is_ok()
        {
            let outcome = store.txn(None, Vec::new(), vec![Op::Put { key, value: value.into() }]).await;
            tracing::warn!(text, ?outcome, "wrote a value as requested by the fault file");
        }
    }
}

async fn delete_requested_keys(store: Store, file: PathBuf) {
    loop {
        tokio::time::sleep(Duration::from_millis(100)).await;
        let Ok(prefix) = std::fs::read_to_string(&file) else { continue };
        let Ok(page) = store.range(&prefix, None, 50).await else { continue };
        if page.items.is_empty() {
            let _ = std::fs::remove_file(&file);
        } else {
            let operations = page.items.into_iter().map(|item| Op::Delete { key: item.key }).collect();
            let outcome = store.txn(None, Vec::new(), operations).await;
            tracing::warn!(prefix, ?outcome, "deleted keys as requested by the fault file");
        }
    }
}

/// Marks a crash point. Does not return if the fault file selects this hit.
pub(crate) fn crash_point(stage: Stage) {
    let Some(Some(fault_file)) = FAULT_FILE.get() else { return };
    let is_leader = fault_file.leadership.borrow().fence.is_some();
    if is_leader && fault_file.is_due(stage) {
        // Only the process that deletes the file crashes. Others that read it survive.
        let is_removed = std::fs::remove_file(&fault_file.path).is_ok();
        if is_removed {
            tracing::warn!(stage = stage.as_str(), "killing the process as requested by the fault file");
            // This cannot fail: a process may signal itself, and SIGKILL cannot be caught.
            let _ = kill(Pid::this(), Signal::SIGKILL);
        }
    }
}

/// Returns the clock skew to inject into this replica, in milliseconds.
pub(crate) fn clock_skew(id: &str) -> i64 {
    let Some(Some(fault_file)) = FAULT_FILE.get() else { return 0 };
    let mut file = fault_file.path.clone().into_os_string();
    file.push(".clock");
    std::fs::read_to_string(file).ok().and_then(|text| parse_skew(&text, id)).unwrap_or(0)
}

fn parse_skew(text: &str, id: &str) -> Option<i64> {
    let (replica_id, millis) = text.trim().split_once(' ')?;
    (replica_id == id).then(|| millis.parse().ok())?
}

impl FaultFile {
    fn is_due(&self, stage: Stage) -> bool {
        let Ok(text) = std::fs::read_to_string(&self.path) else { return false };
        let Some((target, hit)) = parse_crash_point(&text) else {
            tracing::error!(text, "invalid fault file; expected STAGE[:N]");
            return false;
        };
        let mut hits = self.hits.lock();
        target == stage && hits.count_hit(&text) >= hit
    }
}

impl HitCounter {
    /// Counts a hit and returns its number, starting at 1 whenever the file's contents change.
    fn count_hit(&mut self, text: &str) -> u32 {
        if self.text != text {
            *self = Self { text: text.to_owned(), count: 0 };
        }
        self.count = self.count.saturating_add(1);
        self.count
    }
}

fn parse_crash_point(text: &str) -> Option<(Stage, u32)> {
    let (name, hit) = text.trim().split_once(':').unwrap_or((text.trim(), "1"));
    let stage = Stage::ALL.into_iter().find(|stage| stage.as_str() == name)?;
    hit.parse().ok().filter(|hit| *hit > 0).map(|hit| (stage, hit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fault_file_names_stage_and_optional_hit() {
        assert_eq!(parse_crash_point("watch\n"), Some((Stage::Watch, 1)));
        assert_eq!(parse_crash_point("decide:3"), Some((Stage::Decide, 3)));
        for stage in Stage::ALL {
            assert_eq!(parse_crash_point(stage.as_str()), Some((stage, 1)));
        }
        for bad in ["", "watching", "decide:", "decide:0", "decide:-1", ":2"] {
            assert_eq!(parse_crash_point(bad), None, "{bad}");
        }
    }

    #[test]
    fn clock_skew_applies_only_to_named_replica() {
        assert_eq!(parse_skew("controller-2 -5000\n", "controller-2"), Some(-5_000));
        assert_eq!(parse_skew("controller-2 -5000", "controller-1"), None);
        assert_eq!(parse_skew("controller-2", "controller-2"), None);
    }

    #[test]
    fn hits_are_counted_since_file_last_changed() {
        let dir = tempfile::tempdir().unwrap();
        let leadership = watch::Sender::default().subscribe();
        let fault_file = FaultFile { path: dir.path().join("fault"), leadership, hits: Mutex::default() };
        assert!(!fault_file.is_due(Stage::Act), "there is no file");
        std::fs::write(&fault_file.path, "act:2").unwrap();
        let due: Vec<bool> =
            [Stage::Act, Stage::Publish, Stage::Act].into_iter().map(|stage| fault_file.is_due(stage)).collect();
        assert_eq!(due, [false, false, true]);
        std::fs::write(&fault_file.path, "act:3").unwrap();
        assert!(!fault_file.is_due(Stage::Act), "new contents reset the count");
    }
}
