//! The programs that there are, each with its version and its origin.

use super::Registry;

/// A program that control planes, metrics or tests need.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Program {
    /// The API server's database.
    Etcd,
    /// The API server.
    KubeApiserver,
    /// The controllers of workloads.
    KubeControllerManager,
    /// Binds pods to nodes.
    KubeScheduler,
    /// The command line.
    Kubectl,
    /// Plays nodes whose pods run without a container.
    Kwok,
    /// Renders charts.
    Helm,
    /// Collects metrics and answers queries about them.
    Prometheus,
    /// Checks and tests rules for it.
    Promtool,
    /// Takes alerts and passes them on.
    Alertmanager,
    /// Flux's controller that applies what a source has.
    KustomizeController,
    /// Flux's controller that fetches sources.
    SourceController,
    /// Serves a registry, and puts artifacts into it.
    Crane,
    /// Argo CD's controller that compares applications with Git and syncs them.
    ArgocdApplicationController,
    /// Argo CD's controller that makes applications from a template.
    ArgocdApplicationsetController,
    /// Argo CD's server that reads repositories.
    ArgocdRepoServer,
    /// A Redis in memory, for Argo CD.
    Miniredis,
    /// Takes traces by OTLP and writes them to its log.
    Otelcol,
}

impl Program {
    /// The programs that clusters and the charts need.
    pub const CLUSTERS: [Self; 7] = [
        Self::Etcd,
        Self::KubeApiserver,
        Self::KubeControllerManager,
        Self::KubeScheduler,
        Self::Kubectl,
        Self::Kwok,
        Self::Helm,
    ];

    /// The programs of Flux, with a registry for its artifacts.
    pub const FLUX: [Self; 3] = [Self::KustomizeController, Self::SourceController, Self::Crane];

    /// The programs of Argo CD.
    pub const ARGO_CD: [Self; 4] = [
        Self::ArgocdApplicationController,
        Self::ArgocdApplicationsetController,
        Self::ArgocdRepoServer,
        Self::Miniredis,
    ];

    /// File name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Etcd => "etcd",
            Self::KubeApiserver => "kube-apiserver",
            Self::KubeControllerManager => "kube-controller-manager",
            Self::KubeScheduler => "kube-scheduler",
            Self::Kubectl => "kubectl",
            Self::Kwok => "kwok",
            Self::Helm => "helm",
            Self::Prometheus => "prometheus",
            Self::Promtool => "promtool",
            Self::Alertmanager => "alertmanager",
            Self::KustomizeController => "kustomize-controller",
            Self::SourceController => "source-controller",
            Self::Crane => "crane",
            Self::ArgocdApplicationController => "argocd-application-controller",
            Self::ArgocdApplicationsetController => "argocd-applicationset-controller",
            Self::ArgocdRepoServer => "argocd-repo-server",
            Self::Miniredis => "miniredis",
            Self::Otelcol => "otelcol",
        }
    }

    /// Oldest version, major and minor, that is taken when it is found: older ones were not tried.
    pub(super) fn oldest(self) -> (u32, u32) {
        match self {
            Self::Etcd => (3, 6),
            Self::KubeApiserver | Self::KubeControllerManager | Self::KubeScheduler | Self::Kubectl => (1, 34),
            Self::Kwok => (0, 8),
            Self::Helm => (4, 0),
            Self::Prometheus | Self::Promtool => (2, 42),
            Self::Alertmanager => (0, 25),
            Self::KustomizeController | Self::SourceController => (1, 10),
            Self::Crane => (0, 20),
            Self::ArgocdApplicationController | Self::ArgocdApplicationsetController | Self::ArgocdRepoServer => {
                (2, 14)
            }
            Self::Miniredis => (2, 33),
            Self::Otelcol => (0, 120),
        }
    }

    /// Arguments that make it print its version.
    pub(super) fn version_arguments(self) -> &'static [&'static str] {
        match self {
            Self::Kubectl => &["version", "--client"],
            Self::Helm => &["version", "--short"],
            Self::Crane => &["version"],
            _ => &["--version"],
        }
    }

    /// The package that has it compiled. Those of etcd are too old for an API server, kwok has none, and Debian's
    /// Alertmanager runs only where it is installed.
    pub(super) fn package(self) -> Option<(Registry, &'static str)> {
        match self {
            Self::KubeApiserver | Self::KubeControllerManager | Self::KubeScheduler => {
                Some((Registry::CondaForge, "kubernetes-server=1.34.3"))
            }
            Self::Kubectl => Some((Registry::CondaForge, "kubernetes-client=1.34.3")),
            Self::Helm => Some((Registry::CondaForge, "kubernetes-helm=4.2.0")),
            Self::Prometheus | Self::Promtool => Some((Registry::Debian, "prometheus")),
            _ => None,
        }
    }
}

/// Programs that are obtained in one go. Each origin is a Go module in `e2e/tools`: those whose dependencies disagree
/// can't share one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// One program that is all of a cluster's: its name decides which.
    Kubernetes,
    /// The server and its tool.
    Prometheus,
    Alertmanager,
    /// Several programs, each by itself.
    Flux,
    /// One program that is all of Argo CD's.
    ArgoCd,
    /// The OpenTelemetry Collector.
    Collector,
}

impl Origin {
    /// All, the quickest first.
    pub(super) const ALL: [Self; 6] =
        [Self::Prometheus, Self::Alertmanager, Self::Collector, Self::ArgoCd, Self::Flux, Self::Kubernetes];

    /// All programs that come from it.
    pub(super) fn programs(self) -> impl Iterator<Item = Program> {
        let programs: &[Program] = match self {
            Self::Kubernetes => &Program::CLUSTERS,
            Self::Prometheus => &[Program::Prometheus, Program::Promtool],
            Self::Alertmanager => &[Program::Alertmanager],
            Self::Flux => &Program::FLUX,
            Self::ArgoCd => &Program::ARGO_CD,
            Self::Collector => &[Program::Otelcol],
        };
        programs.iter().copied()
    }

    /// Folder of its Go module.
    pub(super) fn module(self) -> &'static str {
        match self {
            Self::Kubernetes => "kubernetes",
            Self::Prometheus => "prometheus",
            Self::Alertmanager => "alertmanager",
            Self::Flux => "flux",
            Self::ArgoCd => "argo-cd",
            Self::Collector => "collector",
        }
    }

    /// True if each of its programs is compiled by itself, into a file of its name.
    pub(super) fn has_several(self) -> bool {
        matches!(self, Self::Prometheus | Self::Flux)
    }

    /// Minutes of one processor core that compiling these of its programs takes from nothing, as measured.
    pub(super) fn core_minutes(self, programs: &[Program]) -> u32 {
        match self {
            Self::Kubernetes if programs.contains(&Program::KubeApiserver) => 14,
            Self::Kubernetes => 4,
            Self::Prometheus => 7,
            Self::Alertmanager => 2,
            Self::Flux => 12,
            Self::ArgoCd => 10,
            Self::Collector => 5,
        }
    }
}
