# Revisions: a CRD adds a field that an object uses; it adds a field that the object sets incorrectly; a value increases
# irreversibly.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: stages}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: valves.plant.example.com}
    spec:
      group: plant.example.com
      scope: Namespaced
      names: {plural: valves, singular: valve, kind: Valve, listKind: ValveList}
      versions:
      - name: v1
        served: true
        storage: true
        schema:
          openAPIV3Schema:
            type: object
            properties:
              spec:
                type: object
                properties:
                  size: {type: integer, x-kubernetes-validations: [{rule: "self >= oldSelf"}]}
                  name: {type: string}
  - apiVersion: plant.example.com/v1
    kind: Valve
    metadata: {namespace: stages, name: main}
    spec: {size: 3}
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: stages}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: valves.plant.example.com}
    spec:
      group: plant.example.com
      scope: Namespaced
      names: {plural: valves, singular: valve, kind: Valve, listKind: ValveList}
      versions:
      - name: v1
        served: true
        storage: true
        schema:
          openAPIV3Schema:
            type: object
            properties:
              spec:
                type: object
                properties:
                  size: {type: integer, x-kubernetes-validations: [{rule: "self >= oldSelf"}]}
                  mode: {type: string, enum: [fast, slow]}
  - apiVersion: plant.example.com/v1
    kind: Valve
    metadata: {namespace: stages, name: main}
    spec: {size: 3, mode: slow}
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: stages}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: valves.plant.example.com}
    spec:
      group: plant.example.com
      scope: Namespaced
      names: {plural: valves, singular: valve, kind: Valve, listKind: ValveList}
      versions:
      - name: v1
        served: true
        storage: true
        schema:
          openAPIV3Schema:
            type: object
            properties:
              spec:
                type: object
                properties:
                  size: {type: integer, x-kubernetes-validations: [{rule: "self >= oldSelf"}]}
                  mode: {type: string, enum: [fast, slow]}
                  color: {type: string, enum: [blue]}
  - apiVersion: plant.example.com/v1
    kind: Valve
    metadata: {namespace: stages, name: main}
    spec: {size: 3, mode: slow, color: red}
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: stages}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: valves.plant.example.com}
    spec:
      group: plant.example.com
      scope: Namespaced
      names: {plural: valves, singular: valve, kind: Valve, listKind: ValveList}
      versions:
      - name: v1
        served: true
        storage: true
        schema:
          openAPIV3Schema:
            type: object
            properties:
              spec:
                type: object
                properties:
                  size: {type: integer, x-kubernetes-validations: [{rule: "self >= oldSelf"}]}
                  mode: {type: string, enum: [fast, slow]}
                  color: {type: string, enum: [blue]}
  - apiVersion: plant.example.com/v1
    kind: Valve
    metadata: {namespace: stages, name: main}
    spec: {size: 4, mode: slow}
