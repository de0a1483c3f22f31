//! The arguments of `replay`.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::Args;
use crds::Seconds;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use rollout_core::{SourceLabels, Timestamp};
use server_client::PrometheusFlags;

use crate::arguments::{ControllerOptions, Format, parse_dns_label};

const DAY_SECONDS: i64 = 86_400;
/// The length of the period without `--since`.
const DEFAULT_DAYS: i64 = 30;
/// Maximum length of the period. It covers a retention of 13 months.
const MAX_DAYS: i64 = 400;
/// Maximum length of an object's name.
const MAX_WORKLOAD_BYTES: usize = 253;

/// Show what the gate would have done to past releases
///
/// Finds the releases of each workload in Prometheus, judges them with the gate, and suggests settings where the defaults do not
/// fit. Changes nothing. With --prometheus, it needs no hub and no kubeconfig. Exits with 0 whatever the verdicts are.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  # Replay the last 30 days of the namespace shop
  kubectl clusterrollout replay --prometheus http://thanos:9090 -n shop --since 30d

  # List the releases of one workload, and write a page with their charts
  kubectl clusterrollout replay cart --prometheus http://thanos:9090 -n shop --html cart.html

  # Replay with the gate of a rollout, from the Prometheus source of the hub
  kubectl clusterrollout replay -f rollout.yaml")]
pub(crate) struct ReplayArguments {
    /// Name of a Deployment, StatefulSet or DaemonSet whose releases are listed. Defaults to a summary of all workloads
    #[allow(clippy::doc_markdown)] // This is help text, not Markdown.
    #[arg(value_parser = parse_workload_name)]
    pub workload: Option<String>,
    /// Base URL of a Prometheus-compatible server. If omitted, a source of the hub is used
    #[arg(long = "prometheus", id = "prometheus_url", value_name = "URL")]
    pub prometheus: Option<String>,
    /// Name of the hub's Prometheus source. Defaults to the first
    #[arg(long, value_name = "NAME", value_parser = parse_dns_label, conflicts_with_all = ["prometheus_url", "PrometheusFlags"])]
    pub source: Option<String>,
    /// Namespace of the workloads. Defaults to those of the rollout in --filename, or else to all
    #[arg(short = 'n', long = "namespace", value_name = "NAMESPACE", value_parser = parse_dns_label)]
    pub workload_namespace: Option<String>,
    /// Start of the period: an age such as 14d, a date in UTC or an RFC 3339 time. Defaults to 30d before its end, at most 400d
    #[arg(long, value_name = "TIME", value_parser = parse_moment)]
    since: Option<Moment>,
    /// End of the period, in the same forms. Defaults to now
    #[arg(long, value_name = "TIME", value_parser = parse_moment)]
    until: Option<Moment>,
    /// Label that identifies a cluster. Defaults to cluster, or to that of the hub's source. Series without it are one cluster
    #[arg(long, value_name = "LABEL", value_parser = parse_label_name)]
    pub cluster_label: Option<String>,
    /// Label that has a pod's namespace, if it is not a well-known one
    #[arg(long, value_name = "LABEL", value_parser = parse_label_name)]
    namespace_label: Option<String>,
    /// Label that has a pod's name, if it is not a well-known one
    #[arg(long, value_name = "LABEL", value_parser = parse_label_name)]
    pod_label: Option<String>,
    /// File or directory with a rollout whose gate is replayed, and its strategy and templates, or - for stdin. Can be repeated
    #[arg(short, long, value_name = "FILE")]
    pub filename: Vec<String>,
    /// Also write the report, with charts, as one self-contained web page
    #[arg(long, value_name = "FILE")]
    pub html: Option<PathBuf>,
    /// Maximum number of queries in flight (1 to 64)
    #[arg(long, value_name = "NUMBER", default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=64))]
    pub concurrency: u8,
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
    #[command(flatten)]
    pub credentials: PrometheusFlags,
    #[command(flatten)]
    pub controller: ControllerOptions,
}

/// A time on the command line.
#[derive(Clone, Copy, Debug)]
enum Moment {
    Ago(Seconds),
    At(jiff::Timestamp),
}

impl Moment {
    /// Returns the Unix seconds.
    fn resolve(self, now: jiff::Timestamp) -> i64 {
        match self {
            Self::Ago(age) => now.as_second() - age.0,
            Self::At(time) => time.as_second(),
        }
    }
}

impl ReplayArguments {
    /// Returns whether the user has chosen the end of the period.
    pub(super) fn has_end(&self) -> bool {
        self.until.is_some()
    }

    /// Returns the period, which ends `now` at the latest.
    pub fn resolve_period(&self, now: jiff::Timestamp) -> Result<Range<Timestamp>> {
        let until = self.until.map_or(i64::MAX, |until| until.resolve(now)).min(now.as_second());
        let since = self.since.map_or(until - DEFAULT_DAYS * DAY_SECONDS, |since| since.resolve(now));
        ensure!(since < now.as_second(), "--since must be in the past");
        ensure!(since < until, "--since must be before --until; an age such as 7d counts back from now in both");
        ensure!(
            until - since <= MAX_DAYS * DAY_SECONDS,
            "the period is {}, maximum {MAX_DAYS}d; use a later --since",
            Seconds(until - since)
        );
        ensure!(since >= 0, "the period must not start before 1970");
        Ok(Timestamp::from_secs(since)..Timestamp::from_secs(until))
    }

    /// Returns the labels of a source, with those that the user has named instead.
    pub fn override_labels(&self, labels: SourceLabels) -> Result<SourceLabels> {
        let cluster = self.cluster_label.clone().unwrap_or(labels.cluster);
        let namespace = self.namespace_label.clone().unwrap_or(labels.namespace);
        let pod = self.pod_label.clone().unwrap_or(labels.pod);
        ensure!(
            BTreeSet::from([&cluster, &namespace, &pod]).len() == 3,
            "--cluster-label, --namespace-label and --pod-label must differ, but are {cluster}, {namespace} and {pod}"
        );
        Ok(SourceLabels { cluster, namespace, pod, cluster_value_from: None })
    }
}

fn parse_moment(text: &str) -> Result<Moment, &'static str> {
    if let Ok(age) = text.parse() {
        return Ok(Moment::Ago(age));
    }
    let time = text.parse::<jiff::Timestamp>().or_else(|_| TimeZone::UTC.to_timestamp(text.parse::<DateTime>()?));
    time.map(Moment::At)
        .map_err(|_| "must be an age such as 30d or 12h, a date such as 2026-03-01, or an RFC 3339 time")
}

fn parse_label_name(text: &str) -> Result<String, &'static str> {
    if !crds::is_series_label(text) {
        return Err("must be a label name, such as k8s_cluster_name or k8s.cluster.name");
    }
    Ok(text.to_owned())
}

fn parse_workload_name(text: &str) -> Result<String, &'static str> {
    if text.len() > MAX_WORKLOAD_BYTES || !text.split('.').all(crds::is_dns_part) {
        return Err("must be the name of a workload without its kind or namespace, such as cart");
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::cli::{Arguments, Command};

    fn parse(flags: &str) -> Result<Box<ReplayArguments>> {
        let line = format!("kubectl-clusterrollout replay {flags}");
        let Command::Replay(arguments) = Arguments::try_parse_from(line.split_whitespace())?.command else {
            unreachable!("the command is replay")
        };
        Ok(arguments)
    }

    fn resolve_period(flags: &str) -> Result<String> {
        let period = parse(flags)?.resolve_period("2026-03-31T12:00:00Z".parse().unwrap())?;
        Ok(format!("{} {}", period.start.to_time().0, period.end.to_time().0))
    }

    #[test]
    fn period_takes_ages_dates_and_times() {
        for (flags, expected) in [
            ("", "2026-03-01T12:00:00Z 2026-03-31T12:00:00Z"),
            ("--since 7d --until 12h", "2026-03-24T12:00:00Z 2026-03-31T00:00:00Z"),
            ("--until 2026-01-31", "2026-01-01T00:00:00Z 2026-01-31T00:00:00Z"),
            ("--since 2026-03-30T02:00:00+02:00 --until 2027-01-01", "2026-03-30T00:00:00Z 2026-03-31T12:00:00Z"),
        ] {
            assert_eq!(resolve_period(flags).unwrap(), expected);
        }
    }

    #[test]
    fn nonsense_is_refused_with_its_flag() {
        for (flags, expected) in [
            ("--since 1d --until 2d", "before --until"),
            ("--since 0s", "in the past"),
            ("--since 401d", "maximum 400d"),
            ("--until 99999999d", "1970"),
            ("--since yesterday", "--since"),
            ("--concurrency 0", "--concurrency"),
            ("-n Shop", "--namespace"),
            ("--pod-label a\"}", "--pod-label"),
            ("deployment/cart", "without its kind"),
            ("--prometheus a --source b", "cannot be used with"),
            ("--source b --prometheus-token-file c", "cannot be used with"),
            ("--prometheus-token-file c", "--prometheus <URL>"),
        ] {
            let error = resolve_period(flags).unwrap_err().to_string();
            assert!(error.contains(expected), "{flags}: {error}");
        }
    }

    #[test]
    fn named_labels_replace_those_of_the_source_and_must_differ() {
        let labels = |flags| parse(flags).unwrap().override_labels(SourceLabels::default());
        let expected = SourceLabels { cluster: "k8s.cluster.name".to_owned(), ..SourceLabels::default() };
        assert_eq!(labels("--cluster-label k8s.cluster.name").unwrap(), expected);
        assert!(labels("--cluster-label pod").is_err());
    }
}
