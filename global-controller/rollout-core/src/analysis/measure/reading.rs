//! What one measurement shows. Its verdict, its finding and its sentence are all derived from this.

use crds::Verdict;

use super::excuses::Excuse;
use crate::gate::baseline::{BaselinePeriod, DurationMeasurement};
use crate::gate::finding::Finding;
use crate::gate::shortfall::OtherCause;
use crate::gate::traffic::Responses;
use crate::gate::{Condition, Instrumentation, RateLimits, Requests};

/// The fewest requests that make a baseline, or a passing finding.
pub(crate) const MIN_REQUESTS: f64 = 10.0;

/// One measurement of a series.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Reading {
    /// No query was sent, or no result can be used.
    Unusable(Unusable),
    /// The workload reports its requests under other names than those that were queried.
    Discovered(Instrumentation),
    Rate(Box<RateReading>),
    Duration(DurationReading),
    Values(ValuesReading),
    Check(CheckReading),
}

/// Why results are no evidence.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Unusable {
    /// A query has no result, or one of another kind.
    NoResult,
    /// The query was not sent, or has failed, for this reason.
    Failed(String),
    /// The result of a success rate's `good` query is no count.
    Good(BadValue),
    /// The result of its `total` query is no count.
    Total(BadValue),
    /// The two queries count different requests.
    GoodOutsideTotal { good: f64, total: f64 },
}

/// Why the result of one query cannot be compared.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum BadValue {
    Failed(String),
    NoSeries,
    /// There are this many series instead of one.
    SeveralSeries(usize),
    Infinite,
    /// The query has divided zero by zero, so it has no data.
    NotANumber,
}

/// One measurement of a success rate. Each later field can overrule the earlier ones.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct RateReading {
    pub limits: RateLimits,
    /// The requests in the window.
    pub window: Requests,
    /// Those, or all requests that the test remembers.
    pub measured: Requests,
    pub margin: Margin,
    pub baseline: ComparedWith,
    pub errors: ErrorReading,
    /// What the check for gross faults has found, if it decides a quiet canary.
    pub quiet: Option<QuietReading>,
    /// Set if a whole window has no request, although some are expected.
    pub silence: Option<Silence>,
    /// Set if the successful requests are fewer than usual, or unknown.
    pub traffic: Option<TrafficReading>,
}

/// A window without the expected requests.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Silence {
    pub finding: Finding,
    /// The number of requests that were expected in these `seconds`.
    pub expected: f64,
    pub seconds: i64,
}

/// How the requests that a test remembers relate to the minimum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Margin {
    /// They are clearly below it.
    Below,
    /// They are too few to tell, or have just begun to fall.
    Unknown,
    /// They are below it, but chance explains that.
    Near,
    Within,
}

/// The baseline that the evidence of a success rate quotes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum ComparedWith {
    /// None is expected.
    Nothing,
    /// The built-in queries would have used one.
    MissingBaseline,
    Baseline {
        period: BaselinePeriod,
        lacks_duration: bool,
    },
}

/// What the test of the server errors shows.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum ErrorReading {
    /// The `total` query has returned no series.
    NoSeries,
    /// The requests have stopped, possibly after these failures.
    NoRequests {
        earlier: Option<Requests>,
    },
    TooFew(Requests),
    /// The window has only errors, and the new pods may have been scraped just once.
    OnlyErrorsScraped,
    /// The errors in the window are not counted.
    Excused(Excuse),
    Passing(Requests),
    Undecided {
        requests: Requests,
        is_falling: bool,
    },
    /// The test has failed. With an excuse, that does not count against the failure limit.
    Failing {
        requests: Requests,
        excuse: Option<Excuse>,
    },
}

/// What the few requests of a quiet canary show (rule 90).
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum QuietReading {
    /// No request has succeeded in this many seconds.
    OnlyErrors {
        seconds: i64,
    },
    /// There are no requests, and the new pods may not have been scraped yet.
    NotScraped,
    NoGrossFault,
}

/// How the successful requests differ from the usual ones (rule 82).
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TrafficReading {
    pub finding: Finding,
    /// Whether they have been missing for minutes.
    pub has_dropped: bool,
    /// The comparison, or why its query has failed.
    pub shortfall: Result<Shortfall, String>,
}

/// Successful requests that are missing.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Shortfall {
    pub responses: Responses,
    /// The successful requests per second that the measured pods should get.
    pub usual_rate: f64,
    pub has_new_client_errors: bool,
    /// Whether most of those are redirects.
    pub is_redirected: bool,
    pub other_cause: Option<OtherCause>,
    /// Set for a canary.
    pub whole: Option<WholeWorkload>,
}

/// The requests per second to the canary and the old pods together.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct WholeWorkload {
    pub rate: f64,
    pub usual_rate: f64,
}

/// One measurement of the mean duration (rule 82).
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum DurationReading {
    /// No requests were timed. The success rate decides whether the workload has enough.
    Untimed,
    /// No requests were timed since the workload was slow.
    UntimedAfterSlowness {
        is_persistent: bool,
    },
    Passing(DurationMeasurement),
    /// The duration is above its limit or has just been, but does not fail.
    Excused {
        measured: DurationMeasurement,
        excuse: Excuse,
        is_persistent: bool,
        is_in_window: bool,
    },
    Failing(DurationMeasurement),
}

/// One measurement of a custom query.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ValuesReading {
    pub compared: Result<ComparedValues, BadValue>,
    /// Whether the query is a ratio that is empty although its denominator is not.
    pub lacks_numerator: bool,
    /// Whether missing data passes. A quiet canary may get no request at all, and a later pause measures its whole cluster.
    pub may_lack_data: bool,
    pub baseline: Option<f64>,
}

/// The values of a custom query, compared with its condition.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ComparedValues {
    pub verdict: Verdict,
    pub condition: Condition,
    /// The finite values. After a failure, those beyond the limit come first.
    pub finite: Vec<f64>,
    /// The number of values that are infinite.
    pub infinite: usize,
    /// The number of values that are NaN.
    pub idle: usize,
}

/// The state of a Job or a web check, in the words of its provider.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct CheckReading {
    pub verdict: Verdict,
    pub text: String,
    /// An earlier problem that explains why the check has ended without a result.
    pub last_cause: Option<String>,
}

impl Reading {
    pub fn verdict(&self) -> Verdict {
        match self {
            Self::Unusable(Unusable::Good(problem) | Unusable::Total(problem)) => problem.verdict(),
            Self::Unusable(_) | Self::Discovered(_) => Verdict::Inconclusive,
            Self::Rate(rate) => rate.verdict(),
            Self::Duration(duration) => duration.verdict(),
            Self::Values(values) if values.is_unchecked() => Verdict::Pass,
            Self::Values(values) => values.own_verdict(),
            Self::Check(check) => check.verdict,
        }
    }

    /// Returns what a success rate or a duration shows, unless it could not be evaluated.
    pub fn finding(&self) -> Option<Finding> {
        match self {
            Self::Rate(rate) => Some(rate.finding()),
            Self::Duration(duration) => Some(duration.finding()),
            Self::Unusable(_) | Self::Discovered(_) | Self::Values(_) | Self::Check(_) => None,
        }
    }
}

impl BadValue {
    fn verdict(&self) -> Verdict {
        match self {
            Self::NoSeries | Self::NotANumber => Verdict::NoData,
            Self::Failed(_) | Self::SeveralSeries(_) | Self::Infinite => Verdict::Inconclusive,
        }
    }
}

impl ErrorReading {
    pub fn verdict(self) -> Verdict {
        match self {
            Self::NoSeries | Self::NoRequests { .. } | Self::TooFew(_) | Self::OnlyErrorsScraped => Verdict::NoData,
            Self::Passing(_) | Self::Excused(Excuse::FailedBeforeCanary(_)) => Verdict::Pass,
            Self::Undecided { .. } | Self::Excused(_) => Verdict::Inconclusive,
            Self::Failing { .. } => Verdict::Fail,
        }
    }
}

impl RateReading {
    /// Returns the verdict on the server errors alone.
    pub fn error_verdict(&self) -> Verdict {
        match self.quiet {
            Some(QuietReading::OnlyErrors { .. }) => Verdict::Fail,
            Some(QuietReading::NotScraped) => Verdict::Inconclusive,
            Some(QuietReading::NoGrossFault) => Verdict::Pass,
            None => self.errors.verdict(),
        }
    }

    fn verdict(&self) -> Verdict {
        match (&self.traffic, self.error_verdict()) {
            (Some(traffic), _) if traffic.finding == Finding::Failing => Verdict::Fail,
            (Some(_), Verdict::Pass) => Verdict::Inconclusive,
            (_, verdict) => verdict,
        }
    }

    fn finding(&self) -> Finding {
        let of_errors = match (self.error_verdict(), self.margin) {
            _ if matches!(self.errors, ErrorReading::Excused(Excuse::OldPodsFailToo(_))) => Finding::Suspect,
            (Verdict::Fail, _) => Finding::Failing,
            // A quiet pod canary passes with fewer.
            (Verdict::Pass, _) if self.measured.total >= MIN_REQUESTS => Finding::Passing,
            (_, Margin::Below) => Finding::Suspect,
            (_, Margin::Unknown) => Finding::Pending,
            (_, Margin::Near) => Finding::Undecided,
            (_, Margin::Within) => Finding::Passing,
        };
        let finding = self.silence.map_or(of_errors, |silence| silence.finding);
        self.traffic.as_ref().map_or(finding, |traffic| finding.max(traffic.finding))
    }

    /// Returns the traffic if it is the evidence, instead of the server errors.
    pub fn decisive_traffic(&self) -> Option<&TrafficReading> {
        self.traffic.as_ref().filter(|traffic| match self.error_verdict() {
            Verdict::Pass => true,
            Verdict::Fail => traffic.finding == Finding::Failing,
            // The message of a hold needs the comparison more than that of a missing series.
            Verdict::Inconclusive | Verdict::NoData => traffic.finding == Finding::Failing || traffic.has_dropped,
        })
    }

    /// Returns whether the evidence is that the workload has no series.
    pub fn has_no_series(&self) -> bool {
        self.errors == ErrorReading::NoSeries && self.quiet.is_none() && self.decisive_traffic().is_none()
    }

    /// Returns whether the errors may be a burst, so that their failure does not count.
    pub fn is_excused(&self) -> bool {
        matches!(self.errors, ErrorReading::Failing { excuse: Some(_), .. }) && self.decisive_traffic().is_none()
    }
}

impl DurationReading {
    fn verdict(self) -> Verdict {
        match self {
            Self::Untimed | Self::Passing(_) | Self::Excused { excuse: Excuse::RoutineSpike, .. } => Verdict::Pass,
            Self::UntimedAfterSlowness { .. } | Self::Excused { .. } => Verdict::Inconclusive,
            Self::Failing(_) => Verdict::Fail,
        }
    }

    fn finding(self) -> Finding {
        match self {
            Self::Untimed | Self::Passing(_) => Finding::Passing,
            Self::UntimedAfterSlowness { is_persistent: false } => Finding::Pending,
            Self::Excused { excuse: Excuse::WarmUp(_) | Excuse::Spike(_), is_persistent: true, .. } => Finding::Suspect,
            Self::UntimedAfterSlowness { is_persistent: true } | Self::Excused { is_persistent: true, .. } => {
                Finding::Slow
            }
            Self::Excused { measured, is_in_window: false, .. } if measured.is_severe() => Finding::Suspect,
            Self::Excused { .. } => Finding::Undecided,
            Self::Failing(_) => Finding::Failing,
        }
    }
}

impl ValuesReading {
    fn own_verdict(&self) -> Verdict {
        self.compared.as_ref().map_or_else(BadValue::verdict, |compared| compared.verdict)
    }

    /// Returns whether the query has no data, and passes nevertheless (rule 90).
    pub fn is_unchecked(&self) -> bool {
        self.may_lack_data && self.own_verdict() == Verdict::NoData
    }
}
