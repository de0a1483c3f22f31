//! One call to a provider.

use crds::{Check, QueryResult, RequestOutcome};

use super::text::QueryText;

/// Where a query runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueryTarget {
    /// The hub calls the configured source with this name, or the server at this address.
    Source(String),
    /// The agent of this member runs the query in its cluster.
    Member(String),
}

impl Default for QueryTarget {
    fn default() -> Self {
        Self::Source(String::new())
    }
}

/// One call to a provider: a rendered metric query, or a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Query {
    /// Where the query runs.
    pub target: QueryTarget,
    /// The check, unless this is a metric query.
    pub check: Option<Box<Check>>,
    /// The text of a metric query, or the description of a check.
    pub text: QueryText,
    /// The query that is sent instead of `text`, which is then only shown to users. Both have the same result.
    pub count: Option<RequestCount<QueryText>>,
    /// Whether the result is [`QueryResult::Labels`] instead of values.
    pub wants_labels: bool,
    /// The member that the sent query selects. `None` if no placeholder identifies a member, or if several different
    /// ones do.
    pub member_pattern: Option<MemberPattern>,
}

/// A count of requests as a part of one query for all outcomes, so that Prometheus reads the series once for `good`,
/// `total` and `successful`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestCount<T> {
    /// The query for the requests by outcome.
    pub by_outcome: T,
    /// The worst outcome that counts.
    pub worst: RequestOutcome,
}

impl Query {
    pub(crate) fn of_check(target: QueryTarget, check: Check) -> Self {
        Self { target, text: check.spec.describe().into(), check: Some(Box::new(check)), ..Self::default() }
    }

    /// Returns the text to send to Prometheus.
    pub fn sent_text(&self) -> &QueryText {
        self.count.as_ref().map_or(&self.text, |count| &count.by_outcome)
    }

    /// Returns this query's part of the result of [`Self::sent_text`].
    pub fn select_result(&self, result: QueryResult) -> QueryResult {
        match &self.count {
            Some(count) => count.worst.select_count(result),
            None => result,
        }
    }
}

/// A per-member query, split into the text common to all members and the value that identifies this member. Queries
/// with the same [`marked`](Self::marked) text can be batched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberPattern {
    /// The query with [`MEMBER_MARK`](super::parts::MEMBER_MARK) in place of the value.
    pub marked: QueryText,
    /// The value that identifies the member: its name, or the value of one of its labels.
    pub value: String,
}
