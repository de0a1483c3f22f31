# A webhook without a backend rejects the very change that removes the need for it.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: blocked}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingWebhookConfiguration
    metadata: {name: blocked}
    webhooks:
    - name: rules.blocked.example.com
      admissionReviewVersions: [v1]
      sideEffects: None
      failurePolicy: Fail
      timeoutSeconds: 3
      clientConfig: {service: {namespace: blocked, name: operator, path: /validate}}
      namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: blocked}}
      rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [configmaps]}]
  - {apiVersion: v1, kind: ConfigMap, metadata: {namespace: blocked, name: rules}, data: {level: "1"}}
---
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: blocked}
spec:
  targetClusters: [prod-us-east, prod-us-west]
  rolloutStrategy: {progressDeadlineSeconds: 600, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}
  manifests:
  - apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingWebhookConfiguration
    metadata: {name: blocked}
    webhooks:
    - name: rules.blocked.example.com
      admissionReviewVersions: [v1]
      sideEffects: None
      failurePolicy: Ignore
      timeoutSeconds: 3
      clientConfig: {service: {namespace: blocked, name: operator, path: /validate}}
      namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: blocked}}
      rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [configmaps]}]
  - {apiVersion: v1, kind: ConfigMap, metadata: {namespace: blocked, name: rules}, data: {level: "2"}}
