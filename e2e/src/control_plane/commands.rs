//! Command lines of a control plane's programs. The files that they name (certificates, keys, the kubeconfig and
//! `stages.yaml`) must exist before a program starts; `ControlPlane::prepare` writes them.

use std::path::Path;

use super::{Role, Spec};
use crate::assets::{Assets, Program};
use crate::process::Launch;

/// Controllers that a member needs for workloads; each further one costs memory.
const CONTROLLERS: &str = "deployment-controller,replicaset-controller,statefulset-controller,daemonset-controller,\
                           job-controller,garbage-collector-controller,namespace-controller,serviceaccount-controller,\
                           serviceaccount-token-controller";

/// The ports of one control plane, all on 127.0.0.1.
pub(super) struct Ports {
    /// etcd's port for its client, the API server.
    pub etcd: u16,
    /// etcd's port for other etcd servers: there are none, but it must listen.
    pub etcd_peer: u16,
    /// The API server's port, for everybody.
    pub apiserver: u16,
}

/// The database. It doesn't wait for the disk: no test cuts the power.
pub(super) fn etcd(assets: &Assets, dir: &Path, ports: &Ports) -> Launch {
    let client = format!("http://127.0.0.1:{}", ports.etcd);
    let peer = format!("http://127.0.0.1:{}", ports.etcd_peer);
    Launch::new(assets.path(Program::Etcd))
        .arg("--data-dir")
        .arg(dir.join("etcd"))
        .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
        .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
        .args(["--initial-cluster", &format!("default={peer}")])
        .args(["--log-level", "warn", "--unsafe-no-fsync"])
}

/// File with the configuration of an API server's traces.
pub(super) const TRACING: &str = "tracing.yaml";

pub(super) fn apiserver(assets: &Assets, spec: &Spec, ports: &Ports) -> Launch {
    let file = |name: &str| spec.dir.join(name).display().to_string();
    let launch = Launch::new(assets.path(Program::KubeApiserver))
        .args([
            format!("--etcd-servers=http://127.0.0.1:{}", ports.etcd),
            format!("--secure-port={}", ports.apiserver),
            "--bind-address=127.0.0.1".to_owned(),
            // Without these it looks for an address of the machine, and fails where there is only loopback.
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
            "--authorization-mode=RBAC".to_owned(),
            // Three plugins are off. `ServiceAccount` makes pods wait for their service account, whose token most pods
            // here don't need. The others rely on controllers that aren't run: `TaintNodesByCondition` puts the taint
            // "not-ready" on new nodes, and `StorageObjectInUseProtection` a finalizer on volumes.
            "--disable-admission-plugins=ServiceAccount,TaintNodesByCondition,StorageObjectInUseProtection".to_owned(),
            "--profiling=false".to_owned(),
        ])
        // A little more memory for a good deal less work: many of them share a machine.
        .env("GOGC", "300");
    // Tests use such policies in the place of webhooks.
    let beta =
        ["--feature-gates=MutatingAdmissionPolicy=true", "--runtime-config=admissionregistration.k8s.io/v1beta1=true"];
    let is_member = matches!(spec.role, Role::Member { .. });
    let launch = if is_member && assets.has_beta_mutating_policies() { launch.args(beta) } else { launch };
    if spec.collector.is_none() { launch } else { launch.arg(format!("--tracing-config-file={}", file(TRACING))) }
}

/// The configuration of an API server's traces, every one of which is sent.
pub(super) fn tracing(collector: &str) -> String {
    format!(
        "apiVersion: apiserver.config.k8s.io/v1\nkind: TracingConfiguration\nendpoint: {collector}\n\
         samplingRatePerMillion: 1000000\n"
    )
}

pub(super) fn controller_manager(assets: &Assets, dir: &Path, kubeconfig: &Path) -> Launch {
    Launch::new(assets.path(Program::KubeControllerManager))
        .arg("--kubeconfig")
        .arg(kubeconfig)
        .args([&format!("--controllers={CONTROLLERS}"), "--leader-elect=false", "--secure-port=0"])
        .arg("--service-account-private-key-file")
        .arg(dir.join("service-accounts.key"))
        // Its default of 20 requests a second makes a test's workloads wait for each other.
        .args(["--kube-api-qps=200", "--kube-api-burst=400"])
}

pub(super) fn scheduler(assets: &Assets, kubeconfig: &Path) -> Launch {
    Launch::new(assets.path(Program::KubeScheduler))
        .arg("--kubeconfig")
        .arg(kubeconfig)
        .args(["--leader-elect=false", "--secure-port=0"])
        // It may miss that a pod's claim was bound (kubernetes#93552), and would look again only after five minutes.
        .arg("--pod-max-in-unschedulable-pods-duration=1s")
}

pub(super) fn kwok(assets: &Assets, dir: &Path, kubeconfig: &Path) -> Launch {
    Launch::new(assets.path(Program::Kwok))
        .arg("--kubeconfig")
        .arg(kubeconfig)
        .arg("--config")
        .arg(dir.join("stages.yaml"))
        .args(["--manage-all-nodes=true", "--node-ip=127.0.0.1"])
}
