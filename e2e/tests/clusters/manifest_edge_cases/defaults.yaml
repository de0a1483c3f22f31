# The objects of defaults-before.yaml, with only their required fields.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: defaults}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  forceConflicts: true
  manifests:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {namespace: defaults, name: app}
    spec:
      replicas: 1
      selector: {matchLabels: {app: app}}
      template:
        metadata: {labels: {app: app}}
        spec:
          # A duplicate address, which kubectl apply accepts.
          hostAliases: [{ip: 10.1.2.3, hostnames: [a.local]}, {ip: 10.1.2.3, hostnames: [b.local]}]
          containers: [{name: app, image: "registry.example.com/app:v1"}]
  - apiVersion: v1
    kind: Service
    metadata: {namespace: defaults, name: app}
    spec: {selector: {app: app}, ports: [{port: 80}]}
