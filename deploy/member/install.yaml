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
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/name: cluster-agent
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent
  namespace: rollout-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/name: cluster-agent
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent
rules:
- apiGroups:
  - apps
  resources:
  - deployments
  - statefulsets
  - daemonsets
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - ''
  resources:
  - pods
  verbs:
  - list
  - watch
- apiGroups:
  - apps
  resources:
  - replicasets
  - controllerrevisions
  verbs:
  - list
- apiGroups:
  - batch
  resources:
  - jobs
  - cronjobs
  verbs:
  - list
- apiGroups:
  - autoscaling
  resources:
  - horizontalpodautoscalers
  verbs:
  - list
- apiGroups:
  - ''
  resources:
  - persistentvolumeclaims
  verbs:
  - list
- apiGroups:
  - ''
  resources:
  - events
  verbs:
  - list
- apiGroups:
  - events.k8s.io
  resources:
  - events
  verbs:
  - create
- apiGroups:
  - ''
  resources:
  - pods
  verbs:
  - delete
- apiGroups:
  - apps
  resources:
  - deployments
  - statefulsets
  - daemonsets
  verbs:
  - patch
- apiGroups:
  - batch
  resources:
  - cronjobs
  verbs:
  - get
  - watch
  - patch
- apiGroups:
  - rollout.example.com
  resources:
  - rolloutassignments
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - update
  - delete
- apiGroups:
  - rollout.example.com
  resources:
  - rolloutassignments/status
  verbs:
  - get
  - patch
  - update
- apiGroups:
  - ''
  resourceNames:
  - kube-system
  resources:
  - namespaces
  verbs:
  - get
- apiGroups:
  - ''
  resources:
  - nodes
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - storage.k8s.io
  resources:
  - storageclasses
  verbs:
  - get
- apiGroups:
  - argoproj.io
  resources:
  - applications
  - applicationsets
  verbs:
  - get
- apiGroups:
  - kustomize.toolkit.fluxcd.io
  - helm.toolkit.fluxcd.io
  - source.toolkit.fluxcd.io
  resources:
  - kustomizations
  - helmreleases
  - helmcharts
  verbs:
  - get
  - list
- apiGroups:
  - source.extensions.fluxcd.io
  resources:
  - artifactgenerators
  verbs:
  - list
- apiGroups:
  - apiextensions.k8s.io
  resourceNames:
  - rolloutassignments.rollout.example.com
  resources:
  - customresourcedefinitions
  verbs:
  - patch
- apiGroups:
  - apiextensions.k8s.io
  resources:
  - customresourcedefinitions
  verbs:
  - create
- apiGroups:
  - apiextensions.k8s.io
  resources:
  - customresourcedefinitions
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  annotations:
    rollout.example.com/controller-namespace: rollout-system
  labels:
    app.kubernetes.io/name: cluster-agent
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: cluster-agent
subjects:
- kind: ServiceAccount
  name: cluster-agent
  namespace: rollout-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/name: cluster-agent
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent
  namespace: rollout-system
rules:
- apiGroups:
  - coordination.k8s.io
  resourceNames:
  - cluster-agent
  resources:
  - leases
  verbs:
  - get
  - patch
  - update
- apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - create
- apiGroups:
  - ''
  resources:
  - configmaps
  verbs:
  - get
  - list
  - create
  - update
  - delete
- apiGroups:
  - ''
  resourceNames:
  - cluster-agent-enrollment
  resources:
  - secrets
  verbs:
  - get
- apiGroups:
  - ''
  resourceNames:
  - cluster-agent-tls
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
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/name: cluster-agent
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent
  namespace: rollout-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: cluster-agent
subjects:
- kind: ServiceAccount
  name: cluster-agent
  namespace: rollout-system
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/name: cluster-agent
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent
  namespace: rollout-system
spec:
  ports:
  - name: webhook
    port: 9443
    targetPort: webhook
  selector:
    app.kubernetes.io/name: cluster-agent
  type: ClusterIP
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  labels:
    app.kubernetes.io/name: cluster-agent
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent
  namespace: rollout-system
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: cluster-agent
  template:
    metadata:
      annotations:
        kubectl.kubernetes.io/default-container: cluster-agent
      labels:
        app.kubernetes.io/name: cluster-agent
        app.kubernetes.io/part-of: rollout
        app.kubernetes.io/version: 0.1.0
    spec:
      automountServiceAccountToken: true
      containers:
      - args:
        - --address=$(POD_IP)
        - --listen=0.0.0.0:9443
        - --operations=0.0.0.0:8081
        - --namespace=$(POD_NAMESPACE)
        - --identity=$(POD_NAME)
        - --log-format=json
        - --controller-namespace=rollout-system
        - --manifests={"cluster":{"rbacEscalation":false,"rules":[]},"createNamespaces":false,"namespaced":[],"podSecurityLabels":false}
        - --analysis-jobs={"enabled":false,"secrets":[],"serviceAccounts":[],"unrestrictedNamespaces":[]}
        - --analysis-web=false
        env:
        - name: MALLOC_ARENA_MAX
          value: '1'
        - name: POD_NAME
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: metadata.namespace
        - name: POD_IP
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: status.podIP
        - name: CLUSTER_AGENT_MEMBER
          valueFrom:
            secretKeyRef:
              key: member
              name: cluster-agent-enrollment
        - name: CLUSTER_AGENT_HUB
          valueFrom:
            secretKeyRef:
              key: hub
              name: cluster-agent-enrollment
        image: registry.example.com/cluster-agent:0.1.0
        imagePullPolicy: IfNotPresent
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /healthz
            port: operations
          periodSeconds: 10
          timeoutSeconds: 5
        name: cluster-agent
        ports:
        - containerPort: 9443
          name: webhook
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
            memory: 256Mi
          requests:
            cpu: 100m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 30
          httpGet:
            path: /healthz
            port: operations
          periodSeconds: 2
          timeoutSeconds: 2
      enableServiceLinks: false
      hostNetwork: false
      nodeSelector:
        kubernetes.io/os: linux
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: cluster-agent
      terminationGracePeriodSeconds: 15
      tolerations:
      - effect: NoSchedule
        key: node-role.kubernetes.io/control-plane
        operator: Exists
  updateStrategy:
    rollingUpdate:
      maxUnavailable: 10%
    type: RollingUpdate
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: cluster-agent
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-jobs-rollout-system
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: request.userInfo.username == 'system:serviceaccount:rollout-system:cluster-agent'
    name: requested-by-agent
  matchConstraints:
    resourceRules:
    - apiGroups:
      - batch
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      - DELETE
      resources:
      - jobs
      scope: '*'
  validations:
  - expression: variables.manifestsEnabled || (variables.jobsEnabled && variables.objectName.startsWith('rollout-analysis-'))
    message: the agent may only write analysis Jobs, and only with analysis.jobs.enabled in the rollout-member chart
    reason: Forbidden
  - expression: request.operation != 'UPDATE' || variables.manifestsEnabled || (variables.labelsAndAnnotationsUnchanged && 'rollout.example.com/check' in variables.oldAnnotations && dyn(object).metadata.?ownerReferences.orValue([]) == dyn(oldObject).metadata.?ownerReferences.orValue([]) && dyn(object).metadata.?finalizers.orValue([]) == dyn(oldObject).metadata.?finalizers.orValue([]) && dyn(oldObject).spec.all(key, key in ['activeDeadlineSeconds', 'parallelism'] || (key in dyn(object).spec && dyn(oldObject).spec[key] == dyn(object).spec[key])) && dyn(object).spec.all(key, key in ['activeDeadlineSeconds', 'parallelism'] || key in dyn(oldObject).spec))
    message: the agent may only change the deadline, the parallelism and the recorded failures of an analysis Job
    reason: Forbidden
  - expression: '!variables.inAgentNamespace && (variables.manifestsCreatePods || variables.target != ''kube-system'')'
    message: the agent may only run Jobs where rollouts can change images or create pods, and not in its own namespace
    reason: Forbidden
  - expression: variables.isUnrestricted || (variables.prefix + variables.account) in variables.jobServiceAccounts || (variables.account == 'default' && variables.pod.?automountServiceAccountToken.orValue(true) == false)
    message: the Job's ServiceAccount is not in analysis.jobs.serviceAccounts in the rollout-member chart
    reason: Forbidden
  - expression: variables.isUnrestricted || ( variables.volumes.all(volume, !has(volume.secret) || (variables.prefix + volume.secret.secretName) in variables.jobSecrets) && variables.containers.all(container, container.?envFrom.orValue([]).all(source, !has(source.secretRef) || (variables.prefix + source.secretRef.name) in variables.jobSecrets) && container.?env.orValue([]).all(env, !env.?valueFrom.?secretKeyRef.hasValue() || (variables.prefix + env.valueFrom.secretKeyRef.name) in variables.jobSecrets)))
    message: the Job uses a Secret that is not in analysis.jobs.secrets in the rollout-member chart
    reason: Forbidden
  - expression: variables.isUnrestricted || (variables.pod.schedulerName == 'default-scheduler' && variables.pod.?affinity.orValue({}).all(key, key == 'nodeAffinity') && variables.pod.all(key, key in ['activeDeadlineSeconds', 'affinity', 'automountServiceAccountToken', 'containers', 'dnsConfig', 'dnsPolicy', 'enableServiceLinks', 'hostAliases', 'hostUsers', 'hostname', 'imagePullSecrets', 'initContainers', 'nodeSelector', 'os', 'resources', 'restartPolicy', 'schedulerName', 'securityContext', 'serviceAccount', 'serviceAccountName', 'shareProcessNamespace', 'subdomain', 'terminationGracePeriodSeconds', 'topologySpreadConstraints', 'volumes']) && variables.volumes.all(volume, volume.all(key, key in ['name', 'configMap', 'downwardAPI', 'emptyDir', 'secret'])))
    message: a field or volume of the Job's pod requires analysis.jobs.unrestrictedNamespaces in the rollout-member chart
    reason: Forbidden
  - expression: variables.isUnrestricted || (variables.containers + [variables.pod]).all(owner, !has(owner.securityContext) || owner.securityContext.all(key, key in ['allowPrivilegeEscalation', 'fsGroup', 'fsGroupChangePolicy', 'readOnlyRootFilesystem', 'runAsGroup', 'runAsNonRoot', 'runAsUser', 'supplementalGroups'] || (key == 'privileged' && owner.securityContext.privileged == false) || (key == 'capabilities' && !has(owner.securityContext.capabilities.add)) || (key in ['seccompProfile', 'appArmorProfile'] && owner.securityContext[key].type == 'RuntimeDefault')))
    message: the Job's security context requires analysis.jobs.unrestrictedNamespaces in the rollout-member chart
    reason: Forbidden
  - expression: variables.isUnrestricted || variables.containers.all(container, container.?ports.orValue([]).all(port, !has(port.hostPort)) && [container.?livenessProbe, container.?readinessProbe, container.?startupProbe, container.?lifecycle.?postStart, container.?lifecycle.?preStop].all(handler, !handler.?httpGet.?host.hasValue() && !handler.?tcpSocket.?host.hasValue()))
    message: a host port, or a probe or hook with a host, requires analysis.jobs.unrestrictedNamespaces in the rollout-member chart
    reason: Forbidden
  - expression: variables.isUnrestricted || (!has(object.metadata.ownerReferences) && !has(object.metadata.finalizers) && dyn(object).spec.?manualSelector.orValue(false) == false && !has(variables.podMetadata.finalizers) && variables.podMetadata.?annotations.orValue({}).all(key, key in [] || key in [ 'cluster-autoscaler.kubernetes.io/safe-to-evict', 'config.alpha.linkerd.io/proxy-enable-native-sidecar', 'consul.hashicorp.com/connect-inject', 'karpenter.sh/do-not-disrupt', 'kubectl.kubernetes.io/default-container', 'kuma.io/sidecar-injection', 'linkerd.io/inject', 'prometheus.io/path', 'prometheus.io/port', 'prometheus.io/scrape', 'sidecar.istio.io/inject', 'sidecar.istio.io/nativeSidecar']))
    message: the Job's owners, finalizers, selector or pod annotations require analysis.jobs.unrestrictedNamespaces in the rollout-member chart
    reason: Forbidden
  variables:
  - expression: request.resource.group + '/' + request.resource.resource
    name: resource
  - expression: 'string(object != null ? object.metadata.name : oldObject.metadata.name)'
    name: objectName
  - expression: 'variables.resource == ''/namespaces'' ? variables.objectName : has(request.namespace) ? request.namespace : '''''
    name: target
  - expression: variables.target == request.userInfo.username.split(':')[2]
    name: inAgentNamespace
  - expression: '!variables.inAgentNamespace && ( (variables.target != ''kube-system'' && variables.resource in []))'
    name: manifestsEnabled
  - expression: 'oldObject != null && has(oldObject.metadata.labels) ? dyn(oldObject.metadata.labels) : dyn({})'
    name: oldLabels
  - expression: 'object != null && has(object.metadata.labels) ? dyn(object.metadata.labels) : dyn({})'
    name: newLabels
  - expression: 'oldObject != null && has(oldObject.metadata.annotations) ? dyn(oldObject.metadata.annotations) : dyn({})'
    name: oldAnnotations
  - expression: 'object != null && has(object.metadata.annotations) ? dyn(object.metadata.annotations) : dyn({})'
    name: newAnnotations
  - expression: 'variables.resource == ''rollout.example.com/rolloutassignments'' ? [''rollout.example.com/spec-hash'', ''rollout.example.com/revision-since'', ''rollout.example.com/final'', ''rollout.example.com/format''] : variables.resource == ''apiextensions.k8s.io/customresourcedefinitions'' ? [''rollout.example.com/release''] : variables.resource == ''batch/jobs'' ? [''rollout.example.com/failures''] : variables.resource in [''apps/deployments'', ''apps/statefulsets''] ? [''rollout.example.com/pod-canary''] : variables.resource == ''apps/daemonsets'' ? [''deprecated.daemonset.template.generation''] : []'
    name: ownAnnotations
  - expression: 'variables.resource == ''/configmaps'' ? [''rollout.example.com/retained-since'', ''rollout.example.com/chunk-of''] : []'
    name: ownLabels
  - expression: variables.oldLabels.all(key, key in (variables.ownLabels + []) || (key in variables.newLabels && variables.oldLabels[key] == variables.newLabels[key])) && variables.newLabels.all(key, key in (variables.ownLabels + []) || key in variables.oldLabels) && variables.oldAnnotations.all(key, key in (variables.ownAnnotations + []) || (key in variables.newAnnotations && variables.oldAnnotations[key] == variables.newAnnotations[key])) && variables.newAnnotations.all(key, key in (variables.ownAnnotations + []) || key in variables.oldAnnotations)
    name: labelsAndAnnotationsUnchanged
  - expression: 'false'
    name: jobsEnabled
  - expression: '[]'
    name: jobSecrets
  - expression: '[]'
    name: jobServiceAccounts
  - expression: '[]'
    name: unrestrictedNamespaces
  - expression: '[]'
    name: podNamespaces
  - expression: 'false'
    name: hasClusterPodRule
  - expression: variables.target in variables.podNamespaces || (variables.hasClusterPodRule && variables.target != 'kube-system')
    name: manifestsCreatePods
  - expression: oldObject != null || variables.manifestsCreatePods || variables.target in variables.unrestrictedNamespaces
    name: isUnrestricted
  - expression: dyn(object).spec.template.?metadata.orValue({})
    name: podMetadata
  - expression: dyn(object).spec.template.spec
    name: pod
  - expression: dyn(variables.pod.containers + variables.pod.?initContainers.orValue([]))
    name: containers
  - expression: dyn(variables.pod.?volumes.orValue([]))
    name: volumes
  - expression: variables.target + '/'
    name: prefix
  - expression: string(variables.pod.?serviceAccountName.orValue('default'))
    name: account
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: cluster-agent
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-services-rollout-system
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: (object != null && has(object.spec.externalIPs)) || (oldObject != null && has(oldObject.spec.externalIPs))
    name: has-external-ips
  matchConstraints:
    resourceRules:
    - apiGroups:
      - ''
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      - DELETE
      resources:
      - services
      scope: '*'
  validations:
  - expression: '!(request.namespace in variables.presetNamespaces) || variables.newIPs.all(ip, ip in variables.oldIPs || ip in variables.allowedIPs) || (!variables.isAgent && authorizer.group('''').resource(''services'').check(''create'').allowed())'
    message: new externalIPs must be listed in permissions.externalIPs in the rollout-member chart
    reason: Forbidden
  - expression: '!(request.namespace in variables.presetNamespaces) || !variables.isAgent || variables.oldIPs.all(ip, ip in variables.newIPs || ip in variables.allowedIPs)'
    message: a rollback could not restore the externalIPs of this Service; remove them by hand, or list them in permissions.externalIPs in the rollout-member chart
    reason: Forbidden
  variables:
  - expression: '[]'
    name: presetNamespaces
  - expression: '[]'
    name: allowedIPs
  - expression: 'oldObject != null && has(oldObject.spec.externalIPs) ? dyn(oldObject.spec.externalIPs) : dyn([])'
    name: oldIPs
  - expression: 'object != null && has(object.spec.externalIPs) ? dyn(object.spec.externalIPs) : dyn([])'
    name: newIPs
  - expression: request.userInfo.username == 'system:serviceaccount:rollout-system:cluster-agent'
    name: isAgent
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: cluster-agent
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-web-rollout-system
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: request.userInfo.username == 'system:serviceaccount:rollout-system:cluster-agent'
    name: requested-by-agent
  matchConstraints:
    resourceRules:
    - apiGroups:
      - ''
      apiVersions:
      - '*'
      operations:
      - CONNECT
      resources:
      - services/proxy
      scope: '*'
  validations:
  - expression: '!(request.namespace in [''rollout-members'', ''rollout-enrollment'', variables.controllerNamespace, request.userInfo.username.split('':'')[2]]) && (request.namespace != ''kube-system'' || variables.listsKubeSystem)'
    messageExpression: '''the agent may not call Services in namespace '' + request.namespace'
    reason: Forbidden
  variables:
  - expression: '''rollout-system'''
    name: controllerNamespace
  - expression: 'false'
    name: listsKubeSystem
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  annotations:
    rollout.example.com/values: '{"analysis":{"jobs":{"enabled":false,"secrets":[],"serviceAccounts":[],"unrestrictedNamespaces":[]},"web":{"enabled":false}},"manifests":{"cluster":{"rbacEscalation":false,"rules":[]},"createNamespaces":false,"namespaced":[],"podSecurityLabels":false},"permissions":{"externalIPs":[],"namespaces":[],"preset":"images"},"workloads":{"namespaces":[]}}'
  labels:
    app.kubernetes.io/name: cluster-agent
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-scope-rollout-system
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: request.userInfo.username == 'system:serviceaccount:rollout-system:cluster-agent'
    name: requested-by-agent
  matchConstraints:
    resourceRules:
    - apiGroups:
      - ''
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      - DELETE
      resources:
      - configmaps
      - namespaces
      - pods
      - secrets
      scope: '*'
    - apiGroups:
      - rbac.authorization.k8s.io
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      - DELETE
      resources:
      - rolebindings
      - roles
      scope: '*'
    - apiGroups:
      - apps
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      - DELETE
      resources:
      - daemonsets
      - deployments
      - statefulsets
      scope: '*'
    - apiGroups:
      - batch
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      - DELETE
      resources:
      - cronjobs
      - jobs
      scope: '*'
    - apiGroups:
      - events.k8s.io
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      - DELETE
      resources:
      - events
      scope: '*'
    - apiGroups:
      - coordination.k8s.io
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      - DELETE
      resources:
      - leases
      scope: '*'
    - apiGroups:
      - apiextensions.k8s.io
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      - DELETE
      resources:
      - customresourcedefinitions
      scope: '*'
    - apiGroups:
      - rollout.example.com
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      - DELETE
      resources:
      - rolloutassignments
      scope: '*'
  validations:
  - expression: variables.inAgentNamespace || !(variables.target in ["rollout-members","rollout-enrollment"] + [variables.controllerNamespace])
    messageExpression: '''the agent may not change objects in namespace '' + variables.target + '', which is reserved for the hub'''
    reason: Forbidden
  - expression: '!(variables.target == ''kube-system'' || variables.inAgentNamespace) || variables.isState || variables.manifestsEnabled || (variables.isImageRollout && variables.target in []) || variables.resource == ''batch/jobs'' || (variables.resource == ''events.k8s.io/events'' && variables.target in ["rollout-system"])'
    message: the agent may not change workloads in kube-system or its own namespace, nor other objects there; to allow image changes, list the namespace in workloads.namespaces in the rollout-member chart; to allow other changes in kube-system, list it in manifests.namespaced
    reason: Forbidden
  - expression: '!variables.isState || variables.resource == ''rollout.example.com/rolloutassignments'' || (variables.isCrd && variables.objectName == ''rolloutassignments.rollout.example.com'') || (variables.inAgentNamespace && (variables.stateId.matches(''^/configmaps/cluster-agent-(manifests|bundle|chunk)-'') || variables.stateId in [''/configmaps/cluster-agent-fences'', ''/secrets/cluster-agent-tls'', ''coordination.k8s.io/leases/cluster-agent'']))'
    messageExpression: '''the agent may not write '' + request.resource.resource + '' '' + variables.objectName + '', which is not one of its own objects'''
    reason: Forbidden
  - expression: variables.resource != 'events.k8s.io/events' || variables.manifestsEnabled || (object != null && has(dyn(object).reason) && dyn(object).reason == 'DriftRepaired')
    message: the agent may only create Events with the reason DriftRepaired
    reason: Forbidden
  - expression: variables.resource != '/secrets' || object == null || dyn(object).type in ['Opaque', 'kubernetes.io/tls']
    message: the agent may only write Secrets of type Opaque or kubernetes.io/tls
    reason: Forbidden
  - expression: variables.resource != '/secrets' || variables.isState || (request.operation == 'CREATE' && (!has(dyn(object).data) || dyn(object).data.all(key, dyn(object).data[key] == null || size(dyn(object).data[key]) == 0)) && !variables.newAnnotations.exists(key, key.startsWith('kubernetes.io/service-account.')))
    message: the agent may only create empty Secrets, without ServiceAccount annotations
    reason: Forbidden
  - expression: '!variables.isGuardedNamespace || variables.allowsPodSecurityLabels || object == null || [variables.oldLabels, variables.newLabels].all(labels, labels.all(key, !key.startsWith(''pod-security.kubernetes.io/'') || (key in variables.oldLabels && key in variables.newLabels && variables.oldLabels[key] == variables.newLabels[key])))'
    message: the agent may not set or remove Pod Security labels without manifests.podSecurityLabels in the rollout-member chart
    reason: Forbidden
  - expression: '!variables.isGuardedNamespace || variables.allowsPodSecurityLabels || object == null || [variables.oldAnnotations, variables.newAnnotations].all(keys, keys.all(key, !key.startsWith(''scheduler.alpha.kubernetes.io/'') || (key in variables.oldAnnotations && key in variables.newAnnotations && variables.oldAnnotations[key] == variables.newAnnotations[key])))'
    message: the agent may not change the scheduler annotations of a namespace without manifests.podSecurityLabels in the rollout-member chart
    reason: Forbidden
  - expression: variables.resource != 'rbac.authorization.k8s.io/roles' || object == null || !(variables.target in variables.guardedNamespaces) || !has(dyn(object).rules) || dyn(object).rules == null || !dyn(object).rules.exists(rule, '' in rule.apiGroups && rule.resources.exists(name, name in ['namespaces', 'secrets']))
    message: the agent may not grant access to namespaces or secrets without rbacEscalation in the rollout-member chart
    reason: Forbidden
  - expression: variables.resource != 'rbac.authorization.k8s.io/rolebindings' || object == null || !(variables.target in variables.guardedNamespaces) || !(dyn(object).roleRef.name in ['cluster-agent', 'cluster-agent-manifests'])
    message: the agent may not bind its own roles without rbacEscalation in the rollout-member chart
    reason: Forbidden
  - expression: '!(variables.isCrd && variables.isState) || (object != null && (!has(dyn(object).spec.conversion) || dyn(object).spec.conversion.strategy == ''None'') && [dyn(object).spec.names].all(names, names.kind == ''RolloutAssignment'' && names.listKind == ''RolloutAssignmentList'' && names.singular == ''rolloutassignment'' && (!has(names.shortNames) || names.shortNames.all(name, name == ''roas'')) && (!has(names.categories) || names.categories.all(name, name == ''clusterrollout-api''))))'
    message: the agent may not delete its CRD, change the CRD's names, or add a conversion webhook
    reason: Forbidden
  - expression: 'object == null || !(variables.isState || variables.isGuardedNamespace || (variables.isImageRollout && !variables.manifestsEnabled)) || (has(object.metadata.ownerReferences) ? dyn(object.metadata.ownerReferences) : dyn([])) == (oldObject != null && has(oldObject.metadata.ownerReferences) ? dyn(oldObject.metadata.ownerReferences) : dyn([]))'
    message: the agent may not change metadata.ownerReferences of this object
    reason: Forbidden
  - expression: 'object == null || !(variables.isState || variables.isGuardedNamespace || (variables.isImageRollout && !variables.manifestsEnabled)) || (has(object.metadata.finalizers) ? dyn(object.metadata.finalizers) : dyn([])) == (oldObject != null && has(oldObject.metadata.finalizers) ? dyn(oldObject.metadata.finalizers) : dyn([]))'
    message: the agent may not change metadata.finalizers of this object
    reason: Forbidden
  - expression: object == null || !variables.isState || variables.labelsAndAnnotationsUnchanged
    message: the agent may not change the labels or annotations of its own objects; if a mutating webhook adds some, list their keys in admission.ignoredMetadataKeys in the rollout-member chart
    reason: Forbidden
  - expression: variables.resource != '/pods' || request.operation != 'DELETE' || variables.manifestsEnabled || ('rollout.example.com/analysis' in variables.oldLabels && has(oldObject.metadata.ownerReferences) && oldObject.metadata.ownerReferences.exists(owner, owner.kind == 'Job' && owner.name.startsWith('rollout-analysis-'))) || (has(oldObject.metadata.ownerReferences) && oldObject.metadata.ownerReferences.exists(owner, owner.kind == 'StatefulSet') && !(has(dyn(oldObject).status.conditions) && dyn(oldObject).status.conditions.exists(condition, condition.type == 'Ready' && condition.status == 'True')))
    message: the agent may only delete StatefulSet pods that are not ready, and pods of analysis Jobs
    reason: Forbidden
  variables:
  - expression: request.resource.group + '/' + request.resource.resource
    name: resource
  - expression: 'string(object != null ? object.metadata.name : oldObject.metadata.name)'
    name: objectName
  - expression: 'variables.resource == ''/namespaces'' ? variables.objectName : has(request.namespace) ? request.namespace : '''''
    name: target
  - expression: variables.target == request.userInfo.username.split(':')[2]
    name: inAgentNamespace
  - expression: '!variables.inAgentNamespace && ( (variables.target != ''kube-system'' && variables.resource in []))'
    name: manifestsEnabled
  - expression: 'oldObject != null && has(oldObject.metadata.labels) ? dyn(oldObject.metadata.labels) : dyn({})'
    name: oldLabels
  - expression: 'object != null && has(object.metadata.labels) ? dyn(object.metadata.labels) : dyn({})'
    name: newLabels
  - expression: 'oldObject != null && has(oldObject.metadata.annotations) ? dyn(oldObject.metadata.annotations) : dyn({})'
    name: oldAnnotations
  - expression: 'object != null && has(object.metadata.annotations) ? dyn(object.metadata.annotations) : dyn({})'
    name: newAnnotations
  - expression: 'variables.resource == ''rollout.example.com/rolloutassignments'' ? [''rollout.example.com/spec-hash'', ''rollout.example.com/revision-since'', ''rollout.example.com/final'', ''rollout.example.com/format''] : variables.resource == ''apiextensions.k8s.io/customresourcedefinitions'' ? [''rollout.example.com/release''] : variables.resource == ''batch/jobs'' ? [''rollout.example.com/failures''] : variables.resource in [''apps/deployments'', ''apps/statefulsets''] ? [''rollout.example.com/pod-canary''] : variables.resource == ''apps/daemonsets'' ? [''deprecated.daemonset.template.generation''] : []'
    name: ownAnnotations
  - expression: 'variables.resource == ''/configmaps'' ? [''rollout.example.com/retained-since'', ''rollout.example.com/chunk-of''] : []'
    name: ownLabels
  - expression: variables.oldLabels.all(key, key in (variables.ownLabels + []) || (key in variables.newLabels && variables.oldLabels[key] == variables.newLabels[key])) && variables.newLabels.all(key, key in (variables.ownLabels + []) || key in variables.oldLabels) && variables.oldAnnotations.all(key, key in (variables.ownAnnotations + []) || (key in variables.newAnnotations && variables.oldAnnotations[key] == variables.newAnnotations[key])) && variables.newAnnotations.all(key, key in (variables.ownAnnotations + []) || key in variables.oldAnnotations)
    name: labelsAndAnnotationsUnchanged
  - expression: '[]'
    name: guardedNamespaces
  - expression: 'false'
    name: allowsPodSecurityLabels
  - expression: '''rollout-system'''
    name: controllerNamespace
  - expression: variables.resource == '/namespaces' && variables.target in variables.guardedNamespaces
    name: isGuardedNamespace
  - expression: (variables.resource in ['apps/daemonsets', 'apps/deployments', 'apps/statefulsets', 'batch/cronjobs'] && request.operation == 'UPDATE') || (variables.resource == '/pods' && request.operation == 'DELETE')
    name: isImageRollout
  - expression: variables.resource == 'apiextensions.k8s.io/customresourcedefinitions'
    name: isCrd
  - expression: (variables.resource == '/secrets' && !variables.manifestsEnabled) || request.resource.group == 'rollout.example.com' || (variables.inAgentNamespace && variables.resource in ['/configmaps', 'coordination.k8s.io/leases']) || (variables.isCrd && (!variables.manifestsEnabled || variables.objectName.endsWith('.rollout.example.com')))
    name: isState
  - expression: variables.resource + '/' + variables.objectName
    name: stateId
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/name: cluster-agent
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-images-rollout-system
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: request.userInfo.username == 'system:serviceaccount:rollout-system:cluster-agent'
    name: requested-by-agent
  matchConstraints:
    resourceRules:
    - apiGroups:
      - apps
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      resources:
      - deployments
      - statefulsets
      - daemonsets
      scope: '*'
    - apiGroups:
      - batch
      apiVersions:
      - '*'
      operations:
      - CREATE
      - UPDATE
      resources:
      - cronjobs
      scope: '*'
  validations:
  - expression: variables.manifestsEnabled || oldObject != null
    message: the agent may not create workloads in namespaces where manifests are not enabled
    reason: Forbidden
  - expression: variables.skipComparison || ( variables.old.all(key, key in variables.changeable || (key in variables.new && variables.old[key] == variables.new[key])) && variables.new.all(key, key in variables.changeable || key in variables.old) && variables.oldTemplate.all(key, key in ['spec'] || (key in variables.newTemplate && variables.oldTemplate[key] == variables.newTemplate[key])) && variables.newTemplate.all(key, key in ['spec'] || key in variables.oldTemplate) && variables.oldPod.all(key, key in ['containers', 'initContainers'] || (key in variables.newPod && variables.oldPod[key] == variables.newPod[key])) && variables.newPod.all(key, key in ['containers', 'initContainers'] || key in variables.oldPod))
    message: the agent may only change container images in this workload; to allow other changes, enable manifests for its kind and namespace in the rollout-member chart
    reason: Forbidden
  - expression: variables.skipComparison || !variables.isCronJob || ( variables.oldSpec.all(key, key in ['jobTemplate'] || (key in variables.newSpec && variables.oldSpec[key] == variables.newSpec[key])) && variables.newSpec.all(key, key in ['jobTemplate'] || key in variables.oldSpec) && variables.oldSpec.jobTemplate.all(key, key in ['spec'] || (key in variables.newSpec.jobTemplate && variables.oldSpec.jobTemplate[key] == variables.newSpec.jobTemplate[key])) && variables.newSpec.jobTemplate.all(key, key in ['spec'] || key in variables.oldSpec.jobTemplate))
    message: the agent may only change container images in this workload; to allow other changes, enable manifests for its kind and namespace in the rollout-member chart
    reason: Forbidden
  - expression: variables.skipComparison || (!has(variables.oldPod.containers) && !has(variables.newPod.containers)) || (has(variables.oldPod.containers) && has(variables.newPod.containers) && variables.oldPod.containers.map(old, old.name) == variables.newPod.containers.map(new, new.name) && variables.newPod.containers.all(new, variables.oldPod.containers.exists(old, old.name == new.name && old.all(key, key in ['image'] || (key in new && old[key] == new[key])) && new.all(key, key in ['image'] || key in old))))
    message: the agent may only change container images in this workload; to allow other changes, enable manifests for its kind and namespace in the rollout-member chart
    reason: Forbidden
  - expression: variables.skipComparison || (!has(variables.oldPod.initContainers) && !has(variables.newPod.initContainers)) || (has(variables.oldPod.initContainers) && has(variables.newPod.initContainers) && variables.oldPod.initContainers.map(old, old.name) == variables.newPod.initContainers.map(new, new.name) && variables.newPod.initContainers.all(new, variables.oldPod.initContainers.exists(old, old.name == new.name && old.all(key, key in ['image'] || (key in new && old[key] == new[key])) && new.all(key, key in ['image'] || key in old))))
    message: the agent may only change container images in this workload; to allow other changes, enable manifests for its kind and namespace in the rollout-member chart
    reason: Forbidden
  - expression: variables.skipComparison || variables.labelsAndAnnotationsUnchanged
    message: the agent may only change container images in this workload, not its labels or annotations; if a mutating webhook changes some, list their keys in admission.ignoredMetadataKeys in the rollout-member chart
    reason: Forbidden
  variables:
  - expression: request.resource.group + '/' + request.resource.resource
    name: resource
  - expression: 'string(object != null ? object.metadata.name : oldObject.metadata.name)'
    name: objectName
  - expression: 'variables.resource == ''/namespaces'' ? variables.objectName : has(request.namespace) ? request.namespace : '''''
    name: target
  - expression: variables.target == request.userInfo.username.split(':')[2]
    name: inAgentNamespace
  - expression: '!variables.inAgentNamespace && ( (variables.target != ''kube-system'' && variables.resource in []))'
    name: manifestsEnabled
  - expression: 'oldObject != null && has(oldObject.metadata.labels) ? dyn(oldObject.metadata.labels) : dyn({})'
    name: oldLabels
  - expression: 'object != null && has(object.metadata.labels) ? dyn(object.metadata.labels) : dyn({})'
    name: newLabels
  - expression: 'oldObject != null && has(oldObject.metadata.annotations) ? dyn(oldObject.metadata.annotations) : dyn({})'
    name: oldAnnotations
  - expression: 'object != null && has(object.metadata.annotations) ? dyn(object.metadata.annotations) : dyn({})'
    name: newAnnotations
  - expression: 'variables.resource == ''rollout.example.com/rolloutassignments'' ? [''rollout.example.com/spec-hash'', ''rollout.example.com/revision-since'', ''rollout.example.com/final'', ''rollout.example.com/format''] : variables.resource == ''apiextensions.k8s.io/customresourcedefinitions'' ? [''rollout.example.com/release''] : variables.resource == ''batch/jobs'' ? [''rollout.example.com/failures''] : variables.resource in [''apps/deployments'', ''apps/statefulsets''] ? [''rollout.example.com/pod-canary''] : variables.resource == ''apps/daemonsets'' ? [''deprecated.daemonset.template.generation''] : []'
    name: ownAnnotations
  - expression: 'variables.resource == ''/configmaps'' ? [''rollout.example.com/retained-since'', ''rollout.example.com/chunk-of''] : []'
    name: ownLabels
  - expression: variables.oldLabels.all(key, key in (variables.ownLabels + []) || (key in variables.newLabels && variables.oldLabels[key] == variables.newLabels[key])) && variables.newLabels.all(key, key in (variables.ownLabels + []) || key in variables.oldLabels) && variables.oldAnnotations.all(key, key in (variables.ownAnnotations + []) || (key in variables.newAnnotations && variables.oldAnnotations[key] == variables.newAnnotations[key])) && variables.newAnnotations.all(key, key in (variables.ownAnnotations + []) || key in variables.oldAnnotations)
    name: labelsAndAnnotationsUnchanged
  - expression: variables.resource == 'batch/cronjobs'
    name: isCronJob
  - expression: dyn(oldObject.spec)
    name: oldSpec
  - expression: dyn(object.spec)
    name: newSpec
  - expression: 'variables.isCronJob ? variables.oldSpec.jobTemplate.spec : variables.oldSpec'
    name: old
  - expression: 'variables.isCronJob ? variables.newSpec.jobTemplate.spec : variables.newSpec'
    name: new
  - expression: variables.old.template.spec
    name: oldPod
  - expression: variables.new.template.spec
    name: newPod
  - expression: variables.old.template
    name: oldTemplate
  - expression: variables.new.template
    name: newTemplate
  - expression: variables.manifestsEnabled || oldObject == null
    name: skipComparison
  - expression: '''rollout.example.com/pod-canary'' in variables.oldAnnotations || variables.old.?minReadySeconds.orValue(0) == 1000000000'
    name: wasCanary
  - expression: '!variables.wasCanary && !(''rollout.example.com/pod-canary'' in variables.newAnnotations) ? [''template''] : variables.resource == ''apps/deployments'' && variables.old.strategy.type == variables.new.strategy.type && (variables.wasCanary || variables.new.strategy.?rollingUpdate.?maxUnavailable.orValue(1) == 0) ? [''template'', ''strategy'', ''minReadySeconds'', ''progressDeadlineSeconds''] : variables.resource == ''apps/statefulsets'' && variables.old.updateStrategy.type == variables.new.updateStrategy.type && variables.old.updateStrategy.?rollingUpdate.?maxUnavailable.orValue(1) == variables.new.updateStrategy.?rollingUpdate.?maxUnavailable.orValue(1) ? [''template'', ''updateStrategy''] : [''template'']'
    name: changeable
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: cluster-agent
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-jobs-rollout-system
spec:
  policyName: cluster-agent-jobs-rollout-system
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: cluster-agent
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-services-rollout-system
spec:
  policyName: cluster-agent-services-rollout-system
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: cluster-agent
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-web-rollout-system
spec:
  policyName: cluster-agent-web-rollout-system
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: cluster-agent
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-scope-rollout-system
spec:
  policyName: cluster-agent-scope-rollout-system
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/name: cluster-agent
    app.kubernetes.io/part-of: rollout
    app.kubernetes.io/version: 0.1.0
  name: cluster-agent-images-rollout-system
spec:
  policyName: cluster-agent-images-rollout-system
  validationActions:
  - Deny
