# Generated from the Helm chart by `make bases`. Do not edit; customize with a Kustomize overlay.
---
apiVersion: v1
kind: ServiceAccount
metadata:
  annotations: {}
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-uninstall
  namespace: rollout-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  annotations: {}
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-uninstall
rules:
- apiGroups:
  - rollout.example.com
  resources:
  - clusterscoperollouts
  - memberclusters
  verbs:
  - get
  - list
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  annotations: {}
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-uninstall
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: global-controller-uninstall
subjects:
- kind: ServiceAccount
  name: global-controller-uninstall
  namespace: rollout-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  annotations: {}
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-uninstall
  namespace: rollout-system
rules:
- apiGroups:
  - apps
  resourceNames:
  - global-controller
  resources:
  - statefulsets
  verbs:
  - get
- apiGroups:
  - ''
  resources:
  - pods
  verbs:
  - list
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  annotations: {}
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-uninstall
  namespace: rollout-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: global-controller-uninstall
subjects:
- kind: ServiceAccount
  name: global-controller-uninstall
  namespace: rollout-system
---
apiVersion: batch/v1
kind: Job
metadata:
  annotations: {}
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-uninstall
  namespace: rollout-system
spec:
  activeDeadlineSeconds: 300
  backoffLimit: 3
  template:
    metadata:
      annotations:
        linkerd.io/inject: disabled
      labels:
        app.kubernetes.io/name: global-controller-uninstall
        app.kubernetes.io/part-of: rollout
        app.kubernetes.io/version: 0.1.0
        sidecar.istio.io/inject: 'false'
    spec:
      automountServiceAccountToken: true
      containers:
      - args:
        - uninstall
        - --namespace=rollout-system
        image: registry.example.com/global-controller:0.1.0
        imagePullPolicy: IfNotPresent
        name: uninstall
        resources:
          limits:
            cpu: 500m
            memory: 256Mi
          requests:
            cpu: 10m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
      enableServiceLinks: false
      nodeSelector:
        kubernetes.io/os: linux
      restartPolicy: Never
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: global-controller-uninstall
  ttlSecondsAfterFinished: 3600
