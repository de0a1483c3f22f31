# Code generated from crds/src by `make fix`. DO NOT EDIT.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    rollout.example.com/release: 0.1.0+f9303399
  name: rolloutstrategies.rollout.example.com
spec:
  group: rollout.example.com
  names:
    categories:
    - clusterrollout-api
    kind: RolloutStrategy
    plural: rolloutstrategies
    shortNames:
    - rostrat
    singular: rolloutstrategy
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
        description: A RolloutStrategy is a strategy that rollouts reference in strategyRef, and that a RolloutPolicy can require. A run pins its strategy when it starts, so editing or deleting a strategy does not affect a run in progress.
        properties:
          spec:
            description: How a change progresses across the clusters.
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
        required:
        - spec
        title: RolloutStrategy
        type: object
        x-kubernetes-validations:
        - message: metadata.name must be a DNS label of at most 63 characters
          reason: FieldValueInvalid
          rule: self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$') && size(self.metadata.name) <= 63
    served: true
    storage: true
