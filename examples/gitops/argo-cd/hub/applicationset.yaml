apiVersion: argoproj.io/v1alpha1
kind: ApplicationSet
metadata:
  name: checkout
  namespace: argocd
spec:
  goTemplate: true
  generators:
  - clusters:
      selector:
        matchLabels: {env: prod}
  # The rollout owns the revision.
  ignoreApplicationDifferences:
  - jsonPointers: [/spec/source/targetRevision]
  syncPolicy:
    preserveResourcesOnDeletion: true  # the workloads keep running while an Application is re-created
  template:
    metadata:
      name: "checkout-{{.nameNormalized}}"
    spec:
      project: default
      source:
        repoURL: https://git.example.com/checkout
        path: deploy
        # No tag has this name, so a new Application syncs and prunes nothing.
        targetRevision: set-by-the-rollout
      destination:
        server: "{{.server}}"
        namespace: shop
      syncPolicy:
        automated: {prune: true, selfHeal: true}
