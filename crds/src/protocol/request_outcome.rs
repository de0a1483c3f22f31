//! The result of the default gate's query for requests by outcome, from which all of its counts follow.

use std::collections::BTreeMap;

use super::member_query::QueryResult;

/// How a request ended, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequestOutcome {
    /// Without any error.
    Success,
    /// With a redirect, which is usual for some services and a fault in others.
    Redirect,
    /// With an error that the client caused, such as HTTP 404.
    ClientError,
    /// Without an answer, such as HTTP 499. Either the server was too slow, or the user has left.
    Unanswered,
    /// With an error that counts against the success rate.
    ServerError,
}

impl RequestOutcome {
    /// The label that has the outcome in a result.
    pub const LABEL: &str = "outcome";
    /// The same for native histograms, which count only if no classic series does.
    pub const NATIVE_LABEL: &str = "native_outcome";

    /// The order of the values of [`Self::count_requests`].
    const WORST_FIRST: [Self; 5] =
        [Self::ServerError, Self::Unanswered, Self::ClientError, Self::Redirect, Self::Success];

    /// Returns the value of the label.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Success => "success",
            Self::Redirect => "redirect",
            Self::ClientError => "client_error",
            Self::Unanswered => "unanswered",
            Self::ServerError => "server_error",
        }
    }

    /// Adds up the `series` of one cluster to a count for each outcome, from the worst to the best.
    ///
    /// A count without any series is left out, because that is not the same as zero requests. Each count includes the
    /// series of the next, so only the last ones can be missing.
    pub fn count_requests(series: &[(BTreeMap<String, String>, f64)]) -> QueryResult {
        let mut requests = BTreeMap::new();
        for (labels, value) in series {
            let Some((label, outcome)) = Self::find_in(labels) else { return Self::missing() };
            if requests.insert((label, outcome), *value).is_some() {
                return QueryResult::Failed(format!(
                    "invalid response: several series have {label}={}",
                    outcome.as_str()
                ));
            }
        }
        let sum = |label, worst| {
            requests
                .range((label, Self::Success)..=(label, worst))
                .map(|(_, value)| *value)
                .reduce(|sum, one| sum + one)
        };
        let count = |worst| sum(Self::LABEL, worst).or_else(|| sum(Self::NATIVE_LABEL, worst));
        QueryResult::Values(Self::WORST_FIRST.into_iter().map_while(count).collect())
    }

    /// Returns the result for a response with a value that has no outcome, which is no evidence.
    pub fn missing() -> QueryResult {
        QueryResult::Failed(format!("invalid response: a value has no valid label {}", Self::LABEL))
    }

    /// Returns the count of the requests with this outcome or a better one, from a result of [`Self::count_requests`].
    pub fn select_count(self, counts: QueryResult) -> QueryResult {
        let QueryResult::Values(values) = counts else { return counts };
        let own = values.into_iter().zip(Self::WORST_FIRST).filter(|(_, worst)| *worst == self);
        QueryResult::Values(own.map(|(value, _)| value).collect())
    }

    fn find_in(labels: &BTreeMap<String, String>) -> Option<(&'static str, Self)> {
        let label = [Self::LABEL, Self::NATIVE_LABEL].into_iter().find(|label| labels.contains_key(*label))?;
        let value = labels.get(label)?;
        Some((label, Self::WORST_FIRST.into_iter().find(|outcome| outcome.as_str() == value)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(series: &[(&str, &str, f64)]) -> QueryResult {
        let labeled = |one: &(&str, &str, f64)| ([(one.0.to_owned(), one.1.to_owned())].into(), one.2);
        RequestOutcome::count_requests(&series.iter().map(labeled).collect::<Vec<_>>())
    }

    #[test]
    fn rule_27_count_without_series_is_absent_instead_of_zero() {
        let counts = count(&[("outcome", "server_error", 3.0), ("outcome", "client_error", 0.0)]);
        let selected = RequestOutcome::WORST_FIRST.map(|worst| worst.select_count(counts.clone()));
        assert_eq!(selected, [vec![3.0], vec![0.0], vec![0.0], vec![], vec![]].map(QueryResult::Values));
    }

    #[test]
    fn rule_26_native_histograms_count_only_without_classic_series() {
        let series = [("outcome", "server_error", 3.0), ("native_outcome", "success", 2.0)];
        assert_eq!(count(&series), QueryResult::Values(vec![3.0, 2.0, 2.0, 2.0, 2.0]));
    }

    #[test]
    fn rule_27_unexpected_series_are_no_evidence() {
        let success = ("outcome", "success", 1.0);
        for other in [("code", "500", 1.0), ("outcome", "unknown", 1.0), success] {
            let counts = RequestOutcome::Success.select_count(count(&[success, other]));
            assert!(matches!(counts, QueryResult::Failed(_)), "{other:?}: {counts:?}");
        }
    }
}
