//! Checks: measurements whose verdict comes from their provider, such as a Job. For a metric query, the provider returns
//! values instead, and the controller evaluates them.

use serde::{Deserialize, Serialize};

use crate::{JobMetadata, WebCheck};

/// One call to the provider of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Check {
    /// What the provider must do.
    pub operation: CheckOperation,
    /// The name of the rollout.
    pub rollout: String,
    /// The number of the run.
    pub run: i64,
    /// The name of the metric: a DNS label, or `template.metric`.
    pub metric: String,
    /// 32 hexadecimal digits that identify the metric in one pause or soak. Every leader computes the same ID.
    pub id: String,
    /// The provider and its settings, with all placeholders substituted.
    pub spec: CheckSpec,
}

/// A step in the life of a check. Each can be repeated, because its response can be lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckOperation {
    /// Verifies that the check could start, without side effects.
    DryRun,
    /// Starts the check, unless a check with its ID has started.
    Start,
    /// Reads the state of a check that has started.
    Poll,
    /// Stops the check and releases its resources.
    Cancel,
}

/// The provider of a check, and its settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum CheckSpec {
    /// A Job in the member.
    Job(JobCheck),
    /// An HTTP request to a configured source, or to a Service in the member.
    Web(WebCheck),
}

/// The Job of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobCheck {
    /// The namespace, labels and annotations. The namespace is never empty.
    pub metadata: JobMetadata,
    /// The `JobSpec` as JSON of at most 8 KiB before substitution. Empty for `Poll` and `Cancel`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub spec: String,
}

impl CheckSpec {
    /// Returns whether the check runs once per pause and outlives the call that starts it. Otherwise it runs at every
    /// interval, and is never polled or canceled.
    pub fn runs_once(&self) -> bool {
        matches!(self, Self::Job(_))
    }

    /// Returns the source in the controller's configuration that the hub calls, or `None` if agents run the check.
    pub fn source(&self) -> Option<&str> {
        match self {
            Self::Job(_) => None,
            Self::Web(web) => web.source.as_deref(),
        }
    }

    /// Returns the namespace that the check uses in the member, which must be a namespace of the payload.
    pub fn namespace(&self) -> Option<&str> {
        match self {
            Self::Job(job) => Some(&job.metadata.namespace),
            Self::Web(web) => web.namespace(),
        }
    }

    /// Returns the strings that can contain placeholders.
    pub fn templated_fields(&mut self) -> Vec<&mut String> {
        match self {
            Self::Job(JobCheck { metadata: JobMetadata { namespace, labels, annotations }, spec }) => {
                [namespace, spec].into_iter().chain(labels.values_mut()).chain(annotations.values_mut()).collect()
            }
            Self::Web(WebCheck { url, default_namespace, headers, body, success_condition, .. }) => {
                let values = headers.iter_mut().map(|header| &mut header.value);
                [url, default_namespace, body, success_condition].into_iter().chain(values).collect()
            }
        }
    }

    /// Returns the settings that `Poll` and `Cancel` need. The store keeps them for each member.
    #[must_use]
    pub fn to_handle(&self) -> Self {
        match self {
            Self::Job(job) => {
                let metadata = JobMetadata { namespace: job.metadata.namespace.clone(), ..JobMetadata::default() };
                Self::Job(JobCheck { metadata, spec: String::new() })
            }
            Self::Web(_) => self.clone(),
        }
    }

    /// Describes what the check does, for `plan` and the status.
    pub fn describe(&self) -> String {
        match self {
            Self::Job(job) => format!("Job in namespace {}", job.metadata.namespace),
            Self::Web(WebCheck { method, url, source, .. }) => {
                let source = source.as_ref().map(|source| format!(" on web source {source}")).unwrap_or_default();
                format!("{} {}{source}", method.as_str(), crate::credentials::redact(url))
            }
        }
    }

    /// Describes when the check passes.
    pub fn criteria(&self) -> &str {
        match self {
            Self::Job(_) => "the Job completes",
            Self::Web(web) => &web.success_condition,
        }
    }
}
