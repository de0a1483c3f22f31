# Default values for rollout-hub. `make fix` generates docs/reference/helm-values.md from the comment above each key.

# Namespace of the controller, if it differs from the release namespace. The namespace must exist. Object names are
# fixed, so a cluster can run only one hub.
namespace: ""

# Number of controller replicas, each with a replica of the store: 1, 3 or 5. Three replicas tolerate one failure.
# Change this value in an upgrade of its own.
replicaCount: 1

# Name of the MemberCluster that represents the hub itself. Its agent applies rollouts with `workload.location: Hub`.
# Do not change it while such a rollout exists.
hubMember: hub

image:
  # Controller image repository.
  repository: registry.example.com/global-controller
  # Image tag, or `TAG@sha256:DIGEST`. Defaults to the chart's `appVersion`.
  tag: ""
  # Image digest (`sha256:...`). Takes precedence over the tag. Requires a digest in `agents.image` too.
  digest: ""
  # CPU architecture, if the controller and agent images have only one. All pods then run only on such nodes, including
  # the agents that `enroll` installs. `make publish` sets this value for a build with one architecture.
  architecture: ""
  # Image pull policy.
  pullPolicy: IfNotPresent
# Secrets with registry credentials, for example `[{name: registry}]`.
imagePullSecrets: []

serviceAccount:
  # Create the ServiceAccount. If false, a ServiceAccount with this name must exist.
  create: true
  # Name of the controller's ServiceAccount.
  name: global-controller
  # Annotations for the ServiceAccount.
  annotations: {}

store:
  # Cluster name of the embedded store. Replicas with a different name are rejected.
  cluster: rollout
  # Time without a leader before an election, from 200 to 5000 ms. A failover takes up to twice as long. Raise it if busy
  # nodes cause elections.
  electionTimeoutMillis: 1000
  # Volume size per replica. Every write waits for an fsync on this volume, so use fast storage. To change the size
  # later, see "Expanding the volumes" in the operations guide.
  size: 10Gi
  # StorageClass of the volumes. Defaults to the cluster's default StorageClass.
  storageClassName: ""
  history:
    # Retention of finished runs, decisions and measurements, in days.
    days: 400
    # Retention of cluster changes and full-resolution measurements, in days. Older measurements are downsampled to one per minute.
    detailDays: 30
    # Size limit of the history per replica, in MiB. The oldest records are deleted first. 0 selects the default: 2048,
    # or 200 with etcd, which rejects all writes when it is full.
    maxMebibytes: 0
  etcd:
    # Endpoints of an external etcd that replaces the embedded store, for example `["https://etcd-0.etcd:2379"]`. With
    # etcd, the controller needs no volumes and no quorum of its own.
    endpoints: []
    # Secret with `ca.crt` and, if etcd requires them, `tls.crt`, `tls.key` and `password`.
    filesSecretName: ""
    # etcd user. The password is read from `store.etcd.filesSecretName`.
    user: ""

tls:
  # Set this to use certificates from an external issuer, such as cert-manager. Each replica then reads `ca.crt`,
  # `tls.crt` and `tls.key` from the Secret `POD-SUFFIX`. If empty, the controller issues all certificates, and clusters
  # join with `kubectl clusterrollout enroll`.
  secretSuffix: ""
  # Lifetime of the certificates that the controller issues, in days. They are renewed after two thirds of it.
  certificateDays: 90

gates:
  # What happens at the end of a pause if no metric source is configured: `Hold` puts the rollout on hold, and
  # `TimerOnly` continues without analysis.
  whenUnconfigured: Hold
  # Which side queries Prometheus, unless a rollout chooses: `Hub` uses `prometheus` below, and `Member` lets each agent query
  # the Prometheus in its own cluster (`prometheus.url` of the member chart).
  from: Hub
  # Settings of the default gate, unless a rollout has its own: `{minimum: "99.5%", minRequests: 100}`. `convention` restricts the search
  # for metrics to `Prometheus`, `OpenTelemetry`, `Micrometer`, `Grpc`, `Istio` or `Linkerd`. `good` and `total` replace the count of
  # server errors. They count requests, and run against the first entry of `prometheus.sources`. `duration` adds their mean duration in seconds.
  successRate: {}
  # Prometheus origins that rollouts may reference by address, for example `["https://prometheus.example.com:9090"]`.
  # They are queried without credentials. Reloaded without a restart.
  allowedPrometheusOrigins: []

prometheus:
  # URL of a Prometheus that has the metrics of all members, for example `http://prometheus.monitoring:9090`. It becomes
  # the first source, named `default`, which the default gate queries. For credentials, use `sources` instead.
  url: ""
  # URL at which browsers reach the Prometheus in `url`, for the dashboard's links to queries. Every dashboard user can see it.
  externalUrl: ""
  # Names of the labels that identify a `cluster`, a `namespace` and a `pod` in the Prometheus in `url`, for example
  # `{cluster: k8s_cluster_name}`. The usual names for the last two are found automatically.
  labels: {}
  # Value of that cluster label, if it is not the member's name: `{{labels.KEY}}` reads a label of each MemberCluster.
  clusterValue: ""
  # Prometheus servers for metric analysis. Each has a `name` and an `address`, and optionally `tls`, `bearerTokenFile`,
  # `basicAuth`, `secretRef`, `oauth2`, `headers`, `timeoutSeconds`, `retries`, `maxConcurrent`, `namespaces`, `externalUrl`,
  # `labels`, `clusterValue` and `queryLanguage` (`PromQL`, `MetricsQL` or `Other`). Reloaded without a restart.
  sources: []
  # Secret to mount at `/etc/global-controller/prometheus`, for credential and certificate files.
  filesSecretName: ""

web:
  # Servers that web checks may call. Each has a `name` and an `address`, below which rollouts can read every path, and
  # optionally `namespaces`, `methods` (default `[GET]`), `maxConcurrent`, `tls`, `bearerTokenFile`, `basicAuth`,
  # `secretRef`, `oauth2` and `headers`. Reloaded without a restart.
  sources: []
  # Secret to mount at `/etc/global-controller/web`, for credential and certificate files.
  filesSecretName: ""

alerts:
  # Alertmanagers that receive alerts for failed gates, rollbacks and waiting rollouts, and that alert gates read. Each
  # has an `address`, and optionally `haGroup`, `tls`, `bearerTokenFile`, `basicAuth`, `secretRef`, `oauth2`, `headers`
  # and `timeoutSeconds`. Every Alertmanager receives every alert. A gate needs an answer from each, or from one of
  # those with the same `haGroup`. Reloaded without a restart.
  alertmanagers: []
  # External URL of the dashboard, for the link in each alert.
  externalUrl: ""
  # Labels to add to every alert, for example `{hub: eu}`.
  labels: {}
  # Interval at which firing alerts are resent, from 1 to 300 seconds.
  resendSeconds: 30
  # Time after its start in which an Alertmanager may still lack alerts, so that no alert gate passes, from 0 to 3600
  # seconds. It must exceed the interval at which Prometheus resends alerts.
  warmUpSeconds: 150
  # Secret to mount at `/etc/global-controller/alerts`, for credential and certificate files.
  filesSecretName: ""

notifications:
  # Slack channels and signed webhooks that receive the events of rollouts. Each has a `name`, a `type` (`Webhook` or
  # `Slack`), an address, and optionally the filters `events` and `namespaces`. See `docs/guides/notifications.md`.
  # Reloaded without a restart.
  receivers: []
  # External URL of the dashboard, for the link in each notification. Defaults to `alerts.externalUrl`.
  externalUrl: ""
  # Secret to mount at `/etc/global-controller/notifications`, for `addressFile`, `signingKeyFile` and other files.
  filesSecretName: ""

# OCI repositories from which rollouts may use `spec.artifact`. If empty, none are allowed. Each entry has a `url` such as
# `oci://registry.example.com/shop`, which includes the repositories below it, and optionally `namespaces`, `secretRef`,
# `ca` (PEM) and `plainHttp`. Reloaded without a restart.
registries: []

log:
  # Log format: `json` or `text`.
  format: json

agents:
  # Port that agents connect to. The controller terminates mutual TLS, so a load balancer must pass TCP through.
  port: 7443
  # Comma-separated URLs at which member clusters reach the controller, for example `https://rollout.example.com:7443`.
  # Defaults to the address of the LoadBalancer Service.
  address: ""
  # Agent image for enrolled clusters, remote agents and the inventory importer, as `REPOSITORY:TAG` or
  # `REPOSITORY@sha256:DIGEST`. Defaults to `cluster-agent` with the registry path and tag of the controller.
  image: ""
  service:
    # Service type. Member clusters outside the hub need `LoadBalancer` or `NodePort`.
    type: LoadBalancer
    # Fixed node port, for use in `agents.address` or behind an external load balancer. 0 lets Kubernetes choose.
    nodePort: 0
    # Load balancer implementation, for example `service.k8s.aws/nlb`. Kubernetes does not allow changing it later.
    loadBalancerClass: ""
    # CIDRs that may connect to the load balancer, such as the egress addresses of the member clusters. If empty, any
    # address may connect.
    loadBalancerSourceRanges: []
    # `Local` preserves client addresses, which lets the controller limit unauthenticated clients per address. Defaults
    # to `Cluster`.
    externalTrafficPolicy: ""
    # Annotations for the Service.
    annotations: {}

remoteAgents:
  # Number of remote agents. They run on the hub and divide the agentless members (`connection.type: Kubeconfig`) among
  # themselves. 0 disables agentless mode.
  replicas: 0
  # Namespaces in which rollouts may change images. Defaults to all except `kube-system` and `rollout-system`. The hub's
  # namespaces are always excluded.
  workloadNamespaces: []
  manifests:
    # Resources that rollouts with `spec.manifests` or `workload.set` may manage on agentless members, per namespace,
    # whatever the kubeconfigs allow. For example:
    # `[{namespace: shop, rules: [{apiGroups: [""], resources: [configmaps, services]}]}]`.
    namespaced: []
    cluster:
      # Resources that rollouts may manage in all namespaces, and cluster-scoped resources. These rules exclude
      # `kube-system`, the agent's namespace and the hub's namespaces.
      rules: []
      # Allow the ClusterRoles and ClusterRoleBindings that these rules name, which amounts to cluster-admin.
      # In an entry of `namespaced`, the same setting lets its Roles and RoleBindings grant any permission.
      rbacEscalation: false
    # Allow rollouts to change `pod-security.kubernetes.io/*` labels on namespaces.
    podSecurityLabels: false
  analysis:
    jobs:
      # Run the Jobs of `analysis.metrics`, in the namespaces where rollouts may change images or create pods. Where
      # `manifests` cannot create pods, a Job gets no Secrets, API token or privileges, except those listed below.
      enabled: false
      # ServiceAccounts that Jobs may use, for example `[shop/smoke-test]`.
      serviceAccounts: []
      # Secrets that Jobs may read, for example `[shop/test-login]`.
      secrets: []
      # Namespaces in which Jobs may have any pod template, including any ServiceAccount, volume and privilege.
      unrestrictedNamespaces: []
    web:
      # Send the GET and POST requests of web checks to Services through the API server's service proxy, in the
      # namespaces where rollouts may change images or create pods.
      enabled: false
  # Allow remote agents to delete StatefulSet pods that never became ready, like `stuckPods.delete` in the member chart.
  deleteStuckPods: true
  # Memory that the assignments and API responses of one member may take, in MiB. A member that exceeds it gets the
  # condition `Connected=False`. Keep it below a third of the memory limit.
  memberMemoryMiB: 256
  # Number of log lines of a failed container to report to the hub, from 0 to 10.
  logLines: 0
  # Pull secrets of remote agents and the inventory importer. They must exist in the namespace `rollout-members`.
  # Defaults to the names in `imagePullSecrets`.
  imagePullSecrets: []
  # PriorityClass of remote agents and the inventory importer. Defaults to `priorityClassName`.
  priorityClassName: ""
  # Node selector for remote agents and the inventory importer. Defaults to `nodeSelector`.
  nodeSelector: {}
  # Tolerations for remote agents and the inventory importer. Defaults to `tolerations`.
  tolerations: []
  # Affinity for remote agents and the inventory importer. Defaults to `affinity`.
  affinity: {}
  # Additional arguments for remote agents.
  extraArgs: []
  serviceAccount:
    # Annotations for the ServiceAccounts of remote agents and the inventory importer.
    annotations: {}
  # Resources of each remote agent and of the inventory importer. Allow about 1 MiB of memory per member.
  resources:
    requests:
      cpu: 100m
      memory: 64Mi
    limits:
      memory: 1Gi

inventory:
  # Cluster inventories on the hub to import members from: `kubefed`, `cluster-profile`, `open-cluster-management`,
  # `karmada`, `cluster-api` or `argo-cd`.
  from: []
  # Namespaces that contain the inventory objects and their credentials. The importer can read all Secrets in them,
  # so ClusterRollout's own namespaces are rejected.
  namespaces: []
  # Additional arguments for the inventory importer.
  extraArgs: []

discovery:
  # Groups that may read the controller's ClusterRoleBinding, in which the kubectl plugin finds the controller's
  # namespace. Other users must pass `--controller-namespace`.
  groups: [system:authenticated]

dashboard:
  # Loopback port of the dashboard and its API, used by `kubectl port-forward` and the kubectl plugin.
  port: 8080
  # Also serve the dashboard on the pod IP and create a Service for it. Users send bearer tokens, so put an ingress with
  # TLS in front.
  exposed: false
  # Container port of the exposed dashboard.
  exposedPort: 8082
  # When users must log in. `Exposed`: on the exposed port only. `Always`: also through a port-forward. `Proxy`: at an
  # authenticating proxy; the dashboard is read-only unless the proxy passes the user's hub token in the `Authorization`
  # header.
  login: Exposed
  # Secret whose key `secret` holds at least 32 characters. The proxy sends them in the `X-Rollout-Proxy-Secret` header,
  # and the exposed port rejects all other requests. Required if `dashboard.login` is `Proxy`.
  proxySecretName: ""
  service:
    # Type of the dashboard Service.
    type: ClusterIP
    # CIDRs that may connect if the type is `LoadBalancer`. If empty, any address may connect.
    loadBalancerSourceRanges: []
    # `Local` preserves client addresses if the type is `LoadBalancer` or `NodePort`. Defaults to `Cluster`.
    externalTrafficPolicy: ""
    # Port of the dashboard Service.
    port: 80
    # Annotations for the dashboard Service.
    annotations: {}

operations:
  # Port for `/healthz`, `/readyz` and `/metrics`. It accepts both HTTP and HTTPS.
  port: 8081
  # Require a hub token with RBAC permission to `get` the non-resource URL `/metrics`. The metrics contain member and
  # rollout names.
  login: true

traces:
  # OTLP/gRPC endpoint for traces, for example `http://collector.observability:4317`. If empty, tracing is disabled.
  # Agents are configured in the rollout-member chart.
  endpoint: ""

monitoring:
  # Create a ServiceMonitor, a PrometheusRule and a Grafana dashboard. Requires the Prometheus Operator CRDs.
  enabled: false
  # Labels that your Prometheus selects on, for example `{release: prometheus}`.
  labels: {}

# Resources of each controller replica. A replica needs about 170 MiB, plus 50 KiB per member and 4 KiB per rollout and
# member. Avoid a CPU limit: throttling can cause leader elections to fail.
resources:
  requests:
    cpu: 250m
    memory: 256Mi
  limits:
    memory: 1Gi

networkPolicy:
  # Create a NetworkPolicy that allows ingress only to the agent, operations and exposed dashboard ports.
  enabled: true
  # NetworkPolicy peers that may connect to the exposed dashboard port, such as the ingress controller or the proxy:
  # `[{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: ingress}}}]`. If empty, any peer may connect.
  dashboardFrom: []

admission:
  # Keys of labels and annotations that mutating webhooks set on the Secrets and ConfigMaps that the controller and the
  # inventory importer write. The admission policies reject all other additions.
  ignoredMetadataKeys: []

uninstall:
  # When to render the post-delete hook that removes the controller's finalizers from all rollouts. `Auto`: when Helm
  # or Flux installs the chart, but not in `helm template`. `Always`: also in `helm template`, for Argo CD. `Never`: not
  # at all.
  hook: Auto
  # Resources of the hook's Job.
  resources:
    requests:
      cpu: 10m
      memory: 64Mi
    limits:
      cpu: 500m
      memory: 256Mi

podDisruptionBudget:
  # Maximum number of unavailable replicas: 0 or 1. The default does not block a node drain, even with one replica.
  maxUnavailable: 1

# PriorityClass of all pods.
priorityClassName: ""
# Additional annotations for all pods.
podAnnotations: {}
# Additional labels for all pods.
podLabels: {}
# Node selector for all pods.
nodeSelector: {}
# Tolerations for all pods.
tolerations: []
# Affinity for all pods, in addition to the chart's spread constraints for nodes and zones.
affinity: {}
# Spread constraints for all pods, which replace the chart's own. `labelSelector` defaults to the pod's component.
topologySpreadConstraints: []
# DNS settings of all pods, for example `{options: [{name: ndots, value: "3"}]}`.
dnsConfig: {}
# Additional `/etc/hosts` entries for all pods, for example `[{ip: 10.0.0.7, hostnames: [rollout.example.com]}]`.
hostAliases: []
# Additional labels for all objects and pods. Selectors and volume claims do not get them.
commonLabels: {}
# Security context of all pods, in addition to `runAsNonRoot` and the default seccomp profile. On OpenShift, which
# assigns the IDs, set `enabled` to false.
podSecurityContext:
  enabled: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
# Security context of the containers, in addition to a read-only root file system, no capabilities and no privilege
# escalation.
securityContext: {}
# Additional environment variables for all pods, for example `[{name: HTTPS_PROXY, value: "http://proxy:3128"}]`.
# `extraEnv` under `remoteAgents` or `uninstall` replaces this list for those pods, even if it is empty.
extraEnv: []
# Additional volumes for all pods.
# `extraVolumes` under `remoteAgents` or `uninstall` replaces this list for those pods, even if it is empty.
extraVolumes: []
# Additional volume mounts for all pods.
# `extraVolumeMounts` under `remoteAgents` or `uninstall` replaces this list for those pods, even if it is empty.
extraVolumeMounts: []
# Additional arguments for the controller.
extraArgs: []
# Additional containers for the controller's pods, such as a proxy that signs requests to a cloud service. They can mount
# `extraVolumes`, and default to no capabilities and no privilege escalation. They share the controller's ServiceAccount.
extraContainers: []
