apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: checkout
spec:
  clusterSelector:
    matchLabels: {env: prod}
  workload:
    apiVersion: source.toolkit.fluxcd.io/v1
    kind: GitRepository
    namespace: flux-system
    name: checkout
    set:
    - {path: spec.ref.tag, value: v1.4.2}  # a release changes only this line
  rolloutStrategy:
    canary:
      steps:
      - {setWeight: 10, pause: 5m}
  analysis:
    successRate:
      workloads: [{kind: Deployment, namespace: shop, name: checkout}]  # what the Kustomization deploys
