{{- include "rollout-member.completeValues" . -}}
{{- $manifests := include "rollout-member.manifests" . | fromJson -}}
{{- /*
The restrictions of crds/src/permissions/jobs.rs, for a stolen token. The policy also exists while Jobs are disabled, so
that it is in force before the agent gets the permission.
*/ -}}
{{- $name := printf "%s-jobs-%s" (include "rollout-member.name" .) .Values.namespace }}
{{- $jobs := .Values.analysis.jobs }}
{{- $podResources := `"(/(pods|replicationcontrollers)|apps/(daemonsets|deployments|replicasets|statefulsets)|batch/(cronjobs|jobs))"` }}
{{- $podNamespaces := list }}
{{- range $manifests.namespaced }}
{{- if regexMatch $podResources (include "rollout-member.resourceList" .rules) }}
{{- $podNamespaces = append $podNamespaces .namespace }}
{{- end }}
{{- end }}
{{- if $manifests.clusterAdmin }}
{{- $podNamespaces = append $podNamespaces "kube-system" }}
{{- end }}
# Restricts the Jobs that the agent writes for an analysis.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "rollout-member.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [batch]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE, DELETE]
      scope: "*"
      resources: [jobs]
  {{- include "rollout-member.agentRequest" . | nindent 2 }}
  - {name: jobsEnabled, expression: {{ toJson $jobs.enabled | quote }}}
  - {name: jobSecrets, expression: {{ toJson $jobs.secrets | quote }}}
  - {name: jobServiceAccounts, expression: {{ toJson $jobs.serviceAccounts | quote }}}
  - {name: unrestrictedNamespaces, expression: {{ toJson $jobs.unrestrictedNamespaces | quote }}}
  - {name: podNamespaces, expression: {{ toJson $podNamespaces | quote }}}
  - {name: hasClusterPodRule, expression: {{ or $manifests.clusterAdmin (regexMatch $podResources (include "rollout-member.resourceList" $manifests.cluster.rules)) | quote }}}
  - name: manifestsCreatePods
    expression: "variables.target in variables.podNamespaces || (variables.hasClusterPodRule && variables.target != 'kube-system')"
  - name: isUnrestricted
    expression: "{{ if .Values.workloads.imagesOnly }}oldObject != null || variables.manifestsCreatePods || variables.target in variables.unrestrictedNamespaces{{ else }}true{{ end }}"
  - {name: podMetadata, expression: "dyn(object).spec.template.?metadata.orValue({})"}
  - {name: pod, expression: "dyn(object).spec.template.spec"}
  - {name: containers, expression: "dyn(variables.pod.containers + variables.pod.?initContainers.orValue([]))"}
  - {name: volumes, expression: "dyn(variables.pod.?volumes.orValue([]))"}
  - {name: prefix, expression: "variables.target + '/'"}
  - {name: account, expression: "string(variables.pod.?serviceAccountName.orValue('default'))"}
  validations:
  - expression: "variables.manifestsEnabled || (variables.jobsEnabled && variables.objectName.startsWith('rollout-analysis-'))"
    reason: Forbidden
    message: the agent may only write analysis Jobs, and only with analysis.jobs.enabled in the rollout-member chart
  - expression: >-
      request.operation != 'UPDATE' || variables.manifestsEnabled || (variables.labelsAndAnnotationsUnchanged
      && 'rollout.example.com/check' in variables.oldAnnotations
      {{- range list "ownerReferences" "finalizers" }}
      && dyn(object).metadata.?{{ . }}.orValue([]) == dyn(oldObject).metadata.?{{ . }}.orValue([])
      {{- end }}
      && {{ include "rollout-member.equalExcept" (dict "a" "dyn(oldObject).spec" "b" "dyn(object).spec" "except" "['activeDeadlineSeconds', 'parallelism']") }})
    reason: Forbidden
    message: the agent may only change the deadline, the parallelism and the recorded failures of an analysis Job
  - expression: >-
      !variables.inAgentNamespace && (variables.manifestsCreatePods
      || variables.target {{ with .Values.workloads.namespaces }}in {{ toJson . }}{{ else }}!= 'kube-system'{{ end }})
    reason: Forbidden
    message: the agent may only run Jobs where rollouts can change images or create pods, and not in its own namespace
  - expression: >-
      variables.isUnrestricted || (variables.prefix + variables.account) in variables.jobServiceAccounts
      || (variables.account == 'default' && variables.pod.?automountServiceAccountToken.orValue(true) == false)
    reason: Forbidden
    message: the Job's ServiceAccount is not in analysis.jobs.serviceAccounts in the rollout-member chart
  - expression: >-
      variables.isUnrestricted || (
      variables.volumes.all(volume, !has(volume.secret) || (variables.prefix + volume.secret.secretName) in variables.jobSecrets)
      && variables.containers.all(container,
      container.?envFrom.orValue([]).all(source, !has(source.secretRef) || (variables.prefix + source.secretRef.name) in variables.jobSecrets)
      && container.?env.orValue([]).all(env, !env.?valueFrom.?secretKeyRef.hasValue()
      || (variables.prefix + env.valueFrom.secretKeyRef.name) in variables.jobSecrets)))
    reason: Forbidden
    message: the Job uses a Secret that is not in analysis.jobs.secrets in the rollout-member chart
  - expression: >-
      variables.isUnrestricted || (variables.pod.schedulerName == 'default-scheduler'
      && variables.pod.?affinity.orValue({}).all(key, key == 'nodeAffinity')
      && variables.pod.all(key, key in ['activeDeadlineSeconds', 'affinity', 'automountServiceAccountToken', 'containers',
      'dnsConfig', 'dnsPolicy', 'enableServiceLinks', 'hostAliases', 'hostUsers', 'hostname', 'imagePullSecrets', 'initContainers',
      'nodeSelector', 'os', 'resources', 'restartPolicy', 'schedulerName', 'securityContext', 'serviceAccount', 'serviceAccountName',
      'shareProcessNamespace', 'subdomain', 'terminationGracePeriodSeconds', 'topologySpreadConstraints', 'volumes'])
      && variables.volumes.all(volume, volume.all(key, key in ['name', 'configMap', 'downwardAPI', 'emptyDir', 'secret'])))
    reason: Forbidden
    message: a field or volume of the Job's pod requires analysis.jobs.unrestrictedNamespaces in the rollout-member chart
  - expression: >-
      variables.isUnrestricted || (variables.containers + [variables.pod]).all(owner, !has(owner.securityContext)
      || owner.securityContext.all(key, key in ['allowPrivilegeEscalation', 'fsGroup', 'fsGroupChangePolicy',
      'readOnlyRootFilesystem', 'runAsGroup', 'runAsNonRoot', 'runAsUser', 'supplementalGroups']
      || (key == 'privileged' && owner.securityContext.privileged == false)
      || (key == 'capabilities' && !has(owner.securityContext.capabilities.add))
      || (key in ['seccompProfile', 'appArmorProfile'] && owner.securityContext[key].type == 'RuntimeDefault')))
    reason: Forbidden
    message: the Job's security context requires analysis.jobs.unrestrictedNamespaces in the rollout-member chart
  - expression: >-
      variables.isUnrestricted || variables.containers.all(container, container.?ports.orValue([]).all(port, !has(port.hostPort))
      && [container.?livenessProbe, container.?readinessProbe, container.?startupProbe, container.?lifecycle.?postStart,
      container.?lifecycle.?preStop].all(handler, !handler.?httpGet.?host.hasValue() && !handler.?tcpSocket.?host.hasValue()))
    reason: Forbidden
    message: a host port, or a probe or hook with a host, requires analysis.jobs.unrestrictedNamespaces in the rollout-member chart
  - expression: >-
      variables.isUnrestricted || (!has(object.metadata.ownerReferences) && !has(object.metadata.finalizers)
      && dyn(object).spec.?manualSelector.orValue(false) == false && !has(variables.podMetadata.finalizers)
      && variables.podMetadata.?annotations.orValue({}).all(key, key in {{ toJson .Values.admission.ignoredMetadataKeys }} || key in [
      'cluster-autoscaler.kubernetes.io/safe-to-evict', 'config.alpha.linkerd.io/proxy-enable-native-sidecar',
      'consul.hashicorp.com/connect-inject', 'karpenter.sh/do-not-disrupt', 'kubectl.kubernetes.io/default-container',
      'kuma.io/sidecar-injection', 'linkerd.io/inject', 'prometheus.io/path', 'prometheus.io/port', 'prometheus.io/scrape',
      'sidecar.istio.io/inject', 'sidecar.istio.io/nativeSidecar']))
    reason: Forbidden
    message: the Job's owners, finalizers, selector or pod annotations require analysis.jobs.unrestrictedNamespaces in the rollout-member chart
---
{{ include "rollout-member.policyBinding" (dict "name" $name "root" .) }}
