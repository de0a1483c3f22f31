//! Logs: their format, and errors in them.

pub(crate) use prometheus_asker::with_causes;
pub use telemetry::{LogFormat, init};

/// Bytes of a refusal that are logged.
const MAX_REASON_BYTES: usize = 512;

/// The status and the first words of a server that did not take what was sent.
pub(crate) async fn refusal(mut answer: reqwest::Response) -> String {
    // The first piece is enough of whatever it sends.
    let first = answer.chunk().await.ok().flatten().unwrap_or_default();
    let words = String::from_utf8_lossy(first.get(..MAX_REASON_BYTES).unwrap_or(&first));
    format!("it answered {}: {words}", answer.status())
}
