# Default values for rollout-member. `make fix` generates docs/reference/helm-values.md from the comment above each key.
# No value is required: `kubectl clusterrollout enroll` creates a Secret with the member name and the hub address.

# Namespace of the agent, if it differs from the release namespace. The namespace must exist. Object names are fixed, so
# a cluster can run only one installation. On the hub, use `rollout-agent`: the controller's namespace is rejected.
namespace: ""

member:
  # Name of this cluster. Must match its MemberCluster on the hub and its certificate. Defaults to the enrolled name.
  name: ""

hub:
  # Base URLs of the controller's agent listener, for example `["https://rollout.example.com:7443"]`. The agent fails
  # over to the next URL when one is unreachable. Defaults to the URLs from enrollment.
  urls: []
  # Proxy for connections to the hub, for example `http://proxy:3128`. For a proxy with a password, set
  # `CLUSTER_AGENT_PROXY` from a Secret in `extraEnv` instead.
  proxy: ""
  # Namespace of the controller, if this cluster is the hub. The agent cannot change anything in it. Helm detects it at
  # installation. Set it if the chart is rendered without cluster access and the namespace is not `rollout-system`.
  namespace: ""

image:
  # Agent image repository.
  repository: registry.example.com/cluster-agent
  # Image tag, or `TAG@sha256:DIGEST`. Defaults to the chart's `appVersion`.
  tag: ""
  # Image digest (`sha256:...`). Takes precedence over the tag.
  digest: ""
  # CPU architecture, if the image has only one. Pods then run only on such nodes.
  # `make publish` sets this value for a build with one architecture.
  architecture: ""
  # Image pull policy.
  pullPolicy: IfNotPresent
# Secrets with registry credentials, for example `[{name: registry}]`.
imagePullSecrets: []

serviceAccount:
  # Create the ServiceAccount. If false, a ServiceAccount with this name must exist.
  create: true
  # Name of the agent's ServiceAccount.
  name: cluster-agent
  # Annotations for the ServiceAccount.
  annotations: {}

tls:
  # Secret with `ca.crt`, `tls.crt` and `tls.key` from an external issuer, such as cert-manager. Requires `member.name`
  # and `hub.urls`. If empty, the hub issues the certificate.
  secretName: ""

log:
  # Log format: `json` or `text`.
  format: json

webhook:
  # Port of the `/reconcile` webhook (mutual TLS). The webhook is optional, because assignments also arrive on the stream
  # that the agent opens. To use it, set `spec.connection.endpoint` in the MemberCluster.
  port: 9443
  service:
    # Service type. A hub outside this cluster needs `LoadBalancer` or `NodePort` to call the webhook.
    type: ClusterIP
    # Annotations for the Service.
    annotations: {}

operations:
  # Port for `/healthz`, `/readyz` and `/metrics`.
  port: 8081

prometheus:
  # Base URL of this cluster's Prometheus, for example `http://prometheus.monitoring:9090`. The agent queries it for
  # rollouts with `analysis.from: Member`, and for all if the hub has `gates.from: Member`. If empty, such rollouts are put on hold.
  url: ""
  # Headers to send with each query, for example `{X-Scope-OrgID: shop}`. Do not use them for credentials.
  headers: {}
  # Secret to mount at `/etc/cluster-agent/prometheus`.
  filesSecretName: ""
  # Key of a bearer token in that Secret.
  tokenKey: ""
  # Key of a PEM-encoded CA bundle in that Secret, for verifying the server.
  caKey: ""
  # Key of a PEM-encoded client certificate in that Secret.
  certKey: ""
  # Key of that certificate's private key in that Secret.
  privateKeyKey: ""
  # User name for basic authentication.
  username: ""
  # Key of its password in that Secret.
  passwordKey: ""
  # Headers whose values are in that Secret, for example `{X-Api-Key: api-key}`.
  headerKeys: {}
  # OAuth 2.0 client credentials: `tokenUrl`, `clientId` and `clientSecretKey`, and optionally `scopes`, `endpointParams` and
  # `caKey`. The keys are in that Secret.
  oauth2: {}

# Resources of each agent pod.
resources:
  requests:
    cpu: 100m
    memory: 64Mi
  limits:
    memory: 256Mi

permissions:
  # What rollouts may change. `images`: only the images of existing workloads, and the rolling update fields that a pod
  # canary borrows; a new image can use its pod's Secrets and
  # ServiceAccount. `namespaces`: also the usual kinds of a chart in `permissions.namespaces`, without `bind`,
  # `escalate`, `impersonate`, Pod Security labels or reading Secrets; but pods can mount the Secrets and use the
  # ServiceAccounts of their namespace, and can take over a node unless Pod Security admission prevents it.
  # `cluster-admin`: every kind, also in `kube-system`; the agent's token, which is on every node, controls the cluster.
  preset: images
  # Namespaces for the preset `namespaces`, at most 50. Add further kinds with `manifests`. Missing ones are created
  # with the Pod Security level `baseline`. `helm template` and Argo CD cannot see which are missing, and label none.
  namespaces: []
  # Addresses that Services in these namespaces may add to `externalIPs`. Such a Service receives the whole cluster's
  # traffic to the address.
  externalIPs: []

workloads:
  # Namespaces in which rollouts may change images. They must exist when the chart is installed. Defaults to all except
  # `kube-system` and the agent's namespace.
  namespaces: []
  # Install an admission policy that restricts the agent to image changes, except in the kinds and namespaces that
  # `manifests` names. This limits the impact of a stolen token. Disable it if a mutating webhook changes other spec
  # fields on every update. The policy also allows the rolling update fields that a pod canary borrows.
  imagesOnly: true

admission:
  # Keys of labels and annotations that mutating webhooks set on the agent's writes. The admission policies reject all
  # other changes to the labels and annotations of workloads and of the agent's own objects.
  ignoredMetadataKeys: []

stuckPods:
  # Allow the agent to delete StatefulSet pods that never became ready, which Kubernetes does not replace after a
  # rollback. If false, the agent reports `NeedsPodDeletion`, and you delete the pods.
  # Also needed to retry an analysis Job that has an injected sidecar.
  delete: true

failures:
  # Number of log lines of a failed container to report to the hub, from 0 to 10. Anyone who can read rollouts on the
  # hub can read these lines.
  logLines: 0

manifests:
  # Resources that rollouts with `spec.manifests` or `workload.set` may manage, per namespace. A rule for `secrets`
  # allows only creating empty ones. `kubectl clusterrollout permissions` prints the values for a rollout. For example:
  # `[{namespace: shop, rules: [{apiGroups: [""], resources: [configmaps, services]}]}]`.
  namespaced: []
  # Create the namespaces in `namespaced` that do not exist. Helm never deletes them. If false, they must exist when the
  # chart is installed.
  createNamespaces: false
  cluster:
    # Resources that rollouts may manage in all namespaces, and cluster-scoped resources, for example
    # `[{apiGroups: [""], resources: [namespaces]}]`. These rules exclude `kube-system`, the agent's namespace and the
    # hub's namespaces.
    rules: []
    # Allow the ClusterRoles and ClusterRoleBindings that these rules name, which amounts to cluster-admin.
    # In an entry of `namespaced`, the same setting lets its Roles and RoleBindings grant any permission.
    rbacEscalation: false
  # Allow rollouts to set `pod-security.kubernetes.io/*` labels on namespaces. Users who can deploy to a namespace could
  # then allow privileged pods in it.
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

traces:
  # OTLP/gRPC endpoint for traces, for example `http://collector.observability:4317`. If empty, tracing is disabled.
  endpoint: ""

monitoring:
  # Create a PodMonitor and a PrometheusRule. Requires the Prometheus Operator CRDs.
  enabled: false
  # Labels that your Prometheus selects on, for example `{release: prometheus}`.
  labels: {}

# Number or percentage of agent pods that an update replaces at a time. One running agent is enough for a cluster.
maxUnavailable: "10%"

# PriorityClass of the agent pods.
priorityClassName: ""
# Additional annotations for the agent pods.
podAnnotations: {}
# Additional labels for the agent pods.
podLabels: {}
# Node selector for the agent pods.
nodeSelector: {}
# Tolerations for the agent pods. The default supports clusters that have only control plane nodes.
tolerations:
- key: node-role.kubernetes.io/control-plane
  operator: Exists
  effect: NoSchedule
# Affinity for the agent pods.
affinity: {}
# DNS settings of the agent pods, for example `{options: [{name: ndots, value: "3"}]}`.
dnsConfig: {}
# Additional `/etc/hosts` entries for the agent pods, for example `[{ip: 10.0.0.7, hostnames: [rollout.example.com]}]`.
hostAliases: []
# Additional labels for all objects and pods. Selectors and volume claims do not get them.
commonLabels: {}
# Security context of the agent pods, in addition to `runAsNonRoot` and the default seccomp profile. On OpenShift, which
# assigns the IDs, set `enabled` to false.
podSecurityContext:
  enabled: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
# Security context of the containers, in addition to a read-only root file system, no capabilities and no privilege
# escalation.
securityContext: {}
# Additional environment variables for the agent pods, for example `[{name: HTTPS_PROXY, value: "http://proxy:3128"}]`.
extraEnv: []
# Additional volumes for the agent pods.
extraVolumes: []
# Additional volume mounts for the agent pods.
extraVolumeMounts: []
# Additional arguments for the agent.
extraArgs: []
