# Generated from the Helm chart by `make bases`. Do not edit; customize with a Kustomize overlay.
---
apiVersion: v1
kind: Namespace
metadata:
  labels:
    pod-security.kubernetes.io/enforce: restricted
  name: rollout-system
---
apiVersion: v1
kind: Namespace
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: rollout-enrollment
---
apiVersion: v1
kind: Namespace
metadata:
  annotations:
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
    pod-security.kubernetes.io/enforce: restricted
  name: rollout-members
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller
  namespace: rollout-system
spec:
  ingress:
  - ports:
    - port: agents
      protocol: TCP
    - port: operations
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/name: global-controller
  policyTypes:
  - Ingress
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller
  namespace: rollout-system
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: global-controller
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-remote
  namespace: rollout-members
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller
  namespace: rollout-system
---
apiVersion: v1
data:
  config.yaml: |
    dataDir: /var/lib/global-controller/store
    hub:
      namespace: "rollout-system"
      member: "hub"
    listen:
      agents: "0.0.0.0:7443"
      dashboard: "127.0.0.1:8080"
      operations: "0.0.0.0:8081"
    enrollment:
      certificateSeconds: 7776000
      agentImage: "registry.example.com/cluster-agent:0.1.0"
    store:
      cluster: "rollout"
      statefulSet: global-controller
      electionTimeoutMillis: 1000
      replicas:
      - id: global-controller-0
        number: 1
        url: "https://global-controller-0.global-controller-peers.rollout-system.svc:7443"
      history:
        days: 400
        detailDays: 30
    dashboard:
      login: Exposed
    operations:
      login: true
    gates:
      whenUnconfigured: Hold
      from: Hub
    prometheus:
      sources:
        []
    web:
      sources:
        []
    alerts:
      alertmanagers:
        []
      resendSeconds: 30
      warmUpSeconds: 150
    log:
      format: json
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller
  namespace: rollout-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: rollout-freeze
rules:
- apiGroups:
  - rollout.example.com
  resources:
  - rolloutpolicies
  verbs:
  - get
  - list
  - watch
  - create
  - delete
- apiGroups:
  - rollout.example.com
  resources:
  - memberclusters
  verbs:
  - list
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller
rules:
- apiGroups:
  - rollout.example.com
  resources:
  - clusterscoperollouts
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - rollout.example.com
  resources:
  - clusterscoperollouts/status
  verbs:
  - patch
- apiGroups:
  - rollout.example.com
  resources:
  - memberclusters
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - rollout.example.com
  resources:
  - memberclusters/status
  verbs:
  - patch
- apiGroups:
  - rollout.example.com
  resources:
  - rolloutactions
  verbs:
  - get
  - list
  - watch
  - delete
- apiGroups:
  - rollout.example.com
  resources:
  - rolloutactions/status
  verbs:
  - patch
- apiGroups:
  - rollout.example.com
  resources:
  - rolloutanalysistemplates
  - rolloutpolicies
  - rolloutstrategies
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - apiextensions.k8s.io
  resourceNames:
  - clusterscoperollouts.rollout.example.com
  - memberclusters.rollout.example.com
  - rolloutactions.rollout.example.com
  - rolloutanalysistemplates.rollout.example.com
  - rolloutpolicies.rollout.example.com
  - rolloutstrategies.rollout.example.com
  resources:
  - customresourcedefinitions
  verbs:
  - get
  - patch
- apiGroups:
  - apiextensions.k8s.io
  resources:
  - customresourcedefinitions
  verbs:
  - create
- apiGroups:
  - authentication.k8s.io
  resources:
  - tokenreviews
  verbs:
  - create
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-discovery
rules:
- apiGroups:
  - rbac.authorization.k8s.io
  resourceNames:
  - global-controller
  resources:
  - clusterrolebindings
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-remote
rules:
- apiGroups:
  - rollout.example.com
  resources:
  - memberclusters
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - rollout.example.com
  resources:
  - memberclusters/status
  verbs:
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: global-controller
subjects:
- kind: ServiceAccount
  name: global-controller
  namespace: rollout-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-discovery
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: global-controller-discovery
subjects:
- apiGroup: rbac.authorization.k8s.io
  kind: Group
  name: system:authenticated
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-remote
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: cluster-agent-remote
subjects:
- kind: ServiceAccount
  name: cluster-agent-remote
  namespace: rollout-members
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller
  namespace: rollout-enrollment
rules:
- apiGroups:
  - ''
  resources:
  - serviceaccounts
  verbs:
  - delete
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller
  namespace: rollout-system
rules:
- apiGroups:
  - ''
  resourceNames:
  - rollout-epoch
  - rollout-join
  resources:
  - configmaps
  verbs:
  - get
  - patch
  - update
- apiGroups:
  - ''
  resources:
  - configmaps
  verbs:
  - create
- apiGroups:
  - apps
  resourceNames:
  - global-controller
  resources:
  - statefulsets/scale
  verbs:
  - get
- apiGroups:
  - ''
  resourceNames:
  - rollout-replica-ca
  - rollout-member-ca
  resources:
  - secrets
  verbs:
  - get
  - update
- apiGroups:
  - ''
  resources:
  - secrets
  verbs:
  - create
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-events
  namespace: default
rules:
- apiGroups:
  - events.k8s.io
  resources:
  - events
  verbs:
  - create
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-remote
  namespace: rollout-members
rules:
- apiGroups:
  - ''
  resources:
  - secrets
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - get
  - list
  - create
  - patch
  - delete
- apiGroups:
  - ''
  resourceNames:
  - cluster-agent-remote
  resources:
  - serviceaccounts/token
  verbs:
  - create
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-remote
  namespace: rollout-system
rules:
- apiGroups:
  - ''
  resourceNames:
  - rollout-join
  resources:
  - configmaps
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller
  namespace: rollout-enrollment
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: global-controller
subjects:
- kind: ServiceAccount
  name: global-controller
  namespace: rollout-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller
  namespace: rollout-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: global-controller
subjects:
- kind: ServiceAccount
  name: global-controller
  namespace: rollout-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-events
  namespace: default
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: global-controller-events
subjects:
- kind: ServiceAccount
  name: global-controller
  namespace: rollout-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-remote
  namespace: rollout-members
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: cluster-agent-remote
subjects:
- kind: ServiceAccount
  name: cluster-agent-remote
  namespace: rollout-members
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-remote
  namespace: rollout-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: cluster-agent-remote
subjects:
- kind: ServiceAccount
  name: cluster-agent-remote
  namespace: rollout-members
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-peers
  namespace: rollout-system
spec:
  clusterIP: None
  ports:
  - name: agents
    port: 7443
    targetPort: agents
  - name: operations
    port: 8081
    targetPort: operations
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: global-controller
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller
  namespace: rollout-system
spec:
  ports:
  - name: agents
    port: 7443
    targetPort: agents
  selector:
    app.kubernetes.io/name: global-controller
  type: LoadBalancer
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller
  namespace: rollout-system
spec:
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: global-controller
  serviceName: global-controller-peers
  template:
    metadata:
      annotations:
        checksum/config: 7ed5c13ef17e396fd8e57875febdd245cd19c050db1077240003471b2e0b8855
        kubectl.kubernetes.io/default-container: global-controller
      labels:
        app.kubernetes.io/name: global-controller
        app.kubernetes.io/part-of: rollout
        app.kubernetes.io/version: 0.1.0
    spec:
      automountServiceAccountToken: true
      containers:
      - args:
        - serve
        - --config=$(CONTROLLER_CONFIG)
        - --id=$(CONTROLLER_ID)
        - --address=$(POD_IP)
        env:
        - name: CONTROLLER_CONFIG
          value: /etc/global-controller/config/config.yaml
        - name: TMPDIR
          value: /var/lib/global-controller
        - name: CONTROLLER_ID
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: metadata.name
        - name: CONTROLLER_MEMORY_LIMIT
          valueFrom:
            resourceFieldRef:
              divisor: '1'
              resource: limits.memory
        - name: POD_IP
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: status.podIP
        image: registry.example.com/global-controller:0.1.0
        imagePullPolicy: IfNotPresent
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /healthz
            port: operations
          periodSeconds: 10
          timeoutSeconds: 5
        name: global-controller
        ports:
        - containerPort: 7443
          name: agents
        - containerPort: 8081
          name: operations
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /readyz
            port: operations
          periodSeconds: 5
          timeoutSeconds: 3
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: 250m
            memory: 256Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 150
          httpGet:
            path: /healthz
            port: operations
          periodSeconds: 2
          timeoutSeconds: 2
        volumeMounts:
        - mountPath: /var/lib/global-controller
          name: data
        - mountPath: /etc/global-controller/config
          name: config
          readOnly: true
      enableServiceLinks: false
      nodeSelector:
        kubernetes.io/os: linux
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: global-controller
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/name: global-controller
        maxSkew: 1
        nodeTaintsPolicy: Honor
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: DoNotSchedule
      - labelSelector:
          matchLabels:
            app.kubernetes.io/name: global-controller
        maxSkew: 1
        nodeTaintsPolicy: Honor
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - configMap:
          name: global-controller
        name: config
  updateStrategy:
    type: RollingUpdate
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 10Gi
      volumeMode: Filesystem
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-agent
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: '!has(object.metadata.deletionTimestamp)'
    name: not-being-deleted
  matchConstraints:
    objectSelector:
      matchLabels:
        app.kubernetes.io/name: cluster-agent
        app.kubernetes.io/part-of: rollout
    resourceRules:
    - apiGroups:
      - ''
      - apps
      - rbac.authorization.k8s.io
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      resources:
      - serviceaccounts
      - daemonsets
      - roles
      - rolebindings
      - clusterroles
      - clusterrolebindings
      scope: '*'
  validations:
  - expression: '!(has(request.namespace) && request.namespace in variables.hubNamespaces) && !(has(dyn(object).subjects) && dyn(object).subjects.exists(subject, has(subject.namespace) && subject.namespace in variables.hubNamespaces))'
    message: the agent may not run or have permissions in the hub's namespaces (rollout-system, rollout-members, rollout-enrollment); install the agent on the hub with kubectl clusterrollout enroll NAME --agent-namespace=rollout-agent, or install the rollout-member chart into namespace rollout-agent with hub.namespace=rollout-system
    reason: Forbidden
  - expression: request.resource.resource != 'clusterrolebindings' || object.metadata.?annotations[?'rollout.example.com/controller-namespace'].orValue('') == 'rollout-system'
    message: the agent's admission policy does not protect the controller's namespace rollout-system; install the agent on the hub with kubectl clusterrollout enroll NAME --agent-namespace=rollout-agent, or install the rollout-member chart into namespace rollout-agent with hub.namespace=rollout-system
    reason: Forbidden
  - expression: request.resource.resource != 'clusterroles' || dyn(object).rules == null || !dyn(object).rules.exists(rule, has(rule.resources) && 'pods/log' in rule.resources)
    message: the agent on the hub may not read logs in all namespaces; in the rollout-member chart, set failures.logLines=0, or set workloads.namespaces and no manifests.cluster.rules
    reason: Forbidden
  variables:
  - expression: '["rollout-system","rollout-members","rollout-enrollment"]'
    name: hubNamespaces
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-objects
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: request.userInfo.username in ['system:serviceaccount:rollout-system:global-controller', 'system:serviceaccount:rollout-system:global-controller-uninstall']
    name: requested-by-controller
  matchConstraints:
    resourceRules:
    - apiGroups:
      - ''
      - apiextensions.k8s.io
      - rollout.example.com
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      resources:
      - configmaps
      - secrets
      - customresourcedefinitions
      - clusterscoperollouts
      - memberclusters
      scope: '*'
  validations:
  - expression: '(has(object.metadata.ownerReferences) ? dyn(object.metadata.ownerReferences) : dyn([])) == (oldObject != null && has(oldObject.metadata.ownerReferences) ? dyn(oldObject.metadata.ownerReferences) : dyn([]))'
    message: the controller may not change metadata.ownerReferences, because the garbage collector could then delete the object
    reason: Forbidden
  - expression: request.resource.resource != 'secrets' || dyn(object).type == 'Opaque'
    message: the controller may only write Secrets of type Opaque
    reason: Forbidden
  - expression: '!(request.resource.resource in [''configmaps'', ''secrets'']) || request.resource.resource + ''/'' + object.metadata.name in [''configmaps/rollout-epoch'', ''configmaps/rollout-join'', ''secrets/rollout-member-ca'', ''secrets/rollout-replica-ca'']'
    message: the controller may only write its two CA Secrets and the ConfigMaps rollout-epoch and rollout-join
    reason: Forbidden
  - expression: '!(request.resource.resource in [''configmaps'', ''secrets'']) || (object.metadata.?labels.orValue({}).all(key, key in [] || key in [] || (oldObject != null && oldObject.metadata.?labels[?key] == object.metadata.?labels[?key])) && object.metadata.?annotations.orValue({}).all(key, key in [] || (oldObject != null && oldObject.metadata.?annotations[?key] == object.metadata.?annotations[?key])))'
    message: the controller may not add labels or annotations to a Secret or ConfigMap; if a mutating webhook adds some, list their keys in admission.ignoredMetadataKeys in the rollout-hub chart
    reason: Forbidden
  - expression: request.resource.resource != 'customresourcedefinitions' || (dyn(object).spec.group == 'rollout.example.com' && (!has(dyn(object).spec.conversion) || dyn(object).spec.conversion.strategy == 'None'))
    message: the controller may only write CRDs of the group rollout.example.com, without a conversion webhook
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-rollout-author
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: has(object.metadata.annotations) && ['rollout.example.com/author', 'rollout.example.com/author-generation'].all(key, key in object.metadata.annotations) && (request.operation == 'CREATE' || !has(oldObject.metadata.annotations) || ['rollout.example.com/author', 'rollout.example.com/author-generation'].exists(key, !(key in oldObject.metadata.annotations) || oldObject.metadata.annotations[key] != object.metadata.annotations[key]))
    name: sets-author
  matchConstraints:
    resourceRules:
    - apiGroups:
      - rollout.example.com
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      resources:
      - clusterscoperollouts
      scope: '*'
  validations:
  - expression: variables.claimed != variables.current || object.metadata.annotations['rollout.example.com/author'] == request.userInfo.username
    messageExpression: '''annotation rollout.example.com/author must be your username, "'' + request.userInfo.username + ''"; correct or remove it'''
    reason: Forbidden
  - expression: '!variables.isFuture && (variables.claimed != variables.current || variables.changesPayload)'
    message: annotation rollout.example.com/author-generation must name the generation in which this request changes the payload; correct or remove it
    reason: Forbidden
  variables:
  - expression: object.metadata.annotations['rollout.example.com/author-generation']
    name: claimed
  - expression: 'object.metadata.generation == 1 ? ''1'' : string(dyn(object.metadata).uid) + ''/'' + string(object.metadata.generation)'
    name: current
  - expression: request.operation == 'UPDATE' && variables.claimed.matches('^[^/]+/[0-9]{1,18}$') && variables.claimed.split('/')[0] == dyn(object.metadata).uid && int(variables.claimed.split('/')[1]) > object.metadata.generation
    name: isFuture
  - expression: request.operation == 'CREATE' || dyn(object.spec).?workload.?images != dyn(oldObject.spec).?workload.?images || dyn(object.spec).?workload.?set != dyn(oldObject.spec).?workload.?set || dyn(object.spec).?artifact.?digest != dyn(oldObject.spec).?artifact.?digest || dyn(object.spec).?variants != dyn(oldObject.spec).?variants || dyn(object.spec).?overrides != dyn(oldObject.spec).?overrides || dyn(object.spec).?substitute != dyn(oldObject.spec).?substitute || dyn(object.spec).?healthCheckExprs != dyn(oldObject.spec).?healthCheckExprs || dyn(object.spec).?manifests != dyn(oldObject.spec).?manifests
    name: changesPayload
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-orphan
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: has(oldObject.metadata.deletionTimestamp) && has(oldObject.metadata.finalizers) && 'orphan' in oldObject.metadata.finalizers
    name: being-orphaned
  matchConstraints:
    resourceRules:
    - apiGroups:
      - rollout.example.com
      apiVersions:
      - '*'
      operations:
      - UPDATE
      resources:
      - clusterscoperollouts
      - memberclusters
      scope: '*'
  validations:
  - expression: '!has(object.metadata.finalizers) || ''orphan'' in object.metadata.finalizers || !(''rollout.example.com/withdraw'' in object.metadata.finalizers)'
    message: the finalizer orphan must stay until the controller has removed rollout.example.com/withdraw
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-queries
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: request.userInfo.username != 'system:serviceaccount:rollout-system:global-controller'
    name: requested-by-user
  - expression: (request.operation == 'CREATE' || object.metadata.generation != oldObject.metadata.generation) && !authorizer.group('rollout.example.com').resource('namespaces').name('*').check('deploy').allowed()
    name: team-changes-spec
  matchConstraints:
    resourceRules:
    - apiGroups:
      - rollout.example.com
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      resources:
      - clusterscoperollouts
      scope: '*'
  validations:
  - expression: '!(''namespaces/*'' in variables.scopes)'
    message: matching the alerts of all namespaces or of another rollout requires verb deploy on all namespaces; name a namespace instead
    reason: Forbidden
  - expression: variables.remaining0.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining0[0].split('/')[0]).name(variables.remaining0[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining0[0] != ''namespaces/*'' ? variables.remaining0[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining1.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining1[0].split('/')[0]).name(variables.remaining1[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining1[0] != ''namespaces/*'' ? variables.remaining1[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining2.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining2[0].split('/')[0]).name(variables.remaining2[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining2[0] != ''namespaces/*'' ? variables.remaining2[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining3.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining3[0].split('/')[0]).name(variables.remaining3[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining3[0] != ''namespaces/*'' ? variables.remaining3[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining4.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining4[0].split('/')[0]).name(variables.remaining4[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining4[0] != ''namespaces/*'' ? variables.remaining4[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining5.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining5[0].split('/')[0]).name(variables.remaining5[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining5[0] != ''namespaces/*'' ? variables.remaining5[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining6.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining6[0].split('/')[0]).name(variables.remaining6[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining6[0] != ''namespaces/*'' ? variables.remaining6[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining7.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining7[0].split('/')[0]).name(variables.remaining7[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining7[0] != ''namespaces/*'' ? variables.remaining7[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining8.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining8[0].split('/')[0]).name(variables.remaining8[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining8[0] != ''namespaces/*'' ? variables.remaining8[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining9.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining9[0].split('/')[0]).name(variables.remaining9[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining9[0] != ''namespaces/*'' ? variables.remaining9[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining10.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining10[0].split('/')[0]).name(variables.remaining10[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining10[0] != ''namespaces/*'' ? variables.remaining10[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining11.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining11[0].split('/')[0]).name(variables.remaining11[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining11[0] != ''namespaces/*'' ? variables.remaining11[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining12.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining12[0].split('/')[0]).name(variables.remaining12[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining12[0] != ''namespaces/*'' ? variables.remaining12[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining13.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining13[0].split('/')[0]).name(variables.remaining13[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining13[0] != ''namespaces/*'' ? variables.remaining13[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining14.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining14[0].split('/')[0]).name(variables.remaining14[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining14[0] != ''namespaces/*'' ? variables.remaining14[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining15.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining15[0].split('/')[0]).name(variables.remaining15[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining15[0] != ''namespaces/*'' ? variables.remaining15[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining16.size() == 0 || variables.allowedInAllScopes
    messageExpression: variables.denial + 'all namespaces and kinds, because the rollout has more than 16 scopes'
    reason: Forbidden
  - expression: variables.foreignQueries.size() == 0
    messageExpression: '''user "'' + request.userInfo.username + ''" may query only the namespaces of rollout "'' + request.name + ''", but this query may read others: '' + variables.foreignQueries[0][0].findAll(r''\S+'').join('' '') + ''; add namespace="{{namespace}}" to every selector and remove comments, or ask an administrator for a RolloutAnalysisTemplate'''
    reason: Forbidden
  variables:
  - expression: 'oldObject == null || !has(oldObject.status) || !has(oldObject.status.deployedScopes) ? [] : (has(oldObject.status.deployedScopes.namespaces) ? oldObject.status.deployedScopes.namespaces : []).map(item, ''namespaces/'' + item) + (has(oldObject.status.deployedScopes.kinds) ? oldObject.status.deployedScopes.kinds : []).map(item, ''kinds/'' + item)'
    name: deployedScopes
  - expression: '(has(oldObject.spec.workload) ? [oldObject.spec.workload] : []).map(item, has(item.namespace) && item.namespace != '''' ? ''namespaces/'' + item.namespace : ''kinds/'' + item.kind.lowerAscii() + (has(item.apiVersion) && item.apiVersion.contains(''/'') ? ''.'' + item.apiVersion.split(''/'')[0] : '''')) + (has(oldObject.spec.manifests) ? oldObject.spec.manifests : []).map(item, has(item.metadata) && has(item.metadata.namespace) && item.metadata.namespace != '''' ? ''namespaces/'' + item.metadata.namespace : ''kinds/'' + item.kind.lowerAscii() + (item.apiVersion.contains(''/'') ? ''.'' + item.apiVersion.split(''/'')[0] : '''')) + (has(oldObject.spec.manifests) ? dyn(oldObject.spec.manifests) : []).map(item, item.apiVersion.split(''/'')[0] in [''helm.toolkit.fluxcd.io'', ''kustomize.toolkit.fluxcd.io''] && has(item.spec) && has(item.spec.targetNamespace) && !(item.spec.targetNamespace in [dyn(null), dyn('''')]), ''namespaces/'' + item.spec.targetNamespace) + (has(oldObject.spec.manifests) ? dyn(oldObject.spec.manifests) : []).map(item, item.apiVersion.split(''/'')[0] in [''helm.toolkit.fluxcd.io'', ''kustomize.toolkit.fluxcd.io''] && has(item.spec) && has(item.spec.storageNamespace) && !(item.spec.storageNamespace in [dyn(null), dyn('''')]), ''namespaces/'' + item.spec.storageNamespace) + (has(oldObject.spec.artifact) && has(oldObject.spec.artifact.namespaces) ? oldObject.spec.artifact.namespaces : []).map(item, ''namespaces/'' + item) + (has(oldObject.spec.artifact) && has(oldObject.spec.artifact.kinds) ? oldObject.spec.artifact.kinds : []).map(item, ''kinds/'' + item)'
    name: oldPayloadScopes
  - expression: 'oldObject == null ? [] : variables.oldPayloadScopes.size() > 0 ? variables.oldPayloadScopes : variables.deployedScopes.size() > 0 && variables.oldPayloadScopes.size() == 0 ? variables.deployedScopes : [''namespaces/'' + (has(oldObject.metadata.annotations) && ''rollout.example.com/namespace'' in oldObject.metadata.annotations ? oldObject.metadata.annotations[''rollout.example.com/namespace''] : ''*'')]'
    name: oldScopes
  - expression: '(has(object.spec.workload) ? [object.spec.workload] : []).map(item, has(item.namespace) && item.namespace != '''' ? ''namespaces/'' + item.namespace : ''kinds/'' + item.kind.lowerAscii() + (has(item.apiVersion) && item.apiVersion.contains(''/'') ? ''.'' + item.apiVersion.split(''/'')[0] : '''')) + (has(object.spec.manifests) ? object.spec.manifests : []).map(item, has(item.metadata) && has(item.metadata.namespace) && item.metadata.namespace != '''' ? ''namespaces/'' + item.metadata.namespace : ''kinds/'' + item.kind.lowerAscii() + (item.apiVersion.contains(''/'') ? ''.'' + item.apiVersion.split(''/'')[0] : '''')) + (has(object.spec.manifests) ? dyn(object.spec.manifests) : []).map(item, item.apiVersion.split(''/'')[0] in [''helm.toolkit.fluxcd.io'', ''kustomize.toolkit.fluxcd.io''] && has(item.spec) && has(item.spec.targetNamespace) && !(item.spec.targetNamespace in [dyn(null), dyn('''')]), ''namespaces/'' + item.spec.targetNamespace) + (has(object.spec.manifests) ? dyn(object.spec.manifests) : []).map(item, item.apiVersion.split(''/'')[0] in [''helm.toolkit.fluxcd.io'', ''kustomize.toolkit.fluxcd.io''] && has(item.spec) && has(item.spec.storageNamespace) && !(item.spec.storageNamespace in [dyn(null), dyn('''')]), ''namespaces/'' + item.spec.storageNamespace) + (has(object.spec.artifact) && has(object.spec.artifact.namespaces) ? object.spec.artifact.namespaces : []).map(item, ''namespaces/'' + item) + (has(object.spec.artifact) && has(object.spec.artifact.kinds) ? object.spec.artifact.kinds : []).map(item, ''kinds/'' + item)'
    name: newPayloadScopes
  - expression: 'object == null ? [] : variables.newPayloadScopes.size() > 0 ? variables.newPayloadScopes : variables.deployedScopes.size() > 0 && variables.oldPayloadScopes.size() == 0 ? variables.deployedScopes : oldObject != null && has(object.spec.manifests) && variables.oldPayloadScopes.size() > 0 && has(oldObject.status) && has(oldObject.status.run) && oldObject.status.run > 0 ? [] : [''namespaces/'' + (has(object.metadata.annotations) && ''rollout.example.com/namespace'' in object.metadata.annotations ? object.metadata.annotations[''rollout.example.com/namespace''] : ''*'')]'
    name: newScopes
  - expression: 'object == null ? [] : ([dyn(object.spec)] + dyn(object.spec).?rolloutStrategy.?stages.orValue([])) .map(owner, has(owner.analysis), owner.analysis)'
    name: newAnalyses
  - expression: variables.newAnalyses.map(analysis, analysis.?metrics.orValue([]).map(metric, metric.?query.orValue(null) != null, string(metric.query)) + ['good', 'total', 'duration'].map(field, analysis.?successRate[?field].orValue(null) != null, string(analysis.successRate[field])))
    name: newQueries
  - expression: 'object == null ? [] : (variables.newAnalyses.map(analysis, (analysis.?successRate.?workloads.orValue([]).map(workload, workload.namespace) + analysis.?alerts.?namespaces.orValue([]) + [analysis.?alerts.?match[?''namespace''].orValue(analysis.?alerts.?match[?''rollout''].orValue(request.name) == request.name ? '''' : ''*'')]) .map(name, ''/'' + string(name) + ''/'').join('' '')) + dyn(object.spec).?manifests.orValue([]).map(item, string(item.?metadata.?annotations[?''rollout.example.com/workloads''].orValue('''')))) .join('' '').findAll(''/[a-z0-9*-]+/'').map(match, ''namespaces/'' + match.replace(''/'', ''''))'
    name: newMeasured
  - expression: 'oldObject == null ? [] : ([dyn(oldObject.spec)] + dyn(oldObject.spec).?rolloutStrategy.?stages.orValue([])) .map(owner, has(owner.analysis), owner.analysis)'
    name: oldAnalyses
  - expression: variables.oldAnalyses.map(analysis, analysis.?metrics.orValue([]).map(metric, metric.?query.orValue(null) != null, string(metric.query)) + ['good', 'total', 'duration'].map(field, analysis.?successRate[?field].orValue(null) != null, string(analysis.successRate[field])))
    name: oldQueries
  - expression: 'oldObject == null ? [] : (variables.oldAnalyses.map(analysis, (analysis.?successRate.?workloads.orValue([]).map(workload, workload.namespace) + analysis.?alerts.?namespaces.orValue([]) + [analysis.?alerts.?match[?''namespace''].orValue(analysis.?alerts.?match[?''rollout''].orValue(request.name) == request.name ? '''' : ''*'')]) .map(name, ''/'' + string(name) + ''/'').join('' '')) + dyn(oldObject.spec).?manifests.orValue([]).map(item, string(item.?metadata.?annotations[?''rollout.example.com/workloads''].orValue('''')))) .join('' '').findAll(''/[a-z0-9*-]+/'').map(match, ''namespaces/'' + match.replace(''/'', ''''))'
    name: oldMeasured
  - expression: variables.newPayloadScopes + variables.newMeasured.filter(scope, !(scope in variables.oldMeasured))
    name: scopes
  - expression: variables.scopes
    name: remaining0
  - expression: variables.remaining0.filter(item, item != variables.remaining0[0])
    name: remaining1
  - expression: variables.remaining1.filter(item, item != variables.remaining1[0])
    name: remaining2
  - expression: variables.remaining2.filter(item, item != variables.remaining2[0])
    name: remaining3
  - expression: variables.remaining3.filter(item, item != variables.remaining3[0])
    name: remaining4
  - expression: variables.remaining4.filter(item, item != variables.remaining4[0])
    name: remaining5
  - expression: variables.remaining5.filter(item, item != variables.remaining5[0])
    name: remaining6
  - expression: variables.remaining6.filter(item, item != variables.remaining6[0])
    name: remaining7
  - expression: variables.remaining7.filter(item, item != variables.remaining7[0])
    name: remaining8
  - expression: variables.remaining8.filter(item, item != variables.remaining8[0])
    name: remaining9
  - expression: variables.remaining9.filter(item, item != variables.remaining9[0])
    name: remaining10
  - expression: variables.remaining10.filter(item, item != variables.remaining10[0])
    name: remaining11
  - expression: variables.remaining11.filter(item, item != variables.remaining11[0])
    name: remaining12
  - expression: variables.remaining12.filter(item, item != variables.remaining12[0])
    name: remaining13
  - expression: variables.remaining13.filter(item, item != variables.remaining13[0])
    name: remaining14
  - expression: variables.remaining14.filter(item, item != variables.remaining14[0])
    name: remaining15
  - expression: variables.remaining15.filter(item, item != variables.remaining15[0])
    name: remaining16
  - expression: '''user "'' + request.userInfo.username + ''" may not '' + request.operation.lowerAscii() + '' rollout "'' + request.name + ''"'' + '': requires verb '' + ''deploy'' + '' in group rollout.example.com on '''
    name: denial
  - expression: authorizer.group('rollout.example.com').resource('namespaces').name('*').check('deploy').allowed() && authorizer.group('rollout.example.com').resource('kinds').name('*').check('deploy').allowed()
    name: allowedInAllScopes
  - expression: ([r'\{\{\s*namespace\s*\}\}'] + [variables.remaining0, variables.remaining1, variables.remaining2, variables.remaining3, variables.remaining4, variables.remaining5, variables.remaining6, variables.remaining7, variables.remaining8, variables.remaining9, variables.remaining10, variables.remaining11, variables.remaining12, variables.remaining13, variables.remaining14, variables.remaining15].map(scopes, scopes.size() > 0 && scopes[0].matches('^namespaces/[a-z0-9-]+$'), scopes[0].split('/')[1])).join('|')
    name: ownValues
  - expression: r"""^(?:[-+*/%^<>(),@\s]|[=!<>]=|\.?\d[\w.]*|\{\{\s*window\s*\}\}|\[(?:[\s:]|\.?\d[\w.]*|\{\{\s*window\s*\}\})*\]|(?:"(?:\\[\\"'ntx]|[^"\\\n])*"|'(?:\\[\\"'ntx]|[^'\\\n])*'|\x60(?:\\[dswDSW.]|[^\x60\\\n])*\x60)|\b(?i:and|or|unless|atan2|bool|offset|group_left|group_right|inf|nan|default|if|ifnot)\b|\b(?i:by|without|on|ignoring|group_left|group_right)\s*\((?:[\w.,\s]|"[\w./-]*")*\)|\b\w+(?:\s+(?i:by|without)\s*\((?:[\w.,\s]|"[\w./-]*")*\))?\s*\(|[\w:.]*\s*\{(?:\s*(?:(?:[\w.]+|"[^"\\\n]*")\s*(?:=~?|![=~])\s*)?(?:"(?:\\[\\"'ntx]|[^"\\\n])*"|'(?:\\[\\"'ntx]|[^'\\\n])*'|\x60(?:\\[dswDSW.]|[^\x60\\\n])*\x60)\s*,)*\s*(?:[\w.]*namespace[\w.]*|"(?:[\w.]*namespace[\w.]*)")\s*=\s*(?:"(?:OWN)"|'(?:OWN)')\s*(?:,\s*(?:(?:[\w.]+|"[^"\\\n]*")\s*(?:=~?|![=~])\s*)?(?:"(?:\\[\\"'ntx]|[^"\\\n])*"|'(?:\\[\\"'ntx]|[^'\\\n])*'|\x60(?:\\[dswDSW.]|[^\x60\\\n])*\x60)\s*)*,?\s*\})*$""".replace('OWN', variables.ownValues)
    name: pattern
  - expression: variables.newQueries.map(queries, queries.filter(query, !variables.oldQueries.exists(old, query in old) && (!query.matches(variables.pattern) || query.matches(r'\binfo\s*\(')))).filter(queries, queries.size() > 0)
    name: foreignQueries
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-payload-secrets
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: oldObject == null || object.metadata.generation != oldObject.metadata.generation
    name: spec-changed
  matchConstraints:
    resourceRules:
    - apiGroups:
      - rollout.example.com
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      resources:
      - clusterscoperollouts
      scope: '*'
  validations:
  - expression: size(variables.withData) == 0
    messageExpression: '''spec.manifests: Secret '' + string(variables.withData[0].?metadata.?name.orValue('''')) + '' must not have data, because anyone who can read rollouts could read it; use External Secrets, or roll out a Flux HelmRelease (see docs/guides/helm-and-kustomize.md#secrets)'''
  - expression: size(variables.withOtherType) == 0
    messageExpression: '''spec.manifests: Secret '' + string(variables.withOtherType[0].?metadata.?name.orValue('''')) + '' must have type Opaque or kubernetes.io/tls, and no ServiceAccount annotations'''
  - expression: '!has(object.spec.overrides) || object.spec.overrides.all(entry, !has(entry.jsonPatch) || !(entry.target.kind == ''Secret'' && entry.target.?apiVersion.orValue('''') in ['''', ''v1'']) || entry.jsonPatch.all(operation, operation.path.startsWith(''/metadata/'')))'
    message: 'spec.overrides: a patch may change only the metadata of a Secret, because anyone who can read rollouts could read it; use External Secrets, or roll out a Flux HelmRelease (see docs/guides/helm-and-kustomize.md#secrets)'
  variables:
  - expression: '(has(object.spec.manifests) ? object.spec.manifests : []).map(item, item.kind == ''Secret'' && item.apiVersion == ''v1'', dyn(item))'
    name: secrets
  - expression: variables.secrets.filter(secret, ['data', 'stringData'].exists(field, field in secret && secret[field] != null && secret[field].exists(key, secret[field][key] != null && secret[field][key] != '')))
    name: withData
  - expression: variables.secrets.filter(secret, (has(secret.type) && secret.type != null && !(secret.type in ['', 'Opaque', 'kubernetes.io/tls'])) || secret.?metadata.?annotations.orValue({}).exists(key, key.startsWith('kubernetes.io/service-account.')))
    name: withOtherType
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-deploy
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: '!(request.userInfo.username in [''system:serviceaccount:rollout-system:global-controller'', ''system:serviceaccount:rollout-system:global-controller-uninstall'']) && !(has(request.userInfo.groups) && ''system:serviceaccounts:kube-system'' in request.userInfo.groups)'
    name: requested-by-user
  matchConstraints:
    resourceRules:
    - apiGroups:
      - rollout.example.com
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      - DELETE
      resources:
      - clusterscoperollouts
      scope: '*'
  validations:
  - expression: variables.remaining0.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining0[0].split('/')[0]).name(variables.remaining0[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining0[0] != ''namespaces/*'' ? variables.remaining0[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining1.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining1[0].split('/')[0]).name(variables.remaining1[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining1[0] != ''namespaces/*'' ? variables.remaining1[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining2.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining2[0].split('/')[0]).name(variables.remaining2[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining2[0] != ''namespaces/*'' ? variables.remaining2[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining3.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining3[0].split('/')[0]).name(variables.remaining3[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining3[0] != ''namespaces/*'' ? variables.remaining3[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining4.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining4[0].split('/')[0]).name(variables.remaining4[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining4[0] != ''namespaces/*'' ? variables.remaining4[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining5.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining5[0].split('/')[0]).name(variables.remaining5[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining5[0] != ''namespaces/*'' ? variables.remaining5[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining6.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining6[0].split('/')[0]).name(variables.remaining6[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining6[0] != ''namespaces/*'' ? variables.remaining6[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining7.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining7[0].split('/')[0]).name(variables.remaining7[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining7[0] != ''namespaces/*'' ? variables.remaining7[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining8.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining8[0].split('/')[0]).name(variables.remaining8[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining8[0] != ''namespaces/*'' ? variables.remaining8[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining9.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining9[0].split('/')[0]).name(variables.remaining9[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining9[0] != ''namespaces/*'' ? variables.remaining9[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining10.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining10[0].split('/')[0]).name(variables.remaining10[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining10[0] != ''namespaces/*'' ? variables.remaining10[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining11.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining11[0].split('/')[0]).name(variables.remaining11[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining11[0] != ''namespaces/*'' ? variables.remaining11[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining12.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining12[0].split('/')[0]).name(variables.remaining12[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining12[0] != ''namespaces/*'' ? variables.remaining12[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining13.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining13[0].split('/')[0]).name(variables.remaining13[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining13[0] != ''namespaces/*'' ? variables.remaining13[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining14.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining14[0].split('/')[0]).name(variables.remaining14[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining14[0] != ''namespaces/*'' ? variables.remaining14[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining15.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining15[0].split('/')[0]).name(variables.remaining15[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: 'variables.denial + (variables.remaining15[0] != ''namespaces/*'' ? variables.remaining15[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.remaining16.size() == 0 || variables.allowedInAllScopes
    messageExpression: variables.denial + 'all namespaces and kinds, because the rollout has more than 16 scopes'
    reason: Forbidden
  - expression: request.operation != 'CREATE' || authorizer.group('rollout.example.com').resource('clusterscoperollouts').name(object.metadata.name).check('get').allowed()
    messageExpression: '''user "'' + request.userInfo.username + ''" may not create rollout "'' + object.metadata.name + ''": requires verb get on that name; ask an administrator to add it to the resourceNames of your role'''
    reason: Forbidden
  variables:
  - expression: 'oldObject == null || !has(oldObject.status) || !has(oldObject.status.deployedScopes) ? [] : (has(oldObject.status.deployedScopes.namespaces) ? oldObject.status.deployedScopes.namespaces : []).map(item, ''namespaces/'' + item) + (has(oldObject.status.deployedScopes.kinds) ? oldObject.status.deployedScopes.kinds : []).map(item, ''kinds/'' + item)'
    name: deployedScopes
  - expression: '(has(oldObject.spec.workload) ? [oldObject.spec.workload] : []).map(item, has(item.namespace) && item.namespace != '''' ? ''namespaces/'' + item.namespace : ''kinds/'' + item.kind.lowerAscii() + (has(item.apiVersion) && item.apiVersion.contains(''/'') ? ''.'' + item.apiVersion.split(''/'')[0] : '''')) + (has(oldObject.spec.manifests) ? oldObject.spec.manifests : []).map(item, has(item.metadata) && has(item.metadata.namespace) && item.metadata.namespace != '''' ? ''namespaces/'' + item.metadata.namespace : ''kinds/'' + item.kind.lowerAscii() + (item.apiVersion.contains(''/'') ? ''.'' + item.apiVersion.split(''/'')[0] : '''')) + (has(oldObject.spec.manifests) ? dyn(oldObject.spec.manifests) : []).map(item, item.apiVersion.split(''/'')[0] in [''helm.toolkit.fluxcd.io'', ''kustomize.toolkit.fluxcd.io''] && has(item.spec) && has(item.spec.targetNamespace) && !(item.spec.targetNamespace in [dyn(null), dyn('''')]), ''namespaces/'' + item.spec.targetNamespace) + (has(oldObject.spec.manifests) ? dyn(oldObject.spec.manifests) : []).map(item, item.apiVersion.split(''/'')[0] in [''helm.toolkit.fluxcd.io'', ''kustomize.toolkit.fluxcd.io''] && has(item.spec) && has(item.spec.storageNamespace) && !(item.spec.storageNamespace in [dyn(null), dyn('''')]), ''namespaces/'' + item.spec.storageNamespace) + (has(oldObject.spec.artifact) && has(oldObject.spec.artifact.namespaces) ? oldObject.spec.artifact.namespaces : []).map(item, ''namespaces/'' + item) + (has(oldObject.spec.artifact) && has(oldObject.spec.artifact.kinds) ? oldObject.spec.artifact.kinds : []).map(item, ''kinds/'' + item)'
    name: oldPayloadScopes
  - expression: 'oldObject == null ? [] : variables.oldPayloadScopes.size() > 0 ? variables.oldPayloadScopes : variables.deployedScopes.size() > 0 && variables.oldPayloadScopes.size() == 0 ? variables.deployedScopes : [''namespaces/'' + (has(oldObject.metadata.annotations) && ''rollout.example.com/namespace'' in oldObject.metadata.annotations ? oldObject.metadata.annotations[''rollout.example.com/namespace''] : ''*'')]'
    name: oldScopes
  - expression: '(has(object.spec.workload) ? [object.spec.workload] : []).map(item, has(item.namespace) && item.namespace != '''' ? ''namespaces/'' + item.namespace : ''kinds/'' + item.kind.lowerAscii() + (has(item.apiVersion) && item.apiVersion.contains(''/'') ? ''.'' + item.apiVersion.split(''/'')[0] : '''')) + (has(object.spec.manifests) ? object.spec.manifests : []).map(item, has(item.metadata) && has(item.metadata.namespace) && item.metadata.namespace != '''' ? ''namespaces/'' + item.metadata.namespace : ''kinds/'' + item.kind.lowerAscii() + (item.apiVersion.contains(''/'') ? ''.'' + item.apiVersion.split(''/'')[0] : '''')) + (has(object.spec.manifests) ? dyn(object.spec.manifests) : []).map(item, item.apiVersion.split(''/'')[0] in [''helm.toolkit.fluxcd.io'', ''kustomize.toolkit.fluxcd.io''] && has(item.spec) && has(item.spec.targetNamespace) && !(item.spec.targetNamespace in [dyn(null), dyn('''')]), ''namespaces/'' + item.spec.targetNamespace) + (has(object.spec.manifests) ? dyn(object.spec.manifests) : []).map(item, item.apiVersion.split(''/'')[0] in [''helm.toolkit.fluxcd.io'', ''kustomize.toolkit.fluxcd.io''] && has(item.spec) && has(item.spec.storageNamespace) && !(item.spec.storageNamespace in [dyn(null), dyn('''')]), ''namespaces/'' + item.spec.storageNamespace) + (has(object.spec.artifact) && has(object.spec.artifact.namespaces) ? object.spec.artifact.namespaces : []).map(item, ''namespaces/'' + item) + (has(object.spec.artifact) && has(object.spec.artifact.kinds) ? object.spec.artifact.kinds : []).map(item, ''kinds/'' + item)'
    name: newPayloadScopes
  - expression: 'object == null ? [] : variables.newPayloadScopes.size() > 0 ? variables.newPayloadScopes : variables.deployedScopes.size() > 0 && variables.oldPayloadScopes.size() == 0 ? variables.deployedScopes : oldObject != null && has(object.spec.manifests) && variables.oldPayloadScopes.size() > 0 && has(oldObject.status) && has(oldObject.status.run) && oldObject.status.run > 0 ? [] : [''namespaces/'' + (has(object.metadata.annotations) && ''rollout.example.com/namespace'' in object.metadata.annotations ? object.metadata.annotations[''rollout.example.com/namespace''] : ''*'')]'
    name: newScopes
  - expression: variables.newScopes + variables.oldScopes + variables.deployedScopes
    name: scopes
  - expression: variables.scopes
    name: remaining0
  - expression: variables.remaining0.filter(item, item != variables.remaining0[0])
    name: remaining1
  - expression: variables.remaining1.filter(item, item != variables.remaining1[0])
    name: remaining2
  - expression: variables.remaining2.filter(item, item != variables.remaining2[0])
    name: remaining3
  - expression: variables.remaining3.filter(item, item != variables.remaining3[0])
    name: remaining4
  - expression: variables.remaining4.filter(item, item != variables.remaining4[0])
    name: remaining5
  - expression: variables.remaining5.filter(item, item != variables.remaining5[0])
    name: remaining6
  - expression: variables.remaining6.filter(item, item != variables.remaining6[0])
    name: remaining7
  - expression: variables.remaining7.filter(item, item != variables.remaining7[0])
    name: remaining8
  - expression: variables.remaining8.filter(item, item != variables.remaining8[0])
    name: remaining9
  - expression: variables.remaining9.filter(item, item != variables.remaining9[0])
    name: remaining10
  - expression: variables.remaining10.filter(item, item != variables.remaining10[0])
    name: remaining11
  - expression: variables.remaining11.filter(item, item != variables.remaining11[0])
    name: remaining12
  - expression: variables.remaining12.filter(item, item != variables.remaining12[0])
    name: remaining13
  - expression: variables.remaining13.filter(item, item != variables.remaining13[0])
    name: remaining14
  - expression: variables.remaining14.filter(item, item != variables.remaining14[0])
    name: remaining15
  - expression: variables.remaining15.filter(item, item != variables.remaining15[0])
    name: remaining16
  - expression: '''user "'' + request.userInfo.username + ''" may not '' + request.operation.lowerAscii() + '' rollout "'' + request.name + ''"'' + '': requires verb '' + ''deploy'' + '' in group rollout.example.com on '''
    name: denial
  - expression: authorizer.group('rollout.example.com').resource('namespaces').name('*').check('deploy').allowed() && authorizer.group('rollout.example.com').resource('kinds').name('*').check('deploy').allowed()
    name: allowedInAllScopes
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-actions
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups:
      - rollout.example.com
      apiVersions:
      - '*'
      operations:
      - CREATE
      resources:
      - rolloutactions
      scope: '*'
  validations:
  - expression: object.spec.user == request.userInfo.username
    messageExpression: '''spec.user is "'' + object.spec.user + ''", but you are "'' + request.userInfo.username + ''"; set it to your own username'''
    reason: Forbidden
  - expression: '!variables.isAcceptHub || authorizer.group(''rollout.example.com'').resource(''clusterscoperollouts'') .name(object.spec.rollout.name).check(''accept-hub'').allowed()'
    messageExpression: '''user "'' + request.userInfo.username + ''" may not accept-hub: requires verb accept-hub on clusterscoperollouts in group rollout.example.com'''
    reason: Forbidden
  - expression: variables.isAcceptHub || variables.scopes.size() > 0 || variables.allowedInAllScopes
    message: spec.scopes is missing; create actions with kubectl clusterrollout, which sets it to the scopes of the rollout
    reason: Forbidden
  - expression: variables.isAcceptHub || variables.remaining0.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining0[0].split('/')[0]).name(variables.remaining0[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: 'variables.denial + (variables.remaining0[0] != ''namespaces/*'' ? variables.remaining0[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.isAcceptHub || variables.remaining1.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining1[0].split('/')[0]).name(variables.remaining1[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: 'variables.denial + (variables.remaining1[0] != ''namespaces/*'' ? variables.remaining1[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.isAcceptHub || variables.remaining2.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining2[0].split('/')[0]).name(variables.remaining2[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: 'variables.denial + (variables.remaining2[0] != ''namespaces/*'' ? variables.remaining2[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.isAcceptHub || variables.remaining3.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining3[0].split('/')[0]).name(variables.remaining3[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: 'variables.denial + (variables.remaining3[0] != ''namespaces/*'' ? variables.remaining3[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.isAcceptHub || variables.remaining4.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining4[0].split('/')[0]).name(variables.remaining4[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: 'variables.denial + (variables.remaining4[0] != ''namespaces/*'' ? variables.remaining4[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.isAcceptHub || variables.remaining5.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining5[0].split('/')[0]).name(variables.remaining5[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: 'variables.denial + (variables.remaining5[0] != ''namespaces/*'' ? variables.remaining5[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.isAcceptHub || variables.remaining6.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining6[0].split('/')[0]).name(variables.remaining6[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: 'variables.denial + (variables.remaining6[0] != ''namespaces/*'' ? variables.remaining6[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.isAcceptHub || variables.remaining7.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining7[0].split('/')[0]).name(variables.remaining7[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: 'variables.denial + (variables.remaining7[0] != ''namespaces/*'' ? variables.remaining7[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.isAcceptHub || variables.remaining8.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining8[0].split('/')[0]).name(variables.remaining8[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: 'variables.denial + (variables.remaining8[0] != ''namespaces/*'' ? variables.remaining8[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.isAcceptHub || variables.remaining9.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining9[0].split('/')[0]).name(variables.remaining9[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: 'variables.denial + (variables.remaining9[0] != ''namespaces/*'' ? variables.remaining9[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.isAcceptHub || variables.remaining10.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining10[0].split('/')[0]).name(variables.remaining10[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: 'variables.denial + (variables.remaining10[0] != ''namespaces/*'' ? variables.remaining10[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.isAcceptHub || variables.remaining11.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining11[0].split('/')[0]).name(variables.remaining11[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: 'variables.denial + (variables.remaining11[0] != ''namespaces/*'' ? variables.remaining11[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.isAcceptHub || variables.remaining12.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining12[0].split('/')[0]).name(variables.remaining12[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: 'variables.denial + (variables.remaining12[0] != ''namespaces/*'' ? variables.remaining12[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.isAcceptHub || variables.remaining13.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining13[0].split('/')[0]).name(variables.remaining13[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: 'variables.denial + (variables.remaining13[0] != ''namespaces/*'' ? variables.remaining13[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.isAcceptHub || variables.remaining14.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining14[0].split('/')[0]).name(variables.remaining14[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: 'variables.denial + (variables.remaining14[0] != ''namespaces/*'' ? variables.remaining14[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.isAcceptHub || variables.remaining15.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining15[0].split('/')[0]).name(variables.remaining15[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: 'variables.denial + (variables.remaining15[0] != ''namespaces/*'' ? variables.remaining15[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.isAcceptHub || variables.remaining16.size() == 0 || variables.allowedInAllScopes
    messageExpression: variables.denial + 'all namespaces and kinds, because the rollout has more than 16 scopes'
    reason: Forbidden
  variables:
  - expression: '{''Approve'': ''approve'', ''Abort'': ''abort'', ''Rollback'': ''abort'', ''Expedite'': ''expedite'', ''Retry'': ''retry'', ''Resume'': ''resume'', ''AcceptHub'': ''accept-hub''}[object.spec.action]'
    name: verb
  - expression: object.spec.action == 'AcceptHub'
    name: isAcceptHub
  - expression: '(has(object.spec.scopes) && has(object.spec.scopes.namespaces) ? object.spec.scopes.namespaces : []).map(item, ''namespaces/'' + item) + (has(object.spec.scopes) && has(object.spec.scopes.kinds) ? object.spec.scopes.kinds : []).map(item, ''kinds/'' + item)'
    name: scopes
  - expression: variables.scopes
    name: remaining0
  - expression: variables.remaining0.filter(item, item != variables.remaining0[0])
    name: remaining1
  - expression: variables.remaining1.filter(item, item != variables.remaining1[0])
    name: remaining2
  - expression: variables.remaining2.filter(item, item != variables.remaining2[0])
    name: remaining3
  - expression: variables.remaining3.filter(item, item != variables.remaining3[0])
    name: remaining4
  - expression: variables.remaining4.filter(item, item != variables.remaining4[0])
    name: remaining5
  - expression: variables.remaining5.filter(item, item != variables.remaining5[0])
    name: remaining6
  - expression: variables.remaining6.filter(item, item != variables.remaining6[0])
    name: remaining7
  - expression: variables.remaining7.filter(item, item != variables.remaining7[0])
    name: remaining8
  - expression: variables.remaining8.filter(item, item != variables.remaining8[0])
    name: remaining9
  - expression: variables.remaining9.filter(item, item != variables.remaining9[0])
    name: remaining10
  - expression: variables.remaining10.filter(item, item != variables.remaining10[0])
    name: remaining11
  - expression: variables.remaining11.filter(item, item != variables.remaining11[0])
    name: remaining12
  - expression: variables.remaining12.filter(item, item != variables.remaining12[0])
    name: remaining13
  - expression: variables.remaining13.filter(item, item != variables.remaining13[0])
    name: remaining14
  - expression: variables.remaining14.filter(item, item != variables.remaining14[0])
    name: remaining15
  - expression: variables.remaining15.filter(item, item != variables.remaining15[0])
    name: remaining16
  - expression: '''user "'' + request.userInfo.username + ''" may not '' + variables.verb + '' rollout "'' + object.spec.rollout.name + ''"'' + '': requires verb '' + variables.verb + '' in group rollout.example.com on '''
    name: denial
  - expression: authorizer.group('rollout.example.com').resource('namespaces').name('*').check(variables.verb).allowed() && authorizer.group('rollout.example.com').resource('kinds').name('*').check(variables.verb).allowed()
    name: allowedInAllScopes
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-action-metadata
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups:
      - rollout.example.com
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      resources:
      - rolloutactions
      scope: '*'
  validations:
  - expression: '!has(object.metadata.finalizers) && !has(object.metadata.ownerReferences)'
    message: an action may not have finalizers or ownerReferences; remove them
    reason: Forbidden
  - expression: variables.labelsSize + variables.annotationsSize + variables.managedFieldsSize <= 32768
    message: the labels, annotations and managedFields of an action may not exceed 32 KiB; remove some of them
    reason: Forbidden
  variables:
  - expression: '!has(object.metadata.labels) ? 0 : object.metadata.labels.map(key, 32 + size(key) + size(object.metadata.labels[key])).sum()'
    name: labelsSize
  - expression: '!has(object.metadata.annotations) ? 0 : object.metadata.annotations.map(key, 32 + size(key) + size(object.metadata.annotations[key])).sum()'
    name: annotationsSize
  - expression: '!has(object.metadata.managedFields) ? 0 : object.metadata.managedFields.map(entry, 512 + (has(entry.apiVersion) ? size(entry.apiVersion) : 0) + (!has(entry.fieldsV1) ? 0 : entry.fieldsV1.map(a, 32 + size(a) + entry.fieldsV1[a].map(b, 32 + size(b) + entry.fieldsV1[a][b].map(c, 32 + size(c) + entry.fieldsV1[a][b][c].map(d, 32 + size(d) + size(entry.fieldsV1[a][b][c][d]) * 32768).sum()).sum()).sum()).sum())).sum()'
    name: managedFieldsSize
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-approval
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: '!(has(request.userInfo.groups) && ''system:serviceaccounts:kube-system'' in request.userInfo.groups)'
    name: requested-by-user
  - expression: 'has(oldObject.spec.strategyRef) ? has(oldObject.status) && has(oldObject.status.strategyHasApprovals) && oldObject.status.strategyHasApprovals : has(oldObject.spec.rolloutStrategy.stages) ? oldObject.spec.rolloutStrategy.stages.exists(stage, has(stage.approvalBefore) || (has(stage.steps) && stage.steps.exists(step, has(step.approval)))) : oldObject.spec.rolloutStrategy.canary.steps.exists(step, has(step.approval))'
    name: has-approval
  matchConstraints:
    resourceRules:
    - apiGroups:
      - rollout.example.com
      apiVersions:
      - '*'
      operations:
      - UPDATE
      - DELETE
      resources:
      - clusterscoperollouts
      scope: '*'
  validations:
  - expression: variables.approvalsPreserved || variables.remaining0.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining0[0].split('/')[0]).name(variables.remaining0[0].split('/')[1]) .check('approve').allowed()
    messageExpression: 'variables.denial + (variables.remaining0[0] != ''namespaces/*'' ? variables.remaining0[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.approvalsPreserved || variables.remaining1.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining1[0].split('/')[0]).name(variables.remaining1[0].split('/')[1]) .check('approve').allowed()
    messageExpression: 'variables.denial + (variables.remaining1[0] != ''namespaces/*'' ? variables.remaining1[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.approvalsPreserved || variables.remaining2.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining2[0].split('/')[0]).name(variables.remaining2[0].split('/')[1]) .check('approve').allowed()
    messageExpression: 'variables.denial + (variables.remaining2[0] != ''namespaces/*'' ? variables.remaining2[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.approvalsPreserved || variables.remaining3.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining3[0].split('/')[0]).name(variables.remaining3[0].split('/')[1]) .check('approve').allowed()
    messageExpression: 'variables.denial + (variables.remaining3[0] != ''namespaces/*'' ? variables.remaining3[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.approvalsPreserved || variables.remaining4.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining4[0].split('/')[0]).name(variables.remaining4[0].split('/')[1]) .check('approve').allowed()
    messageExpression: 'variables.denial + (variables.remaining4[0] != ''namespaces/*'' ? variables.remaining4[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.approvalsPreserved || variables.remaining5.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining5[0].split('/')[0]).name(variables.remaining5[0].split('/')[1]) .check('approve').allowed()
    messageExpression: 'variables.denial + (variables.remaining5[0] != ''namespaces/*'' ? variables.remaining5[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.approvalsPreserved || variables.remaining6.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining6[0].split('/')[0]).name(variables.remaining6[0].split('/')[1]) .check('approve').allowed()
    messageExpression: 'variables.denial + (variables.remaining6[0] != ''namespaces/*'' ? variables.remaining6[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.approvalsPreserved || variables.remaining7.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining7[0].split('/')[0]).name(variables.remaining7[0].split('/')[1]) .check('approve').allowed()
    messageExpression: 'variables.denial + (variables.remaining7[0] != ''namespaces/*'' ? variables.remaining7[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.approvalsPreserved || variables.remaining8.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining8[0].split('/')[0]).name(variables.remaining8[0].split('/')[1]) .check('approve').allowed()
    messageExpression: 'variables.denial + (variables.remaining8[0] != ''namespaces/*'' ? variables.remaining8[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.approvalsPreserved || variables.remaining9.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining9[0].split('/')[0]).name(variables.remaining9[0].split('/')[1]) .check('approve').allowed()
    messageExpression: 'variables.denial + (variables.remaining9[0] != ''namespaces/*'' ? variables.remaining9[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.approvalsPreserved || variables.remaining10.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining10[0].split('/')[0]).name(variables.remaining10[0].split('/')[1]) .check('approve').allowed()
    messageExpression: 'variables.denial + (variables.remaining10[0] != ''namespaces/*'' ? variables.remaining10[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.approvalsPreserved || variables.remaining11.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining11[0].split('/')[0]).name(variables.remaining11[0].split('/')[1]) .check('approve').allowed()
    messageExpression: 'variables.denial + (variables.remaining11[0] != ''namespaces/*'' ? variables.remaining11[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.approvalsPreserved || variables.remaining12.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining12[0].split('/')[0]).name(variables.remaining12[0].split('/')[1]) .check('approve').allowed()
    messageExpression: 'variables.denial + (variables.remaining12[0] != ''namespaces/*'' ? variables.remaining12[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.approvalsPreserved || variables.remaining13.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining13[0].split('/')[0]).name(variables.remaining13[0].split('/')[1]) .check('approve').allowed()
    messageExpression: 'variables.denial + (variables.remaining13[0] != ''namespaces/*'' ? variables.remaining13[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.approvalsPreserved || variables.remaining14.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining14[0].split('/')[0]).name(variables.remaining14[0].split('/')[1]) .check('approve').allowed()
    messageExpression: 'variables.denial + (variables.remaining14[0] != ''namespaces/*'' ? variables.remaining14[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.approvalsPreserved || variables.remaining15.size() == 0 || variables.allowedInAllScopes || authorizer.group('rollout.example.com') .resource(variables.remaining15[0].split('/')[0]).name(variables.remaining15[0].split('/')[1]) .check('approve').allowed()
    messageExpression: 'variables.denial + (variables.remaining15[0] != ''namespaces/*'' ? variables.remaining15[0].replace(''/'', '' '') : ''all namespaces; to assign a rollout without a payload to one namespace, set the annotation rollout.example.com/namespace'')'
    reason: Forbidden
  - expression: variables.approvalsPreserved || variables.remaining16.size() == 0 || variables.allowedInAllScopes
    messageExpression: variables.denial + 'all namespaces and kinds, because the rollout has more than 16 scopes'
    reason: Forbidden
  variables:
  - expression: '[0,1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17,18,19,20,21,22,23,24,25,26,27,28,29,30,31]'
    name: stepIndexes
  - expression: 'has(object.spec.rolloutStrategy.stages) ? dyn(object.spec.rolloutStrategy.stages) : dyn([object.spec.rolloutStrategy.canary])'
    name: newStages
  - expression: 'variables.newStages.map(stage, has(stage.name) ? stage.name : '''')'
    name: newNames
  - expression: 'variables.newStages.map(stage, [dyn(has(stage.targetClusters) ? stage.targetClusters : []), dyn(has(stage.clusterSelector) ? stage.clusterSelector : {})])'
    name: newMembers
  - expression: variables.newStages.map(stage, has(stage.optional) && stage.optional)
    name: newOptional
  - expression: 'variables.newStages.map(stage, (has(stage.approvalBefore) ? [0] : []) + (has(stage.steps) ? stage.steps : []).map(step, has(step.approval), int(step.setWeight)))'
    name: newApprovals
  - expression: 'variables.newStages.map(stage, has(stage.steps) ? stage.steps : []).map(steps, variables.stepIndexes.map(i, i < size(steps), [variables.stepIndexes.filter(j, j < i && has(steps[j].approval)).size(), int(steps[i].setWeight)] + (!has(steps[i].pods) ? [100000, 100] : type(steps[i].pods) == int ? [int(steps[i].pods), 0] : [0, int(string(steps[i].pods).replace(''%'', ''''))])))'
    name: newSteps
  - expression: 'has(oldObject.spec.rolloutStrategy.stages) ? dyn(oldObject.spec.rolloutStrategy.stages) : dyn([oldObject.spec.rolloutStrategy.canary])'
    name: oldStages
  - expression: 'variables.oldStages.map(stage, has(stage.name) ? stage.name : '''')'
    name: oldNames
  - expression: 'variables.oldStages.map(stage, [dyn(has(stage.targetClusters) ? stage.targetClusters : []), dyn(has(stage.clusterSelector) ? stage.clusterSelector : {})])'
    name: oldMembers
  - expression: variables.oldStages.map(stage, has(stage.optional) && stage.optional)
    name: oldOptional
  - expression: 'variables.oldStages.map(stage, (has(stage.approvalBefore) ? [0] : []) + (has(stage.steps) ? stage.steps : []).map(step, has(step.approval), int(step.setWeight)))'
    name: oldApprovals
  - expression: 'variables.oldStages.map(stage, has(stage.steps) ? stage.steps : []).map(steps, variables.stepIndexes.map(i, i < size(steps), [variables.stepIndexes.filter(j, j < i && has(steps[j].approval)).size(), int(steps[i].setWeight)] + (!has(steps[i].pods) ? [100000, 100] : type(steps[i].pods) == int ? [int(steps[i].pods), 0] : [0, int(string(steps[i].pods).replace(''%'', ''''))])))'
    name: oldSteps
  - expression: variables.oldNames.map(name, variables.oldNames.indexOf(string(name)))
    name: stageIndexes
  - expression: variables.stageIndexes.all(i, variables.oldApprovals[i].all(weight, variables.newApprovals[i].filter(other, other == weight).size() >= variables.oldApprovals[i].filter(other, other == weight).size()))
    name: stepsPreserved
  - expression: variables.stageIndexes.all(i, [variables.oldSteps[i]].all(oldSteps, [variables.oldApprovals[i].filter(weight, weight > 0).size()].all(approvals, variables.newSteps[i].all(step, step[0] >= approvals || oldSteps.exists(old, old[1] >= step[1] && old[0] <= step[0] && old[2] >= step[2] && old[3] >= step[3])))))
    name: podsPreserved
  - expression: has(object.spec.targetClusters) == has(oldObject.spec.targetClusters) && (!has(object.spec.targetClusters) || object.spec.targetClusters == oldObject.spec.targetClusters) && has(object.spec.clusterSelector) == has(oldObject.spec.clusterSelector) && (!has(object.spec.clusterSelector) || object.spec.clusterSelector == oldObject.spec.clusterSelector)
    name: targetsUnchanged
  - expression: has(object.spec.rolloutStrategy.order) == has(oldObject.spec.rolloutStrategy.order) && (!has(object.spec.rolloutStrategy.order) || object.spec.rolloutStrategy.order == oldObject.spec.rolloutStrategy.order)
    name: orderUnchanged
  - expression: '!has(object.metadata.ownerReferences) || (has(oldObject.metadata.ownerReferences) && object.metadata.ownerReferences.all(owner, owner in oldObject.metadata.ownerReferences))'
    name: noOwnerAdded
  - expression: 'oldObject == null || !has(oldObject.status) || !has(oldObject.status.deployedScopes) ? [] : (has(oldObject.status.deployedScopes.namespaces) ? oldObject.status.deployedScopes.namespaces : []).map(item, ''namespaces/'' + item) + (has(oldObject.status.deployedScopes.kinds) ? oldObject.status.deployedScopes.kinds : []).map(item, ''kinds/'' + item)'
    name: deployedScopes
  - expression: '(has(oldObject.spec.workload) ? [oldObject.spec.workload] : []).map(item, has(item.namespace) && item.namespace != '''' ? ''namespaces/'' + item.namespace : ''kinds/'' + item.kind.lowerAscii() + (has(item.apiVersion) && item.apiVersion.contains(''/'') ? ''.'' + item.apiVersion.split(''/'')[0] : '''')) + (has(oldObject.spec.manifests) ? oldObject.spec.manifests : []).map(item, has(item.metadata) && has(item.metadata.namespace) && item.metadata.namespace != '''' ? ''namespaces/'' + item.metadata.namespace : ''kinds/'' + item.kind.lowerAscii() + (item.apiVersion.contains(''/'') ? ''.'' + item.apiVersion.split(''/'')[0] : '''')) + (has(oldObject.spec.manifests) ? dyn(oldObject.spec.manifests) : []).map(item, item.apiVersion.split(''/'')[0] in [''helm.toolkit.fluxcd.io'', ''kustomize.toolkit.fluxcd.io''] && has(item.spec) && has(item.spec.targetNamespace) && !(item.spec.targetNamespace in [dyn(null), dyn('''')]), ''namespaces/'' + item.spec.targetNamespace) + (has(oldObject.spec.manifests) ? dyn(oldObject.spec.manifests) : []).map(item, item.apiVersion.split(''/'')[0] in [''helm.toolkit.fluxcd.io'', ''kustomize.toolkit.fluxcd.io''] && has(item.spec) && has(item.spec.storageNamespace) && !(item.spec.storageNamespace in [dyn(null), dyn('''')]), ''namespaces/'' + item.spec.storageNamespace) + (has(oldObject.spec.artifact) && has(oldObject.spec.artifact.namespaces) ? oldObject.spec.artifact.namespaces : []).map(item, ''namespaces/'' + item) + (has(oldObject.spec.artifact) && has(oldObject.spec.artifact.kinds) ? oldObject.spec.artifact.kinds : []).map(item, ''kinds/'' + item)'
    name: oldPayloadScopes
  - expression: 'oldObject == null ? [] : variables.oldPayloadScopes.size() > 0 ? variables.oldPayloadScopes : variables.deployedScopes.size() > 0 && variables.oldPayloadScopes.size() == 0 ? variables.deployedScopes : [''namespaces/'' + (has(oldObject.metadata.annotations) && ''rollout.example.com/namespace'' in oldObject.metadata.annotations ? oldObject.metadata.annotations[''rollout.example.com/namespace''] : ''*'')]'
    name: oldScopes
  - expression: '(has(object.spec.workload) ? [object.spec.workload] : []).map(item, has(item.namespace) && item.namespace != '''' ? ''namespaces/'' + item.namespace : ''kinds/'' + item.kind.lowerAscii() + (has(item.apiVersion) && item.apiVersion.contains(''/'') ? ''.'' + item.apiVersion.split(''/'')[0] : '''')) + (has(object.spec.manifests) ? object.spec.manifests : []).map(item, has(item.metadata) && has(item.metadata.namespace) && item.metadata.namespace != '''' ? ''namespaces/'' + item.metadata.namespace : ''kinds/'' + item.kind.lowerAscii() + (item.apiVersion.contains(''/'') ? ''.'' + item.apiVersion.split(''/'')[0] : '''')) + (has(object.spec.manifests) ? dyn(object.spec.manifests) : []).map(item, item.apiVersion.split(''/'')[0] in [''helm.toolkit.fluxcd.io'', ''kustomize.toolkit.fluxcd.io''] && has(item.spec) && has(item.spec.targetNamespace) && !(item.spec.targetNamespace in [dyn(null), dyn('''')]), ''namespaces/'' + item.spec.targetNamespace) + (has(object.spec.manifests) ? dyn(object.spec.manifests) : []).map(item, item.apiVersion.split(''/'')[0] in [''helm.toolkit.fluxcd.io'', ''kustomize.toolkit.fluxcd.io''] && has(item.spec) && has(item.spec.storageNamespace) && !(item.spec.storageNamespace in [dyn(null), dyn('''')]), ''namespaces/'' + item.spec.storageNamespace) + (has(object.spec.artifact) && has(object.spec.artifact.namespaces) ? object.spec.artifact.namespaces : []).map(item, ''namespaces/'' + item) + (has(object.spec.artifact) && has(object.spec.artifact.kinds) ? object.spec.artifact.kinds : []).map(item, ''kinds/'' + item)'
    name: newPayloadScopes
  - expression: 'object == null ? [] : variables.newPayloadScopes.size() > 0 ? variables.newPayloadScopes : variables.deployedScopes.size() > 0 && variables.oldPayloadScopes.size() == 0 ? variables.deployedScopes : oldObject != null && has(object.spec.manifests) && variables.oldPayloadScopes.size() > 0 && has(oldObject.status) && has(oldObject.status.run) && oldObject.status.run > 0 ? [] : [''namespaces/'' + (has(object.metadata.annotations) && ''rollout.example.com/namespace'' in object.metadata.annotations ? object.metadata.annotations[''rollout.example.com/namespace''] : ''*'')]'
    name: newScopes
  - expression: variables.newScopes + variables.oldScopes + variables.deployedScopes
    name: scopes
  - expression: variables.oldScopes.all(scope, scope == 'namespaces/*' || scope in variables.newScopes)
    name: scopesPreserved
  - expression: 'has(object.spec.strategyRef) != has(oldObject.spec.strategyRef) ? ''switch between rolloutStrategy and strategyRef in'' : has(object.spec.strategyRef) ? (object.spec.strategyRef.name != oldObject.spec.strategyRef.name ? ''change the strategy of'' : '''') : has(object.spec.rolloutStrategy.stages) != has(oldObject.spec.rolloutStrategy.stages) ? ''switch between canary and stages in'' : variables.newNames != variables.oldNames ? ''add, remove, rename or reorder the stages of'' : !variables.stepsPreserved ? ''remove an approval of'' : !variables.podsPreserved ? ''update more pods before an approval of'' : variables.newMembers != variables.oldMembers ? ''change the clusters of a stage of'' : variables.stageIndexes.exists(i, variables.newOptional[i] && !variables.oldOptional[i]) ? ''make a stage optional in'' : !variables.orderUnchanged ? ''change the cluster order of'' : '''''
    name: strategyChange
  - expression: 'request.operation == ''DELETE'' ? ''delete'' : variables.strategyChange != '''' ? variables.strategyChange : !variables.targetsUnchanged ? ''change the target clusters of'' : !variables.noOwnerAdded ? ''add an owner to'' : !variables.scopesPreserved ? ''remove a namespace or kind from'' : '''''
    name: change
  - expression: variables.change == ''
    name: approvalsPreserved
  - expression: variables.scopes
    name: remaining0
  - expression: variables.remaining0.filter(item, item != variables.remaining0[0])
    name: remaining1
  - expression: variables.remaining1.filter(item, item != variables.remaining1[0])
    name: remaining2
  - expression: variables.remaining2.filter(item, item != variables.remaining2[0])
    name: remaining3
  - expression: variables.remaining3.filter(item, item != variables.remaining3[0])
    name: remaining4
  - expression: variables.remaining4.filter(item, item != variables.remaining4[0])
    name: remaining5
  - expression: variables.remaining5.filter(item, item != variables.remaining5[0])
    name: remaining6
  - expression: variables.remaining6.filter(item, item != variables.remaining6[0])
    name: remaining7
  - expression: variables.remaining7.filter(item, item != variables.remaining7[0])
    name: remaining8
  - expression: variables.remaining8.filter(item, item != variables.remaining8[0])
    name: remaining9
  - expression: variables.remaining9.filter(item, item != variables.remaining9[0])
    name: remaining10
  - expression: variables.remaining10.filter(item, item != variables.remaining10[0])
    name: remaining11
  - expression: variables.remaining11.filter(item, item != variables.remaining11[0])
    name: remaining12
  - expression: variables.remaining12.filter(item, item != variables.remaining12[0])
    name: remaining13
  - expression: variables.remaining13.filter(item, item != variables.remaining13[0])
    name: remaining14
  - expression: variables.remaining14.filter(item, item != variables.remaining14[0])
    name: remaining15
  - expression: variables.remaining15.filter(item, item != variables.remaining15[0])
    name: remaining16
  - expression: '''user "'' + request.userInfo.username + ''" may not '' + variables.change + '' rollout "'' + oldObject.metadata.name + ''", which has approvals'' + '': requires verb '' + ''approve'' + '' in group rollout.example.com on '''
    name: denial
  - expression: authorizer.group('rollout.example.com').resource('namespaces').name('*').check('approve').allowed() && authorizer.group('rollout.example.com').resource('kinds').name('*').check('approve').allowed()
    name: allowedInAllScopes
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-account
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: request.userInfo.username in ['system:serviceaccount:rollout-system:global-controller', 'system:serviceaccount:rollout-system:global-controller-uninstall']
    name: requested-by-controller
  matchConstraints:
    resourceRules:
    - apiGroups:
      - rollout.example.com
      apiVersions:
      - '*'
      operations:
      - UPDATE
      resources:
      - clusterscoperollouts
      - memberclusters
      scope: '*'
  validations:
  - expression: object.spec == oldObject.spec
    message: the controller's ServiceAccount may only change metadata and status, not the spec
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-freeze
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups:
      - rollout.example.com
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      - DELETE
      resources:
      - rolloutpolicies
      scope: '*'
  validations:
  - expression: variables.newIsFreeze || variables.oldIsFreeze || variables.mayEdit
    message: creating or deleting a policy that is not a freeze also requires the verb patch or update on rolloutpolicies
    reason: Forbidden
  - expression: '!variables.newIsFreeze || (!has(object.spec.allowedStrategies) && !has(object.spec.analysis) && has(object.spec.windows) && size(object.spec.windows) == 1 && object.spec.windows.all(window, window.kind == ''Deny'' && !has(window.schedule) && has(window.description) && window.description.trim() != ''''))'
    message: a freeze must have exactly one window, of kind Deny and with the reason as its description, and no schedule, allowedStrategies or analysis
    reason: Invalid
  - expression: '!variables.newIsFreeze || variables.newAuthor == request.userInfo.username || (variables.newAuthor == '''' && variables.mayEdit) || (variables.oldIsFreeze && variables.newAuthor == variables.oldAuthor && object.spec == oldObject.spec)'
    messageExpression: '''to create or change a freeze, set the annotation rollout.example.com/author to your own username, "'' + request.userInfo.username + ''"'''
    reason: Forbidden
  - expression: '!variables.newIsFreeze || variables.mayEdit || (object.metadata.name.startsWith(''freeze-'') && !has(object.metadata.finalizers))'
    message: the name of a freeze must start with freeze-, and a freeze may not have finalizers
    reason: Forbidden
  variables:
  - expression: object != null && object.metadata.?labels[?'rollout.example.com/freeze'].orValue('') == 'true'
    name: newIsFreeze
  - expression: object.metadata.?annotations[?'rollout.example.com/author'].orValue('')
    name: newAuthor
  - expression: oldObject != null && oldObject.metadata.?labels[?'rollout.example.com/freeze'].orValue('') == 'true'
    name: oldIsFreeze
  - expression: oldObject.metadata.?annotations[?'rollout.example.com/author'].orValue('')
    name: oldAuthor
  - expression: authorizer.requestResource.check('patch').allowed() || authorizer.requestResource.check('update').allowed()
    name: mayEdit
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-remote-status
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: request.userInfo.username == 'system:serviceaccount:rollout-members:cluster-agent-remote'
    name: requested-by-remote-agent
  matchConstraints:
    resourceRules:
    - apiGroups:
      - rollout.example.com
      apiVersions:
      - '*'
      operations:
      - UPDATE
      resources:
      - memberclusters/status
      scope: '*'
  validations:
  - expression: dyn(oldObject).?spec.?connection.?type.orValue('') == 'Kubeconfig' && variables.statuses.all(item, item.all(key, key == 'conditions' || variables.statuses[0][?key] == variables.statuses[1][?key])) && variables.conditions.all(list, list.all(item, item.type == 'Connected' || (item in variables.conditions[0] && item in variables.conditions[1])))
    message: a remote agent may only set the Connected condition of agentless members
    reason: Forbidden
  - expression: variables.conditions[1].all(item, item in variables.conditions[0] || (size(item.message) <= 1024 && size(item.reason) <= 64 && item.status in ['True', 'False'] && item.lastTransitionTime.matches('^2[0-9]{3}-[0-9-]{5}T[0-9:]{8}Z$')))
    message: a condition from a remote agent must have a message of at most 1024 characters and a time in UTC
    reason: Forbidden
  variables:
  - expression: '[dyn(oldObject), dyn(object)].map(item, item.?status.orValue({}))'
    name: statuses
  - expression: variables.statuses.map(item, item.?conditions.orValue([]))
    name: conditions
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-remote-tokens
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: request.userInfo.username == 'system:serviceaccount:rollout-members:cluster-agent-remote'
    name: requested-by-remote-agent
  matchConstraints:
    resourceRules:
    - apiGroups:
      - ''
      apiVersions:
      - v1
      operations:
      - CREATE
      resources:
      - serviceaccounts/token
      scope: '*'
  validations:
  - expression: dyn(object).spec.audiences == ['rollout.example.com/enrollment'] && dyn(object).spec.expirationSeconds <= 600
    message: a remote agent may only request tokens for the audience rollout.example.com/enrollment that expire after 600 seconds
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-agent
spec:
  policyName: global-controller-agent
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-objects
spec:
  policyName: global-controller-objects
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-rollout-author
spec:
  policyName: global-controller-rollout-author
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-orphan
spec:
  policyName: global-controller-orphan
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-queries
spec:
  policyName: global-controller-queries
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-payload-secrets
spec:
  policyName: global-controller-payload-secrets
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-deploy
spec:
  policyName: global-controller-deploy
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-actions
spec:
  policyName: global-controller-actions
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-action-metadata
spec:
  policyName: global-controller-action-metadata
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-approval
spec:
  policyName: global-controller-approval
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-account
spec:
  policyName: global-controller-account
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller-freeze
spec:
  policyName: global-controller-freeze
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-remote-status
spec:
  policyName: cluster-agent-remote-status
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-remote-tokens
spec:
  policyName: cluster-agent-remote-tokens
  validationActions:
  - Deny
