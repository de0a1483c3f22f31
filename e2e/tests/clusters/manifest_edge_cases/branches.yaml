# Each object switches from one variant of a union to another. The first attempt uses an image that never becomes ready.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: branches}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {namespace: branches, name: app}
    spec:
      strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 1}}
      selector: {matchLabels: {app: app}}
      template:
        metadata: {labels: {app: app}}
        spec:
          terminationGracePeriodSeconds: 1
          serviceAccountName: app
          volumes: [{name: files, configMap: {name: app}}, {name: room, emptyDir: {}}]
          containers: [{name: app, image: "registry.example.com/app:v1", readinessProbe: {httpGet: {path: /ready, port: 80}}, livenessProbe: {tcpSocket: {port: 80}}}]
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {namespace: branches, name: db}
    spec:
      replicas: 0
      serviceName: db
      updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
      selector: {matchLabels: {app: db}}
      template:
        metadata: {labels: {app: db}}
        spec: {containers: [{name: app, image: "registry.example.com/db:v1"}]}
  - {apiVersion: v1, kind: Service, metadata: {namespace: branches, name: name}, spec: {type: NodePort, ports: [{name: a, port: 53, protocol: TCP}, {name: b, port: 53, protocol: UDP}]}}
  - {apiVersion: v1, kind: Service, metadata: {namespace: branches, name: port}, spec: {ports: [{port: 80}]}}
  - {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {namespace: branches, name: app}, spec: {defaultBackend: {service: {name: app, port: {number: 80}}}}}
  - {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {namespace: branches, name: app}, spec: {podSelector: {}, policyTypes: [Ingress]}}
  - {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {namespace: branches, name: app}, spec: {minAvailable: 1, selector: {matchLabels: {app: app}}}}
  - apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    metadata: {namespace: branches, name: app}
    spec: {maxReplicas: 4, scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: db}, behavior: {scaleDown: {policies: [{type: Pods, value: 1, periodSeconds: 60}]}}, metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 70}}}]}
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: branches}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 20, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {namespace: branches, name: app}
    spec:
      strategy: {type: Recreate}
      selector: {matchLabels: {app: app}}
      template:
        metadata: {labels: {app: app}}
        spec:
          terminationGracePeriodSeconds: 1
          automountServiceAccountToken: false
          volumes: [{name: files, secret: {secretName: app}}, {name: room, hostPath: {path: /tmp}}]
          containers: [{name: app, image: "registry.example.com/app:never-ready-2", readinessProbe: {exec: {command: [ready]}}, livenessProbe: {grpc: {port: 80}}}]
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {namespace: branches, name: db}
    spec:
      replicas: 0
      serviceName: db
      updateStrategy: {type: OnDelete}
      selector: {matchLabels: {app: db}}
      template:
        metadata: {labels: {app: db}}
        spec: {containers: [{name: app, image: "registry.example.com/db:v1"}]}
  - {apiVersion: v1, kind: Service, metadata: {namespace: branches, name: name}, spec: {type: ExternalName, externalName: example.com}}
  - {apiVersion: v1, kind: Service, metadata: {namespace: branches, name: port}, spec: {type: NodePort, externalTrafficPolicy: Local, ports: [{port: 80}]}}
  - {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {namespace: branches, name: app}, spec: {defaultBackend: {resource: {apiGroup: example.com, kind: Bucket, name: app}}}}
  - {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {namespace: branches, name: app}, spec: {podSelector: {matchLabels: {app: app}}, policyTypes: [Egress]}}
  - {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {namespace: branches, name: app}, spec: {maxUnavailable: 1, selector: {matchLabels: {app: app}}}}
  - apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    metadata: {namespace: branches, name: app}
    spec: {maxReplicas: 4, scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: db}, metrics: [{type: Resource, resource: {name: cpu, target: {type: AverageValue, averageValue: 100m}}}]}
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: branches}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {namespace: branches, name: app}
    spec:
      strategy: {type: Recreate}
      selector: {matchLabels: {app: app}}
      template:
        metadata: {labels: {app: app}}
        spec:
          terminationGracePeriodSeconds: 1
          automountServiceAccountToken: false
          volumes: [{name: files, secret: {secretName: app}}, {name: room, hostPath: {path: /tmp}}]
          containers: [{name: app, image: "registry.example.com/app:v2", readinessProbe: {exec: {command: [ready]}}, livenessProbe: {grpc: {port: 80}}}]
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {namespace: branches, name: db}
    spec:
      replicas: 0
      serviceName: db
      updateStrategy: {type: OnDelete}
      selector: {matchLabels: {app: db}}
      template:
        metadata: {labels: {app: db}}
        spec: {containers: [{name: app, image: "registry.example.com/db:v1"}]}
  - {apiVersion: v1, kind: Service, metadata: {namespace: branches, name: name}, spec: {type: ExternalName, externalName: example.com}}
  - {apiVersion: v1, kind: Service, metadata: {namespace: branches, name: port}, spec: {type: NodePort, externalTrafficPolicy: Local, ports: [{port: 80}]}}
  - {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {namespace: branches, name: app}, spec: {defaultBackend: {resource: {apiGroup: example.com, kind: Bucket, name: app}}}}
  - {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {namespace: branches, name: app}, spec: {podSelector: {matchLabels: {app: app}}, policyTypes: [Egress]}}
  - {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {namespace: branches, name: app}, spec: {maxUnavailable: 1, selector: {matchLabels: {app: app}}}}
  - apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    metadata: {namespace: branches, name: app}
    spec: {maxReplicas: 4, scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: db}, metrics: [{type: Resource, resource: {name: cpu, target: {type: AverageValue, averageValue: 100m}}}]}
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: branches}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {namespace: branches, name: app}
    spec:
      strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 1}}
      selector: {matchLabels: {app: app}}
      template:
        metadata: {labels: {app: app}}
        spec:
          terminationGracePeriodSeconds: 1
          serviceAccountName: app
          volumes: [{name: files, configMap: {name: app}}, {name: room, emptyDir: {}}]
          containers: [{name: app, image: "registry.example.com/app:v1", readinessProbe: {httpGet: {path: /ready, port: 80}}, livenessProbe: {tcpSocket: {port: 80}}}]
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {namespace: branches, name: db}
    spec:
      replicas: 0
      serviceName: db
      updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
      selector: {matchLabels: {app: db}}
      template:
        metadata: {labels: {app: db}}
        spec: {containers: [{name: app, image: "registry.example.com/db:v1"}]}
  - {apiVersion: v1, kind: Service, metadata: {namespace: branches, name: name}, spec: {type: NodePort, ports: [{name: a, port: 53, protocol: TCP}, {name: b, port: 53, protocol: UDP}]}}
  - {apiVersion: v1, kind: Service, metadata: {namespace: branches, name: port}, spec: {ports: [{port: 80}]}}
  - {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {namespace: branches, name: app}, spec: {defaultBackend: {service: {name: app, port: {number: 80}}}}}
  - {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {namespace: branches, name: app}, spec: {podSelector: {}, policyTypes: [Ingress]}}
  - {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {namespace: branches, name: app}, spec: {minAvailable: 1, selector: {matchLabels: {app: app}}}}
  - apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    metadata: {namespace: branches, name: app}
    spec: {maxReplicas: 4, scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: db}, behavior: {scaleDown: {policies: [{type: Pods, value: 1, periodSeconds: 60}]}}, metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 70}}}]}
