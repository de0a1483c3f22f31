# A CRD gets a conversion webhook without a backend, so its objects are unreadable until the rollback.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: hidden}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: pumps.plant.example.com}
    spec:
      group: plant.example.com
      scope: Namespaced
      names: {plural: pumps, singular: pump, kind: Pump, listKind: PumpList}
      conversion: {strategy: None}
      versions:
      - {name: v1beta1, served: true, storage: false, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {size: {type: integer}}}}}}}
      - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {size: {type: integer}}}}}}}
  - {apiVersion: plant.example.com/v1beta1, kind: Pump, metadata: {namespace: hidden, name: main}, spec: {size: 1}}
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: hidden}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 60, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: pumps.plant.example.com}
    spec:
      group: plant.example.com
      scope: Namespaced
      names: {plural: pumps, singular: pump, kind: Pump, listKind: PumpList}
      conversion: {strategy: Webhook, webhook: {conversionReviewVersions: [v1], clientConfig: {service: {namespace: hidden, name: operator}}}}
      versions:
      - {name: v1beta1, served: true, storage: false, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {size: {type: integer}}}}}}}
      - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {size: {type: integer}}}}}}}
  - {apiVersion: plant.example.com/v1beta1, kind: Pump, metadata: {namespace: hidden, name: main}, spec: {size: 2}}
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: hidden}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: pumps.plant.example.com}
    spec:
      group: plant.example.com
      scope: Namespaced
      names: {plural: pumps, singular: pump, kind: Pump, listKind: PumpList}
      conversion: {strategy: None}
      versions:
      - {name: v1beta1, served: true, storage: false, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {size: {type: integer}}}}}}}
      - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {size: {type: integer}}}}}}}
  - {apiVersion: plant.example.com/v1beta1, kind: Pump, metadata: {namespace: hidden, name: main}, spec: {size: 3}}
