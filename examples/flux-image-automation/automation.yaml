apiVersion: image.toolkit.fluxcd.io/v1
kind: ImageRepository
metadata: {name: checkout, namespace: flux-system}
spec:
  image: registry.example.com/checkout
  interval: 5m
---
apiVersion: image.toolkit.fluxcd.io/v1
kind: ImagePolicy
metadata: {name: checkout, namespace: flux-system}
spec:
  imageRepositoryRef: {name: checkout}
  policy:
    semver: {range: 1.x}
---
# One automation serves all rollouts under its path.
apiVersion: image.toolkit.fluxcd.io/v1
kind: ImageUpdateAutomation
metadata: {name: rollouts, namespace: flux-system}
spec:
  interval: 5m
  sourceRef: {kind: GitRepository, name: flux-system}
  git:
    commit:
      author: {name: fluxcdbot, email: fluxcdbot@example.com}
    push: {branch: main}
  update:
    path: ./clusters/hub
