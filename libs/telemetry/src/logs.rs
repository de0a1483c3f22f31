//! Log output, as JSON lines or as human-readable text.

use std::io::{self, Write};

use opentelemetry_sdk::trace::SdkTracer;
use serde::Deserialize;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _};

use crate::EXPORT_TARGET;

/// The log filter that applies if `RUST_LOG` is not set. The Kubernetes client warns with the whole body of any response
/// that it cannot parse, which can be megabytes from an untrusted server. Its callers log the error.
const DEFAULT_FILTER: &str = "info,kube_client::client=error";
/// Run spans are always enabled regardless of `RUST_LOG`, because log lines would otherwise lack their trace IDs.
const SPAN_DIRECTIVE: &str = "telemetry=info";

/// The log format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "camelCase")]
pub enum LogFormat {
    /// One JSON object per line.
    #[default]
    Json,
    /// Human-readable text.
    Text,
}

/// Removes the credentials from the URLs in a log line, which arrives in one write. Errors of libraries quote URLs (rule 98).
struct Redacting<W>(W);

impl<W: Write> Write for Redacting<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.write_all(crds::credentials::redact(&String::from_utf8_lossy(line)).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Installs the subscriber that logs to standard error and exports spans through `tracer`.
pub(crate) fn init_subscriber(format: LogFormat, tracer: Option<SdkTracer>) {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(DEFAULT_FILTER));
    let filter = match SPAN_DIRECTIVE.parse() {
        Ok(spans) => filter.add_directive(spans),
        Err(_) => filter,
    };
    let lines = tracing_subscriber::fmt::layer().with_writer(|| Redacting(io::stderr()));
    let lines = match format {
        LogFormat::Json => lines.json().flatten_event(true).with_current_span(false).with_span_list(true).boxed(),
        LogFormat::Text => lines.with_ansi(false).boxed(),
    };
    let export_layer = tracer.map(|tracer| {
        let layer = tracing_opentelemetry::layer().with_tracer(tracer);
        layer.with_filter(filter_fn(|metadata| metadata.target() == EXPORT_TARGET))
    });
    let _ = tracing_subscriber::registry().with(filter).with(lines).with(export_layer).try_init();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_98_log_line_loses_credentials_and_stays_json() {
        let mut log = Redacting(Vec::new());
        log.write_all(br#"{"error":"to \"https://a:MARK@b?token=MARK\"","url":"http://MARK@c"}"#).unwrap();
        assert_eq!(log.0, br#"{"error":"to \"https://b?token=REDACTED\"","url":"http://c"}"#);
    }
}
