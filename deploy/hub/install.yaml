# Generated from the chart by `make bases`; edits here are lost. Change it by an overlay of Kustomize.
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
  name: rollout-enrolment
---
apiVersion: v1
kind: Namespace
metadata:
  annotations:
    helm.sh/resource-policy: keep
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
    - port: operations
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
  name: cluster-agent-hosted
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
      namespace: rollout-system
      member: hub
    listen:
      agents: "0.0.0.0:7443"
      people: "127.0.0.1:8080"
      operations: "0.0.0.0:8081"
    enrolment:
      certificateSeconds: 7776000
      agentImage: "registry.example.com/cluster-agent:0.1.0"
    store:
      cluster: "rollout"
      statefulSet: global-controller
      replicas:
      - id: global-controller-0
        number: 1
        url: "https://global-controller-0.global-controller-peers.rollout-system.svc:7443"
      history:
        days: 400
        detailDays: 30
    people:
      login: Exposed
    operations:
      login: true
    gates:
      whenUnconfigured: Hold
    prometheus:
      sources:
        []
    alerts:
      alertmanagers:
        []
      resendSeconds: 30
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
  name: cluster-agent-hosted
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
  - apiextensions.k8s.io
  resourceNames:
  - clusterscoperollouts.rollout.example.com
  - memberclusters.rollout.example.com
  - rolloutactions.rollout.example.com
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
kind: ClusterRoleBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-hosted
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: cluster-agent-hosted
subjects:
- kind: ServiceAccount
  name: cluster-agent-hosted
  namespace: rollout-members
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
kind: Role
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller
  namespace: rollout-enrolment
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
  name: cluster-agent-hosted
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
  - cluster-agent-hosted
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
  name: cluster-agent-hosted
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
  - rollout-replica-authorities
  - rollout-member-authorities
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
  name: global-controller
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
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: global-controller
  namespace: rollout-enrolment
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
  name: cluster-agent-hosted
  namespace: rollout-members
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: cluster-agent-hosted
subjects:
- kind: ServiceAccount
  name: cluster-agent-hosted
  namespace: rollout-members
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/name: global-controller
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-hosted
  namespace: rollout-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: cluster-agent-hosted
subjects:
- kind: ServiceAccount
  name: cluster-agent-hosted
  namespace: rollout-members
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
  name: global-controller
  namespace: default
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: global-controller
subjects:
- kind: ServiceAccount
  name: global-controller
  namespace: rollout-system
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
        checksum/config: 12091262f8beb233ab1c970cb9df6ead2d4671299af5fe84b73df296f1b1f349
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
              fieldPath: metadata.name
        - name: POD_IP
          valueFrom:
            fieldRef:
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
            cpu: 100m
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
    name: by-a-person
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
  validations:
  - expression: variables.left0.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left0[0].split('/')[0]).name(variables.left0[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: variables.refused + variables.left0[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.left1.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left1[0].split('/')[0]).name(variables.left1[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: variables.refused + variables.left1[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.left2.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left2[0].split('/')[0]).name(variables.left2[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: variables.refused + variables.left2[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.left3.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left3[0].split('/')[0]).name(variables.left3[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: variables.refused + variables.left3[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.left4.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left4[0].split('/')[0]).name(variables.left4[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: variables.refused + variables.left4[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.left5.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left5[0].split('/')[0]).name(variables.left5[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: variables.refused + variables.left5[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.left6.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left6[0].split('/')[0]).name(variables.left6[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: variables.refused + variables.left6[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.left7.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left7[0].split('/')[0]).name(variables.left7[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: variables.refused + variables.left7[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.left8.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left8[0].split('/')[0]).name(variables.left8[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: variables.refused + variables.left8[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.left9.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left9[0].split('/')[0]).name(variables.left9[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: variables.refused + variables.left9[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.left10.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left10[0].split('/')[0]).name(variables.left10[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: variables.refused + variables.left10[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.left11.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left11[0].split('/')[0]).name(variables.left11[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: variables.refused + variables.left11[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.left12.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left12[0].split('/')[0]).name(variables.left12[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: variables.refused + variables.left12[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.left13.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left13[0].split('/')[0]).name(variables.left13[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: variables.refused + variables.left13[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.left14.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left14[0].split('/')[0]).name(variables.left14[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: variables.refused + variables.left14[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.left15.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left15[0].split('/')[0]).name(variables.left15[0].split('/')[1]) .check('deploy').allowed()
    messageExpression: variables.refused + variables.left15[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.left16.size() == 0 || variables.everywhere
    messageExpression: variables.refused + 'all namespaces and kinds, as it changes something in more than 16'
    reason: Forbidden
  variables:
  - expression: '[object, oldObject].filter(it, it != null && has(it.spec.workload)).map(it, it.spec.workload).map(it, has(it.namespace) && it.namespace != '''' ? ''namespaces/'' + it.namespace : ''kinds/'' + it.kind.lowerAscii() + (has(it.apiVersion) && it.apiVersion.contains(''/'') ? ''.'' + it.apiVersion.split(''/'')[0] : ''''))'
    name: workloads
  - expression: '(object != null && has(object.spec.manifests) ? object.spec.manifests : []) + (oldObject != null && has(oldObject.spec.manifests) ? oldObject.spec.manifests : [])'
    name: manifests
  - expression: 'variables.workloads + variables.manifests.map(it, has(it.metadata) && has(it.metadata.namespace) && it.metadata.namespace != '''' ? ''namespaces/'' + it.metadata.namespace : ''kinds/'' + it.kind.lowerAscii() + (it.apiVersion.contains(''/'') ? ''.'' + it.apiVersion.split(''/'')[0] : ''''))'
    name: places
  - expression: variables.places
    name: left0
  - expression: variables.left0.filter(it, it != variables.left0[0])
    name: left1
  - expression: variables.left1.filter(it, it != variables.left1[0])
    name: left2
  - expression: variables.left2.filter(it, it != variables.left2[0])
    name: left3
  - expression: variables.left3.filter(it, it != variables.left3[0])
    name: left4
  - expression: variables.left4.filter(it, it != variables.left4[0])
    name: left5
  - expression: variables.left5.filter(it, it != variables.left5[0])
    name: left6
  - expression: variables.left6.filter(it, it != variables.left6[0])
    name: left7
  - expression: variables.left7.filter(it, it != variables.left7[0])
    name: left8
  - expression: variables.left8.filter(it, it != variables.left8[0])
    name: left9
  - expression: variables.left9.filter(it, it != variables.left9[0])
    name: left10
  - expression: variables.left10.filter(it, it != variables.left10[0])
    name: left11
  - expression: variables.left11.filter(it, it != variables.left11[0])
    name: left12
  - expression: variables.left12.filter(it, it != variables.left12[0])
    name: left13
  - expression: variables.left13.filter(it, it != variables.left13[0])
    name: left14
  - expression: variables.left14.filter(it, it != variables.left14[0])
    name: left15
  - expression: variables.left15.filter(it, it != variables.left15[0])
    name: left16
  - expression: '''user "'' + request.userInfo.username + ''" may not '' + request.operation.lowerAscii() + '' rollout "'' + request.name + ''"'' + '': ask for the verb '' + ''deploy'' + '' in group rollout.example.com on '''
    name: refused
  - expression: authorizer.group('rollout.example.com').resource('namespaces').name('*').check('deploy').allowed() && authorizer.group('rollout.example.com').resource('kinds').name('*').check('deploy').allowed()
    name: everywhere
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
  validations:
  - expression: object.spec.who == request.userInfo.username
    messageExpression: '''spec.who is "'' + object.spec.who + ''", but you are "'' + request.userInfo.username + ''": write your own name'''
    reason: Forbidden
  - expression: '!variables.ofHub || authorizer.group(''rollout.example.com'').resource(''clusterscoperollouts'') .name(object.spec.rollout.name).check(''accept-hub'').allowed()'
    messageExpression: '''user "'' + request.userInfo.username + ''" may not accept-hub: ask for the verb accept-hub on clusterscoperollouts in group rollout.example.com'''
    reason: Forbidden
  - expression: variables.ofHub || variables.places.size() > 0 || variables.everywhere
    message: 'spec.places is missing, which says where the rollout changes something: create actions by kubectl clusterrollout'
    reason: Forbidden
  - expression: variables.ofHub || variables.left0.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left0[0].split('/')[0]).name(variables.left0[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: variables.refused + variables.left0[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.ofHub || variables.left1.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left1[0].split('/')[0]).name(variables.left1[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: variables.refused + variables.left1[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.ofHub || variables.left2.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left2[0].split('/')[0]).name(variables.left2[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: variables.refused + variables.left2[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.ofHub || variables.left3.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left3[0].split('/')[0]).name(variables.left3[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: variables.refused + variables.left3[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.ofHub || variables.left4.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left4[0].split('/')[0]).name(variables.left4[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: variables.refused + variables.left4[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.ofHub || variables.left5.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left5[0].split('/')[0]).name(variables.left5[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: variables.refused + variables.left5[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.ofHub || variables.left6.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left6[0].split('/')[0]).name(variables.left6[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: variables.refused + variables.left6[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.ofHub || variables.left7.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left7[0].split('/')[0]).name(variables.left7[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: variables.refused + variables.left7[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.ofHub || variables.left8.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left8[0].split('/')[0]).name(variables.left8[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: variables.refused + variables.left8[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.ofHub || variables.left9.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left9[0].split('/')[0]).name(variables.left9[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: variables.refused + variables.left9[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.ofHub || variables.left10.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left10[0].split('/')[0]).name(variables.left10[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: variables.refused + variables.left10[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.ofHub || variables.left11.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left11[0].split('/')[0]).name(variables.left11[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: variables.refused + variables.left11[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.ofHub || variables.left12.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left12[0].split('/')[0]).name(variables.left12[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: variables.refused + variables.left12[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.ofHub || variables.left13.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left13[0].split('/')[0]).name(variables.left13[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: variables.refused + variables.left13[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.ofHub || variables.left14.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left14[0].split('/')[0]).name(variables.left14[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: variables.refused + variables.left14[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.ofHub || variables.left15.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left15[0].split('/')[0]).name(variables.left15[0].split('/')[1]) .check(variables.verb).allowed()
    messageExpression: variables.refused + variables.left15[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.ofHub || variables.left16.size() == 0 || variables.everywhere
    messageExpression: variables.refused + 'all namespaces and kinds, as it changes something in more than 16'
    reason: Forbidden
  variables:
  - expression: '{''Approve'': ''approve'', ''Abort'': ''abort'', ''Retry'': ''retry'', ''Resume'': ''resume'', ''AcceptHub'': ''accept-hub''} [object.spec.action]'
    name: verb
  - expression: object.spec.action == 'AcceptHub'
    name: ofHub
  - expression: '(has(object.spec.places) && has(object.spec.places.namespaces) ? object.spec.places.namespaces : []).map(it, ''namespaces/'' + it) + (has(object.spec.places) && has(object.spec.places.kinds) ? object.spec.places.kinds : []).map(it, ''kinds/'' + it)'
    name: places
  - expression: variables.places
    name: left0
  - expression: variables.left0.filter(it, it != variables.left0[0])
    name: left1
  - expression: variables.left1.filter(it, it != variables.left1[0])
    name: left2
  - expression: variables.left2.filter(it, it != variables.left2[0])
    name: left3
  - expression: variables.left3.filter(it, it != variables.left3[0])
    name: left4
  - expression: variables.left4.filter(it, it != variables.left4[0])
    name: left5
  - expression: variables.left5.filter(it, it != variables.left5[0])
    name: left6
  - expression: variables.left6.filter(it, it != variables.left6[0])
    name: left7
  - expression: variables.left7.filter(it, it != variables.left7[0])
    name: left8
  - expression: variables.left8.filter(it, it != variables.left8[0])
    name: left9
  - expression: variables.left9.filter(it, it != variables.left9[0])
    name: left10
  - expression: variables.left10.filter(it, it != variables.left10[0])
    name: left11
  - expression: variables.left11.filter(it, it != variables.left11[0])
    name: left12
  - expression: variables.left12.filter(it, it != variables.left12[0])
    name: left13
  - expression: variables.left13.filter(it, it != variables.left13[0])
    name: left14
  - expression: variables.left14.filter(it, it != variables.left14[0])
    name: left15
  - expression: variables.left15.filter(it, it != variables.left15[0])
    name: left16
  - expression: '''user "'' + request.userInfo.username + ''" may not '' + variables.verb + '' rollout "'' + object.spec.rollout.name + ''"'' + '': ask for the verb '' + variables.verb + '' in group rollout.example.com on '''
    name: refused
  - expression: authorizer.group('rollout.example.com').resource('namespaces').name('*').check(variables.verb).allowed() && authorizer.group('rollout.example.com').resource('kinds').name('*').check(variables.verb).allowed()
    name: everywhere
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
  - expression: oldObject.spec.rolloutStrategy.canary.steps.exists(it, has(it.approval))
    name: has-an-approval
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
  validations:
  - expression: variables.kept || variables.left0.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left0[0].split('/')[0]).name(variables.left0[0].split('/')[1]) .check('approve').allowed()
    messageExpression: variables.refused + variables.left0[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.kept || variables.left1.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left1[0].split('/')[0]).name(variables.left1[0].split('/')[1]) .check('approve').allowed()
    messageExpression: variables.refused + variables.left1[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.kept || variables.left2.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left2[0].split('/')[0]).name(variables.left2[0].split('/')[1]) .check('approve').allowed()
    messageExpression: variables.refused + variables.left2[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.kept || variables.left3.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left3[0].split('/')[0]).name(variables.left3[0].split('/')[1]) .check('approve').allowed()
    messageExpression: variables.refused + variables.left3[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.kept || variables.left4.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left4[0].split('/')[0]).name(variables.left4[0].split('/')[1]) .check('approve').allowed()
    messageExpression: variables.refused + variables.left4[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.kept || variables.left5.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left5[0].split('/')[0]).name(variables.left5[0].split('/')[1]) .check('approve').allowed()
    messageExpression: variables.refused + variables.left5[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.kept || variables.left6.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left6[0].split('/')[0]).name(variables.left6[0].split('/')[1]) .check('approve').allowed()
    messageExpression: variables.refused + variables.left6[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.kept || variables.left7.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left7[0].split('/')[0]).name(variables.left7[0].split('/')[1]) .check('approve').allowed()
    messageExpression: variables.refused + variables.left7[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.kept || variables.left8.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left8[0].split('/')[0]).name(variables.left8[0].split('/')[1]) .check('approve').allowed()
    messageExpression: variables.refused + variables.left8[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.kept || variables.left9.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left9[0].split('/')[0]).name(variables.left9[0].split('/')[1]) .check('approve').allowed()
    messageExpression: variables.refused + variables.left9[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.kept || variables.left10.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left10[0].split('/')[0]).name(variables.left10[0].split('/')[1]) .check('approve').allowed()
    messageExpression: variables.refused + variables.left10[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.kept || variables.left11.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left11[0].split('/')[0]).name(variables.left11[0].split('/')[1]) .check('approve').allowed()
    messageExpression: variables.refused + variables.left11[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.kept || variables.left12.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left12[0].split('/')[0]).name(variables.left12[0].split('/')[1]) .check('approve').allowed()
    messageExpression: variables.refused + variables.left12[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.kept || variables.left13.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left13[0].split('/')[0]).name(variables.left13[0].split('/')[1]) .check('approve').allowed()
    messageExpression: variables.refused + variables.left13[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.kept || variables.left14.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left14[0].split('/')[0]).name(variables.left14[0].split('/')[1]) .check('approve').allowed()
    messageExpression: variables.refused + variables.left14[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.kept || variables.left15.size() == 0 || variables.everywhere || authorizer.group('rollout.example.com') .resource(variables.left15[0].split('/')[0]).name(variables.left15[0].split('/')[1]) .check('approve').allowed()
    messageExpression: variables.refused + variables.left15[0].replace('/', ' ')
    reason: Forbidden
  - expression: variables.kept || variables.left16.size() == 0 || variables.everywhere
    messageExpression: variables.refused + 'all namespaces and kinds, as it changes something in more than 16'
    reason: Forbidden
  variables:
  - expression: oldObject.spec.rolloutStrategy.canary.steps.filter(step, has(step.approval))
    name: before
  - expression: object.spec.rolloutStrategy.canary.steps.filter(step, has(step.approval))
    name: after
  - expression: variables.before.all(step, variables.after.filter(other, other.setWeight == step.setWeight).size() >= variables.before.filter(other, other.setWeight == step.setWeight).size())
    name: steps
  - expression: has(object.spec.targetClusters) == has(oldObject.spec.targetClusters) && (!has(object.spec.targetClusters) || object.spec.targetClusters == oldObject.spec.targetClusters) && has(object.spec.clusterSelector) == has(oldObject.spec.clusterSelector) && (!has(object.spec.clusterSelector) || object.spec.clusterSelector == oldObject.spec.clusterSelector)
    name: members
  - expression: variables.steps && variables.members
    name: kept
  - expression: '[object, oldObject].filter(it, it != null && has(it.spec.workload)).map(it, it.spec.workload).map(it, has(it.namespace) && it.namespace != '''' ? ''namespaces/'' + it.namespace : ''kinds/'' + it.kind.lowerAscii() + (has(it.apiVersion) && it.apiVersion.contains(''/'') ? ''.'' + it.apiVersion.split(''/'')[0] : ''''))'
    name: workloads
  - expression: '(object != null && has(object.spec.manifests) ? object.spec.manifests : []) + (oldObject != null && has(oldObject.spec.manifests) ? oldObject.spec.manifests : [])'
    name: manifests
  - expression: 'variables.workloads + variables.manifests.map(it, has(it.metadata) && has(it.metadata.namespace) && it.metadata.namespace != '''' ? ''namespaces/'' + it.metadata.namespace : ''kinds/'' + it.kind.lowerAscii() + (it.apiVersion.contains(''/'') ? ''.'' + it.apiVersion.split(''/'')[0] : ''''))'
    name: places
  - expression: variables.places
    name: left0
  - expression: variables.left0.filter(it, it != variables.left0[0])
    name: left1
  - expression: variables.left1.filter(it, it != variables.left1[0])
    name: left2
  - expression: variables.left2.filter(it, it != variables.left2[0])
    name: left3
  - expression: variables.left3.filter(it, it != variables.left3[0])
    name: left4
  - expression: variables.left4.filter(it, it != variables.left4[0])
    name: left5
  - expression: variables.left5.filter(it, it != variables.left5[0])
    name: left6
  - expression: variables.left6.filter(it, it != variables.left6[0])
    name: left7
  - expression: variables.left7.filter(it, it != variables.left7[0])
    name: left8
  - expression: variables.left8.filter(it, it != variables.left8[0])
    name: left9
  - expression: variables.left9.filter(it, it != variables.left9[0])
    name: left10
  - expression: variables.left10.filter(it, it != variables.left10[0])
    name: left11
  - expression: variables.left11.filter(it, it != variables.left11[0])
    name: left12
  - expression: variables.left12.filter(it, it != variables.left12[0])
    name: left13
  - expression: variables.left13.filter(it, it != variables.left13[0])
    name: left14
  - expression: variables.left14.filter(it, it != variables.left14[0])
    name: left15
  - expression: variables.left15.filter(it, it != variables.left15[0])
    name: left16
  - expression: '''user "'' + request.userInfo.username + ''" may not '' + (variables.steps ? ''change the members'' : ''take approval from a step'') + '' of rollout "'' + object.metadata.name + ''", which has steps with "approval: Required"'' + '': ask for the verb '' + ''approve'' + '' in group rollout.example.com on '''
    name: refused
  - expression: authorizer.group('rollout.example.com').resource('namespaces').name('*').check('approve').allowed() && authorizer.group('rollout.example.com').resource('kinds').name('*').check('approve').allowed()
    name: everywhere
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
    name: by-the-controller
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
  validations:
  - expression: object.spec == oldObject.spec
    message: the controller's account may change finalizers, labels and the status, and no specification
    reason: Forbidden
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
