# Code generated from crds/src by `make fix`. DO NOT EDIT.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    rollout.example.com/release: 0.1.0+1eb4386b
  name: clusterscoperollouts.rollout.example.com
spec:
  group: rollout.example.com
  names:
    categories:
    - clusterrollout-api
    kind: ClusterScopeRollout
    plural: clusterscoperollouts
    shortNames:
    - csro
    singular: clusterscoperollout
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - description: Version of the latest run or, after a rollback, the running version
      jsonPath: .status.versionSummary
      name: Version
      type: string
    - description: Current phase of the rollout
      jsonPath: .status.phase
      name: Phase
      type: string
    - description: Name of the current stage
      jsonPath: .status.stage
      name: Stage
      type: string
    - description: Current step and total number of steps, including any implicit final step
      jsonPath: .status.stepSummary
      name: Step
      type: string
    - description: Percentage of clusters that the current step may update
      jsonPath: .status.weight
      name: Weight
      type: integer
    - description: Clusters that are updated to the revision and healthy, out of all planned clusters
      jsonPath: .status.healthySummary
      name: Updated
      type: string
    - description: Reason that the rollout is waiting
      jsonPath: .status.waitingOn.reason
      name: Waiting
      type: string
    - description: Hash of the payload
      jsonPath: .status.revision
      name: Revision
      priority: 1
      type: string
    - description: Revision that starts after the current run
      jsonPath: .status.queuedRevision
      name: Queued
      priority: 1
      type: string
    - description: Details about why the rollout is waiting
      jsonPath: .status.waitingOn.message
      name: Message
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A ClusterScopeRollout delivers one change to a fleet of clusters in steps. It updates a few clusters first and continues only while they stay healthy.
        properties:
          spec:
            description: 'The desired state of a rollout: the change, the target clusters and the rollout strategy.'
            properties:
              analysis:
                description: |-
                  The metrics that are measured on each updated cluster, and their success conditions. If unset, the
                  controller's default gate applies, which requires a request success rate of at least 99.5%. Changing it starts a
                  new run of the same revision, which repeats the stages that use it and touches no updated cluster.
                nullable: true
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
                        pattern: ^[a-zA-Z_][a-zA-Z0-9_]*$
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
                          maxLength: 63
                          minLength: 1
                          pattern: ^([*]|[-a-z0-9]+)$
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
                            pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|^1d$
                            x-kubernetes-int-or-string: true
                            x-kubernetes-validations:
                            - message: must be 30s to 24h, as a number of seconds or a string such as 90s, 15m or 1h30m
                              rule: type(self) in [int] || (self == '1d' || duration(self) >= duration('30s') && duration(self) <= duration('86400s'))
                        type: object
                    required:
                    - match
                    type: object
                  args:
                    description: |-
                      The values of `{{args.NAME}}` in the templates and metrics. The args of spec.analysis apply to all stages, and a
                      stage can override them by name. An analysis that has only args supplies these values and otherwise counts as
                      unset. At most 32.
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
                          description: |-
                            The value, which can contain placeholders such as `{{workload}}`. A value that would change the syntax of a
                            template's query, condition or URL holds the run (reason TemplateInvalid). At most 1024 characters.
                          maxLength: 1024
                          type: string
                      required:
                      - name
                      - value
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  defaultGate:
                    description: |-
                      Whether the default gate is measured in addition to what this analysis lists: each workload's success rate, client
                      errors, traffic and request duration. Beside metrics, alerts or templates, it skips a workload without
                      requests, and status.unmeasured says so. With false, only what is listed here is measured. Defaults to true.
                    nullable: true
                    type: boolean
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
                    pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|^[1-9][0-9]?d((1?[0-9]|2[0-3])h)?([1-5]?[0-9]m)?([1-5]?[0-9]s)?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be 0s to 30d, as a number of seconds or a string such as 90s, 1h30m or 7d
                      rule: 'type(self) in [int] || (self.charAt(2) == ''d'' ? self <= ''30d'' : self.charAt(1) == ''d'' || duration(self) >= duration(''0s'') && duration(self) <= duration(''2592000s''))'
                  interval:
                    description: |-
                      The time between measurements of a metric, as seconds or a string such as 90s or 15m. A final measurement is
                      always taken at the end of the pause. 5s to 1h. Defaults to 30s.
                    maximum: 3600.0
                    minimum: 5.0
                    nullable: true
                    pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be 5s to 1h, as a number of seconds or a string such as 90s, 15m or 1h30m
                      rule: type(self) in [int] || (duration(self) >= duration('5s') && duration(self) <= duration('3600s'))
                  maxPause:
                    description: |-
                      How long the run may keep measuring with insufficient data before it is reported as on hold, from the start of
                      the pause, as seconds or a string such as 90s, 15m or 7d. At most 30d. Defaults to 0, so the run is on hold as
                      soon as the pause ends. A longer time also delays the hold for a cluster whose requests have stopped.
                    maximum: 2592000.0
                    minimum: 0.0
                    nullable: true
                    pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|^[1-9][0-9]?d((1?[0-9]|2[0-3])h)?([1-5]?[0-9]m)?([1-5]?[0-9]s)?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be 0s to 30d, as a number of seconds or a string such as 90s, 1h30m or 7d
                      rule: 'type(self) in [int] || (self.charAt(2) == ''d'' ? self <= ''30d'' : self.charAt(1) == ''d'' || duration(self) >= duration(''0s'') && duration(self) <= duration(''2592000s''))'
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
                          pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|^[1-9][0-9]?d((1?[0-9]|2[0-3])h)?([1-5]?[0-9]m)?([1-5]?[0-9]s)?$
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                          - message: must be 0s to 30d, as a number of seconds or a string such as 90s, 1h30m or 7d
                            rule: 'type(self) in [int] || (self.charAt(2) == ''d'' ? self <= ''30d'' : self.charAt(1) == ''d'' || duration(self) >= duration(''0s'') && duration(self) <= duration(''2592000s''))'
                        interval:
                          description: The time between measurements of this metric. 5s to 1h. Defaults to the interval of the analysis.
                          maximum: 3600.0
                          minimum: 5.0
                          nullable: true
                          pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                          - message: must be 5s to 1h, as a number of seconds or a string such as 90s, 15m or 1h30m
                            rule: type(self) in [int] || (duration(self) >= duration('5s') && duration(self) <= duration('3600s'))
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
                          maxLength: 63
                          minLength: 1
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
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
                                    pattern: ^[-_A-Za-z0-9]+$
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
                              maxLength: 63
                              minLength: 1
                              nullable: true
                              pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                              type: string
                            timeout:
                              description: The time to wait for the whole response. 1s to 10s, or up to 30s with source. Defaults to 10s.
                              maximum: 30.0
                              minimum: 1.0
                              nullable: true
                              pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$
                              x-kubernetes-int-or-string: true
                              x-kubernetes-validations:
                              - message: must be 1s to 30s, as a number of seconds or a string such as 5s
                                rule: type(self) in [int] || (duration(self) >= duration('1s') && duration(self) <= duration('30s'))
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
                        pattern: ^(https?://)?[a-z0-9]([a-z0-9.-]*[a-z0-9])?(:[0-9]{1,5})?(/[A-Za-z0-9._~:/-]*)?([?][!-"$-?A-~]*)?$
                        type: string
                      source:
                        description: |-
                          The name of an entry in prometheus.sources of the controller's configuration, which holds the address and
                          credentials. If there is no such entry, the run does not start (reason SourceMissing).
                        maxLength: 63
                        minLength: 1
                        nullable: true
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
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
                        maxLength: 9
                        nullable: true
                        pattern: ^(Unlimited|(1[.][1-9]|([2-9]|[1-9][0-9]{1,2})([.][0-9])?)x)$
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
                        maxLength: 9
                        nullable: true
                        pattern: ^(100(\.0{1,4})?|[0-9]{1,2}(\.[0-9]{1,4})?)%$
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
                              pattern: ^[-.a-z0-9]+$
                              type: string
                            namespace:
                              description: The namespace of the workload in each cluster.
                              maxLength: 63
                              minLength: 1
                              pattern: ^[-a-z0-9]+$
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
                  templates:
                    description: |-
                      The RolloutAnalysisTemplates that are measured in addition to the metrics here. Their metrics are named
                      TEMPLATE.METRIC. If set here, interval, initialDelay, failureLimit, minSamples, onNoData and maxPause
                      override the values in the templates. from, prometheus and queryLanguage apply to the templates that set neither
                      from nor prometheus. A run pins its templates when it starts, and does not start while one is missing (reason
                      TemplateMissing). At most 8.
                    items:
                      description: A reference to a RolloutAnalysisTemplate.
                      properties:
                        templateName:
                          description: The name of the RolloutAnalysisTemplate.
                          maxLength: 63
                          minLength: 1
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                          type: string
                      required:
                      - templateName
                      type: object
                    maxItems: 8
                    type: array
                    x-kubernetes-list-map-keys:
                    - templateName
                    x-kubernetes-list-type: map
                  timerOnly:
                    description: |-
                      Makes pauses and soaks plain timers, during which only health is checked. Use it for a change that no metric
                      reflects. It cannot be combined with anything to measure.
                      Defaults to false.
                    type: boolean
                type: object
                x-kubernetes-validations:
                - fieldPath: .prometheus
                  message: prometheus must not be set when from is Member; each agent queries its own --prometheus-url
                  reason: FieldValueInvalid
                  rule: '!(has(self.from) && self.from == ''Member'' && has(self.prometheus))'
                - fieldPath: .timerOnly
                  message: timerOnly must not be combined with templates, successRate, metrics or alerts
                  reason: FieldValueInvalid
                  rule: '!(has(self.timerOnly) && self.timerOnly && (has(self.templates) || has(self.successRate) || has(self.metrics) || has(self.alerts)))'
                - fieldPath: .metrics
                  message: the names success-rate and mean-duration are reserved for analysis.successRate
                  reason: FieldValueInvalid
                  rule: '!has(self.successRate) || !has(self.metrics) || !self.metrics.exists(metric, metric.name in [''success-rate'', ''mean-duration''])'
              artifact:
                description: |-
                  An OCI artifact with the objects to apply, for payloads that are too large for manifests. Publish it with kubectl
                  clusterrollout render --push or with flux push artifact. The objects are treated like those in manifests. Only
                  the hub reads the registry, and a rollback never does. Changing the digest starts a new run. Mutually
                  exclusive with workload and manifests. 1 to 1000 objects, at most 8 MiB as JSON and 4 MiB compressed.
                nullable: true
                properties:
                  digest:
                    description: 'The digest of the artifact''s OCI manifest: sha256: and 64 hexadecimal digits.'
                    maxLength: 71
                    pattern: ^sha256:[0-9a-f]{64}$
                    type: string
                  kinds:
                    description: |-
                      The kinds of the artifact's cluster-scoped objects, in lowercase and qualified with their API group, for example
                      clusterrole.rbac.authorization.k8s.io. The user needs the deploy verb on each. If the artifact has a
                      cluster-scoped object of another kind, the run does not start. At most 100.
                    items:
                      maxLength: 317
                      minLength: 1
                      type: string
                    maxItems: 100
                    type: array
                    x-kubernetes-list-type: set
                  namespaces:
                    description: |-
                      The namespaces of the artifact's objects. The user needs the deploy verb on each. If the artifact has an object
                      in another namespace, the run does not start. At most 100.
                    items:
                      maxLength: 317
                      minLength: 1
                      type: string
                    maxItems: 100
                    type: array
                    x-kubernetes-list-type: set
                  url:
                    description: |-
                      The repository, without a tag or digest, for example oci://registry.example.com/shop/checkout. The controller
                      must allow it (see registries in the hub chart's values). At most 255 characters.
                    maxLength: 255
                    type: string
                    x-kubernetes-validations:
                    - message: must be oci://HOST/REPOSITORY in lowercase, without a tag or digest
                      reason: FieldValueInvalid
                      rule: self.matches('^oci://[a-z0-9][-a-z0-9.]*(:[0-9]+)?(/[a-z0-9][-a-z0-9._]*)+$')
                required:
                - digest
                - url
                type: object
                x-kubernetes-validations:
                - fieldPath: .namespaces
                  message: at least one of namespaces or kinds is required
                  reason: FieldValueRequired
                  rule: (has(self.namespaces) && size(self.namespaces) > 0) || (has(self.kinds) && size(self.kinds) > 0)
              clusterSelector:
                description: |-
                  Selects clusters by the labels of their `MemberCluster`, in addition to those in targetClusters. If neither field
                  is set, the rollout selects the clusters of the stages in rolloutStrategy.
                nullable: true
                properties:
                  matchExpressions:
                    description: Label selector requirements, all of which must match. At most 32.
                    items:
                      description: A requirement that relates a label key to a set of values.
                      properties:
                        key:
                          description: The label key that the requirement applies to.
                          maxLength: 317
                          minLength: 1
                          type: string
                        operator:
                          description: 'The relationship between the label and the values: In, NotIn, Exists or DoesNotExist.'
                          enum:
                          - In
                          - NotIn
                          - Exists
                          - DoesNotExist
                          type: string
                        values:
                          description: The values for `In` and `NotIn`. Must be empty for the other operators. At most 64.
                          items:
                            maxLength: 63
                            type: string
                          maxItems: 64
                          type: array
                      required:
                      - key
                      - operator
                      type: object
                      x-kubernetes-validations:
                      - message: values must be non-empty when operator is In or NotIn, and empty when operator is Exists or DoesNotExist
                        reason: FieldValueInvalid
                        rule: 'self.operator in [''In'', ''NotIn''] ? (has(self.values) && size(self.values) > 0) : (!has(self.values) || size(self.values) == 0)'
                    maxItems: 32
                    type: array
                  matchLabels:
                    additionalProperties:
                      maxLength: 63
                      type: string
                    description: The labels that a cluster must have, with exact values. At most 32.
                    maxProperties: 32
                    type: object
                type: object
                x-kubernetes-validations:
                - message: 'clusterSelector must not be empty; to select all clusters, use matchExpressions: [{key: rollout.example.com/member, operator: Exists}]'
                  reason: FieldValueInvalid
                  rule: (has(self.matchLabels) && size(self.matchLabels) > 0) || (has(self.matchExpressions) && size(self.matchExpressions) > 0)
              dependsOn:
                description: |-
                  The rollouts that must succeed first. A run starts only when each of them has succeeded with the revision that it
                  had when this payload was set, or with a later one. With onNewRevision: Pipeline, each stage instead waits until that
                  revision has passed the dependency's stage of the same name, or has succeeded. A dependency never delays a rollback or a return to the
                  accepted revision. At most 16.
                items:
                  description: A reference to a rollout that must succeed first.
                  properties:
                    name:
                      description: The metadata.name of the ClusterScopeRollout.
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              enforce:
                description: |-
                  Whether drift is repaired after the rollout has Succeeded, by reapplying images that another field manager has
                  changed. If false, drift is then only reported, as state Drifted in status.clusters. Regardless of this field,
                  drift is always repaired during a run, so that the analysis measures the intended revision, and is only reported
                  in phases RolledBack and Failed. Repair stops if another field manager changes the image three times within an
                  hour (state Contended). After a success, drift that is not repaired has the waiting reason Drifted, and kubectl
                  clusterrollout retry repairs it. Defaults to true.
                type: boolean
              forceConflicts:
                description: |-
                  Whether to take ownership of conflicting fields from other field managers, as kubectl apply --server-side
                  --force-conflicts does. If false, a cluster with a conflict is left unchanged and Rejected, with a message that
                  names the field and manager. Applies only to manifests. This field is not part of the payload, so changing it
                  does not start a run. Defaults to false.
                type: boolean
              healthCheckExprs:
                description: |-
                  Custom health checks, written in CEL. Use them for kinds that have no built-in check, or to replace a built-in
                  check. They apply only to manifests and workload.set. An invalid expression prevents the run from starting.
                  Health checks are part of the payload, so changing them starts a new run. At most 32.
                items:
                  description: |-
                    CEL expressions that determine the health of objects of one kind. The fields have the same names and meaning as
                    healthCheckExprs in a Flux Kustomization.
                  properties:
                    apiVersion:
                      description: |-
                        The API group and version of the objects, for example example.com/v1. The entry applies to every version of the
                        group.
                      maxLength: 317
                      minLength: 1
                      pattern: ^([-a-z0-9.]+/)?[a-z0-9]+$
                      type: string
                    current:
                      description: |-
                        An expression that is true when the object has reached its desired state, for example status.phase == 'Running'.
                        Expressions can access the object's top-level fields, such as metadata, spec and status. Accessing a missing
                        field is an error, and the object is then considered in progress. Use has(status.phase) to test for a nested
                        field. 1 to 1024 characters.
                      maxLength: 1024
                      minLength: 1
                      type: string
                    failed:
                      description: |-
                        An expression that is true when the object cannot reach its desired state. It is evaluated after inProgress and
                        before current. At most 1024 characters.
                      maxLength: 1024
                      type: string
                    inProgress:
                      description: |-
                        An expression that is true while the object is still progressing. It is evaluated first. At most 1024
                        characters.
                      maxLength: 1024
                      type: string
                    kind:
                      description: The kind of the objects. If empty, the entry applies to all kinds in the group that have no entry of their own.
                      maxLength: 63
                      type: string
                  required:
                  - apiVersion
                  - current
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-type: atomic
              manifests:
                description: |-
                  The objects to apply to each cluster with server-side apply. Missing objects are created. An object that is
                  removed from the list is pruned if the rollout created it. Any kind that the agents are permitted to write is
                  allowed (see manifests in the agent chart's values). A Secret must be empty and of type Opaque or
                  kubernetes.io/tls; it is created if absent, and never changed or deleted. Each object needs apiVersion, kind,
                  metadata.name and, for namespaced kinds, metadata.namespace, and may appear only once. Changing the list starts
                  a new run. An empty list deletes all objects, including adopted ones, after a user has confirmed that
                  (reason DeletionUnconfirmed). Mutually exclusive with workload. At most 100 objects, at most 192 KiB as JSON and 8 MiB of memory
                  when parsed. Helm and Argo CD hooks without an install or upgrade event, such as delete, rollback and test
                  hooks, are never applied. The Accepted condition lists them. Install and upgrade hooks run in weight order, once
                  per cluster and run. A rollback or a drift repair runs no hook and undoes none.
                items:
                  properties:
                    apiVersion:
                      description: The API group and version of the object.
                      maxLength: 317
                      type: string
                    kind:
                      description: The kind of the object.
                      maxLength: 63
                      type: string
                    metadata:
                      description: The metadata of the object.
                      properties:
                        annotations:
                          additionalProperties:
                            maxLength: 262144
                            type: string
                          description: The annotations of the object.
                          maxProperties: 4096
                          type: object
                        creationTimestamp:
                          description: Must be omitted or null.
                          maxLength: 64
                          type: string
                        labels:
                          additionalProperties:
                            maxLength: 262144
                            type: string
                          description: The labels of the object.
                          maxProperties: 4096
                          type: object
                        name:
                          description: The name of the object.
                          maxLength: 253
                          type: string
                        namespace:
                          description: The namespace of the object. Omit it for cluster-scoped kinds.
                          maxLength: 63
                          type: string
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                  required:
                  - apiVersion
                  - kind
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                maxItems: 100
                type: array
                x-kubernetes-list-type: atomic
              overrides:
                description: |-
                  Per-cluster overrides of the payload. Each one applies to the clusters that match its clusterSelector, and
                  either replaces images listed in workload.images or patches one object in manifests. If several match the same
                  cluster and container or object, the last one wins. A cluster's labels are evaluated when it is assigned the
                  revision, so later label changes take effect with the next revision. Overrides are part of the payload, so
                  changing them starts a new run. At most 32 entries and 8 KiB as JSON.
                items:
                  description: An override for a subset of the clusters. It either replaces images in workload or patches one object in manifests.
                  properties:
                    clusterSelector:
                      description: |-
                        Selects the clusters that the override applies to, by the labels of their MemberCluster. To select a single
                        cluster, use matchLabels: {rollout.example.com/member: NAME}.
                      properties:
                        matchExpressions:
                          description: Label selector requirements, all of which must match. At most 32.
                          items:
                            description: A requirement that relates a label key to a set of values.
                            properties:
                              key:
                                description: The label key that the requirement applies to.
                                maxLength: 317
                                minLength: 1
                                type: string
                              operator:
                                description: 'The relationship between the label and the values: In, NotIn, Exists or DoesNotExist.'
                                enum:
                                - In
                                - NotIn
                                - Exists
                                - DoesNotExist
                                type: string
                              values:
                                description: The values for `In` and `NotIn`. Must be empty for the other operators. At most 64.
                                items:
                                  maxLength: 63
                                  type: string
                                maxItems: 64
                                type: array
                            required:
                            - key
                            - operator
                            type: object
                            x-kubernetes-validations:
                            - message: values must be non-empty when operator is In or NotIn, and empty when operator is Exists or DoesNotExist
                              reason: FieldValueInvalid
                              rule: 'self.operator in [''In'', ''NotIn''] ? (has(self.values) && size(self.values) > 0) : (!has(self.values) || size(self.values) == 0)'
                          maxItems: 32
                          type: array
                        matchLabels:
                          additionalProperties:
                            maxLength: 63
                            type: string
                          description: The labels that a cluster must have, with exact values. At most 32.
                          maxProperties: 32
                          type: object
                      type: object
                      x-kubernetes-validations:
                      - message: 'clusterSelector must not be empty; to select all clusters, use matchExpressions: [{key: rollout.example.com/member, operator: Exists}]'
                        reason: FieldValueInvalid
                        rule: (has(self.matchLabels) && size(self.matchLabels) > 0) || (has(self.matchExpressions) && size(self.matchExpressions) > 0)
                    images:
                      additionalProperties:
                        maxLength: 512
                        minLength: 1
                        pattern: ^[^\s]+$
                        type: string
                      description: |-
                        Replacement images by container name. Each container must be listed in workload.images. Allowed only with
                        workload. 1 to 32 entries, with 1 to 512 characters per image.
                      maxProperties: 32
                      minProperties: 1
                      type: object
                    jsonPatch:
                      description: |-
                        A JSON Patch (RFC 6902) that is applied to the target as written in manifests. If the patch fails or changes the
                        identity of the object, the run does not start. Allowed only with manifests. 1 to 32 operations.
                      items:
                        description: A JSON Patch (RFC 6902) operation.
                        properties:
                          from:
                            description: A JSON Pointer to the source location of move and copy.
                            maxLength: 512
                            nullable: true
                            pattern: ^(/.*)?$
                            type: string
                          op:
                            description: 'The operation: add, remove, replace, move, copy or test.'
                            enum:
                            - add
                            - remove
                            - replace
                            - move
                            - copy
                            - test
                            type: string
                          path:
                            description: A JSON Pointer to the target location, for example /spec/replicas. Use "~1" for a "/" within a name.
                            maxLength: 512
                            pattern: ^(/.*)?$
                            type: string
                          value:
                            description: The value for add, replace and test. It can be any JSON value.
                            nullable: true
                            x-kubernetes-preserve-unknown-fields: true
                        required:
                        - op
                        - path
                        type: object
                        x-kubernetes-validations:
                        - fieldPath: .op
                          message: from is required for move and copy, and must not be set for other operations
                          reason: FieldValueInvalid
                          rule: 'self.op in [''move'', ''copy''] ? has(self.from) : !has(self.from)'
                      maxItems: 32
                      minItems: 1
                      type: array
                      x-kubernetes-list-type: atomic
                    target:
                      description: |-
                        The object in manifests that jsonPatch applies to. If several overrides match the same cluster and object, the
                        last one wins.
                      nullable: true
                      properties:
                        apiVersion:
                          description: The API group and version of the object. If empty, any matches.
                          maxLength: 317
                          type: string
                        kind:
                          description: The kind of the object.
                          maxLength: 63
                          minLength: 1
                          type: string
                        name:
                          description: The name of the object.
                          maxLength: 253
                          minLength: 1
                          type: string
                        namespace:
                          description: The namespace of the object. If empty, the object can be in any namespace or cluster-scoped.
                          maxLength: 63
                          type: string
                      required:
                      - kind
                      - name
                      type: object
                  required:
                  - clusterSelector
                  type: object
                  x-kubernetes-validations:
                  - fieldPath: .images
                    message: exactly one of images or jsonPatch must be set
                    reason: FieldValueInvalid
                    rule: has(self.images) != has(self.jsonPatch)
                  - fieldPath: .target
                    message: target and jsonPatch must be set together
                    reason: FieldValueInvalid
                    rule: has(self.target) == has(self.jsonPatch)
                maxItems: 32
                type: array
                x-kubernetes-list-type: atomic
              paused:
                description: |-
                  Whether the rollout is paused. A paused rollout starts no new updates, and the timer of the current pause stops
                  and keeps its remaining time. Drift repair and rollbacks continue. A rollout that is created paused only plans
                  and observes. Defaults to false.
                type: boolean
              revisionHistoryLimit:
                description: |-
                  The number of earlier runs to retain in addition to the latest one, with their outcomes and payloads, for
                  kubectl clusterrollout history and kubectl clusterrollout undo. The oldest runs are removed first, but the last
                  successful run is always retained. 1 to 100. Defaults to 20.
                format: int32
                maximum: 100.0
                minimum: 1.0
                type: integer
              rollback:
                default:
                  maxConcurrency: 100%
                  mode: Automatic
                description: How failed clusters are rolled back.
                properties:
                  maxConcurrency:
                    default: 100%
                    description: |-
                      The maximum number of clusters that can be rolling back at the same time. The value is an absolute number of at
                      least 1, or a percentage of the updated clusters, rounded up. Defaults to "100%".
                    maximum: 100000.0
                    minimum: 1.0
                    nullable: true
                    pattern: ^(100|[1-9][0-9]?)%$
                    x-kubernetes-int-or-string: true
                  mode:
                    default: Automatic
                    description: |-
                      Whether rollbacks are automatic. A cluster fails if it misses its progress deadline, or if it is unhealthy for
                      its grace period after having been healthy. Automatic: a failed cluster is rolled back to its previous state, and
                      every updated cluster is rolled back when maxFailures is exceeded. Manual: nothing is rolled back, and the run
                      stays on hold until the clusters are healthy or the payload changes. Defaults to Automatic.
                    enum:
                    - Automatic
                    - Manual
                    type: string
                  retry:
                    description: |-
                      What happens when the success rate or the request duration fails on at most half of the updated clusters, while another one
                      passes. Once: only the failing clusters are rolled back, and each is updated again after five healthy minutes. No step ends
                      before it has passed, and its second failure rolls back all clusters. Never: any failure rolls back all clusters. There is
                      no retry if most clusters without the revision fail too, with mode Manual, in an expedited run, for manifests with hooks,
                      for a pod canary whose step already allows more pods, or after a success. Defaults to Once.
                    enum:
                    - Once
                    - Never
                    nullable: true
                    type: string
                  window:
                    description: |-
                      How long the analysis continues after a run has succeeded, as seconds or a string such as 90s, 15m or 7d. A
                      failed query or a matching alert in that time rolls back every cluster and quarantines the revision. With mode
                      Manual, and for the first revision of manifests, the failure is only reported. The window ends early when the next
                      revision succeeds. At most 30d. Defaults to 0, so the analysis ends with the run.
                    maximum: 2592000.0
                    minimum: 0.0
                    nullable: true
                    pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|^[1-9][0-9]?d((1?[0-9]|2[0-3])h)?([1-5]?[0-9]m)?([1-5]?[0-9]s)?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be 0s to 30d, as a number of seconds or a string such as 90s, 1h30m or 7d
                      rule: 'type(self) in [int] || (self.charAt(2) == ''d'' ? self <= ''30d'' : self.charAt(1) == ''d'' || duration(self) >= duration(''0s'') && duration(self) <= duration(''2592000s''))'
                type: object
              rolloutStrategy:
                description: |-
                  How the change progresses across the clusters. Exactly one of rolloutStrategy and strategyRef is required.
                  Changing the stages, steps, soak or order starts a new run of the same revision. That run touches no updated
                  cluster, keeps unchanged stages passed, and restarts the current stage. Limits and deadlines apply to the
                  current run.
                nullable: true
                properties:
                  canary:
                    description: The canary steps and the final soak, as a single stage that has all clusters. Mutually exclusive with stages.
                    nullable: true
                    properties:
                      soak:
                        description: |-
                          The time that all clusters must stay healthy before the rollout has Succeeded, as seconds or a string such as
                          90s, 15m or 7d. The soak ends the final step, after any pause and approval of that step. At most 30d. Defaults to
                          the longest pause in steps. If that or this field is 0 and the last clusters would not be measured, the rollout soaks for 60s,
                          or for its longest pause if that is shorter.
                        maximum: 2592000.0
                        minimum: 0.0
                        nullable: true
                        pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|^[1-9][0-9]?d((1?[0-9]|2[0-3])h)?([1-5]?[0-9]m)?([1-5]?[0-9]s)?$
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: must be 0s to 30d, as a number of seconds or a string such as 90s, 1h30m or 7d
                          rule: 'type(self) in [int] || (self.charAt(2) == ''d'' ? self <= ''30d'' : self.charAt(1) == ''d'' || duration(self) >= duration(''0s'') && duration(self) <= duration(''2592000s''))'
                      steps:
                        description: |-
                          The steps, in order. If the last one sets pods, or a setWeight below 100, an implicit final step to 100% follows.
                          setWeight must not decrease from one step to the next. 1 to 32 steps.
                        items:
                          description: One step of a rollout.
                          properties:
                            approval:
                              description: Whether a step needs manual approval.
                              enum:
                              - Required
                              nullable: true
                              type: string
                            pause:
                              description: |-
                                The time to wait after all clusters in the step are healthy, as seconds or a string such as 90s, 15m or 7d. At
                                most 30d. Defaults to 0, so the run continues as soon as they are healthy.
                              maximum: 2592000.0
                              minimum: 0.0
                              nullable: true
                              pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|^[1-9][0-9]?d((1?[0-9]|2[0-3])h)?([1-5]?[0-9]m)?([1-5]?[0-9]s)?$
                              properties:
                                duration:
                                  description: Not supported. Unlike in Argo Rollouts, pause is the duration itself.
                                  enum:
                                  - 'none; a pause belongs to the step that sets the weight, as in {setWeight: 10, pause: 10m}'
                                  nullable: true
                                  x-kubernetes-int-or-string: true
                              x-kubernetes-int-or-string: true
                              x-kubernetes-validations:
                              - message: must be 0s to 30d, as a number of seconds or a string such as 90s, 1h30m or 7d
                                rule: 'type(self) in [int] || (self.charAt(2) == ''d'' ? self <= ''30d'' : self.charAt(1) == ''d'' || duration(self) >= duration(''0s'') && duration(self) <= duration(''2592000s''))'
                            pods:
                              description: |-
                                The number of pods that the step updates in each Deployment and StatefulSet of its clusters, or their percentage of
                                the replicas, rounded up. The analysis measures only these pods. The next step without pods updates the others.
                                1 to 100000, or "1%" to "100%". By default, all pods are updated.
                              maximum: 100000.0
                              minimum: 1.0
                              nullable: true
                              pattern: ^(100|[1-9][0-9]?)%$
                              x-kubernetes-int-or-string: true
                            setWeight:
                              description: |-
                                The cumulative percentage of clusters that run the revision after this step. The number of clusters is rounded
                                up, so it is at least one. 1 to 100.
                              format: int32
                              maximum: 100.0
                              minimum: 1.0
                              type: integer
                          required:
                          - setWeight
                          type: object
                        maxItems: 32
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: atomic
                        x-kubernetes-validations:
                        - message: setWeight must not decrease from one step to the next
                          reason: FieldValueInvalid
                          rule: self.map(step, step.setWeight).isSorted()
                    required:
                    - steps
                    type: object
                  maxConcurrency:
                    default: 10%
                    description: |-
                      The maximum number of clusters that can be updating (assigned but not yet healthy) at the same time. The value
                      is an absolute number of at least 1, or a percentage of the clusters planned up to the current step, rounded up.
                      With stages, it is the default for each stage. Defaults to "10%".
                    maximum: 100000.0
                    minimum: 1.0
                    nullable: true
                    pattern: ^(100|[1-9][0-9]?)%$
                    x-kubernetes-int-or-string: true
                  maxFailures:
                    default: 0
                    description: |-
                      The maximum number of clusters that can fail without failing the run. A failed cluster is rolled back
                      individually and immediately. If more clusters fail than this, or no cluster is healthy, every updated cluster
                      is rolled back. The value is an absolute number, or a percentage of the clusters planned up to the current step,
                      rounded down. With stages, it is the default for each stage, and each stage counts its own failures. Defaults to
                      0, so the first failure rolls back the run.
                    maximum: 100000.0
                    minimum: 0.0
                    nullable: true
                    pattern: ^(100|[1-9]?[0-9])%$
                    x-kubernetes-int-or-string: true
                  maxUnreachable:
                    default: 0
                    description: |-
                      The maximum number of clusters in started waves that can be unreachable without putting the run on hold.
                      Unreachable clusters do not count toward maxFailures. The run does not wait for them; their update is deferred
                      until they are reachable again. The value is an absolute number, or a percentage of the clusters planned up to
                      the current step, rounded down. Defaults to 0, so the first unreachable cluster puts the run on hold.
                    maximum: 100000.0
                    minimum: 0.0
                    nullable: true
                    pattern: ^(100|[1-9]?[0-9])%$
                    x-kubernetes-int-or-string: true
                  minReadySeconds:
                    default: 5
                    description: |-
                      The minimum time that a cluster must be continuously healthy before it counts as healthy, as seconds or a string
                      such as 1m. Until then it counts as updating. This time counts toward progressDeadlineSeconds and must be less than it.
                      Defaults to 5s, which catches a container that has no readiness probe and exits at once.
                    maximum: 86400.0
                    minimum: 0.0
                    nullable: true
                    pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|^1d$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be 0s to 24h, as a number of seconds or a string such as 90s, 15m or 1h30m
                      rule: type(self) in [int] || (self == '1d' || duration(self) >= duration('0s') && duration(self) <= duration('86400s'))
                  onNewRevision:
                    default: Supersede
                    description: |-
                      What happens when the payload changes during a run. Supersede: a new run replaces the current one and starts
                      from the first stage. Queue: the current run finishes with the strategy and analysis that it had when the payload
                      changed, and then the newest payload starts. Pipeline: each stage runs one revision at a time, and then takes
                      the newest one that has passed all earlier stages. Use Queue or Pipeline if releases are more frequent than a run
                      is long. A return to the accepted revision is never queued. A run that has stopped because clusters fail, are slow or
                      have lost their requests is always superseded, because the new payload may be the fix. Defaults to Supersede.
                    enum:
                    - Supersede
                    - Queue
                    - Pipeline
                    type: string
                  order:
                    description: |-
                      The order in which clusters are updated, and how updates are spread across failure domains such as regions. By
                      default, the clusters in targetClusters are updated in the listed order, followed by the selected clusters
                      ordered by name.
                    nullable: true
                    properties:
                      maxPerDomain:
                        description: |-
                          The maximum number of clusters per failure domain that can be updating at the same time, in addition to the
                          maxConcurrency limit. The value is an absolute number of at least 1, or a percentage of the rollout's clusters
                          in that domain, rounded up. It does not apply to rollbacks. By default, there is no limit.
                        maximum: 100000.0
                        minimum: 1.0
                        nullable: true
                        pattern: ^(100|[1-9][0-9]?)%$
                        x-kubernetes-int-or-string: true
                      priorityLabel:
                        description: |-
                          The key of a MemberCluster label whose integer value is the cluster's priority. Clusters with lower values are
                          updated first. Clusters with a missing or non-integer value are updated last. By default, all clusters have the
                          same priority.
                        maxLength: 317
                        minLength: 1
                        nullable: true
                        pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                        type: string
                      spreadBy:
                        description: |-
                          The key of a MemberCluster label that identifies the failure domain, for example topology.kubernetes.io/region.
                          Clusters of equal priority are taken from the domains in round-robin order, and one cluster per domain is saved
                          for last, so that no early wave contains an entire domain. Clusters without the label form a separate domain. By
                          default, failure domains are ignored.
                        maxLength: 317
                        minLength: 1
                        nullable: true
                        pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: at least one of priorityLabel or spreadBy is required
                      reason: FieldValueRequired
                      rule: has(self.priorityLabel) || has(self.spreadBy)
                    - fieldPath: .maxPerDomain
                      message: maxPerDomain requires spreadBy, which defines the failure domains
                      reason: FieldValueInvalid
                      rule: '!has(self.maxPerDomain) || has(self.spreadBy)'
                  progressDeadlineSeconds:
                    default: 600
                    description: |-
                      The maximum time for which a cluster's update or rollback may make no progress, as seconds or a string such as
                      10m. As in a Deployment, each replaced pod restarts this time. A cluster that exceeds it has failed. It also limits the recovery from a
                      disruption later in the run, such as scaling, a node drain, an eviction or a restart. 1s to 24h. Defaults to 10m.
                    maximum: 86400.0
                    minimum: 1.0
                    nullable: true
                    pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|^1d$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be 1s to 24h, as a number of seconds or a string such as 90s, 15m or 1h30m
                      rule: type(self) in [int] || (self == '1d' || duration(self) >= duration('1s') && duration(self) <= duration('86400s'))
                  stages:
                    description: |-
                      The groups of clusters to update, in order, such as staging and then production. A cluster belongs to the first
                      stage that matches it. Selected clusters that match no stage form an implicit last stage named unmatched. A
                      run that fails is rolled back in all stages. Mutually exclusive with canary. 1 to 16 stages, at most 32 KiB as
                      JSON.
                    items:
                      description: A group of clusters that is updated after the previous stage has succeeded.
                      properties:
                        analysis:
                          description: |-
                            The analysis for the clusters of this stage, which replaces spec.analysis except for its args. Defaults to
                            spec.analysis.
                          nullable: true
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
                                  pattern: ^[a-zA-Z_][a-zA-Z0-9_]*$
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
                                    maxLength: 63
                                    minLength: 1
                                    pattern: ^([*]|[-a-z0-9]+)$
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
                                      pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|^1d$
                                      x-kubernetes-int-or-string: true
                                      x-kubernetes-validations:
                                      - message: must be 30s to 24h, as a number of seconds or a string such as 90s, 15m or 1h30m
                                        rule: type(self) in [int] || (self == '1d' || duration(self) >= duration('30s') && duration(self) <= duration('86400s'))
                                  type: object
                              required:
                              - match
                              type: object
                            args:
                              description: |-
                                The values of `{{args.NAME}}` in the templates and metrics. The args of spec.analysis apply to all stages, and a
                                stage can override them by name. An analysis that has only args supplies these values and otherwise counts as
                                unset. At most 32.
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
                                    description: |-
                                      The value, which can contain placeholders such as `{{workload}}`. A value that would change the syntax of a
                                      template's query, condition or URL holds the run (reason TemplateInvalid). At most 1024 characters.
                                    maxLength: 1024
                                    type: string
                                required:
                                - name
                                - value
                                type: object
                              maxItems: 32
                              type: array
                              x-kubernetes-list-map-keys:
                              - name
                              x-kubernetes-list-type: map
                            defaultGate:
                              description: |-
                                Whether the default gate is measured in addition to what this analysis lists: each workload's success rate, client
                                errors, traffic and request duration. Beside metrics, alerts or templates, it skips a workload without
                                requests, and status.unmeasured says so. With false, only what is listed here is measured. Defaults to true.
                              nullable: true
                              type: boolean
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
                              pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|^[1-9][0-9]?d((1?[0-9]|2[0-3])h)?([1-5]?[0-9]m)?([1-5]?[0-9]s)?$
                              x-kubernetes-int-or-string: true
                              x-kubernetes-validations:
                              - message: must be 0s to 30d, as a number of seconds or a string such as 90s, 1h30m or 7d
                                rule: 'type(self) in [int] || (self.charAt(2) == ''d'' ? self <= ''30d'' : self.charAt(1) == ''d'' || duration(self) >= duration(''0s'') && duration(self) <= duration(''2592000s''))'
                            interval:
                              description: |-
                                The time between measurements of a metric, as seconds or a string such as 90s or 15m. A final measurement is
                                always taken at the end of the pause. 5s to 1h. Defaults to 30s.
                              maximum: 3600.0
                              minimum: 5.0
                              nullable: true
                              pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$
                              x-kubernetes-int-or-string: true
                              x-kubernetes-validations:
                              - message: must be 5s to 1h, as a number of seconds or a string such as 90s, 15m or 1h30m
                                rule: type(self) in [int] || (duration(self) >= duration('5s') && duration(self) <= duration('3600s'))
                            maxPause:
                              description: |-
                                How long the run may keep measuring with insufficient data before it is reported as on hold, from the start of
                                the pause, as seconds or a string such as 90s, 15m or 7d. At most 30d. Defaults to 0, so the run is on hold as
                                soon as the pause ends. A longer time also delays the hold for a cluster whose requests have stopped.
                              maximum: 2592000.0
                              minimum: 0.0
                              nullable: true
                              pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|^[1-9][0-9]?d((1?[0-9]|2[0-3])h)?([1-5]?[0-9]m)?([1-5]?[0-9]s)?$
                              x-kubernetes-int-or-string: true
                              x-kubernetes-validations:
                              - message: must be 0s to 30d, as a number of seconds or a string such as 90s, 1h30m or 7d
                                rule: 'type(self) in [int] || (self.charAt(2) == ''d'' ? self <= ''30d'' : self.charAt(1) == ''d'' || duration(self) >= duration(''0s'') && duration(self) <= duration(''2592000s''))'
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
                                    pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|^[1-9][0-9]?d((1?[0-9]|2[0-3])h)?([1-5]?[0-9]m)?([1-5]?[0-9]s)?$
                                    x-kubernetes-int-or-string: true
                                    x-kubernetes-validations:
                                    - message: must be 0s to 30d, as a number of seconds or a string such as 90s, 1h30m or 7d
                                      rule: 'type(self) in [int] || (self.charAt(2) == ''d'' ? self <= ''30d'' : self.charAt(1) == ''d'' || duration(self) >= duration(''0s'') && duration(self) <= duration(''2592000s''))'
                                  interval:
                                    description: The time between measurements of this metric. 5s to 1h. Defaults to the interval of the analysis.
                                    maximum: 3600.0
                                    minimum: 5.0
                                    nullable: true
                                    pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$
                                    x-kubernetes-int-or-string: true
                                    x-kubernetes-validations:
                                    - message: must be 5s to 1h, as a number of seconds or a string such as 90s, 15m or 1h30m
                                      rule: type(self) in [int] || (duration(self) >= duration('5s') && duration(self) <= duration('3600s'))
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
                                    maxLength: 63
                                    minLength: 1
                                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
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
                                              pattern: ^[-_A-Za-z0-9]+$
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
                                        maxLength: 63
                                        minLength: 1
                                        nullable: true
                                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                                        type: string
                                      timeout:
                                        description: The time to wait for the whole response. 1s to 10s, or up to 30s with source. Defaults to 10s.
                                        maximum: 30.0
                                        minimum: 1.0
                                        nullable: true
                                        pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$
                                        x-kubernetes-int-or-string: true
                                        x-kubernetes-validations:
                                        - message: must be 1s to 30s, as a number of seconds or a string such as 5s
                                          rule: type(self) in [int] || (duration(self) >= duration('1s') && duration(self) <= duration('30s'))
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
                                  pattern: ^(https?://)?[a-z0-9]([a-z0-9.-]*[a-z0-9])?(:[0-9]{1,5})?(/[A-Za-z0-9._~:/-]*)?([?][!-"$-?A-~]*)?$
                                  type: string
                                source:
                                  description: |-
                                    The name of an entry in prometheus.sources of the controller's configuration, which holds the address and
                                    credentials. If there is no such entry, the run does not start (reason SourceMissing).
                                  maxLength: 63
                                  minLength: 1
                                  nullable: true
                                  pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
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
                                  maxLength: 9
                                  nullable: true
                                  pattern: ^(Unlimited|(1[.][1-9]|([2-9]|[1-9][0-9]{1,2})([.][0-9])?)x)$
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
                                  maxLength: 9
                                  nullable: true
                                  pattern: ^(100(\.0{1,4})?|[0-9]{1,2}(\.[0-9]{1,4})?)%$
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
                                        pattern: ^[-.a-z0-9]+$
                                        type: string
                                      namespace:
                                        description: The namespace of the workload in each cluster.
                                        maxLength: 63
                                        minLength: 1
                                        pattern: ^[-a-z0-9]+$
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
                            templates:
                              description: |-
                                The RolloutAnalysisTemplates that are measured in addition to the metrics here. Their metrics are named
                                TEMPLATE.METRIC. If set here, interval, initialDelay, failureLimit, minSamples, onNoData and maxPause
                                override the values in the templates. from, prometheus and queryLanguage apply to the templates that set neither
                                from nor prometheus. A run pins its templates when it starts, and does not start while one is missing (reason
                                TemplateMissing). At most 8.
                              items:
                                description: A reference to a RolloutAnalysisTemplate.
                                properties:
                                  templateName:
                                    description: The name of the RolloutAnalysisTemplate.
                                    maxLength: 63
                                    minLength: 1
                                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                                    type: string
                                required:
                                - templateName
                                type: object
                              maxItems: 8
                              type: array
                              x-kubernetes-list-map-keys:
                              - templateName
                              x-kubernetes-list-type: map
                            timerOnly:
                              description: |-
                                Makes pauses and soaks plain timers, during which only health is checked. Use it for a change that no metric
                                reflects. It cannot be combined with anything to measure.
                                Defaults to false.
                              type: boolean
                          type: object
                          x-kubernetes-validations:
                          - fieldPath: .prometheus
                            message: prometheus must not be set when from is Member; each agent queries its own --prometheus-url
                            reason: FieldValueInvalid
                            rule: '!(has(self.from) && self.from == ''Member'' && has(self.prometheus))'
                          - fieldPath: .timerOnly
                            message: timerOnly must not be combined with templates, successRate, metrics or alerts
                            reason: FieldValueInvalid
                            rule: '!(has(self.timerOnly) && self.timerOnly && (has(self.templates) || has(self.successRate) || has(self.metrics) || has(self.alerts)))'
                          - fieldPath: .metrics
                            message: the names success-rate and mean-duration are reserved for analysis.successRate
                            reason: FieldValueInvalid
                            rule: '!has(self.successRate) || !has(self.metrics) || !self.metrics.exists(metric, metric.name in [''success-rate'', ''mean-duration''])'
                        approvalBefore:
                          description: Whether a step needs manual approval.
                          enum:
                          - Required
                          nullable: true
                          type: string
                        clusterSelector:
                          description: Matches the rollout's clusters by label, in addition to those in the stage's targetClusters.
                          nullable: true
                          properties:
                            matchExpressions:
                              description: Label selector requirements, all of which must match. At most 32.
                              items:
                                description: A requirement that relates a label key to a set of values.
                                properties:
                                  key:
                                    description: The label key that the requirement applies to.
                                    maxLength: 317
                                    minLength: 1
                                    type: string
                                  operator:
                                    description: 'The relationship between the label and the values: In, NotIn, Exists or DoesNotExist.'
                                    enum:
                                    - In
                                    - NotIn
                                    - Exists
                                    - DoesNotExist
                                    type: string
                                  values:
                                    description: The values for `In` and `NotIn`. Must be empty for the other operators. At most 64.
                                    items:
                                      maxLength: 63
                                      type: string
                                    maxItems: 64
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                                x-kubernetes-validations:
                                - message: values must be non-empty when operator is In or NotIn, and empty when operator is Exists or DoesNotExist
                                  reason: FieldValueInvalid
                                  rule: 'self.operator in [''In'', ''NotIn''] ? (has(self.values) && size(self.values) > 0) : (!has(self.values) || size(self.values) == 0)'
                              maxItems: 32
                              type: array
                            matchLabels:
                              additionalProperties:
                                maxLength: 63
                                type: string
                              description: The labels that a cluster must have, with exact values. At most 32.
                              maxProperties: 32
                              type: object
                          type: object
                          x-kubernetes-validations:
                          - message: 'clusterSelector must not be empty; to select all clusters, use matchExpressions: [{key: rollout.example.com/member, operator: Exists}]'
                            reason: FieldValueInvalid
                            rule: (has(self.matchLabels) && size(self.matchLabels) > 0) || (has(self.matchExpressions) && size(self.matchExpressions) > 0)
                        maxConcurrency:
                          description: |-
                            The maximum number of the stage's clusters that can be updating at the same time. The value is an absolute
                            number of at least 1, or a percentage of the stage's clusters up to the current step, rounded up. Defaults to
                            rolloutStrategy.maxConcurrency.
                          maximum: 100000.0
                          minimum: 1.0
                          nullable: true
                          pattern: ^(100|[1-9][0-9]?)%$
                          x-kubernetes-int-or-string: true
                        maxFailures:
                          description: |-
                            The maximum number of the stage's clusters that can fail without failing the run. The value is an absolute
                            number, or a percentage of the stage's clusters up to the current step, rounded down. Defaults to
                            rolloutStrategy.maxFailures.
                          maximum: 100000.0
                          minimum: 0.0
                          nullable: true
                          pattern: ^(100|[1-9]?[0-9])%$
                          x-kubernetes-int-or-string: true
                        name:
                          description: The name of the stage, as shown in the status, Events and metrics. A DNS label that is unique in the rollout.
                          maxLength: 63
                          minLength: 1
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                          type: string
                        optional:
                          description: |-
                            Whether the stage is skipped if it has no clusters. If false, an empty stage puts the run on hold before any
                            cluster is changed (reason StageEmpty). A skipped stage runs in full when it gains clusters. Defaults to false.
                          type: boolean
                        soak:
                          description: |-
                            The time that all clusters of the stage must stay healthy before the next stage starts, as seconds or a string
                            such as 90s, 15m or 7d. At most 30d. Defaults to the longest pause in the stage's steps. If that or this
                            field is 0 and the last clusters would not be measured, the stage soaks for 60s, or for its longest pause if that is shorter.
                          maximum: 2592000.0
                          minimum: 0.0
                          nullable: true
                          pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|^[1-9][0-9]?d((1?[0-9]|2[0-3])h)?([1-5]?[0-9]m)?([1-5]?[0-9]s)?$
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                          - message: must be 0s to 30d, as a number of seconds or a string such as 90s, 1h30m or 7d
                            rule: 'type(self) in [int] || (self.charAt(2) == ''d'' ? self <= ''30d'' : self.charAt(1) == ''d'' || duration(self) >= duration(''0s'') && duration(self) <= duration(''2592000s''))'
                        steps:
                          description: |-
                            The steps within the stage. setWeight is a percentage of the stage's clusters and must not decrease from one
                            step to the next. If the last setWeight is less than 100, an implicit final step to 100% follows. At most 32. By
                            default, the stage has only that final step.
                          items:
                            description: One step of a rollout.
                            properties:
                              approval:
                                description: Whether a step needs manual approval.
                                enum:
                                - Required
                                nullable: true
                                type: string
                              pause:
                                description: |-
                                  The time to wait after all clusters in the step are healthy, as seconds or a string such as 90s, 15m or 7d. At
                                  most 30d. Defaults to 0, so the run continues as soon as they are healthy.
                                maximum: 2592000.0
                                minimum: 0.0
                                nullable: true
                                pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|^[1-9][0-9]?d((1?[0-9]|2[0-3])h)?([1-5]?[0-9]m)?([1-5]?[0-9]s)?$
                                properties:
                                  duration:
                                    description: Not supported. Unlike in Argo Rollouts, pause is the duration itself.
                                    enum:
                                    - 'none; a pause belongs to the step that sets the weight, as in {setWeight: 10, pause: 10m}'
                                    nullable: true
                                    x-kubernetes-int-or-string: true
                                x-kubernetes-int-or-string: true
                                x-kubernetes-validations:
                                - message: must be 0s to 30d, as a number of seconds or a string such as 90s, 1h30m or 7d
                                  rule: 'type(self) in [int] || (self.charAt(2) == ''d'' ? self <= ''30d'' : self.charAt(1) == ''d'' || duration(self) >= duration(''0s'') && duration(self) <= duration(''2592000s''))'
                              pods:
                                description: |-
                                  The number of pods that the step updates in each Deployment and StatefulSet of its clusters, or their percentage of
                                  the replicas, rounded up. The analysis measures only these pods. The next step without pods updates the others.
                                  1 to 100000, or "1%" to "100%". By default, all pods are updated.
                                maximum: 100000.0
                                minimum: 1.0
                                nullable: true
                                pattern: ^(100|[1-9][0-9]?)%$
                                x-kubernetes-int-or-string: true
                              setWeight:
                                description: |-
                                  The cumulative percentage of clusters that run the revision after this step. The number of clusters is rounded
                                  up, so it is at least one. 1 to 100.
                                format: int32
                                maximum: 100.0
                                minimum: 1.0
                                type: integer
                            required:
                            - setWeight
                            type: object
                          maxItems: 32
                          type: array
                          x-kubernetes-list-type: atomic
                          x-kubernetes-validations:
                          - message: setWeight must not decrease from one step to the next
                            reason: FieldValueInvalid
                            rule: self.map(step, step.setWeight).isSorted()
                        targetClusters:
                          description: |-
                            The names of the clusters in the stage, in update order. If spec.targetClusters or spec.clusterSelector is set,
                            a stage only groups the clusters that they select, so any other name is ignored. At most 512.
                          items:
                            maxLength: 63
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                            type: string
                          maxItems: 512
                          type: array
                          x-kubernetes-list-type: atomic
                      required:
                      - name
                      type: object
                      x-kubernetes-validations:
                      - fieldPath: .name
                        message: the name unmatched is reserved for the implicit last stage
                        reason: FieldValueInvalid
                        rule: self.name != 'unmatched'
                      - fieldPath: .clusterSelector
                        message: 'a stage requires targetClusters or clusterSelector; to match all remaining clusters, use matchExpressions: [{key: rollout.example.com/member, operator: Exists}]'
                        reason: FieldValueRequired
                        rule: (has(self.targetClusters) && size(self.targetClusters) > 0) || has(self.clusterSelector)
                    maxItems: 16
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                    x-kubernetes-validations:
                    - message: stage names must be unique
                      reason: FieldValueInvalid
                      rule: self.all(a, self.exists_one(b, a.name == b.name))
                  unhealthyGracePeriodSeconds:
                    default: 60
                    description: |-
                      The time for which a cluster that was healthy in the run can be unhealthy before it fails, as seconds or a string
                      such as 5m. It applies when a container cannot start or a pod stops being ready, and when the pods do not reveal the cause. If pods are
                      only pending, starting, restarting or being replaced, progressDeadlineSeconds applies instead. 1s to 24h.
                      Defaults to 1m.
                    maximum: 86400.0
                    minimum: 1.0
                    nullable: true
                    pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|^1d$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be 1s to 24h, as a number of seconds or a string such as 90s, 15m or 1h30m
                      rule: type(self) in [int] || (self == '1d' || duration(self) >= duration('1s') && duration(self) <= duration('86400s'))
                type: object
                x-kubernetes-validations:
                - fieldPath: .minReadySeconds
                  message: minReadySeconds must be less than progressDeadlineSeconds
                  reason: FieldValueInvalid
                  rule: '(type(self.minReadySeconds) in [int] ? int(self.minReadySeconds) : self.minReadySeconds == ''1d'' ? 86400 : duration(self.minReadySeconds).getSeconds()) < (type(self.progressDeadlineSeconds) in [int] ? int(self.progressDeadlineSeconds) : self.progressDeadlineSeconds == ''1d'' ? 86400 : duration(self.progressDeadlineSeconds).getSeconds())'
                - message: exactly one of canary and stages is required
                  reason: FieldValueInvalid
                  rule: has(self.canary) != has(self.stages)
              strategyRef:
                description: |-
                  The RolloutStrategy to follow instead of an inline rolloutStrategy. A run pins the strategy when it starts.
                  Setting or changing the reference during a run starts the revision again from the first stage, and pending
                  approvals stay pending.
                nullable: true
                properties:
                  name:
                    description: The metadata.name of the RolloutStrategy.
                    maxLength: 63
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                required:
                - name
                type: object
              substitute:
                additionalProperties:
                  maxLength: 4096
                  type: string
                description: |-
                  Variables with a value per cluster, by name, for example `MIRROR: "{{annotations.mirror}}"`. A value is text that
                  can contain `{{cluster}}`, `{{labels.KEY}}` and `{{annotations.KEY}}`, which refer to the `MemberCluster`. It
                  replaces `${NAME}` in images and in the strings of workload.set, manifests, artifact and overrides. Undeclared
                  variables are left unchanged. Variables are not allowed in apiVersion, kind, metadata.name, metadata.namespace,
                  map keys, paths or hook annotations. A cluster that lacks a value is not updated (reason PlaceholderUnresolved).
                  Values are resolved when a cluster is assigned the revision, so later changes to the `MemberCluster` take effect
                  with the next revision. This field is part of the payload, so changing it starts a new run. Names consist of
                  letters, digits and underscores. At most 32 entries and 4 KiB as JSON.
                maxProperties: 32
                type: object
              targetClusters:
                description: |-
                  The names of the `MemberCluster` objects to update, in order, so the first ones are the canaries. Clusters
                  selected by clusterSelector follow, ordered by name. If a named `MemberCluster` does not exist, the rollout
                  waits (reason TargetMissing). Names must be unique. At most 512; use clusterSelector for larger fleets.
                items:
                  maxLength: 63
                  minLength: 1
                  pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                  type: string
                maxItems: 512
                type: array
                x-kubernetes-list-type: atomic
                x-kubernetes-validations:
                - message: cluster names must be unique
                  reason: FieldValueDuplicate
                  rule: self.all(a, self.exists_one(b, a == b))
              variants:
                description: |-
                  Different renders of the manifests or the artifact for different clusters, such as one per values file or overlay.
                  A cluster gets the first variant that matches it: the objects that list its name in their annotation
                  rollout.example.com/variants, and those without that annotation. kubectl clusterrollout render --variant writes
                  both. No run starts while a selected cluster matches no variant (reason VariantMissing). A relabeled cluster changes
                  its variant once its new stage admits the revision. A variant that no cluster has passed goes through the steps and
                  approvals of that stage. Variants are part of the payload. At most 16.
                items:
                  description: One render of the manifests, and the clusters that receive it.
                  properties:
                    clusterSelector:
                      description: Selects the clusters of the variant by label. By default, the variant has all clusters that match no earlier one.
                      nullable: true
                      properties:
                        matchExpressions:
                          description: Label selector requirements, all of which must match. At most 32.
                          items:
                            description: A requirement that relates a label key to a set of values.
                            properties:
                              key:
                                description: The label key that the requirement applies to.
                                maxLength: 317
                                minLength: 1
                                type: string
                              operator:
                                description: 'The relationship between the label and the values: In, NotIn, Exists or DoesNotExist.'
                                enum:
                                - In
                                - NotIn
                                - Exists
                                - DoesNotExist
                                type: string
                              values:
                                description: The values for `In` and `NotIn`. Must be empty for the other operators. At most 64.
                                items:
                                  maxLength: 63
                                  type: string
                                maxItems: 64
                                type: array
                            required:
                            - key
                            - operator
                            type: object
                            x-kubernetes-validations:
                            - message: values must be non-empty when operator is In or NotIn, and empty when operator is Exists or DoesNotExist
                              reason: FieldValueInvalid
                              rule: 'self.operator in [''In'', ''NotIn''] ? (has(self.values) && size(self.values) > 0) : (!has(self.values) || size(self.values) == 0)'
                          maxItems: 32
                          type: array
                        matchLabels:
                          additionalProperties:
                            maxLength: 63
                            type: string
                          description: The labels that a cluster must have, with exact values. At most 32.
                          maxProperties: 32
                          type: object
                      type: object
                      x-kubernetes-validations:
                      - message: 'clusterSelector must not be empty; to select all clusters, use matchExpressions: [{key: rollout.example.com/member, operator: Exists}]'
                        reason: FieldValueInvalid
                        rule: (has(self.matchLabels) && size(self.matchLabels) > 0) || (has(self.matchExpressions) && size(self.matchExpressions) > 0)
                    name:
                      description: The name that manifests list in their rollout.example.com/variants annotation. A DNS label.
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-type: atomic
                x-kubernetes-validations:
                - message: variant names must be unique
                  reason: FieldValueInvalid
                  rule: self.all(a, self.exists_one(b, a.name == b.name))
              workload:
                description: |-
                  The images or other fields to change in one existing object in each cluster. Changing it starts a new run.
                  Mutually exclusive with manifests. If neither is set, the rollout is accepted and waits (reason NoPayload).
                nullable: true
                properties:
                  apiVersion:
                    description: |-
                      The API group and version of the object, for example argoproj.io/v1alpha1. The group is immutable. Defaults to
                      apps/v1.
                    maxLength: 317
                    minLength: 1
                    pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?v[a-z0-9]+$
                    type: string
                  ifMissing:
                    description: |-
                      What to do if a cluster does not have the object, or lacks one of the referenced containers or list elements,
                      when it is first observed. Hold: the run is put on hold and the status names the cluster. Skip: the cluster is
                      left unchanged and excluded from the rollout and its percentages. If the object appears later, the cluster joins
                      the steps that have not started, or receives the accepted revision afterward. This field is not part of the
                      payload, so changing it does not start a run. Defaults to Hold.
                    enum:
                    - Hold
                    - Skip
                    type: string
                  images:
                    additionalProperties:
                      maxLength: 512
                      minLength: 1
                      pattern: ^[^\s]+$
                      type: string
                    description: |-
                      The new images by container name, for example `app: "registry/checkout@sha256:…"`. Containers and init
                      containers that are not listed keep their images. The object must be a CronJob or have a pod template at
                      spec.template, as an Argo Rollout or a CloneSet does. 1 to 32 entries, with 1 to 512 characters per image.
                    maxProperties: 32
                    minProperties: 1
                    type: object
                    x-kubernetes-validations:
                    - message: each key must be a container name (a DNS label of at most 63 characters)
                      reason: FieldValueInvalid
                      rule: self.all(name, name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$') && size(name) <= 63)
                  kind:
                    description: |-
                      The kind of the object: Deployment, StatefulSet, DaemonSet, CronJob, or another kind that the agents are
                      permitted to write (see manifests in the agent chart's values), such as Application, OCIRepository, HelmRelease,
                      Rollout or CloneSet. Must not be Secret. Immutable.
                    maxLength: 63
                    minLength: 1
                    pattern: ^[A-Za-z][A-Za-z0-9]*$
                    type: string
                    x-kubernetes-validations:
                    - message: kind is immutable; delete the rollout and create a new one to target a different workload
                      reason: FieldValueInvalid
                      rule: self == oldSelf
                    - message: Secrets cannot be rolled out, because anyone who can read rollouts could read their data
                      reason: FieldValueForbidden
                      rule: self != 'Secret'
                  location:
                    description: |-
                      Where the objects are located. Member: each member cluster has the object. Hub: the hub has one object per
                      member cluster, such as the Applications of a central Argo CD. The hub's own agent changes those objects, so the
                      member clusters need no agent. Immutable. Defaults to Member.
                    enum:
                    - Member
                    - Hub
                    type: string
                  name:
                    description: |-
                      The name of the object in each cluster. If location is Hub, the name must contain `{{cluster}}`, which is
                      replaced with the cluster name, as in `checkout-{{cluster}}`. Immutable.
                    maxLength: 253
                    minLength: 1
                    pattern: ^([a-z0-9]|\{\{cluster\}\})(([-a-z0-9.]|\{\{cluster\}\})*([a-z0-9]|\{\{cluster\}\}))?$
                    type: string
                    x-kubernetes-validations:
                    - message: name is immutable; delete the rollout and create a new one to target a different workload
                      reason: FieldValueInvalid
                      rule: self == oldSelf
                  namespace:
                    description: The namespace of the object in each cluster. Omit it for cluster-scoped kinds. Immutable.
                    maxLength: 63
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                    x-kubernetes-validations:
                    - message: namespace is immutable; delete the rollout and create a new one to target a different workload
                      reason: FieldValueInvalid
                      rule: self == oldSelf
                  set:
                    description: |-
                      The fields to set and their values. For example, for an Argo CD Application: `path: spec.source.targetRevision,
                      value: v1.4.2`. No path may be nested within another. 1 to 16 entries, at most 4 KiB as JSON.
                    items:
                      description: A field of an object and the value to set it to.
                      properties:
                        path:
                          description: |-
                            The path to the field, as dot-separated names, for example `spec.template.spec.containers[name=app].image`. Use
                            `[name=app]` to select the list element whose `name` field is app, and `["example.com/team"]` for a name that
                            contains dots or slashes. The path must not refer to apiVersion, kind or status. Within metadata, only
                            individual labels and annotations are allowed. At most 512 characters.
                          maxLength: 512
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: path must be a field path such as spec.template.spec.containers[name=app].image or metadata.annotations["example.com/team"]
                            reason: FieldValueInvalid
                            rule: self.matches('^[A-Za-z$_][A-Za-z0-9$_-]*([.][A-Za-z$_][A-Za-z0-9$_-]*|\\[[A-Za-z][A-Za-z0-9]*=[^]=\"]+\\]|\\[\"[^]\"]+\"\\])*$')
                          - message: path must not refer to apiVersion, kind or status, or to metadata other than a single label or annotation
                            reason: FieldValueForbidden
                            rule: '!self.matches(''^(apiVersion|kind|status|metadata)([.]|\\[|$)'') || self.matches(''^metadata[.](labels|annotations)[.\\[][^.\\[]'')'
                        value:
                          description: The value, which can be any JSON value except null. A map or list replaces the existing value entirely.
                          x-kubernetes-preserve-unknown-fields: true
                      required:
                      - path
                      - value
                      type: object
                    maxItems: 16
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - kind
                - name
                type: object
                x-kubernetes-validations:
                - fieldPath: .kind
                  message: kind must be Deployment, StatefulSet or DaemonSet unless apiVersion is set to another API group, such as batch/v1 for a CronJob
                  reason: FieldValueInvalid
                  rule: (has(self.apiVersion) && self.apiVersion != 'apps/v1') || self.kind in ['Deployment', 'StatefulSet', 'DaemonSet']
                - message: namespace is required for apps/v1 workloads
                  reason: FieldValueRequired
                  rule: (has(self.apiVersion) && self.apiVersion != 'apps/v1') || has(self.__namespace__)
                - fieldPath: .apiVersion
                  message: the API group is immutable; delete the rollout and create a new one to target a different object
                  reason: FieldValueInvalid
                  rule: '(has(self.apiVersion) ? self.apiVersion.split(''/'')[0] : ''apps'') == (has(oldSelf.apiVersion) ? oldSelf.apiVersion.split(''/'')[0] : ''apps'')'
                - fieldPath: .name
                  message: name must contain {{cluster}} if and only if location is Hub, where each cluster has its own object
                  reason: FieldValueInvalid
                  rule: (has(self.location) && self.location == 'Hub') == self.name.contains('{{cluster}}')
                - message: location is immutable; delete the rollout and create a new one to target different objects
                  reason: FieldValueInvalid
                  rule: '(has(self.location) ? self.location : ''Member'') == (has(oldSelf.location) ? oldSelf.location : ''Member'')'
                - fieldPath: .images
                  message: at least one of images or set is required
                  reason: FieldValueRequired
                  rule: has(self.images) || has(self.set)
                - message: namespace is immutable; delete the rollout and create a new one to target a different object
                  reason: FieldValueInvalid
                  rule: has(self.__namespace__) == has(oldSelf.__namespace__)
                - fieldPath: .set
                  message: set cannot be added to or removed from an apps/v1 workload; delete the rollout and create a new one
                  reason: FieldValueInvalid
                  rule: (has(self.apiVersion) && self.apiVersion != 'apps/v1') || has(self.set) == has(oldSelf.set)
            type: object
            x-kubernetes-validations:
            - fieldPath: .targetClusters
              message: at least one of targetClusters or clusterSelector is required, unless rolloutStrategy has stages
              reason: FieldValueRequired
              rule: (has(self.targetClusters) && size(self.targetClusters) > 0) || has(self.clusterSelector) || (has(self.rolloutStrategy) && has(self.rolloutStrategy.stages))
            - fieldPath: .workload
              message: workload cannot be removed once set; delete the rollout instead
              reason: FieldValueRequired
              rule: '!has(oldSelf.workload) || has(self.workload)'
            - fieldPath: .manifests
              message: workload and manifests are mutually exclusive
              reason: FieldValueInvalid
              rule: '!has(self.workload) || !has(self.manifests) || size(self.manifests) == 0'
            - fieldPath: .manifests
              message: 'manifests cannot be removed once set; to delete the objects, set manifests: []; to keep them, delete the rollout'
              reason: FieldValueRequired
              rule: '!has(oldSelf.manifests) || size(oldSelf.manifests) == 0 || has(self.artifact) || has(self.manifests)'
            - fieldPath: .workload
              message: workload is required when an override sets images
              reason: FieldValueRequired
              rule: '!has(self.overrides) || self.overrides.all(one, !has(one.images)) || has(self.workload)'
            - fieldPath: .manifests
              message: manifests is required when an override sets jsonPatch
              reason: FieldValueRequired
              rule: '!has(self.overrides) || self.overrides.all(one, !has(one.jsonPatch)) || has(self.artifact) || (has(self.manifests) && size(self.manifests) > 0)'
            - fieldPath: .overrides
              message: overrides may only set images for containers that are listed in workload.images
              reason: FieldValueInvalid
              rule: '!has(self.overrides) || !has(self.workload) || self.overrides.all(one, !has(one.images) || (has(self.workload.images) && one.images.all(container, container in self.workload.images)))'
            - fieldPath: .artifact
              message: artifact is mutually exclusive with workload and manifests; if undo set the other field, use kubectl replace
              reason: FieldValueInvalid
              rule: '!has(self.artifact) || (!has(self.workload) && (!has(self.manifests) || size(self.manifests) == 0))'
            - fieldPath: .artifact
              message: 'artifact cannot be removed once set; to delete the objects, set manifests: []; to keep them, delete the rollout'
              reason: FieldValueRequired
              rule: '!has(oldSelf.artifact) || has(self.artifact) || has(self.manifests)'
            - fieldPath: .variants
              message: variants require manifests or artifact; to vary images, use overrides
              reason: FieldValueInvalid
              rule: '!has(self.variants) || size(self.variants) == 0 || has(self.artifact) || (has(self.manifests) && size(self.manifests) > 0)'
            - fieldPath: .rolloutStrategy
              message: exactly one of rolloutStrategy and strategyRef is required
              reason: FieldValueInvalid
              rule: has(self.rolloutStrategy) != has(self.strategyRef)
          status:
            default:
              observedGeneration: -1
            description: |-
              The most recently observed state of the rollout. Its size is bounded; the controller serves the state of every
              cluster over HTTP.
            nullable: true
            properties:
              acceptedRevision:
                description: The revision of the last successful run that was not rolled back.
                maxLength: 64
                nullable: true
                type: string
              analysisTemplates:
                description: The RolloutAnalysisTemplates that the run has pinned, by name.
                items:
                  description: The version of a RolloutAnalysisTemplate that a run uses.
                  properties:
                    generation:
                      description: The metadata.generation of the pinned version.
                      format: int64
                      type: integer
                    name:
                      description: The name of the template.
                      maxLength: 63
                      type: string
                    outdated:
                      description: Whether the template has been edited or deleted since it was pinned.
                      type: boolean
                  required:
                  - generation
                  - name
                  type: object
                maxItems: 136
                type: array
                x-kubernetes-list-type: atomic
              approval:
                description: Whether a step needs manual approval.
                enum:
                - Required
                nullable: true
                type: string
              availableActions:
                description: |-
                  The actions that a RolloutAction can apply to the latest run now, even if the run has ended: Approve, Abort,
                  Rollback, Expedite, Retry, Resume or AcceptHub. Retry refers to the revision of the spec, unless that revision is
                  queued. Approve and Resume are listed only while the rollout waits for them. RBAC is not considered.
                items:
                  maxLength: 64
                  type: string
                maxItems: 16
                type: array
                x-kubernetes-list-type: atomic
              checkpoint:
                description: What the controller needs to recover the outcomes of runs after a store loss. The format is internal.
                maxLength: 65536
                type: string
              clusters:
                description: The clusters that need attention, followed by those that are partially updated or have retained objects. At most 50.
                items:
                  description: A cluster that needs attention.
                  properties:
                    message:
                      default: ''
                      description: A human-readable message that describes the problem.
                      maxLength: 512
                      type: string
                    name:
                      description: The name of the cluster.
                      maxLength: 63
                      type: string
                    state:
                      description: The state of the cluster, in CamelCase.
                      maxLength: 64
                      type: string
                  required:
                  - name
                  - state
                  type: object
                maxItems: 50
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              conditions:
                default: []
                description: The conditions Accepted, Ready, Reconciling, Stalled, Degraded and Complete, following the kstatus conventions.
                items:
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              counts:
                default:
                  assigned: 0
                  deferred: 0
                  failed: 0
                  healthy: 0
                  notStarted: 0
                  partial: 0
                  rolledBack: 0
                  rollingBack: 0
                  skipped: 0
                  total: 0
                  unreachable: 0
                  updating: 0
                description: The number of clusters in each state.
                properties:
                  assigned:
                    default: 0
                    description: The number of clusters that have been assigned the revision, whether or not they are healthy.
                    format: int32
                    type: integer
                  deferred:
                    default: 0
                    description: |-
                      The number of unreachable clusters whose wave has started and that were not healthy at the revision when last
                      seen. Their update is deferred until they are reachable.
                    format: int32
                    type: integer
                  failed:
                    default: 0
                    description: |-
                      The number of clusters that failed in this run. Each is also counted in its current state, unless it has left
                      the rollout.
                    format: int32
                    type: integer
                  healthy:
                    default: 0
                    description: The number of clusters that are healthy at the revision.
                    format: int32
                    type: integer
                  notStarted:
                    default: 0
                    description: The number of clusters that have not been assigned the revision yet.
                    format: int32
                    type: integer
                  partial:
                    default: 0
                    description: |-
                      The number of healthy clusters that still run pods of an older template because of a pod canary or a StatefulSet
                      partition.
                    format: int32
                    type: integer
                  rolledBack:
                    default: 0
                    description: The number of clusters that have been rolled back to their previous state.
                    format: int32
                    type: integer
                  rollingBack:
                    default: 0
                    description: The number of clusters that are rolling back to their previous state.
                    format: int32
                    type: integer
                  skipped:
                    default: 0
                    description: |-
                      The number of clusters that are excluded because they do not have the workload (ifMissing: Skip). They are not
                      counted in total.
                    format: int32
                    type: integer
                  total:
                    default: 0
                    description: The number of planned clusters.
                    format: int32
                    type: integer
                  unreachable:
                    default: 0
                    description: The number of planned clusters whose agent is unreachable.
                    format: int32
                    type: integer
                  updating:
                    default: 0
                    description: The number of reachable clusters that have been assigned the revision and are not currently healthy.
                    format: int32
                    type: integer
                type: object
              deployedScopes:
                description: |-
                  The scopes of the manifests that clusters have or are getting. Once the manifests are emptied, those of the last objects.
                  Changing the rollout and acting on it require permission in them, in addition to the scopes of the spec.
                properties:
                  kinds:
                    description: |-
                      The kinds of the rollout's cluster-scoped objects, in lowercase and qualified with their API group, for example
                      storageclass.storage.k8s.io. No duplicates. At most 100.
                    items:
                      maxLength: 317
                      minLength: 1
                      type: string
                    maxItems: 100
                    type: array
                    x-kubernetes-list-type: set
                  namespaces:
                    description: The namespaces of the rollout's objects, without duplicates. At most 100.
                    items:
                      maxLength: 317
                      minLength: 1
                      type: string
                    maxItems: 100
                    type: array
                    x-kubernetes-list-type: set
                type: object
              expeditedBy:
                description: The user who expedited the current run, followed by the reason.
                maxLength: 1024
                nullable: true
                type: string
              finishedAt:
                description: The time at which the current run ended.
                format: date-time
                nullable: true
                type: string
              gate:
                description: The state of the analysis gate, which shows whether metrics are checked before steps advance.
                nullable: true
                properties:
                  measuredAt:
                    description: The evaluation time of the queries. Evaluating them at this time reproduces the result.
                    format: date-time
                    nullable: true
                    type: string
                  message:
                    description: |-
                      A human-readable message that gives the measured value and the threshold of the deciding series, or of one of
                      the passing series.
                    maxLength: 512
                    type: string
                  mode:
                    description: |-
                      What the controller does at the end of a pause when no metric source is configured (`gates.whenUnconfigured` in its
                      configuration).
                    enum:
                    - Hold
                    - TimerOnly
                    nullable: true
                    type: string
                  queries:
                    description: |-
                      The latest Prometheus queries for the series in message, if it is not passing. For a success rate, these are the
                      good and total queries. After a gate has failed, they are the queries that failed it. Each is truncated to 2048
                      characters.
                    items:
                      maxLength: 2048
                      type: string
                    maxItems: 2
                    type: array
                    x-kubernetes-list-type: atomic
                  verdict:
                    description: The verdict of a measurement or of a whole gate.
                    enum:
                    - Pass
                    - Fail
                    - Inconclusive
                    - NoData
                    nullable: true
                    type: string
                  warnings:
                    description: |-
                      Findings that do not hold the run but may make the gate blind, such as a query that returned no series in its
                      preflight. At most 8.
                    items:
                      maxLength: 1024
                      type: string
                    maxItems: 8
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - message
                type: object
              healthySummary:
                default: ''
                description: |-
                  The number of clusters that are healthy at the revision out of all planned clusters, for display, such as "5/10"
                  or "5/10 (2 partial)". It is the column UPDATED, and says nothing about clusters on other revisions. After a
                  rollback, it adds what the clusters run again, such as "0/4 (4 healthy at v1)" or "0/4 (1 rolled back)".
                maxLength: 40
                type: string
              notMeasured:
                description: |-
                  Whether acceptedRevision succeeded although no analysis had passed: its run had nothing to measure or only timers, was
                  expedited, or changed nothing. Only the health of the pods was checked.
                type: boolean
              observedGeneration:
                default: 0
                description: The metadata.generation that this status reflects, or -1 until the controller has seen the rollout.
                format: int64
                type: integer
              pendingApprovals:
                description: |-
                  The weight of each approval that the current stage still needs, in ascending order, with 0 for approvalBefore.
                  An approval that an edit would evade becomes an approvalBefore. At most 33.
                items:
                  format: int32
                  type: integer
                maxItems: 33
                type: array
                x-kubernetes-list-type: atomic
              phase:
                description: A high-level summary of where a rollout is in its lifecycle.
                enum:
                - Pending
                - Progressing
                - Verifying
                - Paused
                - Holding
                - RollingBack
                - RolledBack
                - Succeeded
                - Failed
                nullable: true
                type: string
              podCanaries:
                description: |-
                  The workloads in which a step with pods has updated only some pods, from the time that those pods are healthy. At
                  most 10 are listed.
                items:
                  description: A workload in which only some pods have the revision.
                  properties:
                    cluster:
                      description: The name of the cluster.
                      maxLength: 63
                      type: string
                    old:
                      default: 0
                      description: The number of pods that do not have the revision.
                      format: int32
                      type: integer
                    replicas:
                      description: The workload's spec.replicas. The canary pods of a Deployment run in addition to these.
                      format: int32
                      type: integer
                    sharedObjects:
                      description: |-
                        The changed objects that the cluster's old pods use too, such as "ConfigMap shop/settings". If set, the canary is not
                        compared with the old pods, and they may restart in a rollback.
                      maxLength: 330
                      type: string
                    updated:
                      description: The number of pods that have the revision.
                      format: int32
                      type: integer
                    workload:
                      description: The workload, such as "Deployment shop/checkout".
                      maxLength: 330
                      type: string
                  required:
                  - cluster
                  - replicas
                  - updated
                  - workload
                  type: object
                maxItems: 10
                type: array
                x-kubernetes-list-type: atomic
              policies:
                description: The RolloutPolicy objects that match the run on at least one cluster, by name. At most 32 are listed.
                items:
                  description: A RolloutPolicy that matches a rollout.
                  properties:
                    name:
                      description: The name of the RolloutPolicy.
                      maxLength: 253
                      type: string
                    requirements:
                      description: A human-readable summary of what the policy requires.
                      maxLength: 512
                      type: string
                  required:
                  - name
                  - requirements
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-type: atomic
              quarantinedRevisions:
                description: |-
                  The revisions that were rolled back, oldest first. They are not rolled out again unless a user retries them with
                  a RolloutAction (action Retry). At most 64.
                items:
                  description: |-
                    The identifier of an immutable payload: the first 32 hexadecimal digits of the SHA-256 of its canonical JSON. It has
                    128 bits because approvals refer to a revision, so it must be infeasible to craft two payloads with the same one.
                  maxLength: 64
                  type: string
                maxItems: 64
                type: array
                x-kubernetes-list-type: atomic
              queuedRevision:
                description: |-
                  The revision of the spec, while it waits for the current run to finish: with onNewRevision: Queue, or if it
                  has an image that a user has rolled back.
                maxLength: 64
                nullable: true
                type: string
              recentActions:
                description: The outcomes of the last 16 actions, oldest first, for users who cannot read RolloutActions.
                items:
                  description: An action that the controller has processed.
                  properties:
                    message:
                      description: The message of the action's status. A later action can clear it.
                      maxLength: 1024
                      type: string
                    outcome:
                      description: 'The outcome of the action: Applied or Rejected.'
                      enum:
                      - Pending
                      - Applied
                      - Rejected
                      type: string
                    rejection:
                      description: What the action has rejected. Set only for an Abort or Rollback that was applied.
                      nullable: true
                      properties:
                        reasonHash:
                          description: A hash of the action's reason, by which a repeated command is recognized.
                          maxLength: 32
                          type: string
                        revision:
                          description: The rejected revision.
                          maxLength: 64
                          type: string
                      required:
                      - reasonHash
                      - revision
                      type: object
                    uid:
                      description: The metadata.uid of the RolloutAction.
                      maxLength: 64
                      type: string
                  required:
                  - outcome
                  - uid
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-type: atomic
              revision:
                description: The revision (payload hash) of the current run.
                maxLength: 64
                nullable: true
                type: string
              revisions:
                description: The revisions that clusters may run or return to, and that of the spec, oldest first. At most 32.
                items:
                  description: A revision and its description.
                  properties:
                    availableActions:
                      description: |-
                        The actions that a RolloutAction can apply to the revision now, with or without a run in progress: Rollback,
                        Expedite or Retry.
                      items:
                        maxLength: 64
                        type: string
                      maxItems: 16
                      type: array
                      x-kubernetes-list-type: atomic
                    commit:
                      description: The commit, from the rollout's org.opencontainers.image.revision annotation.
                      maxLength: 64
                      type: string
                    declaredVersion:
                      description: The rollout's org.opencontainers.image.version annotation, such as the version of a chart. Unset for images.
                      maxLength: 64
                      type: string
                    revision:
                      description: The hash of the payload.
                      maxLength: 64
                      type: string
                    source:
                      description: An HTTP or HTTPS link to the source, from the rollout's org.opencontainers.image.source annotation.
                      maxLength: 256
                      type: string
                    version:
                      description: |-
                        The display name: declaredVersion if that is new, or else the tags of the images that the revision changes. If an
                        earlier revision has the same name, the start of the hash follows, as in v2+ccaf0e5. Unset if unknown.
                      maxLength: 64
                      type: string
                  required:
                  - revision
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-type: atomic
              rollback:
                description: |-
                  The accepted revision, if kubectl clusterrollout rollback can reject it. It stays set while later runs progress
                  or fail.
                nullable: true
                properties:
                  previousRevision:
                    description: |-
                      The revision that is accepted again after a rollback. Unset after the first successful run, whose rollback
                      restores the state from before the rollout.
                    maxLength: 64
                    nullable: true
                    type: string
                  revision:
                    description: The revision that a rollback removes and quarantines.
                    maxLength: 64
                    type: string
                  windowEndsAt:
                    description: The time until which the analysis continues (rollback.window). Unset if the window is not open.
                    format: date-time
                    nullable: true
                    type: string
                required:
                - revision
                type: object
              rollbackScopes:
                description: The further scopes that a rollback of a finished run would restore objects in. That action requires permission in them.
                properties:
                  kinds:
                    description: |-
                      The kinds of the rollout's cluster-scoped objects, in lowercase and qualified with their API group, for example
                      storageclass.storage.k8s.io. No duplicates. At most 100.
                    items:
                      maxLength: 317
                      minLength: 1
                      type: string
                    maxItems: 100
                    type: array
                    x-kubernetes-list-type: set
                  namespaces:
                    description: The namespaces of the rollout's objects, without duplicates. At most 100.
                    items:
                      maxLength: 317
                      minLength: 1
                      type: string
                    maxItems: 100
                    type: array
                    x-kubernetes-list-type: set
                type: object
              rolledBackImages:
                description: |-
                  The images that users have rolled back, oldest first. A new revision with one of them waits for resume. At most 64
                  are listed.
                items:
                  maxLength: 512
                  type: string
                maxItems: 64
                type: array
                x-kubernetes-list-type: atomic
              run:
                default: 0
                description: The number of the current run, starting at 1. A run is one attempt to bring the fleet to a revision.
                format: int64
                type: integer
              runs:
                description: |-
                  The runs in progress, oldest first. With onNewRevision: Pipeline there can be up to 8, and the other fields
                  describe the latest run.
                items:
                  description: A run in progress.
                  properties:
                    approval:
                      description: Whether a step needs manual approval.
                      enum:
                      - Required
                      nullable: true
                      type: string
                    availableActions:
                      description: |-
                        The actions that a RolloutAction can apply to the run now: Approve, Abort, Rollback, Expedite, Retry or Resume.
                        Approve and Resume are listed only while the rollout waits for them.
                      items:
                        maxLength: 64
                        type: string
                      maxItems: 16
                      type: array
                      x-kubernetes-list-type: atomic
                    passedStages:
                      description: The stages that the run has passed, without those that it skipped. At most 17.
                      items:
                        maxLength: 63
                        type: string
                      maxItems: 17
                      type: array
                      x-kubernetes-list-type: atomic
                    revision:
                      description: The revision of the run.
                      maxLength: 64
                      type: string
                    run:
                      description: The number of the run.
                      format: int64
                      type: integer
                    stage:
                      description: The stage that the run is in or waits for. Unset for a rollout without stages.
                      maxLength: 63
                      type: string
                    step:
                      default: 0
                      description: The current step of the stage, starting at 1. It is 0 until the stage's approvalBefore is given.
                      format: int32
                      type: integer
                    version:
                      description: The display name of the revision. Unset if it has none.
                      maxLength: 64
                      type: string
                    waitingOn:
                      description: What the run waits for.
                      properties:
                        details:
                          description: What the message leaves out, such as the reports of further clusters.
                          items:
                            maxLength: 1024
                            type: string
                          maxItems: 8
                          type: array
                          x-kubernetes-list-type: atomic
                        message:
                          description: What happened and where. A hold of the gate also says whether users may be affected, and what is exposed.
                          maxLength: 1024
                          type: string
                        nextSteps:
                          description: What a user can do to end the wait, the safe choice or the most likely remedy first. Every hold has at least one.
                          items:
                            description: Something that a user can do to end a wait.
                            properties:
                              command:
                                description: The command that does it, if any. Words in capitals, such as REASON, are placeholders.
                                maxLength: 1024
                                nullable: true
                                type: string
                              description:
                                description: What to do, without a final period.
                                maxLength: 1024
                                type: string
                            required:
                            - description
                            type: object
                          maxItems: 8
                          type: array
                          x-kubernetes-list-type: atomic
                        queries:
                          description: The Prometheus queries behind the message. Each is truncated to 2048 characters.
                          items:
                            maxLength: 2048
                            type: string
                          maxItems: 2
                          type: array
                          x-kubernetes-list-type: atomic
                        reason:
                          description: A machine-readable reason in CamelCase, for example Pause, MemberHealth, TargetMissing or NoPayload.
                          maxLength: 64
                          type: string
                        until:
                          description: The time at which the wait ends automatically, if any.
                          format: date-time
                          nullable: true
                          type: string
                      required:
                      - message
                      - reason
                      type: object
                  required:
                  - revision
                  - run
                  - waitingOn
                  type: object
                maxItems: 8
                type: array
                x-kubernetes-list-type: atomic
              settledRun:
                default: 0
                description: The number of the last run that has ended other than by being superseded, or 0 if there is none.
                format: int64
                type: integer
              stage:
                description: The name of the current stage. Unset for a rollout without stages.
                maxLength: 63
                type: string
              stages:
                description: |-
                  The stages of the current run, in order. The implicit last stage is listed if it has clusters. Unset for a rollout
                  without stages. At most 64.
                items:
                  description: The progress of one stage in the current run.
                  properties:
                    failed:
                      default: 0
                      description: The number of the stage's clusters that failed in this run.
                      format: int32
                      type: integer
                    healthy:
                      default: 0
                      description: The number of the stage's clusters that are healthy at the revision.
                      format: int32
                      type: integer
                    name:
                      description: The name of the stage.
                      maxLength: 63
                      type: string
                    pendingApprovals:
                      description: The weight of each approval that the stage still needs, in ascending order, with 0 for approvalBefore.
                      items:
                        format: int32
                        type: integer
                      maxItems: 33
                      type: array
                      x-kubernetes-list-type: atomic
                    phase:
                      description: |-
                        How far the run has come in the stage: Pending, Progressing, Succeeded, Skipped or Failed. A rollback does not
                        change the phase of the stages that had succeeded.
                      enum:
                      - Pending
                      - Progressing
                      - Succeeded
                      - Skipped
                      - Failed
                      type: string
                    running:
                      description: The revision that the stage runs, which may be that of an earlier run. Unset until a run has reached the stage.
                      nullable: true
                      properties:
                        healthy:
                          default: 0
                          description: The number of the stage's clusters that are healthy at the revision.
                          format: int32
                          type: integer
                        revision:
                          description: The hash of the payload.
                          maxLength: 64
                          type: string
                        version:
                          description: The display name of the revision. Unset if it has none.
                          maxLength: 64
                          type: string
                      required:
                      - revision
                      type: object
                    total:
                      default: 0
                      description: The number of clusters in the stage.
                      format: int32
                      type: integer
                  required:
                  - name
                  - phase
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-type: atomic
              startedAt:
                description: The time at which the current run started.
                format: date-time
                nullable: true
                type: string
              step:
                default: 0
                description: |-
                  The current step of the stage, starting at 1 and including any implicit final step. It is 0 while the stage waits
                  for its approvalBefore.
                format: int32
                type: integer
              stepSummary:
                default: ''
                description: The current step and the total number of steps for display, such as "2/3".
                maxLength: 16
                type: string
              strategy:
                description: The RolloutStrategy that the run has pinned. Unset for an inline strategy.
                nullable: true
                properties:
                  generation:
                    description: The metadata.generation of the pinned version.
                    format: int64
                    type: integer
                  name:
                    description: The name of the strategy.
                    maxLength: 63
                    type: string
                  onNewRevision:
                    description: The onNewRevision of the pinned version.
                    enum:
                    - Supersede
                    - Queue
                    - Pipeline
                    type: string
                  outdated:
                    description: Whether the strategy has been edited or deleted since it was pinned.
                    type: boolean
                required:
                - generation
                - name
                - onNewRevision
                type: object
              strategyHasApprovals:
                description: |-
                  Whether the strategy in strategyRef has approvals. Changing the reference or the clusters, and deleting the
                  rollout, then require the approve verb.
                type: boolean
              unmeasured:
                description: |-
                  What the gate skipped for acceptedRevision, each with the cause, such as "requests to Deployment shop/worker (no request
                  series) on cluster prod-eu". At most 8.
                items:
                  maxLength: 512
                  type: string
                maxItems: 8
                type: array
                x-kubernetes-list-type: atomic
              version:
                description: The display name of that revision, such as an image tag or a chart version. Unset if it has none.
                maxLength: 64
                type: string
              versionSummary:
                description: |-
                  The version for display, or the short revision if there is none. After a rollback, it leads with the version that
                  most clusters run, such as "v1 (v2 rolled back)". A run that holds before its first update shows "v1 (v2 held)".
                maxLength: 160
                type: string
              waitingOn:
                description: The reason that the rollout is waiting. Unset when the rollout has finished.
                nullable: true
                properties:
                  details:
                    description: What the message leaves out, such as the reports of further clusters.
                    items:
                      maxLength: 1024
                      type: string
                    maxItems: 8
                    type: array
                    x-kubernetes-list-type: atomic
                  message:
                    description: What happened and where. A hold of the gate also says whether users may be affected, and what is exposed.
                    maxLength: 1024
                    type: string
                  nextSteps:
                    description: What a user can do to end the wait, the safe choice or the most likely remedy first. Every hold has at least one.
                    items:
                      description: Something that a user can do to end a wait.
                      properties:
                        command:
                          description: The command that does it, if any. Words in capitals, such as REASON, are placeholders.
                          maxLength: 1024
                          nullable: true
                          type: string
                        description:
                          description: What to do, without a final period.
                          maxLength: 1024
                          type: string
                      required:
                      - description
                      type: object
                    maxItems: 8
                    type: array
                    x-kubernetes-list-type: atomic
                  queries:
                    description: The Prometheus queries behind the message. Each is truncated to 2048 characters.
                    items:
                      maxLength: 2048
                      type: string
                    maxItems: 2
                    type: array
                    x-kubernetes-list-type: atomic
                  reason:
                    description: A machine-readable reason in CamelCase, for example Pause, MemberHealth, TargetMissing or NoPayload.
                    maxLength: 64
                    type: string
                  until:
                    description: The time at which the wait ends automatically, if any.
                    format: date-time
                    nullable: true
                    type: string
                required:
                - message
                - reason
                type: object
              weight:
                default: 0
                description: The percentage of the stage's clusters that the current step may update.
                format: int32
                type: integer
            type: object
        required:
        - spec
        title: ClusterScopeRollout
        type: object
        x-kubernetes-validations:
        - message: metadata.name must be at most 63 characters
          reason: FieldValueInvalid
          rule: size(self.metadata.name) <= 63
        - fieldPath: .spec.dependsOn
          message: a rollout cannot depend on itself
          reason: FieldValueInvalid
          rule: '!has(self.spec.dependsOn) || self.spec.dependsOn.all(one, one.name != self.metadata.name)'
        - fieldPath: .spec.workload
          message: workload cannot be set on a rollout that had manifests; create another rollout
          reason: FieldValueInvalid
          rule: '!has(self.spec.workload) || !has(oldSelf.status) || !has(oldSelf.status.deployedScopes)'
    served: true
    storage: true
    subresources:
      status: {}
