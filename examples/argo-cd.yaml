apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: storefront
spec:
  clusterSelector:
    matchLabels: {env: prod}
  workload:
    apiVersion: argoproj.io/v1alpha1
    kind: Application
    namespace: argocd
    name: storefront
    set:
    - {path: spec.source.targetRevision, value: v1.4.2}
  rolloutStrategy:
    canary:
      steps:
      - {setWeight: 10, pause: 5m}
  analysis:
    successRate:
      workloads:  # what the Application deploys
      - {kind: Deployment, namespace: shop, name: checkout}
