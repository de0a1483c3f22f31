# Another field manager owns data.color, and another Service uses the node port.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: contested}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 5, minReadySeconds: 0, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - {apiVersion: v1, kind: ConfigMap, metadata: {namespace: contested, name: settings}, data: {color: red}}
  - apiVersion: v1
    kind: Service
    metadata: {namespace: contested, name: new}
    spec: {type: NodePort, ports: [{port: 80, nodePort: 31234}]}
---
# The change creates the namespace, so the Service in it is rejected only after a partial apply.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: halved}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - {apiVersion: v1, kind: ConfigMap, metadata: {namespace: contested, name: halved}, data: {a: "1"}}
  - {apiVersion: v1, kind: Namespace, metadata: {name: halved}}
  - apiVersion: v1
    kind: Service
    metadata: {namespace: halved, name: web}
    spec: {clusterIP: 192.0.2.7, ports: [{port: 80}]}
