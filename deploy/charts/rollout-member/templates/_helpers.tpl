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
