# Code generated from crds/src by `make fix`. DO NOT EDIT.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    rollout.example.com/release: 0.1.0+f208eb3c
  name: rolloutanalysistemplates.rollout.example.com
spec:
  group: rollout.example.com
  names:
    categories:
    - clusterrollout-api
    kind: RolloutAnalysisTemplate
    plural: rolloutanalysistemplates
    shortNames:
    - roat
    singular: rolloutanalysistemplate
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - description: Generation that a new run pins
      jsonPath: .metadata.generation
      name: Generation
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A RolloutAnalysisTemplate is an analysis that rollouts and stages reference in analysis.templates. A run pins its templates when it starts, so editing or deleting a template does not affect a run in progress.
        properties:
          spec:
            description: The analysis, with the same fields as spec.analysis of a rollout. Every string except an enumerated value can contain `{{args.NAME}}`. At most 48 KiB as JSON.
            properties:
              alerts:
                description: Alerts that fail the gate while they are firing. By default, alerts are ignored.
                nullable: true
                properties:
                  clusterLabel:
                    default: cluster
                    description: The alert label that holds the cluster name. 1 to 128 letters, digits and underscores. Defaults to "cluster".
                    maxLength: 128
                    minLength: 1
                    pattern: ^[a-zA-Z_][a-zA-Z0-9_]*$|[{][{] *args[.]
                    type: string
                  match:
                    additionalProperties:
                      maxLength: 256
                      minLength: 1
                      type: string
                    description: |-
                      The labels that an alert must have, with exact values, for example {severity: critical}. A matching alert
                      applies if its clusterLabel names an updated cluster and it started firing after that cluster was assigned the
                      revision, or if its rollout label names this rollout and it started firing after the run started. Such an alert
                      fails the gate at any point in the run, regardless of failureLimit. An older alert that still fires holds the
                      gate. An alert whose rollout or namespace label names something else has no effect, unless that label is matched
                      here. 1 to 16 entries.
                    maxProperties: 16
                    minProperties: 1
                    type: object
                  namespaces:
                    description: |-
                      The namespaces whose alerts apply, in addition to those that the release deploys to. Use `*` for a release that
                      can break every namespace, such as a network plugin. At most 32.
                    items:
                      maxLength: 80
                      minLength: 1
                      pattern: ^([*]|[-a-z0-9]+)$|[{][{] *args[.]
                      type: string
                    maxItems: 32
                    type: array
                  watchdog:
                    description: |-
                      An always-firing alert that proves that the alerting pipeline works. If unset, the absence of alerts is treated
                      as healthy, as long as Alertmanager answers.
                    nullable: true
                    properties:
                      alertname:
                        default: Watchdog
                        description: The value of the alert's alertname label. 1 to 128 characters. Defaults to "Watchdog".
                        maxLength: 128
                        minLength: 1
                        type: string
                      silentSeconds:
                        default: 300
                        description: |-
                          The time since Alertmanager last received the alert after which it is considered missing, as seconds or a string such as 5m. Must
                          be greater than the interval at which Prometheus resends alerts, which is up to 2m by default. 30s to 24h. Defaults to 5m.
                        maximum: 86400.0
                        minimum: 30.0
                        nullable: true
                        pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|^1d$|[{][{] *args[.]
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: must be 30s to 24h, as a number of seconds or a string such as 90s, 15m or 1h30m
                          rule: type(self) in [int] || self.startsWith('{{') || (self == '1d' || duration(self) >= duration('30s') && duration(self) <= duration('86400s'))
                    type: object
                required:
                - match
                type: object
              args:
                description: The arguments that the template takes. At most 32.
                items:
                  description: An argument of an analysis.
                  properties:
                    name:
                      description: The name in `{{args.NAME}}`. 1 to 63 letters, digits, hyphens and underscores.
                      maxLength: 63
                      minLength: 1
                      pattern: ^[A-Za-z0-9_-]+$
                      type: string
                    value:
                      description: The default value, which can contain placeholders such as `{{workload}}`. If unset, each rollout must set the argument in analysis.args. At most 1024 characters.
                      maxLength: 1024
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              failureLimit:
                description: |-
                  The number of failed measurements that are tolerated per metric, or per metric and cluster for per-cluster
                  metrics. One more failure fails the gate and starts the rollback. Ten consecutive passes reset the count. A step
                  never passes on a failed last measurement. 0 to 1000. Defaults to 2 for queries and web checks in metrics, and
                  to 0 for successRate, which fails only on statistical evidence.
                format: int64
                maximum: 1000.0
                minimum: 0.0
                nullable: true
                type: integer
              from:
                description: The component that queries Prometheus.
                enum:
                - Hub
                - Member
                nullable: true
                type: string
              initialDelay:
                description: |-
                  The warm-up time after a cluster becomes healthy, as seconds or a string such as 90s or 15m. Nothing is measured
                  during it, and `{{window}}` starts at its end. A Job starts at its end, and the first measurement of any other
                  metric follows one interval later. A shorter pause waits for that measurement. At most 30d. Defaults to 0.
                maximum: 2592000.0
                minimum: 0.0
                nullable: true
                pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|^[1-9][0-9]?d((1?[0-9]|2[0-3])h)?([1-5]?[0-9]m)?([1-5]?[0-9]s)?$|[{][{] *args[.]
                x-kubernetes-int-or-string: true
                x-kubernetes-validations:
                - message: must be 0s to 30d, as a number of seconds or a string such as 90s, 1h30m or 7d
                  rule: 'type(self) in [int] || self.startsWith(''{{'') || (self.charAt(2) == ''d'' ? self <= ''30d'' : self.charAt(1) == ''d'' || duration(self) >= duration(''0s'') && duration(self) <= duration(''2592000s''))'
              interval:
                description: |-
                  The time between measurements of a metric, as seconds or a string such as 90s or 15m. A final measurement is
                  always taken at the end of the pause. 5s to 1h. Defaults to 30s.
                maximum: 3600.0
                minimum: 5.0
                nullable: true
                pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|[{][{] *args[.]
                x-kubernetes-int-or-string: true
                x-kubernetes-validations:
                - message: must be 5s to 1h, as a number of seconds or a string such as 90s, 15m or 1h30m
                  rule: type(self) in [int] || self.startsWith('{{') || (duration(self) >= duration('5s') && duration(self) <= duration('3600s'))
              maxPause:
                description: |-
                  How long the run may keep measuring with insufficient data before it is reported as on hold, from the start of
                  the pause, as seconds or a string such as 90s, 15m or 7d. At most 30d. Defaults to 0, so the run is on hold as
                  soon as the pause ends. A longer time also delays the hold for a cluster whose requests have stopped.
                maximum: 2592000.0
                minimum: 0.0
                nullable: true
                pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|^[1-9][0-9]?d((1?[0-9]|2[0-3])h)?([1-5]?[0-9]m)?([1-5]?[0-9]s)?$|[{][{] *args[.]
                x-kubernetes-int-or-string: true
                x-kubernetes-validations:
                - message: must be 0s to 30d, as a number of seconds or a string such as 90s, 1h30m or 7d
                  rule: 'type(self) in [int] || self.startsWith(''{{'') || (self.charAt(2) == ''d'' ? self <= ''30d'' : self.charAt(1) == ''d'' || duration(self) >= duration(''0s'') && duration(self) <= duration(''2592000s''))'
              metrics:
                description: Additional metrics, each with its own provider. All of them must pass. At most 16.
                items:
                  description: A metric, which sets exactly one provider.
                  properties:
                    condition:
                      description: |-
                        The condition that the query result must meet, for example "value < 0.25" or "max <= 3 && count >= 2". `value`
                        is the value of the only series; if there are several series, the measurement is inconclusive. `min`, `max`,
                        `sum`, `avg` and `count` aggregate over all series. Compare them with a number using <, <=, >, >=, == or !=, and
                        combine comparisons with &&. A series that is NaN is ignored, unless all are. 1 to 256 characters.
                      maxLength: 256
                      minLength: 1
                      nullable: true
                      type: string
                    failureLimit:
                      description: |-
                        The number of failed measurements that this metric tolerates. 0 to 1000. Defaults to the failureLimit of the
                        analysis.
                      format: int64
                      maximum: 1000.0
                      minimum: 0.0
                      nullable: true
                      type: integer
                    initialDelay:
                      description: The warm-up time for this metric. At most 30d. Defaults to the initialDelay of the analysis.
                      maximum: 2592000.0
                      minimum: 0.0
                      nullable: true
                      pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|^[1-9][0-9]?d((1?[0-9]|2[0-3])h)?([1-5]?[0-9]m)?([1-5]?[0-9]s)?$|[{][{] *args[.]
                      x-kubernetes-int-or-string: true
                      x-kubernetes-validations:
                      - message: must be 0s to 30d, as a number of seconds or a string such as 90s, 1h30m or 7d
                        rule: 'type(self) in [int] || self.startsWith(''{{'') || (self.charAt(2) == ''d'' ? self <= ''30d'' : self.charAt(1) == ''d'' || duration(self) >= duration(''0s'') && duration(self) <= duration(''2592000s''))'
                    interval:
                      description: The time between measurements of this metric. 5s to 1h. Defaults to the interval of the analysis.
                      maximum: 3600.0
                      minimum: 5.0
                      nullable: true
                      pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|[{][{] *args[.]
                      x-kubernetes-int-or-string: true
                      x-kubernetes-validations:
                      - message: must be 5s to 1h, as a number of seconds or a string such as 90s, 15m or 1h30m
                        rule: type(self) in [int] || self.startsWith('{{') || (duration(self) >= duration('5s') && duration(self) <= duration('3600s'))
                    job:
                      description: |-
                        A Job that the agent runs in each updated cluster, once per pause and soak. The pause waits for the Job. A Job
                        that completes passes, and a container that exits with an error fails the gate. A Job that cannot start, is
                        evicted or exceeds its deadline puts the run on hold. The member chart must enable Jobs.
                      nullable: true
                      properties:
                        metadata:
                          description: The namespace, labels and annotations of the Job. The agent chooses its name.
                          nullable: true
                          properties:
                            annotations:
                              additionalProperties:
                                maxLength: 512
                                type: string
                              description: The annotations of the Job. At most 16.
                              maxProperties: 16
                              type: object
                            labels:
                              additionalProperties:
                                maxLength: 512
                                type: string
                              description: The labels of the Job. At most 16.
                              maxProperties: 16
                              type: object
                            namespace:
                              description: The namespace of the Job, which must be a namespace of the payload. Defaults to `{{namespace}}`.
                              maxLength: 128
                              type: string
                          type: object
                        spec:
                          description: |-
                            A batch/v1 JobSpec of at most 8 KiB as JSON. backoffLimit defaults to 0, and activeDeadlineSeconds to 600. The
                            pod's restartPolicy is always Never. activeDeadlineSeconds is at most 86400, parallelism 20 and completions 100.
                            suspend, managedBy and selectors are not supported. The member chart restricts the pod's ServiceAccount,
                            Secrets and privileges.
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                      required:
                      - spec
                      type: object
                    name:
                      description: |-
                        The name of the metric, used in messages. Must be a DNS label. "success-rate" is
                        reserved if the analysis sets successRate.
                      maxLength: 80
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$|[{][{] *args[.]
                      type: string
                    query:
                      description: |-
                        A PromQL query, with the same placeholders as in successRate. A query that contains `{{cluster}}` or
                        `{{labels.KEY}}` is measured for each updated cluster; any other query is measured once for all clusters. A
                        cluster without a value for the label holds the run before it is updated. A selector with an offset, such as
                        `offset 1d`, is a baseline and must end before the update. 1 to 2048 characters.
                      maxLength: 2048
                      minLength: 1
                      nullable: true
                      type: string
                    successCondition:
                      description: |-
                        The CEL expression that the response to web must meet, for example `result.status == "ok"`. `result` is the JSON
                        body and `statusCode` the HTTP status. A 4xx or 5xx status is inconclusive unless the expression uses
                        `statusCode`. A missing field is inconclusive, and iterating over an empty list counts as no data. Can contain
                        placeholders. 1 to 1024 characters.
                      maxLength: 1024
                      minLength: 1
                      nullable: true
                      type: string
                    web:
                      description: |-
                        An HTTP request that is sent at every interval, either by the hub to a configured source or by the agent of each
                        updated cluster to a Service. successCondition evaluates the response. A timeout, a connection error, a redirect
                        or an unusable response is inconclusive.
                      nullable: true
                      properties:
                        body:
                          description: The body of a POST request, as text. At most 4096 characters.
                          maxLength: 4096
                          nullable: true
                          type: string
                        headers:
                          description: |-
                            At most 16 request headers. Accept, and Content-Type for a body, default to application/json. Authorization,
                            Cookie, Host, the source's headers and headers that control proxies cannot be set.
                          items:
                            description: A request header of a web check.
                            properties:
                              key:
                                description: The name of the header. 1 to 128 letters, digits, hyphens and underscores.
                                maxLength: 128
                                minLength: 1
                                pattern: ^[-_A-Za-z0-9]+$|[{][{] *args[.]
                                type: string
                              value:
                                description: The value of the header, which anyone who can read this object can see. At most 1024 characters.
                                maxLength: 1024
                                type: string
                            required:
                            - key
                            - value
                            type: object
                          maxItems: 16
                          type: array
                        jsonBody:
                          description: The body of a POST request, as an object that is sent as JSON.
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        method:
                          default: GET
                          description: GET or POST. Defaults to GET. A source must allow POST in its methods.
                          enum:
                          - GET
                          - POST
                          type: string
                        source:
                          description: |-
                            The name of an entry in web.sources of the controller's configuration, which holds the address and the
                            credentials. If there is no such entry, the run does not start (reason SourceMissing). The hub sends one request
                            per updated cluster if the check contains `{{cluster}}` or `{{labels.KEY}}`, and otherwise one for all clusters.
                          maxLength: 80
                          minLength: 1
                          nullable: true
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$|[{][{] *args[.]
                          type: string
                        timeout:
                          description: The time to wait for the whole response. 1s to 10s, or up to 30s with source. Defaults to 10s.
                          maximum: 30.0
                          minimum: 1.0
                          nullable: true
                          pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|[{][{] *args[.]
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                          - message: must be 1s to 30s, as a number of seconds or a string such as 5s
                            rule: type(self) in [int] || self.startsWith('{{') || (duration(self) >= duration('1s') && duration(self) <= duration('30s'))
                        url:
                          description: |-
                            With source, the path and query that are appended to the source's address, such as `/status?app=checkout`.
                            Otherwise `http(s)://SERVICE[.NAMESPACE][:PORT]/PATH`, which requires analysis.web.enabled in the member chart.
                            The Service must have a selector and be in a namespace of the payload, by default `{{namespace}}`. PORT is a
                            number or a name. 1 to 2048 characters.
                          maxLength: 2048
                          minLength: 1
                          type: string
                      required:
                      - url
                      type: object
                      x-kubernetes-validations:
                      - fieldPath: .body
                        message: at most one of body and jsonBody may be set
                        reason: FieldValueInvalid
                        rule: '!(has(self.body) && has(self.jsonBody))'
                      - fieldPath: .method
                        message: 'a body requires method: POST'
                        reason: FieldValueInvalid
                        rule: '!(has(self.body) || has(self.jsonBody)) || (has(self.method) && self.method == ''POST'')'
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - fieldPath: .query
                    message: exactly one of query, job and web must be set
                    reason: FieldValueInvalid
                    rule: '[has(self.query), has(self.job), has(self.web)].exists_one(isSet, isSet)'
                  - fieldPath: .condition
                    message: query and condition must be set together
                    reason: FieldValueInvalid
                    rule: has(self.query) == has(self.condition)
                  - fieldPath: .job
                    message: a Job runs once per pause, so interval and failureLimit must not be set; use job.spec.backoffLimit for retries
                    reason: FieldValueInvalid
                    rule: '!has(self.job) || !(has(self.interval) || has(self.failureLimit))'
                  - fieldPath: .successCondition
                    message: web and successCondition must be set together; a query uses condition
                    reason: FieldValueInvalid
                    rule: has(self.web) == has(self.successCondition)
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              minSamples:
                description: |-
                  The minimum number of measurements with data for each metric before the run continues. The
                  effective minimum is never lower than the number of intervals that fit into the pause after initialDelay. 1 to
                  1000. Defaults to 1.
                format: int64
                maximum: 1000.0
                minimum: 1.0
                nullable: true
                type: integer
              onNoData:
                description: What to do when a pause ends without data.
                enum:
                - Hold
                - Rollback
                nullable: true
                type: string
              prometheus:
                description: The Prometheus to query. Defaults to the first source in the controller's configuration.
                nullable: true
                properties:
                  address:
                    description: |-
                      The base URL of a Prometheus, for example "https://prometheus.example.com:9090". It consists of an optional scheme
                      (http unless the port is 443), a lowercase host name or IPv4 address, and an optional port, path and query
                      parameters. A trailing /api/v1/query is ignored. For credentials or headers, use a source. Its origin (scheme, host and port) must be
                      listed in gates.allowedPrometheusOrigins of the controller's configuration, which is empty by default; otherwise
                      the run waits (reason SourceNotAllowed). Queries are sent without credentials, and redirects are not followed.
                    maxLength: 512
                    minLength: 1
                    nullable: true
                    pattern: ^(https?://)?[a-z0-9]([a-z0-9.-]*[a-z0-9])?(:[0-9]{1,5})?(/[A-Za-z0-9._~:/-]*)?([?][!-"$-?A-~]*)?$|[{][{] *args[.]
                    type: string
                  source:
                    description: |-
                      The name of an entry in prometheus.sources of the controller's configuration, which holds the address and
                      credentials. If there is no such entry, the run does not start (reason SourceMissing).
                    maxLength: 80
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$|[{][{] *args[.]
                    type: string
                type: object
                x-kubernetes-validations:
                - fieldPath: .source
                  message: exactly one of source or address must be set
                  reason: FieldValueInvalid
                  rule: has(self.source) != has(self.address)
              queryLanguage:
                description: The language of a gate's queries.
                enum:
                - PromQL
                - MetricsQL
                - Other
                nullable: true
                type: string
              successRate:
                description: |-
                  The settings of the default gate. Defaults to gates.successRate of the controller, which requires a success rate of
                  99.5% unless configured otherwise. Each workload's client errors, traffic and request duration are also compared with
                  those before the update. If this is set, a workload without request metrics holds the run. good and total replace only
                  the count of server errors.
                nullable: true
                properties:
                  convention:
                    description: The metric and label names with which a workload's requests are counted.
                    enum:
                    - Prometheus
                    - OpenTelemetry
                    - Micrometer
                    - Grpc
                    - Istio
                    - Linkerd
                    nullable: true
                    type: string
                  duration:
                    description: |-
                      A PromQL query that returns the mean request duration in the same window, in seconds, as one series. It is compared with
                      its value before each cluster's update (see maxSlowdown), so it must select the cluster and the workload as good does.
                      Defaults to the query of the convention.
                    maxLength: 2048
                    minLength: 1
                    nullable: true
                    type: string
                  good:
                    description: |-
                      A PromQL query that counts the successful requests in the window and returns one series. These placeholders are
                      substituted: `{{cluster}}`, `{{namespace}}`, `{{workload}}`, `{{pods}}` (a regular expression for the workload's
                      pod names), `{{revision}}`, `{{labels.KEY}}` (a label of the MemberCluster) and `{{window}}` (the last two minutes
                      or intervals, but nothing from before the cluster became healthy). An empty result counts as zero. Defaults to
                      the query of the convention, or to gates.successRate.good of the controller's configuration.
                    maxLength: 2048
                    minLength: 1
                    nullable: true
                    type: string
                  maxSlowdown:
                    description: |-
                      The factor by which a workload's mean request duration may exceed its baseline, which is measured in each cluster
                      before the update. From "1.1x" to "999x" with up to one decimal place, or Unlimited to turn the check off. A
                      cluster that stays above this factor fails if at least half of the updated clusters are slow and the clusters without
                      the revision are not. Otherwise, it puts the run on hold. A cluster that also stays above 3x fails regardless of the
                      other clusters. A rise of up to 5ms always passes. Defaults to "1.5x".
                    maxLength: 80
                    nullable: true
                    pattern: ^(Unlimited|(1[.][1-9]|([2-9]|[1-9][0-9]{1,2})([.][0-9])?)x)$|[{][{] *args[.]
                    type: string
                  minRequests:
                    description: |-
                      The minimum number of requests for a pass of a workload in a cluster. Five errors can fail it with fewer. 1 to
                      1000000000. Defaults to the controller's configured value, which is 100 unless overridden.
                    format: int64
                    maximum: 1000000000.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                  minimum:
                    description: |-
                      The minimum success rate: "0%", or "1%" to "100%" with up to four decimal places. Defaults to the controller's
                      configured value, which is "99.5%" unless overridden.
                    maxLength: 80
                    nullable: true
                    pattern: ^(100(\.0{1,4})?|[0-9]{1,2}(\.[0-9]{1,4})?)%$|[{][{] *args[.]
                    type: string
                  total:
                    description: |-
                      A PromQL query that counts all requests in the same window and returns one series. Defaults to
                      gates.successRate.total of the controller's configuration.
                    maxLength: 2048
                    minLength: 1
                    nullable: true
                    type: string
                  workloads:
                    description: |-
                      The workloads whose requests are measured, each separately. All of them must serve requests. Defaults to those
                      workloads of the payload that serve requests. Required if the payload has no workload, or deploys through
                      Argo CD or Flux. At most 32.
                    items:
                      description: A workload whose requests are measured.
                      properties:
                        kind:
                          description: |-
                            The kind, which determines the names of the pods: Deployment, StatefulSet, DaemonSet, Rollout (Argo), CloneSet
                            (OpenKruise) or KnativeService.
                          enum:
                          - Deployment
                          - StatefulSet
                          - DaemonSet
                          - Rollout
                          - CloneSet
                          - KnativeService
                          type: string
                        name:
                          description: The name of the workload.
                          maxLength: 253
                          minLength: 1
                          pattern: ^[-.a-z0-9]+$|[{][{] *args[.]
                          type: string
                        namespace:
                          description: The namespace of the workload in each cluster.
                          maxLength: 80
                          minLength: 1
                          pattern: ^[-a-z0-9]+$|[{][{] *args[.]
                          type: string
                      required:
                      - kind
                      - name
                      - namespace
                      type: object
                    maxItems: 32
                    type: array
                type: object
                x-kubernetes-validations:
                - fieldPath: .good
                  message: good and total must be set together; omit both to use the controller's default queries
                  reason: FieldValueInvalid
                  rule: has(self.good) == has(self.total)
                - fieldPath: .duration
                  message: duration needs good and total; without them, the duration of the convention is checked
                  reason: FieldValueInvalid
                  rule: '!has(self.duration) || has(self.good)'
                - fieldPath: .convention
                  message: set either convention, or good and total
                  reason: FieldValueInvalid
                  rule: '!(has(self.convention) && has(self.good))'
                - fieldPath: .minimum
                  message: a minimum below 1% would pass almost any release; for a ratio of 0.99, write 99%
                  reason: FieldValueInvalid
                  rule: '!has(self.minimum) || !self.minimum.matches(''^0[.]0*[1-9]'')'
            type: object
            x-kubernetes-validations:
            - fieldPath: .prometheus
              message: prometheus must not be set when from is Member; each agent queries its own --prometheus-url
              reason: FieldValueInvalid
              rule: '!(has(self.from) && self.from == ''Member'' && has(self.prometheus))'
            - fieldPath: .metrics
              message: the names success-rate and mean-duration are reserved for analysis.successRate
              reason: FieldValueInvalid
              rule: '!has(self.successRate) || !has(self.metrics) || !self.metrics.exists(metric, metric.name in [''success-rate'', ''mean-duration''])'
        required:
        - spec
        title: RolloutAnalysisTemplate
        type: object
        x-kubernetes-validations:
        - message: metadata.name must be a DNS label of at most 63 characters
          reason: FieldValueInvalid
          rule: self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$') && size(self.metadata.name) <= 63
    served: true
    storage: true
