# A custom resource with a scale subresource whose field is not named replicas.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: sized}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: caches.plant.example.com}
    spec:
      group: plant.example.com
      scope: Namespaced
      names: {plural: caches, singular: cache, kind: Cache, listKind: CacheList}
      versions:
      - name: v1
        served: true
        storage: true
        subresources: {scale: {specReplicasPath: .spec.size, statusReplicasPath: .status.size}}
        schema:
          openAPIV3Schema:
            type: object
            properties:
              spec: {type: object, properties: {size: {type: integer, default: 1}, version: {type: string}}}
              status: {type: object, properties: {size: {type: integer}}}
  - apiVersion: plant.example.com/v1
    kind: Cache
    metadata: {namespace: sized, name: main}
    spec: {size: 6, version: one}
