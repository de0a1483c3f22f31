# An overlay cannot set `namespace`: Kustomize would merge the hub's three namespaces, and fails with an ID conflict.
# To use another namespace, see "Install with Kustomize" in docs/getting-started/installation.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [install.yaml]
