{{- /* Generated from the hub chart by `make bases`. Do not edit. */ -}}

{{- /*
Completes .Values in place. Every template file includes this first.

A value is absent after `helm upgrade --reuse-values` if the installed chart lacks it, or if it was set to null. Templates
cannot read values.yaml, so `make bases` copies the defaults to files/defaults.yaml.
*/ -}}
{{- define "rollout-member.completeValues" -}}
{{- $values := .Values -}}
{{- include "rollout-member.fillAbsent" (list $values (.Files.Get "files/defaults.yaml" | fromYaml)) -}}
{{- $_ := set $values "namespace" ($values.namespace | default .Release.Namespace) -}}
{{- /* Other subcharts share the global values, and may expect another type under the same key. */ -}}
{{- range $key := list "commonLabels" "imagePullSecrets" "nodeSelector" "priorityClassName" "tolerations" -}}
{{- $global := index ($values.global | default dict) $key -}}
{{- $own := index $values $key -}}
{{- if and (kindIs "map" $own) (kindIs "map" $global) -}}
{{- include "rollout-member.fillAbsent" (list $own $global) -}}
{{- else if and (kindIs "slice" $own) (kindIs "slice" $global) -}}
{{- $_ := set $values $key (concat $own $global | uniq) -}}
{{- else if and (kindIs "string" $own) (kindIs "string" $global) -}}
{{- $_ := set $values $key ($own | default $global) -}}
{{- end -}}
{{- end -}}
{{- $secrets := list -}}
{{- range $values.imagePullSecrets -}}
{{- $secrets = append $secrets (ternary (dict "name" .) . (kindIs "string" .)) -}}
{{- end -}}
{{- $_ := set $values "imagePullSecrets" (uniq $secrets) -}}
{{- /* Renovate pins an image by writing TAG@DIGEST into the tag. */ -}}
{{- $_ := set $values.image "digest" ($values.image.digest | default (regexFind "sha256:.*" (toString $values.image.tag))) -}}
{{- end }}

{{- /* Takes a map and its defaults. Unlike `merge`, keeps false, 0 and empty values. */ -}}
{{- define "rollout-member.fillAbsent" -}}
{{- $values := first . -}}
{{- range $key, $default := last . -}}
{{- if kindIs "invalid" (index $values $key) -}}
{{- $_ := set $values $key $default -}}
{{- else if kindIs "map" $default -}}
{{- include "rollout-member.fillAbsent" (list (get $values $key) $default) -}}
{{- end -}}
{{- end -}}
{{- end }}

{{- /*
Fails if an address, a header or a token parameter has credentials, which would end up in a ConfigMap or a pod spec. Takes a
value, its path, and the next step. The schema lets such addresses pass, because its errors quote them.
*/ -}}
{{- define "rollout-member.refuseCredentials" -}}
{{- $value := index . 0 }}{{ $path := index . 1 }}{{ $advice := index . 2 -}}
{{- if kindIs "map" $value -}}
{{- range $key, $item := $value -}}
{{- include "rollout-member.refuseCredentials" (list $item (printf "%s.%s" $path $key) $advice) -}}
{{- end -}}
{{- else if kindIs "slice" $value -}}
{{- range $index, $item := $value -}}
{{- include "rollout-member.refuseCredentials" (list $item (printf "%s[%d]" $path $index) $advice) -}}
{{- end -}}
{{- else if kindIs "string" $value -}}
{{- $names := list -}}
{{- if regexMatch `\.(headers|endpointParams)\.[^.]+$` $path -}}
{{- $names = list (splitList "." $path | last) -}}
{{- else if regexMatch `\.(address|endpoints?|proxy|urls?|externalUrl|tokenUrl|allowedPrometheusOrigins)(\[\d+\])?$` $path -}}
{{- $takesQuery := regexMatch `^prometheus\.(url|sources\[\d+\]\.address)$|\.tokenUrl$|^(alerts|notifications)\.externalUrl$` $path -}}
{{- if contains "@" $value -}}
{{- fail (printf "%s must not contain credentials, or another @; %s" $path $advice) -}}
{{- else if and (contains "?" $value) (not $takesQuery) -}}
{{- fail (printf "%s must not contain credentials, or another query; %s" $path $advice) -}}
{{- end -}}
{{- $names = regexFindAll `[?&#][^?&#=]*=` $value -1 -}}
{{- end -}}
{{- range $names -}}
{{- if regexMatch `^(auth|jwt|key|pass|pwd|sig)$|(accesskey|apikey|applicationkey|authkey|authorization|cookie|credential|credentials|licensekey|passphrase|passwd|password|privatekey|secret|secretkey|signature|subscriptionkey|token)$` (regexReplaceAll "[^a-z0-9]" (lower .) "") -}}
{{- fail (printf "%s must not contain credentials; %s" $path $advice) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end }}

{{- /* Selectors are immutable, so they depend on neither the release nor the values. */ -}}
{{- define "rollout-member.selector" -}}
app.kubernetes.io/name: {{ include "rollout-member.name" . }}
{{- end }}

{{- /* Flux appends +DIGEST to the chart version, which a label value cannot hold. */ -}}
{{- define "rollout-member.labelValue" -}}
{{- regexReplaceAll "[-_.]+$" (replace "+" "_" . | trunc 63) "" -}}
{{- end }}

{{- /* Takes the root context and additional labels, which replace `commonLabels` but never the standard labels. */ -}}
{{- define "rollout-member.labelsWith" -}}
{{- $root := first . -}}
{{- $standard := dict
  "app.kubernetes.io/name" (include "rollout-member.name" $root)
  "app.kubernetes.io/instance" $root.Release.Name
  "app.kubernetes.io/version" (include "rollout-member.labelValue" $root.Chart.AppVersion)
  "app.kubernetes.io/part-of" "rollout"
  "app.kubernetes.io/managed-by" $root.Release.Service
  "helm.sh/chart" (include "rollout-member.labelValue" (printf "%s-%s" $root.Chart.Name $root.Chart.Version)) -}}
{{- merge $standard (last .) $root.Values.commonLabels | toYaml -}}
{{- end }}

{{- define "rollout-member.labels" -}}
{{- include "rollout-member.labelsWith" (list . dict) -}}
{{- end }}

{{- /* Takes the root context and an image. Moves the image to `global.imageRegistry`, if that is set. */ -}}
{{- define "rollout-member.mirrored" -}}
{{- with ((first .).Values.global | default dict).imageRegistry -}}
{{ trimSuffix "/" . }}/{{ regexReplaceAll "^([^/]*[.:][^/]*|localhost)/" (last $) "" }}
{{- else -}}
{{ last . }}
{{- end -}}
{{- end }}

{{- /* A tag of digits, such as a short commit hash, arrives as a number and would print as 1.234567e+06. */ -}}
{{- define "rollout-member.tag" -}}
{{- $tag := .Values.image.tag -}}
{{- if kindIs "string" $tag }}{{ $tag | default .Chart.AppVersion }}{{ else }}{{ int64 $tag }}{{ end -}}
{{- end }}

{{- define "rollout-member.image" -}}
{{- include "rollout-member.mirrored" (list . .Values.image.repository) -}}
{{- with .Values.image.digest }}@{{ . }}{{ else }}:{{ include "rollout-member.tag" . }}{{ end -}}
{{- end }}

{{- /*
The template of every pod, with all values that apply to pods. Takes:
  root         the root context
  name         the pod's app.kubernetes.io/name
  spec         the pod's own fields as YAML, with one container
  resources    the container's resources
  extraArgs    optional arguments to append
  labels       optional labels, which `podLabels` cannot replace
  annotations  optional annotations, which `podAnnotations` cannot replace
  overrides    optional values that replace the top-level ones for this pod
*/ -}}
{{- define "rollout-member.podTemplate" -}}
{{- $values := .root.Values -}}
{{- $overrides := .overrides | default dict -}}
{{- $selector := dict "app.kubernetes.io/name" .name -}}
{{- $spec := fromYaml .spec -}}
{{- with $spec.Error }}{{ fail . }}{{ end -}}
{{- $container := first $spec.containers -}}
{{- $_ := set $spec "automountServiceAccountToken" true -}}
{{- $_ := set $spec "enableServiceLinks" false -}}
{{- $_ := set $container "imagePullPolicy" $values.image.pullPolicy -}}
{{- with .resources }}{{ $_ := set $container "resources" . }}{{ end -}}

{{- range $key := list "imagePullSecrets" "priorityClassName" "nodeSelector" "tolerations" "affinity" "topologySpreadConstraints" "dnsConfig" "hostAliases" -}}
{{- with get $overrides $key | default (get $values $key) }}{{ $_ := set $spec $key (deepCopy .) }}{{ end -}}
{{- end -}}
{{- include "rollout-member.fillAbsent" (list $spec (dict "nodeSelector" (dict "kubernetes.io/os" "linux"))) -}}
{{- with $values.image.architecture -}}
{{- if ne . (get $spec.nodeSelector "kubernetes.io/arch" | default .) -}}
{{- fail (printf "nodeSelector selects another architecture than image.architecture (%s); remove kubernetes.io/arch from it, or use images for those nodes" .) -}}
{{- end -}}
{{- $_ := set $spec.nodeSelector "kubernetes.io/arch" . -}}
{{- end -}}
{{- range $spec.topologySpreadConstraints -}}
{{- $_ := set . "labelSelector" (.labelSelector | default (dict "matchLabels" $selector)) -}}
{{- end -}}

{{- /* Whatever the values remove, the pod meets the restricted Pod Security Standard. */ -}}
{{- $podDefaults := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- $containerDefaults := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
{{- /* Helm ignores a null in a parent chart's values.yaml, so null cannot be the only way to remove the IDs. */ -}}
{{- $podValues := $values.podSecurityContext | default dict -}}
{{- $podValues = ternary (omit $podValues "enabled") dict (dig "enabled" true $podValues) -}}
{{- range list (list $spec $podValues $podDefaults) (list $container $values.securityContext $containerDefaults) -}}
{{- $context := (first .).securityContext | default dict -}}
{{- range $key, $value := index . 1 -}}
{{- if not (kindIs "invalid" $value) }}{{ $_ := set $context $key (deepCopy $value) }}{{ end -}}
{{- end -}}
{{- include "rollout-member.fillAbsent" (list $context (last .)) -}}
{{- $_ := set (first .) "securityContext" $context -}}
{{- end -}}

{{- $extra := pick $overrides "extraEnv" "extraVolumes" "extraVolumeMounts" -}}
{{- include "rollout-member.fillAbsent" (list $extra (pick $values "extraEnv" "extraVolumes" "extraVolumeMounts")) -}}
{{- include "rollout-member.extendList" (list $container "env" "name" $extra.extraEnv) -}}
{{- include "rollout-member.extendList" (list $container "volumeMounts" "mountPath" $extra.extraVolumeMounts) -}}
{{- include "rollout-member.extendList" (list $spec "volumes" "name" $extra.extraVolumes) -}}
{{- $_ := set $container "args" (concat $container.args (.extraArgs | default list)) -}}

{{- $metadata := dict "labels" (merge (deepCopy $selector) (.labels | default dict) (include "rollout-member.labelsWith" (list .root $values.podLabels) | fromYaml)) -}}
{{- with merge (.annotations | default dict) $values.podAnnotations }}{{ $_ := set $metadata "annotations" . }}{{ end -}}
{{- dict "metadata" $metadata "spec" $spec | toYaml -}}
{{- end }}

{{- /*
Takes an object, the field of a list, the key of its items, and more items. An item replaces the one with the same key,
because server-side apply rejects duplicates.
*/ -}}
{{- define "rollout-member.extendList" -}}
{{- $object := index . 0 }}{{ $field := index . 1 }}{{ $key := index . 2 }}{{ $extra := index . 3 -}}
{{- $items := list -}}
{{- range get $object $field | default list -}}
{{- $item := . -}}
{{- $isReplaced := false -}}
{{- range $extra }}{{ $isReplaced = or $isReplaced (eq (get . $key) (get $item $key)) }}{{ end -}}
{{- if not $isReplaced }}{{ $items = append $items $item }}{{ end -}}
{{- end -}}
{{- with concat $items $extra }}{{ $_ := set $object $field . }}{{ end -}}
{{- end }}

{{- /* The binding that enforces the ValidatingAdmissionPolicy `name`. */ -}}
{{- define "rollout-member.policyBinding" -}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ .name }}
  labels:
    {{- include "rollout-member.labels" .root | nindent 4 }}
spec:
  policyName: {{ .name }}
  validationActions: [Deny]
{{- end }}
