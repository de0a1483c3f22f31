//! The third-party tools, with their minimum versions and origins.

/// The environment variable that selects the Kubernetes minor version of all clusters.
pub(crate) const KUBERNETES_VERSION_VARIABLE: &str = "TEST_KUBERNETES_VERSION";

/// A package registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Registry {
    Debian,
    CondaForge,
}

/// A third-party tool needed by control planes, monitoring or tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tool {
    /// The API server's datastore. Debian's old version is enough.
    ClusterEtcd,
    /// A current etcd, as the controller's store.
    Etcd,
    /// The Kubernetes API server.
    KubeApiserver,
    /// Runs the workload controllers.
    KubeControllerManager,
    /// Binds pods to nodes.
    KubeScheduler,
    /// The Kubernetes CLI.
    Kubectl,
    /// Simulates nodes and pods without running containers, and serves port-forward and exec.
    KubeletSimulator,
    /// Renders Helm charts.
    Helm,
    /// Scrapes metrics and serves queries.
    Prometheus,
    /// Checks and tests Prometheus rules.
    Promtool,
    /// Routes alerts to receivers.
    Alertmanager,
    /// The OCI registry of the playground.
    DockerRegistry,
    /// The Flux controller that applies manifests from a source.
    KustomizeController,
    /// The Flux controller that installs charts.
    HelmController,
    /// The Flux controller that fetches sources.
    SourceController,
    /// Serves an OCI registry and pushes artifacts to it.
    Crane,
    /// The Argo CD controller that compares applications with Git and syncs them.
    ArgocdApplicationController,
    /// The Argo CD controller that generates applications from a template.
    ArgocdApplicationsetController,
    /// The Argo CD repository server.
    ArgocdRepoServer,
    /// An in-memory Redis for Argo CD.
    Miniredis,
    /// The controller of Argo Rollouts.
    ArgoRollouts,
    /// Receives OTLP traces and logs them.
    Otelcol,
    /// Scrapes metrics and serves queries in `MetricsQL`.
    VictoriaMetrics,
    /// A web application with Prometheus metrics.
    Podinfo,
    /// A web application that pushes its metrics with the OpenTelemetry SDK.
    OtlpApp,
}

impl Tool {
    /// The tools needed by clusters and charts.
    pub const CLUSTERS: [Self; 7] = [
        Self::ClusterEtcd,
        Self::KubeApiserver,
        Self::KubeControllerManager,
        Self::KubeScheduler,
        Self::Kubectl,
        Self::KubeletSimulator,
        Self::Helm,
    ];

    /// The Flux controllers and an OCI registry for their artifacts.
    pub const FLUX: [Self; 4] = [Self::KustomizeController, Self::HelmController, Self::SourceController, Self::Crane];

    /// The Argo CD components.
    pub const ARGO_CD: [Self; 4] = [
        Self::ArgocdApplicationController,
        Self::ArgocdApplicationsetController,
        Self::ArgocdRepoServer,
        Self::Miniredis,
    ];

    /// Returns the file name of the binary.
    pub fn name(self) -> &'static str {
        match self {
            Self::ClusterEtcd | Self::Etcd => "etcd",
            Self::KubeApiserver => "kube-apiserver",
            Self::KubeControllerManager => "kube-controller-manager",
            Self::KubeScheduler => "kube-scheduler",
            Self::Kubectl => "kubectl",
            Self::KubeletSimulator => "kubelet-simulator",
            Self::Helm => "helm",
            Self::Prometheus => "prometheus",
            Self::Promtool => "promtool",
            Self::Alertmanager => "alertmanager",
            Self::KustomizeController => "kustomize-controller",
            Self::HelmController => "helm-controller",
            Self::SourceController => "source-controller",
            Self::Crane => "crane",
            Self::DockerRegistry => "docker-registry",
            Self::ArgocdApplicationController => "argocd-application-controller",
            Self::ArgocdApplicationsetController => "argocd-applicationset-controller",
            Self::ArgocdRepoServer => "argocd-repo-server",
            Self::Miniredis => "miniredis",
            Self::ArgoRollouts => "argo-rollouts",
            Self::Otelcol => "otelcol",
            Self::VictoriaMetrics => "victoria-metrics",
            Self::Podinfo => "podinfo",
            Self::OtlpApp => "otlp-app",
        }
    }

    /// Returns the minimum accepted version (major, minor) of an installed tool. Older versions are untested.
    pub(crate) fn min_version(self) -> (u32, u32) {
        match self {
            Self::ClusterEtcd => (3, 4),
            Self::Etcd => (3, 6),
            Self::KubeApiserver | Self::KubeControllerManager | Self::KubeScheduler | Self::Kubectl => (1, 34),
            Self::Helm => (4, 0),
            Self::Prometheus | Self::Promtool => (2, 42),
            Self::Alertmanager => (0, 25),
            Self::KustomizeController | Self::SourceController => (1, 10),
            Self::HelmController => (1, 7),
            Self::Crane => (0, 20),
            Self::DockerRegistry => (2, 8),
            Self::ArgocdApplicationController | Self::ArgocdApplicationsetController | Self::ArgocdRepoServer => (3, 2),
            Self::Miniredis => (2, 33),
            Self::ArgoRollouts => (1, 9),
            Self::Otelcol => (0, 120),
            Self::VictoriaMetrics => (1, 148),
            Self::Podinfo => (6, 9),
            Self::KubeletSimulator | Self::OtlpApp => (1, 0),
        }
    }

    /// Returns the arguments that print the tool's version.
    pub(crate) fn version_arguments(self) -> &'static [&'static str] {
        match self {
            Self::Kubectl => &["version", "--client"],
            Self::Helm => &["version", "--short"],
            Self::Crane => &["version"],
            _ => &["--version"],
        }
    }

    /// Returns the package with a prebuilt binary, if any. Debian's Alertmanager runs only when installed.
    pub(super) fn package(self) -> Option<(Registry, String)> {
        match self {
            Self::KubeApiserver | Self::KubeControllerManager | Self::KubeScheduler => {
                let version = self.selected_version().unwrap_or_else(|| "1.34.3".to_owned());
                Some((Registry::CondaForge, format!("kubernetes-server={version}")))
            }
            Self::ClusterEtcd => Some((Registry::Debian, "etcd-server".to_owned())),
            Self::Kubectl => Some((Registry::CondaForge, "kubernetes-client=1.34.3".to_owned())),
            Self::Helm => Some((Registry::CondaForge, "kubernetes-helm=4.2.0".to_owned())),
            Self::Prometheus | Self::Promtool => Some((Registry::Debian, "prometheus".to_owned())),
            Self::DockerRegistry => Some((Registry::Debian, "docker-registry".to_owned())),
            _ => None,
        }
    }

    /// Returns the minor version, such as `1.30`, that `TEST_KUBERNETES_VERSION` selects for this tool. The variable
    /// applies to the API server, the controller manager and the scheduler.
    pub(crate) fn selected_version(self) -> Option<String> {
        let is_server = matches!(self, Self::KubeApiserver | Self::KubeControllerManager | Self::KubeScheduler);
        std::env::var(KUBERNETES_VERSION_VARIABLE).ok().filter(|version| is_server && !version.is_empty())
    }
}

/// A group of tools that are obtained together, from one Go module in `e2e/tools`. There are several modules, because
/// their dependencies conflict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// One multi-call binary for the control plane, kubectl and Helm, dispatched by file name.
    Kubernetes,
    /// The same binary with only etcd.
    Etcd,
    KubeletSimulator,
    /// Prometheus and promtool.
    Prometheus,
    Alertmanager,
    DockerRegistry,
    /// Several separate binaries.
    Flux,
    /// One multi-call binary for all Argo CD components.
    ArgoCd,
    ArgoRollouts,
    /// The OpenTelemetry Collector.
    Collector,
    VictoriaMetrics,
    /// The applications whose requests the monitoring tests measure.
    Applications,
}

impl Origin {
    /// All origins, in the order in which they are obtained. The demo's downloads precede its only build.
    pub(crate) const ALL: [Self; 12] = [
        Self::DockerRegistry,
        Self::Prometheus,
        Self::Alertmanager,
        Self::Etcd,
        Self::VictoriaMetrics,
        Self::Applications,
        Self::Collector,
        Self::ArgoRollouts,
        Self::ArgoCd,
        Self::Flux,
        Self::Kubernetes,
        Self::KubeletSimulator,
    ];

    /// Returns the tools of this origin.
    pub(crate) fn tools(self) -> impl Iterator<Item = Tool> {
        let tools: &[Tool] = match self {
            Self::Kubernetes => &[
                Tool::ClusterEtcd,
                Tool::KubeApiserver,
                Tool::KubeControllerManager,
                Tool::KubeScheduler,
                Tool::Kubectl,
                Tool::Helm,
            ],
            Self::KubeletSimulator => &[Tool::KubeletSimulator],
            Self::Etcd => &[Tool::Etcd],
            Self::Prometheus => &[Tool::Prometheus, Tool::Promtool],
            Self::Alertmanager => &[Tool::Alertmanager],
            Self::DockerRegistry => &[Tool::DockerRegistry],
            Self::Flux => &Tool::FLUX,
            Self::ArgoCd => &Tool::ARGO_CD,
            Self::ArgoRollouts => &[Tool::ArgoRollouts],
            Self::Collector => &[Tool::Otelcol],
            Self::VictoriaMetrics => &[Tool::VictoriaMetrics],
            Self::Applications => &[Tool::Podinfo, Tool::OtlpApp],
        };
        tools.iter().copied()
    }

    /// Returns the directory name of the Go module.
    pub(crate) fn module(self) -> &'static str {
        match self {
            Self::Kubernetes | Self::Etcd => "kubernetes",
            Self::KubeletSimulator => "kubelet-simulator",
            Self::Prometheus => "prometheus",
            Self::Alertmanager => "alertmanager",
            Self::DockerRegistry => "docker-registry",
            Self::Flux => "flux",
            Self::ArgoCd => "argo-cd",
            Self::ArgoRollouts => "argo-rollouts",
            Self::Collector => "collector",
            Self::Applications => "applications",
            Self::VictoriaMetrics => "victoria-metrics",
        }
    }

    /// Returns true if each tool is built as its own binary.
    pub(crate) fn has_separate_binaries(self) -> bool {
        matches!(self, Self::Prometheus | Self::Flux | Self::Applications)
    }

    /// Returns the measured CPU time, in core-minutes, to build the given tools with a cold cache.
    pub(crate) fn core_minutes(self, tools: &[Tool]) -> u32 {
        match self {
            Self::Kubernetes if tools.contains(&Tool::KubeApiserver) => 14,
            Self::Kubernetes | Self::DockerRegistry => 4,
            Self::Prometheus | Self::ArgoRollouts => 7,
            Self::Alertmanager | Self::Etcd | Self::VictoriaMetrics | Self::Applications => 2,
            Self::KubeletSimulator => 1,
            Self::Flux => 22,
            Self::ArgoCd => 10,
            Self::Collector => 5,
        }
    }
}

/// Returns true if `FROM_SOURCE` is set. All tools are then built at the version in `go.mod`, ignoring installed ones.
pub(super) fn is_source_build_forced() -> bool {
    std::env::var_os("FROM_SOURCE").is_some_and(|value| !value.is_empty())
}
