# Namespace of every namespaced object. ServiceAccount and roles have fixed names, so one hub fits into a
# cluster; installing with `--namespace` of the same name keeps Helm's own record beside it.
namespace: rollout-system

# Controllers, and so replicas of the store: 1, 3 or 5. Three survive the loss of one. Change it by itself, not together
# with other values: see docs/operations.md.
replicaCount: 1

# The hub's own MemberCluster, if it has one: its agent changes the objects of rollouts with `workload.location: Hub`. Change it
# only while there is no such rollout.
hubMember: hub

image:
  repository: registry.example.com/global-controller
  # Default: the chart's appVersion.
  tag: ""
  # "sha256:…"; wins over the tag.
  digest: ""
  pullPolicy: IfNotPresent
# Names of Secrets with registry credentials, for example [{name: registry}].
imagePullSecrets: []

serviceAccount:
  name: global-controller
  annotations: {}

store:
  # Name of the replicated store; replicas of another one are refused.
  cluster: rollout
  # Volume of each replica. An acknowledged write waits for this disk: take a fast one.
  size: 10Gi
  # Default: the cluster's default StorageClass.
  storageClassName: ""
  # How much is kept of the past: runs that have ended, decisions, and what gates measured. The oldest goes first.
  history:
    # Days for runs, decisions and curves.
    days: 400
    # Days for each single measurement; older curves have one a minute.
    detailDays: 30
    # MiB on the volume of each replica. 0: 2048, or 200 in an etcd, which refuses every write once it is full.
    maxMebibytes: 0
  # An etcd that you run and trust, in the place of the replicated store; then there are no volumes, and any of the
  # replicas may fail.
  etcd:
    # Its members, for example ["https://etcd-0.etcd:2379", "https://etcd-1.etcd:2379"]. Empty: none.
    endpoints: []
    # Secret with ca.crt, and if the etcd asks for them tls.crt and tls.key, and password.
    filesSecretName: ""
    # User whose password is in that Secret.
    user: ""

tls:
  # Empty: the controller makes all certificates itself, and clusters join by `kubectl clusterrollout enroll`.
  # Otherwise somebody else does, such as cert-manager: each replica's is in Secret `<pod>-<secretSuffix>` with ca.crt,
  # tls.crt and tls.key. deploy/README.md says what is in them.
  secretSuffix: ""
  # Life of the certificates that the controller makes, in days. They are renewed after two thirds of it.
  certificateDays: 90

gates:
  # At the end of a pause, when no metric source is configured: Hold (wait for a person) or TimerOnly (go on).
  whenUnconfigured: Hold
  # What a pause checks unless the rollout says otherwise: {minimum: "99.5%", good: PromQL, total: PromQL,
  # minRequests: 100}. Both queries count requests and are put to the first of prometheus.sources.
  successRate: {}
  # Origins of Prometheus servers that rollouts may name by their address, for example ["https://prometheus.example.com:9090"].
  # They are asked without credentials. A change needs no restart.
  allowedPrometheusOrigins: []

prometheus:
  # Servers that gates may ask, as deploy/README.md describes them. A change needs no restart.
  sources: []
  # Secret whose keys become files below /etc/global-controller/prometheus, for bearerTokenFile, basicAuth and tls.
  filesSecretName: ""

alerts:
  # Alertmanagers that are told of failed gates, rollbacks and what waits, as deploy/README.md describes them; each is
  # told of all. A change needs no restart.
  alertmanagers: []
  # Where people find the dashboard; linked in each alert.
  externalUrl: ""
  # Labels that each alert gets, for example {hub: eu}.
  labels: {}
  # How often an alert that lasts is repeated, 1 to 300.
  resendSeconds: 30
  # The token that an Alertmanager needs to tell of alerts, which gates heed: {secretRef: {name: …, key: …}} or
  # {bearerTokenFile: …}. Empty: nobody may.
  webhook: {}
  # Secret whose keys become files below /etc/global-controller/alerts, for bearerTokenFile, basicAuth and tls.
  filesSecretName: ""

log:
  # json or text.
  format: json

# Where agents connect. TLS ends in the controller, so anything in front has to pass TCP through.
agents:
  port: 7443
  # URLs at which members reach it, separated by commas, for example "https://rollout.example.com:7443". Empty: the
  # address that the Service of type LoadBalancer gets.
  address: ""
  # Image of the agent for clusters that are enrolled. Empty: cluster-agent beside the controller's own, of its tag.
  image: ""
  service:
    # LoadBalancer, NodePort or ClusterIP. Members outside of this cluster need one of the first two.
    type: LoadBalancer
    annotations: {}

# Hosts look after members without an agent: MemberClusters with connection.type Kubeconfig. They share them.
hosts:
  # 0: none.
  replicas: 0
  # As in the member's chart: namespaces in which images may change (empty: all but kube-system and rollout-system), whether
  # rollouts may set labels of Pod Security, and the lines of a failed container's log that the hub is told.
  workloadNamespaces: []
  podSecurityLabels: false
  logLines: 0
  # A member takes about a mebibyte.
  resources:
    requests:
      cpu: 50m
      memory: 64Mi
    limits:
      memory: 1Gi

# Clusters that are registered elsewhere on the hub become members.
inventory:
  # Of kubefed, cluster-profile, open-cluster-management, karmada, cluster-api and argo-cd.
  from: []
  # Namespaces with what is registered, and with its credentials: Secrets there may be read.
  namespaces: []

# Dashboard and API for people.
people:
  # On the pod's loopback, for `kubectl port-forward` and so for the kubectl plugin.
  port: 8080
  # true: the page is also at exposedPort of the pod's address, with a Service. Put an ingress with TLS in front: people show a token.
  exposed: false
  exposedPort: 8082
  # Where people log in. Exposed: at exposedPort. Always: after a port-forward too. Proxy: at a proxy in front, which may pass
  # on the person's token for the hub in the header Authorization; without it there are no buttons.
  login: Exposed
  service:
    type: ClusterIP
    port: 80
    annotations: {}

# /healthz, /readyz and /metrics.
operations:
  port: 8081
  # Who reads /metrics shows a token of the hub with the right to get nonResourceURLs /metrics, as for Kubernetes' own
  # components: figures name every member and rollout. false: whoever reaches the port may read them.
  login: true

# Traces of runs, by OTLP over gRPC (docs/traces.md). Members' agents have a value of their own.
traces:
  # Your collector, for example http://collector.observability:4317. Empty: no traces.
  endpoint: ""

# For the Prometheus Operator: what to scrape, and rules with alerts; and a board for Grafana. docs/monitoring.md has them all.
monitoring:
  # true: its definitions must be there.
  enabled: false
  # Labels by which your Prometheus finds them, for example {release: prometheus}.
  labels: {}

# A replica takes about 100 KiB for each member whose agent it serves: raise the limit beyond 5,000 members.
resources:
  requests:
    cpu: 100m
    memory: 256Mi
  # No limit of CPU: throttled elections are lost elections.
  limits:
    memory: 1Gi

# Lets in what the ports are for, and nothing else.
networkPolicy:
  enabled: true

podDisruptionBudget:
  # Also right with one replica: it never blocks the drain of a node.
  maxUnavailable: 1

priorityClassName: ""
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
# Beside the chart's own spreading over nodes and zones.
affinity: {}
