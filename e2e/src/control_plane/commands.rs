//! Command lines of the control plane components.
//!
//! The files they reference (certificates, keys and the kubeconfig) must exist before a component starts.
//! `ControlPlane::prepare` writes them.

use std::path::Path;

use serde_json::json;

use super::{ControlPlaneSpec, REAL_POD_LABEL, Role};
use crate::assets::{Assets, Tool};
use crate::process::Launch;

/// The minimum set of controllers needed for workloads. Each additional controller costs memory.
const CONTROLLERS: &str = "deployment-controller,replicaset-controller,statefulset-controller,daemonset-controller,\
                           job-controller,garbage-collector-controller,namespace-controller,serviceaccount-controller,\
                           serviceaccount-token-controller,ttl-after-finished-controller";

/// The ports of one control plane, all on 127.0.0.1.
pub(super) struct Ports {
    /// The etcd client port.
    pub etcd: u16,
    /// The etcd peer port. There are no peers, but etcd must listen on one.
    pub etcd_peer: u16,
    /// The API server's secure port.
    pub apiserver: u16,
    /// The port that receives the API server's plain HTTP requests to pods.
    pub pod_network: u16,
}

/// Returns the etcd command. Disables fsync, because no test simulates power loss.
pub(super) fn etcd(assets: &Assets, dir: &Path, ports: &Ports) -> Launch {
    let client = format!("http://127.0.0.1:{}", ports.etcd);
    let peer = format!("http://127.0.0.1:{}", ports.etcd_peer);
    Launch::new(assets.path(Tool::ClusterEtcd))
        .arg("--data-dir")
        .arg(dir.join("etcd"))
        .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
        .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
        .args(["--initial-cluster", &format!("default={peer}")])
        .args(["--logger", "zap", "--log-level", "warn", "--unsafe-no-fsync"])
}

/// File name of the API server's tracing configuration.
pub(super) const TRACING_FILE: &str = "tracing.yaml";

pub(super) fn apiserver(assets: &Assets, spec: &ControlPlaneSpec, ports: &Ports) -> Launch {
    let file = |name: &str| spec.dir.join(name).display().to_string();
    let launch = Launch::new(assets.path(Tool::KubeApiserver))
        .args([
            format!("--etcd-servers=http://127.0.0.1:{}", ports.etcd),
            format!("--secure-port={}", ports.apiserver),
            "--bind-address=127.0.0.1".to_owned(),
            // Without these flags, the API server looks for an external address and fails on a loopback-only machine.
            "--advertise-address=127.0.0.1".to_owned(),
            "--endpoint-reconciler-type=none".to_owned(),
            format!("--cert-dir={}", file("apiserver")),
            format!("--tls-cert-file={}", file("tls/tls.crt")),
            format!("--tls-private-key-file={}", file("tls/tls.key")),
            format!("--client-ca-file={}", file("tls/ca.crt")),
            "--service-cluster-ip-range=10.0.0.0/24".to_owned(),
            "--service-account-issuer=https://kubernetes.default.svc".to_owned(),
            format!("--service-account-key-file={}", file("service-accounts.pub")),
            format!("--service-account-signing-key-file={}", file("service-accounts.key")),
            "--allow-privileged=true".to_owned(),
            "--authorization-mode=RBAC".to_owned(),
            // `ServiceAccount` would make pods wait for a service account whose token most pods here do not need. The
            // other two plugins rely on controllers that do not run: `TaintNodesByCondition` taints new nodes as
            // not-ready, and `StorageObjectInUseProtection` adds a finalizer to volumes.
            "--disable-admission-plugins=ServiceAccount,TaintNodesByCondition,StorageObjectInUseProtection".to_owned(),
            "--profiling=false".to_owned(),
            // Debian's etcd cannot serve streaming lists. The API server would fail each one after it has started, and
            // clients would retry it instead of watching.
            "--feature-gates=WatchList=false".to_owned(),
        ])
        // The service proxy refuses loopback addresses, and the addresses of simulated pods are not on this machine.
        .env("HTTP_PROXY", &format!("http://127.0.0.1:{}", ports.pod_network))
        .env("NO_PROXY", "localhost")
        // Trade some memory for much less CPU, because many API servers share one machine.
        .env("GOGC", "300");
    // Tests use mutating admission policies instead of webhooks.
    let beta =
        ["--feature-gates=MutatingAdmissionPolicy=true", "--runtime-config=admissionregistration.k8s.io/v1beta1=true"];
    let is_member = matches!(spec.role, Role::Member { .. });
    let launch = if is_member && assets.has_beta_mutating_policies() { launch.args(beta) } else { launch };
    if spec.collector.is_none() { launch } else { launch.arg(format!("--tracing-config-file={}", file(TRACING_FILE))) }
}

/// Returns an API server tracing configuration that samples every request.
pub(super) fn tracing(collector: &str) -> String {
    format!(
        "apiVersion: apiserver.config.k8s.io/v1\nkind: TracingConfiguration\nendpoint: {collector}\n\
         samplingRatePerMillion: 1000000\n"
    )
}

pub(super) fn controller_manager(assets: &Assets, dir: &Path, kubeconfig: &Path) -> Launch {
    Launch::new(assets.path(Tool::KubeControllerManager))
        .arg("--kubeconfig")
        .arg(kubeconfig)
        .args([&format!("--controllers={CONTROLLERS}"), "--leader-elect=false", "--secure-port=0"])
        .arg("--service-account-private-key-file")
        .arg(dir.join("service-accounts.key"))
        // With the default of 20 QPS, a test's workloads would delay each other.
        .args(["--kube-api-qps=200", "--kube-api-burst=400"])
}

pub(super) fn scheduler(assets: &Assets, kubeconfig: &Path) -> Launch {
    Launch::new(assets.path(Tool::KubeScheduler))
        .arg("--kubeconfig")
        .arg(kubeconfig)
        .args(["--leader-elect=false", "--secure-port=0"])
        // The scheduler can miss that a pod's claim was bound (kubernetes#93552) and would only retry after five
        // minutes.
        .arg("--pod-max-in-unschedulable-pods-duration=1s")
}

pub(super) fn kubelet_simulator(assets: &Assets, dir: &Path, server_url: &str) -> Launch {
    let (key, value) = REAL_POD_LABEL;
    let config = json!({
        "server": server_url,
        "ca": dir.join("admin/ca.crt"),
        "certificate": dir.join("admin/tls.crt"),
        "key": dir.join("admin/tls.key"),
        "podSelector": format!("{key}!={value}"),
    });
    Launch::new(assets.path(Tool::KubeletSimulator)).args(["simulate", &config.to_string()])
}
