# Code generated from crds/src by `make fix`. DO NOT EDIT.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    rollout.example.com/release: 0.1.0+7dc41e35
  name: rolloutpolicies.rollout.example.com
spec:
  group: rollout.example.com
  names:
    categories:
    - clusterrollout-api
    kind: RolloutPolicy
    plural: rolloutpolicies
    shortNames:
    - ropol
    singular: rolloutpolicy
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A RolloutPolicy restricts how and when rollouts update the clusters and namespaces that it selects. All matching policies apply, and no policy blocks a rollback.
        properties:
          spec:
            description: The clusters and namespaces that a policy selects, and what it requires there.
            properties:
              allowExpedite:
                description: |-
                  Whether an expedited run may skip anything on the selected clusters. Every matching policy must allow it.
                  Defaults to false.
                type: boolean
              allowedStrategies:
                description: |-
                  The names of the RolloutStrategy objects, one of which a rollout must reference in strategyRef. 1 to 32. By
                  default, any strategy is allowed, including an inline one.
                items:
                  maxLength: 63
                  minLength: 1
                  pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                  type: string
                maxItems: 32
                minItems: 1
                type: array
                x-kubernetes-list-type: set
              clusterSelector:
                description: Selects clusters by the labels of their MemberCluster. By default, the policy selects all clusters.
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
              namespaces:
                description: |-
                  The namespaces in the selected clusters. The policy matches a payload that changes or prunes an object in one of
                  them, or a cluster-scoped object. At most 256. By default, the policy matches every payload.
                items:
                  maxLength: 63
                  minLength: 1
                  pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                  type: string
                maxItems: 256
                minItems: 1
                type: array
                x-kubernetes-list-type: set
              windows:
                description: |-
                  The times at which updates may start. If there are Allow windows, one of them must be active. No Deny window may
                  be active. At most 32. By default, updates may start at any time.
                items:
                  description: A recurring period (schedule and duration), or a single one (start, end or both).
                  properties:
                    description:
                      description: The reason for the window, which is shown to users whose rollouts wait. At most 256 characters.
                      maxLength: 256
                      type: string
                    duration:
                      description: |-
                        The length of a recurring window, as seconds or a string such as 90m or 7h. 1s to 30d. This is elapsed time,
                        also across a daylight saving change.
                      maximum: 2592000.0
                      minimum: 1.0
                      nullable: true
                      pattern: ^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$|^[1-9][0-9]?d((1?[0-9]|2[0-3])h)?([1-5]?[0-9]m)?([1-5]?[0-9]s)?$
                      x-kubernetes-int-or-string: true
                      x-kubernetes-validations:
                      - message: must be 1s to 30d, as a number of seconds or a string such as 90s, 1h30m or 7d
                        rule: 'type(self) in [int] || (self.charAt(2) == ''d'' ? self <= ''30d'' : self.charAt(1) == ''d'' || duration(self) >= duration(''1s'') && duration(self) <= duration(''2592000s''))'
                    end:
                      description: The end of a single window, in RFC 3339 format. By default, the window never ends.
                      format: date-time
                      maxLength: 40
                      nullable: true
                      type: string
                    kind:
                      description: Whether updates may start during the window (Allow) or not (Deny). Deny takes precedence.
                      enum:
                      - Allow
                      - Deny
                      type: string
                    schedule:
                      description: The start times of a recurring window, as a cron expression with five fields, for example `0 9 * * 1-4`.
                      maxLength: 128
                      minLength: 1
                      nullable: true
                      type: string
                    start:
                      description: The start of a single window, in RFC 3339 format. By default, the window has already started.
                      format: date-time
                      maxLength: 40
                      nullable: true
                      type: string
                    timeZone:
                      description: The IANA time zone of the schedule, for example Europe/Berlin. Defaults to UTC.
                      maxLength: 64
                      minLength: 1
                      nullable: true
                      type: string
                  required:
                  - kind
                  type: object
                  x-kubernetes-validations:
                  - message: schedule and duration must be set together
                    reason: FieldValueInvalid
                    rule: has(self.schedule) == has(self.duration)
                  - message: set either schedule and duration, or start and end
                    reason: FieldValueInvalid
                    rule: '!has(self.schedule) || !(has(self.start) || has(self.end))'
                  - message: timeZone requires schedule; write start and end with an offset, such as 2027-12-24T00:00:00+01:00
                    reason: FieldValueInvalid
                    rule: has(self.schedule) || !has(self.timeZone)
                  - message: end must be after start
                    reason: FieldValueInvalid
                    rule: '!has(self.start) || !has(self.end) || self.start < self.end'
                  - message: schedule must have five fields (minute, hour, day of month, month and day of week), such as 0 9 * * 1-4
                    reason: FieldValueInvalid
                    rule: '!has(self.schedule) || self.schedule.matches(''^ *(@[a-z]+|[^ ]+( +[^ ]+){4}) *$'')'
                  - message: timeZone must be an IANA time zone, such as Europe/Berlin
                    reason: FieldValueInvalid
                    rule: '!has(self.timeZone) || timestamp(''2026-01-01T00:00:00Z'').getHours(self.timeZone) >= 0'
                maxItems: 32
                type: array
                x-kubernetes-list-type: atomic
            type: object
        required:
        - spec
        title: RolloutPolicy
        type: object
        x-kubernetes-validations:
        - message: metadata.name must be a DNS label of at most 63 characters
          reason: FieldValueInvalid
          rule: self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$') && size(self.metadata.name) <= 63
    served: true
    storage: true
