{{- include "rollout-hub.completeValues" . -}}
{{- /*
A team's queries stay inside its namespaces (rule 46). Only admission knows who writes a query, so it checks them here,
and the queries of administrators are free.

$query accepts a sequence of tokens, among which a metric name occurs only in a selector with a namespace matcher. It
leaves the nesting to Prometheus. It has no comments and few escapes, because the controller edits the text of a query
when it removes "or vector(0)", which must not move the end of a comment or a string.
*/ -}}
{{- $name := printf "%s-queries" (include "rollout-hub.name" .) }}
{{- $maxScopes := 16 }}
{{- $namespaceLabels := list `[\w.]*namespace[\w.]*` }}
{{- range .Values.prometheus.sources }}
{{- with (.labels | default dict).namespace }}{{ $namespaceLabels = append $namespaceLabels (regexQuoteMeta .) }}{{ end }}
{{- end }}
{{- $namespaceLabel := join "|" (uniq $namespaceLabels) }}
{{- $string := `(?:"(?:\\[\\"'ntx]|[^"\\\n])*"|'(?:\\[\\"'ntx]|[^'\\\n])*'|\x60(?:\\[dswDSW.]|[^\x60\\\n])*\x60)` }}
{{- $number := `\.?\d[\w.]*|\{\{\s*window\s*\}\}` }}
{{- $matcher := printf `\s*(?:(?:[\w.]+|"[^"\\\n]*")\s*(?:=~?|![=~])\s*)?%s\s*` $string }}
{{- $ownMatcher := printf `\s*(?:%s|"(?:%s)")\s*=\s*(?:"(?:OWN)"|'(?:OWN)')\s*` $namespaceLabel $namespaceLabel }}
{{- $selector := printf `[\w:.]*\s*\{(?:%s,)*%s(?:,%s)*,?\s*\}` $matcher $ownMatcher $matcher }}
{{- $labels := `\s*\((?:[\w.,\s]|"[\w./-]*")*\)` }}
{{- $grouping := printf `\b(?i:by|without|on|ignoring|group_left|group_right)%s` $labels }}
{{- $call := printf `\b\w+(?:\s+(?i:by|without)%s)?\s*\(` $labels }}
{{- $keyword := `\b(?i:and|or|unless|atan2|bool|offset|group_left|group_right|inf|nan|default|if|ifnot)\b` }}
{{- $range := printf `\[(?:[\s:]|%s)*\]` $number }}
{{- $query := printf `^(?:[-+*/%%^<>(),@\s]|[=!<>]=|%s)*$` (join "|" (list $number $range $string $keyword $grouping $call $selector)) }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "rollout-hub.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  {{- include "rollout-hub.rolloutWrites" . | nindent 2 }}
  matchConditions:
  # The account policy keeps the controller from changing a spec.
  - name: requested-by-user
    expression: request.userInfo.username != 'system:serviceaccount:{{ .Values.namespace }}:{{ .Values.serviceAccount.name }}'
  - name: team-changes-spec
    expression: >-
      (request.operation == 'CREATE' || object.metadata.generation != oldObject.metadata.generation)
      && !authorizer.group('rollout.example.com').resource('namespaces').name('*').check('deploy').allowed()
  variables:
  {{- include "rollout-hub.rolloutScopes" . | nindent 2 }}
  {{- range $age, $object := dict "new" "object" "old" "oldObject" }}
  - name: {{ $age }}Analyses
    expression: >-
      {{ $object }} == null ? [] : ([dyn({{ $object }}.spec)] + dyn({{ $object }}.spec).?rolloutStrategy.?stages.orValue([]))
      .map(owner, has(owner.analysis), owner.analysis)
  # A list for each analysis, because CEL cannot flatten.
  - name: {{ $age }}Queries
    expression: >-
      variables.{{ $age }}Analyses.map(analysis, analysis.?metrics.orValue([]).map(metric, metric.?query.orValue(null) != null, string(metric.query))
      + ['good', 'total', 'duration'].map(field, analysis.?successRate[?field].orValue(null) != null, string(analysis.successRate[field])))
  # The namespaces of the workloads whose built-in queries a gate runs, and of the alerts that it matches.
  # An alert that names another rollout can be in any.
  - name: {{ $age }}Measured
    expression: >-
      {{ $object }} == null ? [] : (variables.{{ $age }}Analyses.map(analysis,
      (analysis.?successRate.?workloads.orValue([]).map(workload, workload.namespace) + analysis.?alerts.?namespaces.orValue([])
      + [analysis.?alerts.?match[?'namespace'].orValue(analysis.?alerts.?match[?'rollout'].orValue(request.name) == request.name ? '' : '*')])
      .map(name, '/' + string(name) + '/').join(' '))
      + dyn({{ $object }}.spec).?manifests.orValue([]).map(item,
      string(item.?metadata.?annotations[?'rollout.example.com/workloads'].orValue(''))))
      .join(' ').findAll('/[a-z0-9*-]+/').map(match, 'namespaces/' + match.replace('/', ''))
  {{- end }}
  # What an administrator has written stays when a team changes something else.
  - name: scopes
    expression: >-
      variables.newPayloadScopes + variables.newMeasured.filter(scope, !(scope in variables.oldMeasured))
  {{- include "rollout-hub.scopeVariables" (dict "maxScopes" $maxScopes "verb" "'deploy'" "operation" "request.operation.lowerAscii() + ' rollout \"' + request.name + '\"'") | nindent 2 }}
  - name: ownValues
    expression: >-
      ([r'\{\{\s*namespace\s*\}\}'] + [
      {{- range $i := until $maxScopes }}{{ if $i }}, {{ end }}variables.remaining{{ $i }}{{ end -}}
      ].map(scopes, scopes.size() > 0 && scopes[0].matches('^namespaces/[a-z0-9-]+$'), scopes[0].split('/')[1])).join('|')
  - name: pattern
    expression: >-
      r"""{{ $query }}""".replace('OWN', variables.ownValues)
  # info() reads target_info without a selector.
  - name: foreignQueries
    expression: >-
      variables.newQueries.map(queries, queries.filter(query, !variables.oldQueries.exists(old, query in old)
      && (!query.matches(variables.pattern) || query.matches(r'\binfo\s*\(')))).filter(queries, queries.size() > 0)
  validations:
  - expression: "!('namespaces/*' in variables.scopes)"
    reason: Forbidden
    message: "matching the alerts of all namespaces or of another rollout requires verb deploy on all namespaces; name a namespace instead"
  {{- include "rollout-hub.scopeValidations" (dict "maxScopes" $maxScopes "verb" "'deploy'" "exemption" "") | trim | nindent 2 }}
  - expression: variables.foreignQueries.size() == 0
    reason: Forbidden
    messageExpression: >-
      'user "' + request.userInfo.username + '" may query only the namespaces of rollout "' + request.name + '", but this query may read others: '
      + variables.foreignQueries[0][0].findAll(r'\S+').join(' ')
      + '; add namespace="{{ "{{namespace}}" }}" to every selector and remove comments, or ask an administrator for a RolloutAnalysisTemplate'
---
{{ include "rollout-hub.policyBinding" (dict "name" $name "root" $) }}
