# The new API version defaults a field that does not exist in the version in which the object was applied.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: versions}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: gates.plant.example.com}
    spec:
      group: plant.example.com
      scope: Namespaced
      names: {plural: gates, singular: gate, kind: Gate, listKind: GateList}
      versions:
      - name: v1beta1
        served: true
        storage: false
        schema:
          openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {port: {type: integer}}}}}
      - name: v1
        served: true
        storage: true
        schema:
          openAPIV3Schema:
            type: object
            properties:
              spec: {type: object, properties: {port: {type: integer}, policy: {type: string, default: deny}}}
  - {apiVersion: plant.example.com/v1beta1, kind: Gate, metadata: {namespace: versions, name: main}, spec: {port: 1}}
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: versions}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: gates.plant.example.com}
    spec:
      group: plant.example.com
      scope: Namespaced
      names: {plural: gates, singular: gate, kind: Gate, listKind: GateList}
      versions:
      - name: v1beta1
        served: true
        storage: false
        schema:
          openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {port: {type: integer}}}}}
      - name: v1
        served: true
        storage: true
        schema:
          openAPIV3Schema:
            type: object
            properties:
              spec: {type: object, properties: {port: {type: integer}, policy: {type: string, default: deny}}}
  - {apiVersion: plant.example.com/v1, kind: Gate, metadata: {namespace: versions, name: main}, spec: {port: 2}}
