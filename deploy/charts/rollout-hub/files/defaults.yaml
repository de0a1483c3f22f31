# Generated from values.yaml by `make bases`. Do not edit.
admission:
  ignoredMetadataKeys: []
affinity: {}
agents:
  address: ''
  image: ''
  port: 7443
  service:
    annotations: {}
    externalTrafficPolicy: ''
    loadBalancerClass: ''
    loadBalancerSourceRanges: []
    nodePort: 0
    type: LoadBalancer
alerts:
  alertmanagers: []
  externalUrl: ''
  filesSecretName: ''
  labels: {}
  resendSeconds: 30
  warmUpSeconds: 150
commonLabels: {}
dashboard:
  exposed: false
  exposedPort: 8082
  login: Exposed
  port: 8080
  proxySecretName: ''
  service:
    annotations: {}
    externalTrafficPolicy: ''
    loadBalancerSourceRanges: []
    port: 80
    type: ClusterIP
discovery:
  groups:
  - system:authenticated
dnsConfig: {}
extraArgs: []
extraContainers: []
extraEnv: []
extraVolumeMounts: []
extraVolumes: []
gates:
  allowedPrometheusOrigins: []
  from: Hub
  successRate: {}
  whenUnconfigured: Hold
hostAliases: []
hubMember: hub
image:
  architecture: ''
  digest: ''
  pullPolicy: IfNotPresent
  repository: registry.example.com/global-controller
  tag: ''
imagePullSecrets: []
inventory:
  extraArgs: []
  from: []
  namespaces: []
log:
  format: json
monitoring:
  enabled: false
  labels: {}
namespace: ''
networkPolicy:
  dashboardFrom: []
  enabled: true
nodeSelector: {}
notifications:
  externalUrl: ''
  filesSecretName: ''
  receivers: []
operations:
  login: true
  port: 8081
podAnnotations: {}
podDisruptionBudget:
  maxUnavailable: 1
podLabels: {}
priorityClassName: ''
prometheus:
  clusterValue: ''
  externalUrl: ''
  filesSecretName: ''
  labels: {}
  sources: []
  url: ''
registries: []
remoteAgents:
  affinity: {}
  analysis:
    jobs:
      enabled: false
      secrets: []
      serviceAccounts: []
      unrestrictedNamespaces: []
    web:
      enabled: false
  deleteStuckPods: true
  extraArgs: []
  imagePullSecrets: []
  logLines: 0
  manifests:
    cluster:
      rbacEscalation: false
      rules: []
    namespaced: []
    podSecurityLabels: false
  memberMemoryMiB: 256
  nodeSelector: {}
  priorityClassName: ''
  replicas: 0
  serviceAccount:
    annotations: {}
  workloadNamespaces: []
replicaCount: 1
securityContext: {}
serviceAccount:
  annotations: {}
  create: true
  name: global-controller
store:
  cluster: rollout
  electionTimeoutMillis: 1000
  etcd:
    endpoints: []
    filesSecretName: ''
    user: ''
  history:
    days: 400
    detailDays: 30
    maxMebibytes: 0
  size: 10Gi
  storageClassName: ''
tls:
  certificateDays: 90
  secretSuffix: ''
topologySpreadConstraints: []
traces:
  endpoint: ''
uninstall:
  hook: Auto
web:
  filesSecretName: ''
  sources: []
