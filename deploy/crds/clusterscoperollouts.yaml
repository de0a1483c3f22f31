# Generated from the types in crds/src by `make fix`; edits here are lost.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    rollout.example.com/release: 0.1.0+be54283c
  name: clusterscoperollouts.rollout.example.com
spec:
  group: rollout.example.com
  names:
    categories:
    - rollouts
    kind: ClusterScopeRollout
    plural: clusterscoperollouts
    shortNames:
    - csro
    singular: clusterscoperollout
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - description: Where the rollout stands
      jsonPath: .status.phase
      name: Phase
      type: string
    - description: Current step of all steps, the implicit last one included
      jsonPath: .status.stepSummary
      name: Step
      type: string
    - description: Percent of the members that the current step may update
      jsonPath: .status.weight
      name: Weight
      type: integer
    - description: Members that are healthy at the revision, of all members planned
      jsonPath: .status.healthySummary
      name: Healthy
      type: string
    - description: What the rollout waits for
      jsonPath: .status.waitingOn.reason
      name: Waiting
      type: string
    - description: Hash of the payload
      jsonPath: .status.revision
      name: Revision
      priority: 1
      type: string
    - description: What the rollout waits for, in words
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
        description: A ClusterScopeRollout brings one change to a fleet of clusters, a few clusters first, and goes on only while they stay healthy.
        properties:
          spec:
            description: The change to roll out, the members that get it, and the steps.
            properties:
              analysis:
                description: |-
                  The measurements during each pause and the soak, and what they must show. Without it the gate of the
                  controller's configuration applies: at least 99.5% of requests succeed. A change of it begins the current pause
                  anew.
                nullable: true
                properties:
                  alerts:
                    description: Alerts that fail the gate while they fire. Without it no alert does.
                    nullable: true
                    properties:
                      clusterLabel:
                        default: cluster
                        description: The label of an alert that names the member. 1 to 128 letters, digits and _, default cluster.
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
                          Labels and the exact values that an alert must have, at least one, at most 16, for example {severity: critical}.
                          It counts when it names an updated member in clusterLabel and began to fire after that was told to change, or
                          names this rollout in the label rollout and began to fire after the run did. One that does fails the gate at any
                          time of the run, whatever failureLimit says.
                        maxProperties: 16
                        minProperties: 1
                        type: object
                      watchdog:
                        description: An alert that always fires, to tell silence from health. Without it no alert is taken for good news.
                        nullable: true
                        properties:
                          alertname:
                            default: Watchdog
                            description: The label alertname of the alert. 1 to 128 characters, default Watchdog.
                            maxLength: 128
                            minLength: 1
                            type: string
                          silentSeconds:
                            default: 300
                            description: |-
                              Seconds without being told of the alert after which it counts as silent; more than Alertmanager's
                              repeat_interval for it. 30 to 86400, default 300.
                            format: int64
                            maximum: 86400.0
                            minimum: 30.0
                            type: integer
                        type: object
                    required:
                    - match
                    type: object
                  background:
                    default: false
                    description: |-
                      True if the metrics are also measured while waves go out and between pauses, from the first healthy updated
                      member until the run ends. One that fails more than failureLimit times there, counted over the whole run, begins
                      the rollback at once, wherever the run stands. It lets no run go on, and what can't be measured there holds
                      nothing: that is left to the pauses, and so is successRate where compare is given. Default false.
                    type: boolean
                  compare:
                    description: |-
                      The comparison of the updated members with a control group in the same time, by the requests that successRate
                      counts: a revision that makes things worse fails even above the minimum, and trouble that has come over both
                      groups holds the run instead of taking it back. It asks for successRate too.
                    nullable: true
                    properties:
                      maxDrop:
                        description: |-
                          The largest drop of the success rate that is allowed on updated members, against the control group, in points:
                          from 99.9%, a drop of "0.3%" leads to 99.6%. From "0%" to "100%", with up to four decimals. The gate fails when
                          the drop is shown to be more; of revisions whose drop is just this, at most 5% fail in a pause, however often
                          they are measured.
                        maxLength: 9
                        pattern: ^(100(\.0{1,4})?|[0-9]{1,2}(\.[0-9]{1,4})?)%$
                        type: string
                      with:
                        description: |-
                          The control group. NotYetUpdated: members of the plan that this run has not reached yet, and that still run what
                          they ran before. When all are updated there is none, and nothing is compared: that is said in status.gate.
                        enum:
                        - NotYetUpdated
                        type: string
                    required:
                    - maxDrop
                    - with
                    type: object
                  failureLimit:
                    default: 0
                    description: |-
                      The number of measurements of one metric, of one member where it is measured for each, that may fail before the
                      gate has failed and the rollback begins. They count anew at each pause. 0 to 1000, default 0: the first one that
                      fails.
                    format: int64
                    maximum: 1000.0
                    minimum: 0.0
                    type: integer
                  from:
                    default: Hub
                    description: |-
                      The program that asks the Prometheus. Hub: the controller. Member: the agent of each updated member asks the
                      Prometheus beside it (--prometheus-url of the agent), where the hub reaches none that knows them; each query is
                      then measured for each member, successRate needs good and total, as the configured ones may name the member by a
                      label that its own Prometheus doesn't have, and prometheus and compare must be left out. Default Hub.
                    enum:
                    - Hub
                    - Member
                    type: string
                  interval:
                    default: 30
                    description: |-
                      Seconds between two measurements of a metric; the last one is always taken at the end of the pause. 5 to 3600,
                      default 30.
                    format: int64
                    maximum: 3600.0
                    minimum: 5.0
                    type: integer
                  maxPause:
                    default: 0
                    description: |-
                      Seconds, from the beginning of a pause, for which the run may go on measuring without being said to hold, where
                      the evidence is not enough yet. 0 to 2592000 (30 days), default 0: it holds as soon as the pause is over.
                    format: int64
                    maximum: 2592000.0
                    minimum: 0.0
                    type: integer
                  metrics:
                    description: Further metrics, at most 16, each with a condition. All must pass.
                    items:
                      description: One metric and what it must be.
                      properties:
                        condition:
                          description: |-
                            The condition that the answer must meet, for example "value < 0.25" or "max <= 3 && count >= 2". `value` is that
                            of the only series, and several series are inconclusive; `min`, `max`, `sum`, `avg` and `count` are over all
                            series. Comparisons are <, <=, >, >=, == and != with a number; && joins them.
                          maxLength: 256
                          minLength: 1
                          type: string
                        name:
                          description: The metric's name, for messages. A DNS label; "success-rate" and "success-rate-drop" are taken.
                          maxLength: 63
                          minLength: 1
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                          type: string
                          x-kubernetes-validations:
                          - message: 'success-rate is the name of analysis.successRate, and success-rate-drop that of analysis.compare: choose another'
                            reason: FieldValueInvalid
                            rule: '!(self in [''success-rate'', ''success-rate-drop''])'
                        query:
                          description: |-
                            PromQL, with the same placeholders as in successRate. One with `{{cluster}}` or `{{labels.KEY}}` is measured for
                            each updated member, any other once for all.
                          maxLength: 2048
                          minLength: 1
                          type: string
                      required:
                      - condition
                      - name
                      - query
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  minSamples:
                    default: 1
                    description: |-
                      The number of measurements of each metric that must have passed or failed, on evidence, before the run goes on;
                      never less than fit into the pause at this interval. 1 to 1000, default 1.
                    format: int64
                    maximum: 1000.0
                    minimum: 1.0
                    type: integer
                  onNoData:
                    default: Hold
                    description: |-
                      The reaction when a pause is over and the latest measurement found nothing to measure: no series, or fewer
                      requests than minRequests. Hold: the run waits, and goes on measuring. Rollback: every touched member returns to
                      what it ran before. Default Hold. Errors and timeouts always hold.
                    enum:
                    - Hold
                    - Rollback
                    type: string
                  prometheus:
                    description: 'The Prometheus that has the metrics. Without it: the first Prometheus of the controller''s configuration.'
                    nullable: true
                    properties:
                      address:
                        description: |-
                          Base URL of another Prometheus in lower case, http or https, for example "https://prometheus.example.com:9090";
                          a host name or IPv4 address, perhaps a port and a path. Its origin (scheme, host and port) must be among
                          gates.allowedPrometheusOrigins of the controller's configuration, which is empty by default; else the run waits
                          (AddressNotAllowed). It is asked without credentials, and redirects are not followed.
                        maxLength: 512
                        minLength: 1
                        nullable: true
                        pattern: ^https?://[a-z0-9]([a-z0-9.-]*[a-z0-9])?(:[0-9]{1,5})?(/[A-Za-z0-9._~/-]*)?$
                        type: string
                      source:
                        description: |-
                          The name of the Prometheus under prometheus.sources in the controller's configuration, where its address and
                          credentials are. One that is not there keeps the run from starting (SourceMissing).
                        maxLength: 63
                        minLength: 1
                        nullable: true
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .source
                      message: give source or address, and not both
                      reason: FieldValueInvalid
                      rule: has(self.source) != has(self.address)
                  successRate:
                    description: |-
                      The share of requests that must succeed. Without it, and without metrics, the gate of the controller's
                      configuration applies (gates.successRate, by default at least 99.5%).
                    nullable: true
                    properties:
                      confidence:
                        description: The confidence with which a success rate is judged.
                        enum:
                        - 90%
                        - 95%
                        - 99%
                        nullable: true
                        type: string
                      good:
                        description: |-
                          PromQL that counts requests that succeeded in the window; one series. `{{cluster}}`, `{{namespace}}`,
                          `{{workload}}`, `{{revision}}`, `{{labels.KEY}}` of the MemberCluster and `{{window}}`, the time since the
                          member became healthy, are filled in. Default: gates.successRate.good of the controller's configuration.
                        maxLength: 2048
                        minLength: 1
                        nullable: true
                        type: string
                      minRequests:
                        description: |-
                          Fewer requests than this are no evidence. 1 to 1000000000. Default: that of the controller's configuration, 100
                          unless it says otherwise.
                        format: int64
                        maximum: 1000000000.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                      minimum:
                        description: |-
                          The least share, from "0%" to "100%", with up to four decimals. Default: that of the controller's configuration,
                          "99.5%" unless it says otherwise.
                        maxLength: 9
                        nullable: true
                        pattern: ^(100(\.0{1,4})?|[0-9]{1,2}(\.[0-9]{1,4})?)%$
                        type: string
                      total:
                        description: |-
                          PromQL that counts all requests in the same window; one series. Default: gates.successRate.total of the
                          controller's configuration.
                        maxLength: 2048
                        minLength: 1
                        nullable: true
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .good
                      message: give good and total together, or neither, to count with the controller's configured queries
                      reason: FieldValueInvalid
                      rule: has(self.good) == has(self.total)
                type: object
                x-kubernetes-validations:
                - fieldPath: .prometheus
                  message: 'with from: Member the agent''s own --prometheus-url is asked: leave prometheus out'
                  reason: FieldValueInvalid
                  rule: '!(has(self.from) && self.from == ''Member'' && has(self.prometheus))'
                - fieldPath: .compare
                  message: 'compare needs one Prometheus that knows both groups: leave it out with from: Member'
                  reason: FieldValueInvalid
                  rule: '!(has(self.from) && self.from == ''Member'' && has(self.compare))'
                - fieldPath: .from
                  message: 'with from: Member give successRate.good and total, or metrics alone: the configured queries may name a label that the member''s own Prometheus doesn''t have'
                  reason: FieldValueInvalid
                  rule: '!(has(self.from) && self.from == ''Member'') || (has(self.successRate) ? has(self.successRate.good) : (has(self.metrics) && size(self.metrics) > 0))'
                - fieldPath: .background
                  message: 'with compare, successRate is measured in pauses alone: give metrics for the background, or leave it out'
                  reason: FieldValueInvalid
                  rule: '!(has(self.background) && self.background && has(self.compare) && (!has(self.metrics) || size(self.metrics) == 0))'
              clusterSelector:
                description: Selects members by the labels of their `MemberCluster`, in addition to targetClusters.
                nullable: true
                properties:
                  matchExpressions:
                    description: Further requirements on labels. At most 32.
                    items:
                      description: One requirement on a label.
                      properties:
                        key:
                          description: Key of the label.
                          maxLength: 317
                          minLength: 1
                          type: string
                        operator:
                          description: The operator by which the label is compared.
                          enum:
                          - In
                          - NotIn
                          - Exists
                          - DoesNotExist
                          type: string
                        values:
                          description: Values for `In` and `NotIn`. At most 64.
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
                      - message: operators In and NotIn need values, Exists and DoesNotExist take none
                        reason: FieldValueInvalid
                        rule: 'self.operator in [''In'', ''NotIn''] ? (has(self.values) && size(self.values) > 0) : (!has(self.values) || size(self.values) == 0)'
                    maxItems: 32
                    type: array
                  matchLabels:
                    additionalProperties:
                      maxLength: 63
                      type: string
                    description: Labels and the exact values that a member must have. At most 32.
                    maxProperties: 32
                    type: object
                type: object
                x-kubernetes-validations:
                - message: 'an empty clusterSelector selects nothing on purpose; for all members write matchExpressions: [{key: rollout.example.com/member, operator: Exists}]'
                  reason: FieldValueInvalid
                  rule: (has(self.matchLabels) && size(self.matchLabels) > 0) || (has(self.matchExpressions) && size(self.matchExpressions) > 0)
              enforce:
                description: |-
                  True if drift is repaired after the rollout has Succeeded: images that somebody else has set are set back. With
                  false it is then only reported, in status.clusters (Drifted). While a run is active drift is repaired either
                  way, or what the run measures would be worthless; after RolledBack and Failed it is only reported either way.
                  Where another field manager sets its image three times within an hour, repair stops (Contended). Default
                  true.
                type: boolean
              forceConflicts:
                description: |-
                  True if fields are taken over that belong to another field manager in a member and differ there, as kubectl
                  apply --server-side --force-conflicts does; only with manifests. With false such a member is not touched, and
                  fails with field and manager in its message. It is no part of the payload: a change of it starts no run. Default
                  false.
                type: boolean
              healthCheckExprs:
                description: |-
                  The conditions under which objects of some kinds are healthy, as CEL expressions; for kinds that the agents have
                  no rule for, or another one than is meant. Only with manifests, or workload.set. An expression that can't be read keeps the run
                  from starting. They are a part of the payload: a change of them starts a new run. At most 32.
                items:
                  description: |-
                    The conditions under which objects of a kind are healthy, as CEL expressions. The names and their meaning are those
                    of healthCheckExprs in a Kustomization of Flux.
                  properties:
                    apiVersion:
                      description: API group and version of the objects, for example example.com/v1. They are meant in every version of that group.
                      maxLength: 317
                      minLength: 1
                      pattern: ^([-a-z0-9.]+/)?[a-z0-9]+$
                      type: string
                    current:
                      description: |-
                        True when an object is what it is meant to be, for example status.phase == 'Running'. An expression sees the
                        fields at the top of the object: metadata, spec, status and others. One that is missing is an error, and the
                        object counts as in progress then; has(status.phase) asks for a field further down.
                      maxLength: 1024
                      minLength: 1
                      type: string
                    failed:
                      description: True when an object can't become what it is meant to be. It is asked second.
                      maxLength: 1024
                      type: string
                    inProgress:
                      description: True while an object is on its way. It is asked first.
                      maxLength: 1024
                      type: string
                    kind:
                      description: 'Kind of the objects. Default: all kinds of the group for which no other entry names the kind.'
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
                  The change: whole objects, which each member gets by server-side apply. They are made where they are missing; an
                  object that an earlier revision had and this one does not is deleted, if the rollout has made it. Of any kind
                  that the agents may write (manifests in the values of their chart), but Secret. 1 to 100 objects with
                  apiVersion, kind, metadata.name and, if their kind has one, metadata.namespace; none twice; at most 192 KiB as
                  JSON. Either this or workload. A change of it starts a new run.
                items:
                  type: object
                  x-kubernetes-embedded-resource: true
                  x-kubernetes-preserve-unknown-fields: true
                maxItems: 100
                type: array
                x-kubernetes-list-type: atomic
                x-kubernetes-validations:
                - message: 'a Secret can''t be rolled out: whoever may read rollouts could read it'
                  reason: FieldValueForbidden
                  rule: self.all(one, one.kind != 'Secret' || one.apiVersion != 'v1')
              overrides:
                description: |-
                  The overrides for some of the members, part of the change: a change of them starts a new run, too. Each is for
                  the members that its clusterSelector selects, and replaces images of containers that workload.images names, or
                  patches one of manifests. Of several for the same member and container, or object, the last one counts. A
                  member's labels count when it is told what to run; a later change of them changes nothing until the next run. At
                  most 32, and 8 KiB as JSON.
                items:
                  description: |-
                    The change for some of the members, instead of what the others get: other images of workload, or one of manifests
                    with a patch.
                  properties:
                    clusterSelector:
                      description: |-
                        The members that the override is for, by the labels of their MemberCluster. For one member: matchLabels:
                        {rollout.example.com/member: NAME}.
                      properties:
                        matchExpressions:
                          description: Further requirements on labels. At most 32.
                          items:
                            description: One requirement on a label.
                            properties:
                              key:
                                description: Key of the label.
                                maxLength: 317
                                minLength: 1
                                type: string
                              operator:
                                description: The operator by which the label is compared.
                                enum:
                                - In
                                - NotIn
                                - Exists
                                - DoesNotExist
                                type: string
                              values:
                                description: Values for `In` and `NotIn`. At most 64.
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
                            - message: operators In and NotIn need values, Exists and DoesNotExist take none
                              reason: FieldValueInvalid
                              rule: 'self.operator in [''In'', ''NotIn''] ? (has(self.values) && size(self.values) > 0) : (!has(self.values) || size(self.values) == 0)'
                          maxItems: 32
                          type: array
                        matchLabels:
                          additionalProperties:
                            maxLength: 63
                            type: string
                          description: Labels and the exact values that a member must have. At most 32.
                          maxProperties: 32
                          type: object
                      type: object
                      x-kubernetes-validations:
                      - message: 'an empty clusterSelector selects nothing on purpose; for all members write matchExpressions: [{key: rollout.example.com/member, operator: Exists}]'
                        reason: FieldValueInvalid
                        rule: (has(self.matchLabels) && size(self.matchLabels) > 0) || (has(self.matchExpressions) && size(self.matchExpressions) > 0)
                    images:
                      additionalProperties:
                        maxLength: 512
                        minLength: 1
                        pattern: ^[^\s]+$
                        type: string
                      description: |-
                        The images that these members get instead, by container name, for containers that workload.images names. 1 to 32
                        entries; an image has 1 to 512 characters. Only with workload.
                      maxProperties: 32
                      minProperties: 1
                      type: object
                    jsonPatch:
                      description: |-
                        A JSON patch (RFC 6902) on that object, as it stands in manifests: 1 to 32 operations. One that does not apply,
                        or changes which object it is, keeps the run from starting. Only with manifests.
                      items:
                        description: One operation of a JSON patch (RFC 6902).
                        properties:
                          from:
                            description: The place from which move and copy take the value, as a JSON pointer.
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
                            description: The place in the object, as a JSON pointer, for example /spec/replicas; "~1" stands for "/" within a name.
                            maxLength: 512
                            pattern: ^(/.*)?$
                            type: string
                          value:
                            description: The value for add, replace and test; it can be any.
                            nullable: true
                            x-kubernetes-preserve-unknown-fields: true
                        required:
                        - op
                        - path
                        type: object
                        x-kubernetes-validations:
                        - fieldPath: .op
                          message: from belongs to move and copy, and to no other operation
                          reason: FieldValueInvalid
                          rule: 'self.op in [''move'', ''copy''] ? has(self.from) : !has(self.from)'
                      maxItems: 32
                      minItems: 1
                      type: array
                      x-kubernetes-list-type: atomic
                    target:
                      description: |-
                        The object of manifests that jsonPatch is for. Of several overrides for the same member and object the last one
                        counts.
                      nullable: true
                      properties:
                        apiVersion:
                          description: 'API group and version of the object; default: any.'
                          maxLength: 317
                          type: string
                        kind:
                          description: Kind of the object.
                          maxLength: 63
                          minLength: 1
                          type: string
                        name:
                          description: Name of the object.
                          maxLength: 253
                          minLength: 1
                          type: string
                        namespace:
                          description: 'Namespace of the object; default: any, or none.'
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
                    message: give images or jsonPatch
                    reason: FieldValueInvalid
                    rule: has(self.images) != has(self.jsonPatch)
                  - fieldPath: .target
                    message: target and jsonPatch belong together
                    reason: FieldValueInvalid
                    rule: has(self.target) == has(self.jsonPatch)
                maxItems: 32
                type: array
                x-kubernetes-list-type: atomic
              paused:
                description: |-
                  True stops new work and the clock of a pause, which keeps its remaining time. Repair of drift and rollback go
                  on. Set at creation, the rollout is planned and observed only. Default false.
                type: boolean
              revisionHistoryLimit:
                description: |-
                  The number of runs that are kept beside the latest one, with how they ended and the payload that each brought,
                  to look at (kubectl clusterrollout history) and to go back to (kubectl clusterrollout undo). The oldest go
                  first; the last that succeeded stays. 1 to 100, default 20.
                format: int32
                maximum: 100.0
                minimum: 1.0
                type: integer
              rollback:
                default:
                  maxConcurrency: 100%
                  mode: Automatic
                  scope: Fleet
                description: The way to treat members that fail.
                properties:
                  maxConcurrency:
                    default: 100%
                    description: |-
                      The most members that may be going back at once in a rollback: a number of at least 1, or a percentage of the
                      members that were touched, rounded up. Default "100%".
                    maximum: 100000.0
                    minimum: 1.0
                    nullable: true
                    pattern: ^(100|[1-9][0-9]?)%$
                    x-kubernetes-int-or-string: true
                  mode:
                    default: Automatic
                    description: |-
                      The way in which members go back. Automatic: a member that fails, that is passes its deadline or is unhealthy
                      for 60 seconds after having been healthy, goes back to what it ran before, and past maxFailures every touched
                      member does. Manual: nothing goes back; the run holds until the members are healthy or the payload changes.
                      Default Automatic.
                    enum:
                    - Automatic
                    - Manual
                    type: string
                  scope:
                    default: Fleet
                    description: |-
                      The members that go back when more than maxFailures have failed. Fleet: every member that this rollout has
                      touched since it last succeeded. Member: only those that fail; those in flux are waited for, those that are
                      healthy keep the revision, and the run ends as Failed. Either way the revision is in quarantine. Default Fleet.
                    enum:
                    - Fleet
                    - Member
                    type: string
                type: object
              rolloutStrategy:
                description: The strategy by which the change spreads.
                properties:
                  canary:
                    description: Canary steps.
                    properties:
                      soakSeconds:
                        description: |-
                          Seconds that the whole fleet must stay healthy after the implicit last step before the rollout is
                          Succeeded. 0 to 2592000 (30 days); default: the longest pause of the steps.
                        format: int64
                        maximum: 2592000.0
                        minimum: 0.0
                        nullable: true
                        type: integer
                      steps:
                        description: |-
                          Steps, in order; after the last one comes an implicit step to 100 percent. 1 to 32 steps whose
                          setWeight never decreases.
                        items:
                          description: One step of a rollout.
                          properties:
                            approval:
                              description: The approval that a step needs.
                              enum:
                              - Required
                              nullable: true
                              type: string
                            pause:
                              description: |-
                                Whole seconds to wait after all members of the step are healthy. 0 to 2592000 (30 days), default 0:
                                go on as soon as they are healthy.
                              format: int64
                              maximum: 2592000.0
                              minimum: 0.0
                              nullable: true
                              type: integer
                            setWeight:
                              description: |-
                                Percent of the members that run the change after this step, those of earlier steps included;
                                rounded up, at least one member. 1 to 100.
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
                  failureTolerance:
                    default: Soft
                    description: |-
                      The limit up to which failures may overshoot maxFailures. Soft: members in flux are limited by maxConcurrency
                      alone, so all of them may turn out to fail. Strict: no more members are in flux than may still fail, and one, so
                      failures never exceed maxFailures by more than the one that ends the run; this is slower. Default Soft.
                    enum:
                    - Soft
                    - Strict
                    type: string
                  maxConcurrency:
                    default: 10%
                    description: |-
                      The most members that may be in flux, that is assigned and not yet healthy, at once: a number of at least 1, or
                      a percentage of the members planned up to the current step, rounded up. Default "10%".
                    maximum: 100000.0
                    minimum: 1.0
                    nullable: true
                    pattern: ^(100|[1-9][0-9]?)%$
                    x-kubernetes-int-or-string: true
                  maxFailures:
                    default: 0
                    description: |-
                      The most members that may fail before all of the rollout rolls back: a number, or a percentage of the members
                      planned up to the current step, rounded down. A member that fails goes back to what it ran before, at once and
                      alone; one failure more than this, or none healthy, and every touched member goes back. Default 0: the first
                      failure rolls back.
                    maximum: 100000.0
                    minimum: 0.0
                    nullable: true
                    pattern: ^(100|[1-9]?[0-9])%$
                    x-kubernetes-int-or-string: true
                  maxUnreachable:
                    default: 0
                    description: |-
                      The most members of the waves begun that may be silent without holding the run: a number, or a percentage of the
                      members planned up to the current step, rounded down. It is a budget of its own: silence is no failure. A silent
                      member is not waited for; it is owed the revision, and gets it when it is heard again. Default 0: the first
                      silent one holds the run.
                    maximum: 100000.0
                    minimum: 0.0
                    nullable: true
                    pattern: ^(100|[1-9]?[0-9])%$
                    x-kubernetes-int-or-string: true
                  minReadySeconds:
                    default: 0
                    description: |-
                      Seconds that a member must be healthy without a break before it counts as healthy; until then it is in flux.
                      Part of progressDeadlineSeconds, and less than it. 0 to 86399, default 0: it counts at once.
                    format: int64
                    maximum: 86399.0
                    minimum: 0.0
                    type: integer
                  order:
                    description: |-
                      The order in which members are updated, and how failure domains such as regions share the risk. Default: the
                      named members in their order, then the selected ones by name.
                    nullable: true
                    properties:
                      maxPerDomain:
                        description: |-
                          The most members of one domain that may be in flux at once, beside maxConcurrency: a number of at least 1, or a
                          percentage of the rollout's members in that domain, rounded up. It doesn't limit a rollback. Default: no limit.
                        maximum: 100000.0
                        minimum: 1.0
                        nullable: true
                        pattern: ^(100|[1-9][0-9]?)%$
                        x-kubernetes-int-or-string: true
                      priorityLabel:
                        description: |-
                          Label of MemberCluster objects whose value, a whole number, says who comes first: the smaller the earlier.
                          Members without it, or with something else in it, come after all others. Default: none comes first.
                        maxLength: 317
                        minLength: 1
                        nullable: true
                        pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                        type: string
                      spreadBy:
                        description: |-
                          Label of MemberCluster objects that names the failure domain, for example topology.kubernetes.io/region. Members
                          of the same priority are taken from one domain after the other, and one of each domain is kept for the end, so
                          that no early wave has a whole domain in it. Members without the label are a domain of their own. Default: no
                          domains.
                        maxLength: 317
                        minLength: 1
                        nullable: true
                        pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: give priorityLabel, spreadBy or both
                      reason: FieldValueRequired
                      rule: has(self.priorityLabel) || has(self.spreadBy)
                    - fieldPath: .maxPerDomain
                      message: maxPerDomain needs spreadBy, which says what a domain is
                      reason: FieldValueInvalid
                      rule: '!has(self.maxPerDomain) || has(self.spreadBy)'
                  progressDeadlineSeconds:
                    default: 600
                    description: |-
                      Seconds that one member may take from its assignment until it is healthy. A member that takes longer has
                      failed; its return may take as long again. 1 to 86400, default 600.
                    format: int64
                    maximum: 86400.0
                    minimum: 1.0
                    type: integer
                required:
                - canary
                type: object
                x-kubernetes-validations:
                - fieldPath: .minReadySeconds
                  message: 'minReadySeconds must be less than progressDeadlineSeconds: no member would ever be healthy in time'
                  reason: FieldValueInvalid
                  rule: self.minReadySeconds < self.progressDeadlineSeconds
              targetClusters:
                description: |-
                  Names of `MemberCluster` objects, in the order in which they are updated: the first are the canaries.
                  No name twice, at most 512; larger fleets use clusterSelector. Members that the selector adds come
                  after these, by name. A name without `MemberCluster` keeps the rollout waiting (TargetMissing).
                items:
                  maxLength: 63
                  minLength: 1
                  pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                  type: string
                maxItems: 512
                type: array
                x-kubernetes-list-type: atomic
                x-kubernetes-validations:
                - message: a member may be named only once
                  reason: FieldValueDuplicate
                  rule: self.all(a, self.exists_one(b, a == b))
              workload:
                description: |-
                  The change: images or other fields of one object that exists in each member. Without it the rollout is accepted and
                  waits (NoPayload). A change of it starts a new run.
                nullable: true
                properties:
                  apiVersion:
                    description: API group and version of the object, for example argoproj.io/v1alpha1. The group is immutable. Default apps/v1.
                    maxLength: 317
                    minLength: 1
                    pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?v[a-z0-9]+$
                    type: string
                  ifMissing:
                    description: |-
                      The way to treat a member that doesn't have the object, or not all of these containers and list elements, when it is
                      first asked what it runs. Hold: the run holds and names the member. Skip: the member is left out of the rollout, of
                      its percentages too, and nothing is touched there; when the object appears it joins the steps that have not begun,
                      or gets the accepted revision after them. It is no part of the payload: a change of it starts no run. Default
                      Hold.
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
                      containers that are not named keep their image. If `set` is used too, or the kind is not of apps/v1, the image of an
                      init container must be given in `set`. 1 to 32 entries; an image has 1 to 512 characters.
                    maxProperties: 32
                    minProperties: 1
                    type: object
                    x-kubernetes-validations:
                    - message: 'each key must be the name of a container: a DNS label of at most 63 characters'
                      reason: FieldValueInvalid
                      rule: self.all(name, name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$') && size(name) <= 63)
                  kind:
                    description: |-
                      Kind of the object: Deployment, StatefulSet or DaemonSet, or one of another API group that the agents may write
                      (manifests in the values of their chart), such as Application, OCIRepository, HelmRelease, Rollout or CloneSet.
                      No Secret. Immutable.
                    maxLength: 63
                    minLength: 1
                    pattern: ^[A-Za-z][A-Za-z0-9]*$
                    type: string
                    x-kubernetes-validations:
                    - message: 'kind is immutable: delete the rollout and create one for the other workload'
                      reason: FieldValueInvalid
                      rule: self == oldSelf
                    - message: 'a Secret can''t be rolled out: whoever may read rollouts could read it'
                      reason: FieldValueForbidden
                      rule: self != 'Secret'
                  location:
                    description: |-
                      The place of the objects. Member: each member has one. Hub: they are on the hub, one for each member, such as the
                      Applications of one Argo CD that looks after all clusters. The hub's own agent changes them; the members need none.
                      Immutable. Default Member.
                    enum:
                    - Member
                    - Hub
                    type: string
                  name:
                    description: |-
                      Name of the object in each member. With location Hub the name has `{{cluster}}` for the member's name, as in
                      `checkout-{{cluster}}`. Immutable.
                    maxLength: 253
                    minLength: 1
                    pattern: ^([a-z0-9]|\{\{cluster\}\})(([-a-z0-9.]|\{\{cluster\}\})*([a-z0-9]|\{\{cluster\}\}))?$
                    type: string
                    x-kubernetes-validations:
                    - message: 'name is immutable: delete the rollout and create one for the other workload'
                      reason: FieldValueInvalid
                      rule: self == oldSelf
                  namespace:
                    description: Namespace of the object in each member; none for kinds that are in no namespace. Immutable.
                    maxLength: 63
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                    x-kubernetes-validations:
                    - message: 'namespace is immutable: delete the rollout and create one for the other workload'
                      reason: FieldValueInvalid
                      rule: self == oldSelf
                  set:
                    description: |-
                      The fields to set, and their values. For example, for an Application of Argo CD: `path: spec.source.targetRevision,
                      value: v1.4.2`. 1 to 16 entries, none within another one; at most 4 KiB as JSON.
                    items:
                      description: A field of an object, and its value.
                      properties:
                        path:
                          description: |-
                            The path of the field: names with dots between them; `[name=app]` for the element of a list whose field `name` is
                            app, and `["example.com/team"]` for a name with dots or slashes. For example
                            `spec.template.spec.containers[name=app].image`. Not apiVersion, kind or status, and of metadata single labels and
                            annotations only. At most 512 characters.
                          maxLength: 512
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: path must be as in spec.template.spec.containers[name=app].image, or metadata.annotations["example.com/team"]
                            reason: FieldValueInvalid
                            rule: self.matches('^[A-Za-z$_][A-Za-z0-9$_-]*([.][A-Za-z$_][A-Za-z0-9$_-]*|\\[[A-Za-z][A-Za-z0-9]*=[^]=\"]+\\]|\\[\"[^]\"]+\"\\])*$')
                          - message: path must not be of apiVersion, kind or status, and of metadata only a single label or annotation
                            reason: FieldValueForbidden
                            rule: '!self.matches(''^(apiVersion|kind|status|metadata)([.]|\\[|$)'') || self.matches(''^metadata[.](labels|annotations)[.\\[][^.\\[]'')'
                        value:
                          description: 'The value: anything but null. A map or a list replaces the whole of what is there.'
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
                  message: kind must be Deployment, StatefulSet or DaemonSet; one of another API group needs its apiVersion, too
                  reason: FieldValueInvalid
                  rule: (has(self.apiVersion) && self.apiVersion != 'apps/v1') || self.kind in ['Deployment', 'StatefulSet', 'DaemonSet']
                - message: namespace must be given
                  reason: FieldValueRequired
                  rule: (has(self.apiVersion) && self.apiVersion != 'apps/v1') || has(self.__namespace__)
                - fieldPath: .apiVersion
                  message: 'the API group is immutable: delete the rollout and create one for the other object'
                  reason: FieldValueInvalid
                  rule: '(has(self.apiVersion) ? self.apiVersion.split(''/'')[0] : ''apps'') == (has(oldSelf.apiVersion) ? oldSelf.apiVersion.split(''/'')[0] : ''apps'')'
                - fieldPath: .name
                  message: 'name must have {{cluster}} with location: Hub, where each member has an object of its own, and only there'
                  reason: FieldValueInvalid
                  rule: (has(self.location) && self.location == 'Hub') == self.name.contains('{{cluster}}')
                - message: 'location is immutable: delete the rollout and create one for the other objects'
                  reason: FieldValueInvalid
                  rule: '(has(self.location) ? self.location : ''Member'') == (has(oldSelf.location) ? oldSelf.location : ''Member'')'
                - fieldPath: .images
                  message: give images, set or both
                  reason: FieldValueRequired
                  rule: has(self.images) || has(self.set)
                - message: 'namespace is immutable: delete the rollout and create one for the other object'
                  reason: FieldValueInvalid
                  rule: has(self.__namespace__) == has(oldSelf.__namespace__)
                - fieldPath: .set
                  message: 'set can''t be added to images or taken away again: delete the rollout and create one with both'
                  reason: FieldValueInvalid
                  rule: (has(self.apiVersion) && self.apiVersion != 'apps/v1') || has(self.set) == has(oldSelf.set)
            required:
            - rolloutStrategy
            type: object
            x-kubernetes-validations:
            - fieldPath: .targetClusters
              message: name at least one member in targetClusters, or give a clusterSelector
              reason: FieldValueRequired
              rule: (has(self.targetClusters) && size(self.targetClusters) > 0) || has(self.clusterSelector)
            - fieldPath: .workload
              message: 'workload can''t be taken away again: delete the rollout instead'
              reason: FieldValueRequired
              rule: '!has(oldSelf.workload) || has(self.workload)'
            - fieldPath: .manifests
              message: give workload or manifests, not both
              reason: FieldValueInvalid
              rule: '!has(self.workload) || !has(self.manifests) || size(self.manifests) == 0'
            - fieldPath: .manifests
              message: 'manifests can''t be taken away again: delete the rollout instead'
              reason: FieldValueRequired
              rule: '!has(oldSelf.manifests) || size(oldSelf.manifests) == 0 || (has(self.manifests) && size(self.manifests) > 0)'
            - fieldPath: .workload
              message: images of overrides replace those of workload, which is missing
              reason: FieldValueRequired
              rule: '!has(self.overrides) || self.overrides.all(one, !has(one.images)) || has(self.workload)'
            - fieldPath: .manifests
              message: jsonPatch of overrides changes one of manifests, which are missing
              reason: FieldValueRequired
              rule: '!has(self.overrides) || self.overrides.all(one, !has(one.jsonPatch)) || (has(self.manifests) && size(self.manifests) > 0)'
            - fieldPath: .overrides
              message: an override may replace the images of containers that workload.images names, and no others
              reason: FieldValueInvalid
              rule: '!has(self.overrides) || !has(self.workload) || self.overrides.all(one, !has(one.images) || (has(self.workload.images) && one.images.all(container, container in self.workload.images)))'
          status:
            description: 'The state of the rollout. Bounded in size: the state of every member is served by the controller over HTTP.'
            nullable: true
            properties:
              acceptedRevision:
                description: Hash of the payload of the last run that succeeded.
                maxLength: 64
                nullable: true
                type: string
              approval:
                description: The approval that a step needs.
                enum:
                - Required
                nullable: true
                type: string
              clusters:
                description: Members that need attention, and after them those that are partial; at most 50.
                items:
                  description: A member that needs attention.
                  properties:
                    message:
                      default: ''
                      description: 'The message for people: what is the matter.'
                      maxLength: 512
                      type: string
                    name:
                      description: Name of the member.
                      maxLength: 63
                      type: string
                    state:
                      description: The member's state, in a word.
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
                description: The conditions Accepted, Ready, Reconciling, Stalled, Degraded and Complete, in the meaning of kstatus.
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
                  failed: 0
                  healthy: 0
                  inFlux: 0
                  notStarted: 0
                  owed: 0
                  partial: 0
                  returned: 0
                  returning: 0
                  skipped: 0
                  total: 0
                  unreachable: 0
                description: Members by state.
                properties:
                  assigned:
                    default: 0
                    description: Members that are told to run the revision, whether healthy yet or not.
                    format: int32
                    type: integer
                  failed:
                    default: 0
                    description: Failures in this run. Each member among them is also counted where it stands now, unless it has left.
                    format: int32
                    type: integer
                  healthy:
                    default: 0
                    description: Members that are healthy at the revision.
                    format: int32
                    type: integer
                  inFlux:
                    default: 0
                    description: Members that are told to run the revision, not silent, and not (or no longer) healthy.
                    format: int32
                    type: integer
                  notStarted:
                    default: 0
                    description: Members that are not told to run the revision yet.
                    format: int32
                    type: integer
                  owed:
                    default: 0
                    description: |-
                      Members that are silent, and were not healthy at the revision when last heard, though their wave has begun: they
                      are owed it.
                    format: int32
                    type: integer
                  partial:
                    default: 0
                    description: 'Healthy members that also run pods of an older template: the partition of their StatefulSet keeps them.'
                    format: int32
                    type: integer
                  returned:
                    default: 0
                    description: Members that are back to what they ran before.
                    format: int32
                    type: integer
                  returning:
                    default: 0
                    description: Members that are told to go back to what they ran before, and not back yet.
                    format: int32
                    type: integer
                  skipped:
                    default: 0
                    description: 'Members that are left out because they don''t have the workload (ifMissing: Skip). They are not in total.'
                    format: int32
                    type: integer
                  total:
                    default: 0
                    description: All planned members.
                    format: int32
                    type: integer
                  unreachable:
                    default: 0
                    description: Planned members whose agent is silent.
                    format: int32
                    type: integer
                type: object
              finishedAt:
                description: The time at which the current run ended.
                format: date-time
                nullable: true
                type: string
              gate:
                description: 'The state of the gate: whether metrics were checked before steps advanced.'
                nullable: true
                properties:
                  measuredAt:
                    description: 'The moment that these queries were about: asked about it again, Prometheus says the same.'
                    format: date-time
                    nullable: true
                    type: string
                  message:
                    description: |-
                      The message for people: the series that decides it, or one of those that pass, what was measured, and what it
                      must be.
                    maxLength: 512
                    type: string
                  mode:
                    description: |-
                      The controller's reaction at the end of a pause when no metric source is configured (`gates.whenUnconfigured` of its
                      configuration).
                    enum:
                    - Hold
                    - TimerOnly
                    nullable: true
                    type: string
                  queries:
                    description: |-
                      The last queries to Prometheus about the series that the message speaks of, where that does not pass: of a
                      success rate the query for good requests and that for all. Each is cut after 1024 characters. After a failed
                      gate: the queries that failed it.
                    items:
                      maxLength: 1024
                      type: string
                    maxItems: 2
                    type: array
                    x-kubernetes-list-type: atomic
                  verdict:
                    description: The verdict of a measurement, or of a gate as a whole.
                    enum:
                    - Pass
                    - Fail
                    - Inconclusive
                    - NoData
                    nullable: true
                    type: string
                required:
                - message
                type: object
              healthySummary:
                default: ''
                description: 'Members that are healthy at the revision, of all planned, for people: "5/10", or "5/10 (2 partial)".'
                maxLength: 40
                type: string
              observedGeneration:
                default: 0
                description: metadata.generation that this status speaks of.
                format: int64
                type: integer
              phase:
                description: The state of a rollout, in a word.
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
              quarantinedRevisions:
                description: |-
                  Hashes of payloads that were rolled back, at most 64, the latest last. This rollout rolls none of them out again
                  unless a person retries it (RolloutAction Retry).
                items:
                  description: |-
                    Name of an immutable payload: the first 32 hexadecimal digits of the SHA-256 of its canonical JSON.
                    128 bits, because an approval names a revision: nobody can make two payloads that have the same one.
                  maxLength: 64
                  type: string
                maxItems: 64
                type: array
                x-kubernetes-list-type: atomic
              revision:
                description: Hash of the payload of the current run.
                maxLength: 64
                nullable: true
                type: string
              run:
                default: 0
                description: 'Number of the run: one attempt to bring the fleet to a revision. The first is 1.'
                format: int64
                type: integer
              settledRun:
                default: 0
                description: |-
                  Number of the last run that succeeded or was rolled back, 0 before the first. What members ran before that run
                  is no longer where a rollback takes them.
                format: int64
                type: integer
              startedAt:
                description: The time at which the current run started.
                format: date-time
                nullable: true
                type: string
              step:
                default: 0
                description: Current step, from 1; the implicit last step is counted.
                format: int32
                type: integer
              stepSummary:
                default: ''
                description: 'Current step of all steps, for people: "2/3".'
                maxLength: 16
                type: string
              waitingOn:
                description: The reason why the rollout waits; absent when it is done.
                nullable: true
                properties:
                  message:
                    description: The message for people, with names, numbers and what to do.
                    maxLength: 1024
                    type: string
                  reason:
                    description: A word for programs, for example Pause, MemberHealth, TargetMissing, NoPayload.
                    maxLength: 64
                    type: string
                  until:
                    description: The time at which the wait ends by itself, if it does.
                    format: date-time
                    nullable: true
                    type: string
                required:
                - message
                - reason
                type: object
              weight:
                default: 0
                description: Percent of the members that the current step may update.
                format: int32
                type: integer
            type: object
        required:
        - spec
        title: ClusterScopeRollout
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name: at most 63 characters'
          reason: FieldValueInvalid
          rule: size(self.metadata.name) <= 63
    served: true
    storage: true
    subresources:
      status: {}
