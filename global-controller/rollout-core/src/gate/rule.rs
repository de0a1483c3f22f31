//! The queries of a metric, and the criteria that their results must meet.

use crds::Percentage;
use serde::{Deserialize, Serialize};

use super::check::CheckTemplate;
use super::condition::Condition;
use super::queries::template::Template;

/// The queries of a metric, and the criteria that their results must meet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", tag = "kind")]
pub enum Rule {
    /// The fraction of requests that succeed.
    SuccessRate {
        /// The query that counts successful requests.
        good: Template,
        /// The query that counts all requests.
        total: Template,
        /// The minimum fraction of requests that must succeed.
        minimum: Percentage,
        /// The minimum number of requests for a measurement to count as evidence.
        min_requests: u32,
    },
    /// The mean request duration compared with its baseline.
    Duration {
        /// The query for the mean, in seconds.
        query: Template,
        /// The allowed ratio of the two in tenths, above 10.
        max_slowdown_tenths: u32,
    },
    /// Values that must meet a condition.
    Values {
        /// The query to run.
        query: Template,
        /// The condition that the result must meet.
        condition: Condition,
    },
    /// A check, whose verdict comes from its provider.
    Check {
        /// The provider and its settings.
        check: CheckTemplate,
    },
}

impl Rule {
    /// Returns the settings if the rule is a check.
    pub(crate) fn check(&self) -> Option<&crds::CheckSpec> {
        if let Self::Check { check } = self { Some(check.spec()) } else { None }
    }

    /// Returns whether the rule is measured once per pause instead of at every interval.
    pub(crate) fn runs_once(&self) -> bool {
        self.check().is_some_and(crds::CheckSpec::runs_once)
    }

    /// Returns whether any template of the rule, including that of a check, meets `predicate`.
    pub(crate) fn any_template(&self, predicate: impl Fn(&Template) -> bool) -> bool {
        match self {
            Self::Check { check } => predicate(check.placeholders()),
            _ => self.templates().into_iter().any(predicate),
        }
    }

    /// Returns whether all queries use `{{pods}}`, so that they can distinguish a pod canary from the old pods.
    pub(crate) fn selects_pods(&self) -> bool {
        !matches!(self, Self::Check { .. }) && self.templates().into_iter().all(Template::selects_pods)
    }

    /// Returns whether the rule reads a short window of each workload's requests, and accumulates its own evidence.
    pub(crate) fn counts_requests(&self) -> bool {
        matches!(self, Self::SuccessRate { .. } | Self::Duration { .. })
    }

    pub(crate) fn is_success_rate(&self) -> bool {
        matches!(self, Self::SuccessRate { .. })
    }

    /// Returns whether the rule is a success rate that server errors cannot fail. It still checks client errors and traffic.
    pub(crate) fn ignores_server_errors(&self) -> bool {
        matches!(self, Self::SuccessRate { minimum, .. } if *minimum == Percentage::ZERO)
    }

    /// Returns the allowed ratio to the baseline, if the rule checks the request duration.
    pub(crate) fn max_slowdown(&self) -> Option<f64> {
        let Self::Duration { max_slowdown_tenths, .. } = self else { return None };
        Some(f64::from(*max_slowdown_tenths) / 10.0)
    }

    /// Returns whether each query of the rule must return a single series.
    pub(crate) fn requires_one_series(&self) -> bool {
        match self {
            Self::SuccessRate { .. } | Self::Duration { .. } => true,
            Self::Values { condition, .. } => condition.requires_one_series(),
            Self::Check { .. } => false,
        }
    }

    /// Returns all query templates of the rule.
    pub(crate) fn templates(&self) -> Vec<&Template> {
        match self {
            Self::SuccessRate { good, total, .. } => vec![good, total],
            Self::Values { query, .. } | Self::Duration { query, .. } => vec![query],
            Self::Check { .. } => Vec::new(),
        }
    }
}
