//! Finds the workloads that the options name, with their timelines, or says what the server has instead.

use std::collections::{BTreeMap, BTreeSet};

use crds::{MeasuredWorkload, WorkloadKind};
use futures::{StreamExt as _, stream};
use rollout_core::{PastGate, TimeDelta, Timestamp, format_list, pod_name_pattern};

use crate::error::Error;
use crate::options::{Options, Progress, Task};
use crate::scan::{Outline, PART, Scan};
use crate::server::Server;
use crate::signals::{Scope, Search, Signal};
use crate::timeline::{Span, Timeline};
use crate::wave::format_span;
use crate::workload::{Workload, cluster_name};

/// How far before the period the templates are read. A return to a template from before that looks like a release.
const LEAD: TimeDelta = TimeDelta::from_days(1);

/// The shortest gap that gets a note. The scan of the whole period sees no shorter one.
const SHORTEST_NOTED_GAP: TimeDelta = TimeDelta::from_mins(15);

struct Survey<'a> {
    search: Search<'a>,
    options: &'a Options,
    /// The workloads of the rollout, if those are the wanted ones.
    listed: Vec<MeasuredWorkload>,
    progress: &'a (dyn Fn(Progress) + Sync),
    /// Unless any series has the cluster label: the first namespace with pods, and the labels that it has.
    other_labels: Option<(String, Vec<String>)>,
    has_cluster_label: bool,
    /// The workloads whose releases cannot be found.
    unreadable: Vec<String>,
    /// Those whose names are too long for the gate to select their pods.
    unselectable: Vec<String>,
    /// The workloads that the options do not name.
    unwanted: BTreeSet<String>,
}

/// Returns the wanted workloads by namespace and name, and adds to the `notes` what limits the result.
pub(crate) async fn find_workloads(
    server: &Server<'_>,
    options: &Options,
    gate: &PastGate,
    progress: &(dyn Fn(Progress) + Sync),
    notes: &mut Vec<String>,
) -> Result<Vec<Workload>, Error> {
    let rollout = options.rollout.as_ref().filter(|_| options.workload.is_none() || options.namespace.is_none());
    let mut survey = Survey {
        search: Search { server, labels: &options.labels, since: options.since - LEAD, until: options.until },
        options,
        listed: rollout.map(|rollout| gate.list_workloads(rollout)).unwrap_or_default(),
        progress,
        other_labels: None,
        has_cluster_label: false,
        unreadable: Vec::new(),
        unselectable: Vec::new(),
        unwanted: BTreeSet::new(),
    };
    let namespaces = survey.list_namespaces().await?;
    let mut outlines = Vec::new();
    for (index, namespace) in namespaces.iter().enumerate() {
        outlines
            .extend(survey.outline(namespace, index, namespaces.len()).await?.into_iter().map(|one| (namespace, one)));
    }
    survey.check_findings(&namespaces, !outlines.is_empty(), notes).await?;

    let total = outlines.len();
    let refinements = outlines
        .into_iter()
        .map(async |(namespace, ((name, kind), outline))| survey.scan(namespace).refine(name, kind, outline).await);
    let mut refinements =
        stream::iter(refinements.collect::<Vec<_>>()).buffered(options.concurrency.max(1)).enumerate();
    let mut workloads = Vec::new();
    while let Some((index, workload)) = refinements.next().await {
        workloads.extend(workload.map_err(Error::Query)?);
        progress(Progress { task: Task::FindReleases, done: index + 1, total });
    }
    let starts = workloads.iter().flat_map(|workload| workload.timelines.values()).filter_map(Timeline::start);
    if let Some(start) = starts.min().filter(|start| *start > options.since) {
        notes.push(format!("The data begins only at about {}.", start.to_time().0));
    }
    notes.extend(describe_gaps(&workloads, options.since));
    Ok(workloads)
}

/// Names the periods in which a cluster has no sample of any workload, because they can hide a release together with its revert.
fn describe_gaps(workloads: &[Workload], since: Timestamp) -> Option<String> {
    let mut clusters: BTreeMap<&str, Vec<Span>> = BTreeMap::new();
    for (cluster, timeline) in workloads.iter().flat_map(|workload| &workload.timelines) {
        clusters.entry(cluster).or_default().extend(timeline.spans());
    }
    let mut gaps = Vec::new();
    for (cluster, mut spans) in clusters {
        spans.sort_by_key(|span| span.start);
        let mut end = spans.first().map_or(since, |span| span.end);
        for span in spans {
            if span.start > since && span.start >= end + SHORTEST_NOTED_GAP {
                gaps.push(format!(
                    "{} on {} from {}",
                    format_span(span.start - end),
                    cluster_name(cluster),
                    end.to_time().0
                ));
            }
            end = end.max(span.end);
        }
    }
    (!gaps.is_empty()).then(|| format!("A release may be missing where there is no sample: {}.", format_list(&gaps)))
}

impl<'a> Survey<'a> {
    async fn list_namespaces(&self) -> Result<Vec<String>, Error> {
        if let Some(namespace) = &self.options.namespace {
            return Ok(vec![namespace.clone()]);
        }
        let listed: BTreeSet<_> = self.listed.iter().map(|workload| workload.namespace.clone()).collect();
        if !listed.is_empty() {
            return Ok(listed.into_iter().collect());
        }
        self.search.list_namespaces().await.map_err(|failure| match failure {
            prometheus_query::QueryFailure::Http { status: 403, .. } | prometheus_query::QueryFailure::BadQuery(_) => {
                Error::Namespaces(failure)
            }
            failure => Error::Query(failure),
        })
    }

    fn scan(&self, namespace: &'a str) -> Scan<'a> {
        let Search { server, labels, since, until } = self.search;
        Scan { server, labels, namespace, since, until }
    }

    fn is_wanted(&self, namespace: &str, name: &str) -> bool {
        if let Some(wanted) = &self.options.workload {
            return wanted == name;
        }
        let is_listed = |one: &MeasuredWorkload| {
            one.name == name && (one.namespace == namespace || self.options.namespace.is_some())
        };
        self.listed.is_empty() || self.listed.iter().any(is_listed)
    }

    /// Returns the wanted workloads of the namespace with this `index` among `count`.
    async fn outline(
        &mut self,
        namespace: &'a str,
        index: usize,
        count: usize,
    ) -> Result<BTreeMap<(String, WorkloadKind), Outline>, Error> {
        let Search { since, until, .. } = self.search;
        let days = |at: Timestamp| usize::try_from((at - since).as_secs() / PART.as_secs()).unwrap_or(0);
        let report = |done| {
            (self.progress)(Progress {
                task: Task::Scan,
                done: index * days(until) + done,
                total: count * days(until),
            });
        };
        report(0);
        let signals = self.search.find_signals(namespace).await.map_err(Error::Query)?;
        let on_part = |signal: usize, at| report((signal * days(until) + days(at)) / signals.len());
        let mut outlines = self.scan(namespace).outline(&signals, on_part).await.map_err(Error::Query)?;
        self.has_cluster_label |= outlines.values().flat_map(Outline::clusters).any(|cluster| !cluster.is_empty());
        if let Some(signal) = signals.last().filter(|_| !self.has_cluster_label && self.other_labels.is_none()) {
            let selector = Signal::select(*signal, Scope { labels: self.search.labels, namespace, workload: None });
            self.other_labels = Some((namespace.to_owned(), self.search.list_labels(&selector).await));
        }
        outlines.retain(|(name, kind), outline| {
            if !self.is_wanted(namespace, name) {
                self.unwanted.insert(name.clone());
                return false;
            }
            let id = MeasuredWorkload {
                kind: kind.as_str().to_owned(),
                namespace: namespace.to_owned(),
                name: name.clone(),
            };
            let has_pattern = pod_name_pattern(&id).is_some();
            if !has_pattern {
                self.unselectable.push(name.clone());
            } else if !outline.has_templates() {
                self.unreadable.push(name.clone());
            }
            has_pattern && outline.has_templates()
        });
        Ok(outlines)
    }

    /// Fails if there is nothing to replay, or if the cluster label is wrong.
    async fn check_findings(
        &self,
        namespaces: &[String],
        has_workloads: bool,
        notes: &mut Vec<String>,
    ) -> Result<(), Error> {
        if !has_workloads && self.unreadable.is_empty() && self.unselectable.is_empty() {
            return Err(self.explain_absence(namespaces).await);
        }
        if let Some((namespace, labels)) =
            self.other_labels.clone().filter(|_| has_workloads && !self.has_cluster_label)
        {
            let label = self.options.labels.cluster.clone();
            if self.options.requires_cluster_label {
                return Err(Error::NoClusterLabel { namespace, label, labels });
            }
            notes.push(format!(
                "No series has the label {label}, so all are one cluster. If another label names the cluster, pass it as --cluster-label. They have: {}.",
                labels.join(", ")
            ));
        }
        if !self.unselectable.is_empty() {
            let names = format_list(&self.unselectable);
            notes.push(format!(
                "Not replayed, because Kubernetes cuts names of over 56 characters in those of the pods: {names}."
            ));
        }
        if !self.unreadable.is_empty() {
            notes.push(format!(
                "The pod names of {} show no template, so their releases can be found only with kube-state-metrics.",
                format_list(&self.unreadable)
            ));
        }
        Ok(())
    }

    async fn explain_absence(&self, namespaces: &[String]) -> Error {
        if !self.unwanted.is_empty() {
            let listed = || self.listed.iter().map(|workload| workload.name.clone()).collect();
            let wanted = self.options.workload.clone().map_or_else(listed, |name| vec![name]);
            return Error::UnknownWorkload { wanted, others: self.unwanted.iter().cloned().collect() };
        }
        match (namespaces.first(), self.search.list_namespaces().await) {
            (Some(namespace), Err(_)) => Error::EmptyNamespace { namespace: namespace.clone(), others: Vec::new() },
            (Some(namespace), Ok(mut others)) if others.iter().any(|other| other != namespace) => {
                others.retain(|other| other != namespace);
                Error::EmptyNamespace { namespace: namespace.clone(), others }
            }
            _ => Error::NoPods { labels: self.search.list_labels("up").await },
        }
    }
}
