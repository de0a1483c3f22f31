{{- define "rollout-member.name" -}}cluster-agent{{- end }}

{{- /* The controller's namespace if this cluster is known to be the hub. `lookup` finds nothing in `helm template`. */ -}}
{{- define "rollout-member.hubNamespace" -}}
{{- if .Values.hub.namespace -}}
{{ .Values.hub.namespace }}
{{- else -}}
{{- with (lookup "rbac.authorization.k8s.io/v1" "ClusterRoleBinding" "" "global-controller").subjects -}}
{{ (first .).namespace }}
{{- end -}}
{{- end -}}
{{- end }}

{{- /* The namespace that the agent stays out of because it does or could contain the controller. */ -}}
{{- define "rollout-member.controllerNamespace" -}}
{{ include "rollout-member.hubNamespace" . | default "rollout-system" }}
{{- end }}

{{- /* The `manifests` value together with the preset, as JSON. */ -}}
{{- define "rollout-member.manifests" -}}
{{- $manifests := deepCopy .Values.manifests -}}
{{- $permissions := .Values.permissions -}}
{{- if eq (eq $permissions.preset "namespaces") (empty $permissions.namespaces) -}}
{{- fail "permissions.preset=namespaces and permissions.namespaces must be set together" -}}
{{- end -}}
{{- $preset := index (.Files.Get "files/presets.yaml" | fromYaml) $permissions.preset -}}
{{- range $namespace := sortAlpha (deepCopy $permissions.namespaces) -}}
{{- if eq $namespace "kube-system" -}}
{{- fail "pods in kube-system can control the cluster; remove it from permissions.namespaces, or set permissions.preset=cluster-admin" -}}
{{- end -}}
{{- if has $namespace (list $.Values.namespace "rollout-system" "rollout-agent" "rollout-members" "rollout-enrollment") -}}
{{- fail (printf "namespace %q is reserved for ClusterRollout's components; remove it from permissions.namespaces" $namespace) -}}
{{- end -}}
{{- $entry := dict "namespace" $namespace "rules" list -}}
{{- range $manifests.namespaced -}}
{{- if eq .namespace $namespace }}{{ $entry = . }}{{ end -}}
{{- end -}}
{{- if not $entry.rules -}}
{{- $_ := set $manifests "namespaced" (append $manifests.namespaced $entry) -}}
{{- end -}}
{{- $_ := set $entry "rules" (concat $entry.rules $preset.rules) -}}
{{- end -}}
{{- range $field, $value := omit $preset "rules" -}}
{{- $_ := set $manifests $field $value -}}
{{- end -}}
{{- toJson $manifests -}}
{{- end }}
