apiVersion: source.toolkit.fluxcd.io/v1
kind: GitRepository
metadata:
  name: checkout
  namespace: flux-system
  annotations:
    kustomize.toolkit.fluxcd.io/ssa: IfNotPresent  # Flux creates this object, and the rollout owns the tag
spec:
  interval: 10m
  url: https://git.example.com/checkout
  ref:
    # No tag has this name, so Flux applies and prunes nothing from a new source.
    tag: set-by-the-rollout
---
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata:
  name: checkout
  namespace: flux-system
spec:
  interval: 10m
  sourceRef: {kind: GitRepository, name: checkout}
  path: deploy
  prune: true
  wait: true   # the cluster is healthy only when the pods are ready
  timeout: 5m  # a rollback can wait this long, so keep it below the rollout's progress deadline (10m)
