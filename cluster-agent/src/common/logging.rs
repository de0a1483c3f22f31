//! Log initialization and error formatting.

pub use telemetry::{LogFormat, init};

/// The maximum length of a formatted error, in characters. A parse error can quote a whole response.
const MAX_ERROR_CHARS: usize = 4_096;

/// Formats an error and its causes on one line of bounded length.
pub fn with_causes(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = String::new();
    for cause in std::iter::successors(Some(error), |cause| cause.source()).map(ToString::to_string) {
        // The errors of `kube` already end with their cause.
        if !text.ends_with(&cause) {
            text = if text.is_empty() { cause } else { format!("{text}: {cause}") };
        }
    }
    crds::truncate_middle(&text, MAX_ERROR_CHARS)
}
