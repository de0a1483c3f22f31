apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: greeter
  annotations:
    rollout.example.com/render: |
      chart: greeter
      repo: https://charts.example.com
      version: "1.0.0"
      helmRelease: true
      namespace: shop
    org.opencontainers.image.version: "1.0.0"
spec:
  rolloutStrategy:
    stages:
    - clusterSelector:
        matchLabels:
          env: staging
      name: staging
      soak: "5m"
    - clusterSelector:
        matchLabels:
          env: prod
      name: prod
      soak: "5m"
  manifests:
  - apiVersion: source.toolkit.fluxcd.io/v1
    kind: HelmRepository
    metadata:
      name: rollout-greeter
      namespace: shop
    spec:
      interval: "1m"
      url: https://charts.example.com
  - apiVersion: helm.toolkit.fluxcd.io/v2
    kind: HelmRelease
    metadata:
      annotations:
        rollout.example.com/workloads: |
          Deployment/shop/greeter
      name: greeter
      namespace: shop
    spec:
      chart:
        spec:
          chart: greeter
          sourceRef:
            kind: HelmRepository
            name: rollout-greeter
          version: "1.0.0"
      healthCheckExprs:
      - apiVersion: apps/v1
        current: "true"
      install:
        disableWait: true
        serverSideApply: false
        strategy:
          name: RemediateOnFailure
      interval: "10m"
      postRenderers:
      - kustomize:
          patches:
          - patch: |
              kind: Any
              metadata: {name: any, annotations: {helm.sh/resource-policy: keep}}
            target:
              kind: "Namespace|CustomResourceDefinition|PersistentVolume|PersistentVolumeClaim|Secret"
      releaseName: greeter
      rollback:
        disableWait: true
        serverSideApply: disabled
      storageNamespace: shop
      targetNamespace: shop
      timeout: "10m"
      upgrade:
        chartNameChangeStrategy: InPlaceUpdate
        disableWait: true
        remediation:
          remediateLastFailure: true
        serverSideApply: disabled
        strategy:
          name: RemediateOnFailure
