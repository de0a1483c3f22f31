# A new ConfigMap is used first by only the last of three pods, then by all of them.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: pruned}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: v1
    kind: ConfigMap
    metadata: {namespace: pruned, name: env-7f2k}
    data: {LEVEL: info}
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {namespace: pruned, name: archive}
    spec:
      replicas: 3
      serviceName: archive
      updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
      selector: {matchLabels: {app: archive}}
      template:
        metadata: {labels: {app: archive}}
        spec:
          terminationGracePeriodSeconds: 1
          containers: [{name: app, image: "registry.example.com/archive:v1", envFrom: [{configMapRef: {name: env-7f2k}}]}]
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: pruned}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: v1
    kind: ConfigMap
    metadata: {namespace: pruned, name: env-9xqd}
    data: {LEVEL: debug}
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {namespace: pruned, name: archive}
    spec:
      replicas: 3
      serviceName: archive
      updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 2}}
      selector: {matchLabels: {app: archive}}
      template:
        metadata: {labels: {app: archive}}
        spec:
          terminationGracePeriodSeconds: 1
          containers: [{name: app, image: "registry.example.com/archive:v2", envFrom: [{configMapRef: {name: env-9xqd}}]}]
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: pruned}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: v1
    kind: ConfigMap
    metadata: {namespace: pruned, name: env-9xqd}
    data: {LEVEL: debug}
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {namespace: pruned, name: archive}
    spec:
      replicas: 3
      serviceName: archive
      updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
      selector: {matchLabels: {app: archive}}
      template:
        metadata: {labels: {app: archive}}
        spec:
          terminationGracePeriodSeconds: 1
          containers: [{name: app, image: "registry.example.com/archive:v2", envFrom: [{configMapRef: {name: env-9xqd}}]}]
