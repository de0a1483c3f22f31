//! The names of a request's queries, and its results by name.

use crds::QueryResult;

use crate::gate::baseline::Discovery;
use crate::gate::queries::mismatch::LabelPair;
use crate::gate::{Metric, Rule, SearchQuery, Template};

/// The requests that a query reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Span {
    /// Those in the window of a measurement, or in the period of a baseline.
    Window,
    /// Those at the end of that time.
    Recent,
    /// Those of the last day.
    LastDay,
    /// Those of the old pods beside a canary.
    OldPods,
    /// Those of all pods of the workload, if the series selects only some.
    AllPods,
    /// Those of the series' own pods before their canary or their update.
    BeforeCanary,
    /// Those that show how a member is doing just before its update.
    Current,
}

/// What a query asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QueryName {
    /// The requests without a server error.
    Good(Span),
    /// All requests.
    Total(Span),
    /// The requests without a client or server error.
    Successful(Span),
    /// The requests without a server error that got an answer.
    Answered(Span),
    /// The successful requests in the window that were not redirected.
    Direct,
    /// The most requests per second that one pod fails.
    WorstPod,
    /// The factor to which the requests often fall by themselves.
    UsualFall,
    /// The mean duration, in seconds.
    Duration(Span),
    /// The result of a custom query.
    Value,
    /// The state of a Job or a web check.
    Check,
    /// The denominator of a custom query that is a ratio.
    Denominator,
    /// The result of a custom query before the update, unless [`Self::Value`] is the same query.
    BaselineValue,
    /// The duration in the period of a baseline.
    BaselineDuration,
    /// The duration in a much longer period, without its incidents.
    UsualDuration,
    /// The successful requests per second between the last two scrapes.
    CurrentRate,
    /// The requests whose duration is known.
    Timed,
    /// The factor by which a cluster without the revision, or the old pods, have slowed down. Each cluster has one such query.
    Slowdown,
    /// A part of the search for the workload's instrumentation.
    Discovery(SearchQuery),
    /// Series that the workload may have instead of the expected ones.
    OtherSeries(LabelPair),
    /// The time of the namespace's latest scrape.
    LastScrape,
}

/// Returns the names of the queries of a rule.
pub(crate) fn rule_names(rule: &Rule, span: Span) -> Vec<QueryName> {
    match rule {
        Rule::SuccessRate { .. } => vec![QueryName::Good(span), QueryName::Total(span)],
        Rule::Duration { .. } => vec![QueryName::Duration(span)],
        Rule::Values { .. } => vec![QueryName::Value],
        Rule::Check { .. } => vec![QueryName::Check],
    }
}

/// Templates that are rendered together, with the names of the resulting queries. A check has a name, but no template.
#[derive(Default)]
pub(super) struct NamedTemplates<'a> {
    pub names: Vec<QueryName>,
    pub templates: Vec<&'a Template>,
}

impl<'a> NamedTemplates<'a> {
    pub fn one(name: QueryName, template: &'a Template) -> Self {
        Self { names: vec![name], templates: vec![template] }
    }

    /// Returns the queries of a metric's rule.
    pub fn of_rule(metric: &'a Metric, discovery: Discovery, span: Span) -> Self {
        Self { names: rule_names(&metric.rule, span), templates: metric.templates(discovery) }
    }

    /// Like [`Self::of_rule`], with the query that shows the requests without an answer.
    pub fn of_requests(metric: &'a Metric, discovery: Discovery, span: Span) -> Self {
        let answered = metric.rate_queries(discovery).map(|all| &all.answered);
        Self::of_rule(metric, discovery, span).and(QueryName::Answered(span), answered)
    }

    /// Adds the queries that distinguish successful answers from others.
    pub fn and_successful(self, metric: &Metric, discovery: Discovery) -> Self {
        let built_in = metric.rate_queries(discovery);
        self.and(QueryName::Successful(Span::Window), built_in.map(|all| &all.successful))
            .and(QueryName::Direct, built_in.map(|all| &all.direct))
    }

    /// Returns the queries that search for a workload's instrumentation. Empty once it is known.
    pub fn of_discovery(metric: &Metric, discovery: Discovery) -> Self {
        let queries = metric.discovery_queries(discovery).into_iter();
        let (names, templates) = queries.map(|(query, template)| (QueryName::Discovery(query), template)).unzip();
        Self { names, templates }
    }

    /// Adds a query, if there is a template for it.
    pub fn and(mut self, name: QueryName, template: Option<&'a Template>) -> Self {
        self.names.extend(template.map(|_| name));
        self.templates.extend(template);
        self
    }
}

/// The results of some queries, by name.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Results<'r> {
    names: &'r [QueryName],
    results: &'r [QueryResult],
}

impl<'r> Results<'r> {
    /// Pairs the results that a provider has returned, in the order of the queries, with their names.
    pub fn new(names: &'r [QueryName], results: &'r [QueryResult]) -> Self {
        Self { names, results }
    }

    /// Like [`Self::new`], but removes these results from the start of `remaining`.
    pub fn take(names: &'r [QueryName], remaining: &mut &'r [QueryResult]) -> Self {
        let (results, rest) = remaining.split_at(names.len().min(remaining.len()));
        *remaining = rest;
        Self { names, results }
    }

    pub fn iter(self) -> impl Iterator<Item = (QueryName, &'r QueryResult)> + Clone {
        self.names.iter().copied().zip(self.results)
    }

    /// Returns the results of all queries with this name.
    pub fn all(self, name: QueryName) -> impl Iterator<Item = &'r QueryResult> {
        self.iter().filter(move |(other, _)| *other == name).map(|(_, result)| result)
    }

    /// Returns the result of a query, or `None` if it was not sent.
    pub fn get(self, name: QueryName) -> Option<&'r QueryResult> {
        self.all(name).next()
    }

    /// Returns the value of a query, unless it has none or that is not finite.
    pub fn number(self, name: QueryName) -> Option<f64> {
        self.get(name)?.first_number()
    }

    /// Returns the result of a query for requests, unless it was not sent or has failed. No series means no requests.
    pub fn count(self, name: QueryName) -> Option<f64> {
        self.number(name).or(self.is_empty(name).then_some(0.0))
    }

    /// Returns whether a query was answered without any series.
    pub fn is_empty(self, name: QueryName) -> bool {
        self.get(name).is_some_and(|result| result.values().is_ok_and(<[f64]>::is_empty))
    }

    /// Returns the reason of the first of these queries that has failed.
    pub fn find_error(self, names: &[QueryName]) -> Option<&'r str> {
        names.iter().find_map(|name| self.get(*name)?.values().err())
    }

    /// Returns the results of the search for the instrumentation.
    pub fn discovery(self) -> impl Iterator<Item = (SearchQuery, &'r QueryResult)> {
        self.iter().filter_map(|(name, result)| match name {
            QueryName::Discovery(query) => Some((query, result)),
            _ => None,
        })
    }
}
