//! The sample workloads that run on every playground member.

use crds::WorkloadKind;

/// Namespace of the sample workloads.
pub const NAMESPACE: &str = "shop";
/// Kinds and names of the sample workloads. Each has one container, `app`.
pub const WORKLOADS: [(WorkloadKind, &str); 3] =
    [(WorkloadKind::Deployment, "checkout"), (WorkloadKind::StatefulSet, "ledger"), (WorkloadKind::DaemonSet, "edge")];

/// Returns the image reference of a sample workload.
pub fn image(name: &str, tag: &str) -> String {
    format!("registry.example.com/{name}:{tag}")
}

/// Returns the manifests of the namespace and the three workloads, with the given image tag.
pub fn workloads(tag: &str) -> String {
    let namespace = format!("apiVersion: v1\nkind: Namespace\nmetadata:\n  name: {NAMESPACE}\n");
    WORKLOADS.iter().fold(namespace, |text, (kind, name)| text + &workload(*kind, name, tag))
}

/// Returns the manifest of one workload, whose container is named `app`.
pub fn workload(kind: WorkloadKind, name: &str, tag: &str) -> String {
    // A `DaemonSet` has no replica count.
    let extra_fields = match kind {
        WorkloadKind::Deployment => "\n  replicas: 3",
        WorkloadKind::StatefulSet => "\n  replicas: 2\n  serviceName: ledger",
        WorkloadKind::DaemonSet => "",
    };
    let image = image(name, tag);
    format!(
        "---
apiVersion: apps/v1
kind: {kind}
metadata:
  name: {name}
  namespace: {NAMESPACE}
spec:{extra_fields}
  selector:
    matchLabels:
      app: {name}
  template:
    metadata:
      labels:
        app: {name}
    spec:
      # Simulated pods have no process to shut down.
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: {image}
        readinessProbe: {{httpGet: {{path: /ready, port: 8080}}}}
"
    )
}
