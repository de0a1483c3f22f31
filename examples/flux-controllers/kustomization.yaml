# The two Flux controllers that a HelmRelease needs. See docs/guides/gitops.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: flux-system
resources:
- https://github.com/fluxcd/source-controller//config/crd?ref=v1.10.2
- https://github.com/fluxcd/source-controller//config/rbac?ref=v1.10.2
- https://github.com/fluxcd/source-controller//config/manager?ref=v1.10.2
- https://github.com/fluxcd/helm-controller//config/crd?ref=v1.7.3
- https://github.com/fluxcd/helm-controller//config/manager?ref=v1.7.3
- access.yaml
images:
- {name: fluxcd/source-controller, newName: ghcr.io/fluxcd/source-controller}
- {name: fluxcd/helm-controller, newName: ghcr.io/fluxcd/helm-controller}
# Flux's files use the ServiceAccount `default`.
patches:
- target: {kind: Deployment, name: source-controller}
  patch: |
    - {op: add, path: /spec/template/spec/serviceAccountName, value: source-controller}
- target: {kind: Deployment, name: helm-controller}
  patch: |
    - {op: add, path: /spec/template/spec/serviceAccountName, value: helm-controller}
    # A HelmRelease gets the permissions of this ServiceAccount in its own namespace, instead of the controller's.
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --default-service-account=helm-release}
- target: {name: source-.*-rolebinding}
  patch: |
    - {op: replace, path: /subjects, value: [{kind: ServiceAccount, namespace: flux-system, name: source-controller}]}
