# Has the kinds of a typical application chart. Its namespace does not exist before the clusters are enrolled.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: chart}
spec:
  clusterSelector: {matchLabels: {env: prod}}
  rolloutStrategy: {canary: {steps: [{setWeight: 100}], soak: 0}}
  # Test clusters have no controllers for these kinds.
  healthCheckExprs:
  - {apiVersion: v1, kind: PersistentVolumeClaim, current: "true"}
  - {apiVersion: policy/v1, kind: PodDisruptionBudget, current: "true"}
  - {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, current: "true"}
  manifests:
  - {apiVersion: v1, kind: Namespace, metadata: {name: web, labels: {team: web}}}
  - {apiVersion: v1, kind: ConfigMap, metadata: {namespace: web, name: app}, data: {color: blue}}
  - {apiVersion: v1, kind: Secret, metadata: {namespace: web, name: app}}
  - {apiVersion: v1, kind: ServiceAccount, metadata: {namespace: web, name: app}}
  - {apiVersion: v1, kind: Service, metadata: {namespace: web, name: app}, spec: {ports: [{port: 80}]}}
  - {apiVersion: monitoring.coreos.com/v1, kind: ServiceMonitor, metadata: {namespace: web, name: app}}
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: {namespace: web, name: app}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {namespace: web, name: app}
    spec:
      selector: {matchLabels: {app: app}}
      template:
        metadata: {labels: {app: app}}
        spec: {serviceAccountName: app, containers: [{name: app, image: "registry.example.com/app:v1"}]}
  - apiVersion: batch/v1
    kind: Job
    metadata: {namespace: web, name: migrate, annotations: {helm.sh/hook: post-install}}
    spec: {template: {spec: {restartPolicy: Never, containers: [{name: app, image: "registry.example.com/app:v1"}]}}}
  - apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    metadata: {namespace: web, name: app}
    spec: {maxReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: app}}
  - apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata: {namespace: web, name: app}
    spec: {maxUnavailable: 1, selector: {matchLabels: {app: app}}}
  - apiVersion: networking.k8s.io/v1
    kind: Ingress
    metadata: {namespace: web, name: app}
    spec: {defaultBackend: {service: {name: app, port: {number: 80}}}}
  - {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {namespace: web, name: app}, spec: {podSelector: {}}}
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: Role
    metadata: {namespace: web, name: app}
    rules:
    - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, create, update]}
    - {apiGroups: [""], resources: [events], verbs: [create, patch]}
    - {apiGroups: [""], resources: [configmaps, pods], verbs: [get, list, watch]}
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata: {namespace: web, name: app}
    roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: app}
    subjects: [{kind: ServiceAccount, namespace: web, name: app}]
