# What each value of `permissions.preset` adds to the `manifests` value. `kubectl clusterrollout permissions` also reads
# this file. `rules` apply in each of `permissions.namespaces`. Every other key enables that field of `manifests`.
images: {}
namespaces:
  createNamespaces: true
  # RBAC cannot express "everything except Secrets", so the kinds are listed. Left out on purpose: quotas and limit ranges,
  # endpoints (CVE-2021-25740), and kinds with which Argo CD or Flux would apply other objects with their own permissions.
  rules:
  - apiGroups: [""]
    # `namespaces` means the Namespace object itself, and `secrets` means creating empty ones.
    resources: [configmaps, events, namespaces, persistentvolumeclaims, pods, secrets, serviceaccounts, services]
  - {apiGroups: [apps], resources: [daemonsets, deployments, replicasets, statefulsets]}
  - {apiGroups: [autoscaling], resources: [horizontalpodautoscalers]}
  - {apiGroups: [batch], resources: [cronjobs, jobs]}
  - {apiGroups: [coordination.k8s.io], resources: [leases]}
  - {apiGroups: [events.k8s.io], resources: [events]}
  - {apiGroups: [networking.k8s.io], resources: [ingresses, networkpolicies]}
  - {apiGroups: [policy], resources: [poddisruptionbudgets]}
  - {apiGroups: [rbac.authorization.k8s.io], resources: [rolebindings, roles]}
  - {apiGroups: [autoscaling.k8s.io], resources: [verticalpodautoscalers]}
  - {apiGroups: [cert-manager.io], resources: [certificates, issuers]}
  - {apiGroups: [external-secrets.io], resources: [externalsecrets]}
  - {apiGroups: [gateway.networking.k8s.io], resources: [grpcroutes, httproutes]}
  - {apiGroups: [keda.sh], resources: [scaledobjects, triggerauthentications]}
  - {apiGroups: [monitoring.coreos.com], resources: [podmonitors, prometheusrules, servicemonitors]}
cluster-admin:
  clusterAdmin: true
  podSecurityLabels: true
