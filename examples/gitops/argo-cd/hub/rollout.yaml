apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: checkout
spec:
  clusterSelector:
    matchLabels: {env: prod}
  workload:
    apiVersion: argoproj.io/v1alpha1
    kind: Application
    location: Hub
    namespace: argocd
    name: "checkout-{{cluster}}"
    set:
    - {path: spec.source.targetRevision, value: v1.4.2}  # a release changes only this line
  rolloutStrategy:
    canary:
      steps:
      - {setWeight: 10, pause: 5m}
  analysis:
    successRate:
      workloads: [{kind: Deployment, namespace: shop, name: checkout}]  # what the Application deploys
