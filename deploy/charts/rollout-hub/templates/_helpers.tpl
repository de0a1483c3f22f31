{{- define "rollout-hub.name" -}}global-controller{{- end }}

{{- define "rollout-hub.peers" -}}{{ include "rollout-hub.name" . }}-peers{{- end }}

{{- /* The agent image. Defaults to the registry path and tag of the controller image. */ -}}
{{- define "rollout-hub.agentImage" -}}
{{- if and .Values.image.digest (not (regexMatch "@sha256:[0-9a-f]{64}$" (.Values.agents.image | default ""))) -}}
{{- fail "the digest in image.digest or image.tag pins only the controller; set agents.image to REPOSITORY@sha256:DIGEST to pin the agent image too" -}}
{{- end -}}
{{- $default := printf "%s:%s" (regexReplaceAll "[^/]+$" .Values.image.repository "cluster-agent") (include "rollout-hub.tag" .) -}}
{{- include "rollout-hub.mirrored" (list . (.Values.agents.image | default $default)) -}}
{{- end }}

{{- define "rollout-hub.exposedPort" -}}
{{- $port := int .Values.dashboard.exposedPort -}}
{{- if has $port (list (int .Values.agents.port) (int .Values.operations.port) (int .Values.dashboard.port)) -}}
{{- fail (printf "dashboard.exposedPort %d conflicts with another port of the pod; choose an unused port" $port) -}}
{{- end -}}
{{- $port -}}
{{- end }}

{{- /* Checksum of the configuration, excluding the keys that the controller reloads. Any other change restarts the pods. */ -}}
{{- define "rollout-hub.configChecksum" -}}
{{- $map := include (print .Template.BasePath "/configmap.yaml") . | fromYaml -}}
{{- $config := omit (index $map.data "config.yaml" | fromYaml) "gates" "prometheus" "web" "alerts" "notifications" "registries" -}}
{{- set $config "store" (omit $config.store "replicas") | toJson | sha256sum -}}
{{- end }}

{{- /* The number of bytes in a quantity. The API server normalizes quantities, so 1024Mi comes back as 1Gi. */ -}}
{{- define "rollout-hub.bytes" -}}
{{- $units := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "E" 1e18 -}}
{{- $factor := 1 -}}
{{- range list "Ki" "Mi" "Gi" "Ti" "Pi" "Ei" -}}
{{- $factor = mul $factor 1024 -}}
{{- $_ := set $units . $factor -}}
{{- end -}}
{{- $unit := regexFind "[A-Za-z]*$" (toString .) -}}
{{- mulf (toString . | trimSuffix $unit) (get $units $unit) | ceil | int64 -}}
{{- end }}

{{- /* Fails before Helm changes anything if the upgrade would change the immutable volume claim template. */ -}}
{{- define "rollout-hub.checkVolumeClaimTemplate" -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Values.namespace (include "rollout-hub.name" .) -}}
{{- range dig "spec" "volumeClaimTemplates" list $installed -}}
{{- $size := .spec.resources.requests.storage -}}
{{- $class := .spec.storageClassName | default "" -}}
{{- if ne (include "rollout-hub.bytes" $size) (include "rollout-hub.bytes" $.Values.store.size) -}}
{{- fail (printf "store.size is %v, but the installed StatefulSet has %v, and Kubernetes does not allow changing it. Set store.size=%v, or follow \"Expanding the volumes\" in docs/operations/store.md" $.Values.store.size $size $size) -}}
{{- else if ne $class ($.Values.store.storageClassName | default "") -}}
{{- fail (printf "store.storageClassName is %q, but the installed StatefulSet has %q, and Kubernetes does not allow changing it. Restore the value, or follow \"Changing the StorageClass\" in docs/operations/store.md" ($.Values.store.storageClassName | default "") $class) -}}
{{- end -}}
{{- end -}}
{{- end }}

{{- /* The Secret with the proxy's secret. Empty unless `dashboard.login` is Proxy. */ -}}
{{- define "rollout-hub.proxySecretName" -}}
{{- if eq (.Values.dashboard.login | toString) "Proxy" -}}
{{- required "dashboard.login=Proxy requires dashboard.proxySecretName, because any pod could bypass the proxy otherwise. See \"Using an authenticating proxy\" in docs/operations/dashboard.md" .Values.dashboard.proxySecretName -}}
{{- end -}}
{{- end }}

{{- /* The type of a Service and the clients that its load balancer admits. Takes `agents.service` or `dashboard.service`. */ -}}
{{- define "rollout-hub.serviceExposure" -}}
{{- if and .loadBalancerSourceRanges (ne .type "LoadBalancer") -}}
{{- fail (printf "loadBalancerSourceRanges has no effect on a Service of type %s; remove it or use type LoadBalancer" .type) -}}
{{- end -}}
type: {{ .type }}
{{- with .loadBalancerSourceRanges }}
loadBalancerSourceRanges: {{ toJson . }}
{{- end }}
{{- with and (eq .type "LoadBalancer") .loadBalancerClass }}
loadBalancerClass: {{ quote . }}
{{- end }}
{{- with and (ne .type "ClusterIP") .externalTrafficPolicy }}
externalTrafficPolicy: {{ . }}
{{- end }}
{{- end }}

{{- /* The template of a pod in rollout-members. Takes `root`, `name`, `extraArgs`, and in `tail` the YAML that ends its container. */ -}}
{{- define "rollout-hub.auxiliaryPod" -}}
{{- $values := .root.Values.remoteAgents -}}
{{- $spec := printf "%s\n%s" (include "rollout-hub.auxiliaryPodSpec" .) .tail -}}
{{- include "rollout-hub.podTemplate" (dict "root" .root "name" .name "spec" $spec "resources" $values.resources "extraArgs" .extraArgs "overrides" $values) -}}
{{- end }}

{{- define "rollout-hub.auxiliaryPodSpec" -}}
serviceAccountName: {{ .name }}
terminationGracePeriodSeconds: 15
topologySpreadConstraints:
- topologyKey: kubernetes.io/hostname
  maxSkew: 1
  whenUnsatisfiable: ScheduleAnyway
containers:
- name: {{ .name }}
  image: {{ include "rollout-hub.agentImage" .root | quote }}
  env:
  # Otherwise, glibc keeps the memory of a large reconcile once for each thread that ran it.
  - name: MALLOC_ARENA_MAX
    value: "1"
  - name: POD_NAME
    valueFrom:
      fieldRef:
        apiVersion: v1
        fieldPath: metadata.name
  - name: POD_IP
    valueFrom:
      fieldRef:
        apiVersion: v1
        fieldPath: status.podIP
  {{- with .root.Values.traces.endpoint }}
  - name: OTEL_EXPORTER_OTLP_ENDPOINT
    value: {{ . | quote }}
  {{- end }}
  ports:
  - name: operations
    containerPort: {{ .root.Values.operations.port }}
  livenessProbe:
    httpGet:
      path: /healthz
      port: operations
    periodSeconds: 10
    timeoutSeconds: 5
    failureThreshold: 6
  readinessProbe:
    httpGet:
      path: /readyz
      port: operations
    periodSeconds: 5
    timeoutSeconds: 3
    failureThreshold: 2
{{- end }}

{{- /*
Validations that keep the account `who` from adding labels or annotations to a Secret or ConfigMap, except for the keys in
`labels`. Other tools act on them: Helm reads any Secret with the label owner=helm as a release, and runs its hooks.
*/ -}}
{{- define "rollout-hub.noNewMetadata" -}}
{{- $ignored := .root.Values.admission.ignoredMetadataKeys -}}
- expression: >-
    !(request.resource.resource in ['configmaps', 'secrets'])
    || (object.metadata.?labels.orValue({}).all(key, key in {{ toJson .labels }} || key in {{ toJson $ignored }}
    || (oldObject != null && oldObject.metadata.?labels[?key] == object.metadata.?labels[?key]))
    && object.metadata.?annotations.orValue({}).all(key, key in {{ toJson $ignored }}
    || (oldObject != null && oldObject.metadata.?annotations[?key] == object.metadata.?annotations[?key])))
  reason: Forbidden
  message: "{{ .who }} may not add labels or annotations to a Secret or ConfigMap; if a mutating webhook adds some, list their keys in admission.ignoredMetadataKeys in the rollout-hub chart"
{{- end }}

{{- /* A validation of the conditions that an account writes. `variables.conditions` holds the old and the new list. */ -}}
{{- define "rollout-hub.readableConditions" -}}
# A huge message, or a time outside the range of the controller's parser, would make the status unreadable.
- expression: >-
    variables.conditions[1].all(item, item in variables.conditions[0]
    || (size(item.message) <= 1024 && size(item.reason) <= 64 && item.status in ['True', 'False']
    && item.lastTransitionTime.matches('^2[0-9]{3}-[0-9-]{5}T[0-9:]{8}Z$')))
  reason: Forbidden
  message: "a condition from {{ . }} must have a message of at most 1024 characters and a time in UTC"
{{- end }}
