# Code generated from crds/src by `make fix`. DO NOT EDIT.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    rollout.example.com/release: 0.1.0+4db5da74
  name: rolloutactions.rollout.example.com
spec:
  group: rollout.example.com
  names:
    categories:
    - clusterrollout-api
    kind: RolloutAction
    plural: rolloutactions
    shortNames:
    - roact
    singular: rolloutaction
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - description: Name of the rollout
      jsonPath: .spec.rollout.name
      name: Rollout
      type: string
    - description: Requested action
      jsonPath: .spec.action
      name: Action
      type: string
    - description: Run number
      jsonPath: .spec.run
      name: Run
      type: integer
    - description: Stage name
      jsonPath: .spec.stage
      name: Stage
      type: string
    - description: Step number, starting at 1
      jsonPath: .spec.step
      name: Step
      type: integer
    - description: User who requested the action
      jsonPath: .spec.user
      name: User
      type: string
    - description: Outcome of the action
      jsonPath: .status.outcome
      name: Outcome
      type: string
    - description: Reason given by the user
      jsonPath: .spec.reason
      name: Reason
      priority: 1
      type: string
    - description: Details about the outcome
      jsonPath: .status.message
      name: Message
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'A RolloutAction is a user''s request to act on a run of a ClusterScopeRollout: approve a stage or step, abort, roll back, expedite, retry, resume, or accept a restored hub. The controller processes it once and records the outcome in the status.'
        properties:
          spec:
            description: |-
              An action on one run of a rollout. The spec records the run, step and revision that the user saw, so that a stale
              action is rejected. Immutable.
            properties:
              action:
                description: |-
                  The action to perform. Approve: continues past a step whose approval is Required, or ends the hold
                  PodCanaryUnsupported if an approval guards the pods. Abort: ends the run and rolls
                  back every updated cluster. Retry: rolls out a rolled-back or failed revision again, reassigns it to clusters
                  whose failure was tolerated or that failed to catch up, or restarts expired deadlines. Resume: continues a run
                  that waits with reason RecordsUnreadable, StoreRebuilt, EarlierRevisionRejected, RollbackBlocked, NoRequestMetrics, BaselineFailing,
                  UnchangedClustersFailing, PodCanaryUnsupported, PodCanaryNoTraffic, TrafficDropped, SlowerThanBaseline,
                  ManualUndo, DeletionUnconfirmed, TagMoved or EarlierStageFailing. AcceptHub: accepts the current state of the hub, which releases all rollouts that are on hold
                  with reason HubRestored.
                  Rollback: rejects a revision, during its run or after it, and rolls back every cluster that has it. For a first
                  installation of manifests, this deletes the objects that it created. Expedite: takes a revision past the queue,
                  pauses and soaks.
                enum:
                - Approve
                - Abort
                - Rollback
                - Expedite
                - Retry
                - Resume
                - AcceptHub
                type: string
              effect:
                description: |-
                  The ID of the effect that the dashboard described to the user. If set, the action is rejected if it would have
                  another effect, for example because the run is now on a different hold. At most 128 characters.
                maxLength: 128
                type: string
              reason:
                description: |-
                  A free-form reason for the action. Required for every action except Approve. At most 1024 characters. Defaults
                  to empty.
                maxLength: 1024
                type: string
              revision:
                description: |-
                  The revision (payload hash) that the action applies to. For Approve, Abort and Resume, this is the rollout's
                  status.revision. For Retry, it is the revision of the spec, or status.acceptedRevision to retry clusters that
                  failed to catch up to that revision. For Rollback, it is the revision to reject: one that is in progress or
                  superseded, the accepted one, or the previously accepted one while a cluster still runs it. A
                  quarantined revision changes nothing. For Expedite, it is the revision of the spec or of the current run.
                  AcceptHub accepts any value. An action for a different revision is rejected. 1 to 64 characters.
                maxLength: 64
                minLength: 1
                type: string
              rollout:
                description: The rollout that the action applies to.
                properties:
                  name:
                    description: The rollout's metadata.name. 1 to 63 characters.
                    maxLength: 63
                    minLength: 1
                    type: string
                  uid:
                    description: The rollout's metadata.uid, which distinguishes it from a deleted rollout of the same name. 1 to 64 characters.
                    maxLength: 64
                    minLength: 1
                    type: string
                required:
                - name
                - uid
                type: object
              run:
                description: |-
                  The rollout's status.run, or a run in status.runs, as the user saw it, starting at 1. The stage, step and revision
                  are those of that run. An action for a different run is rejected, except
                  for Expedite, AcceptHub, and Rollback of a revision that has not started over since.
                format: int64
                minimum: 1.0
                type: integer
              scopes:
                default: {}
                description: |-
                  The namespaces and cluster-scoped kinds of the rollout's spec and of its status.deployedScopes. The Rollback of a
                  finished run also lists status.rollbackScopes. An action that lacks one is rejected, except for AcceptHub.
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
              stage:
                description: |-
                  The rollout's status.stage as the user saw it. Approve applies to this stage only. Empty for a rollout without
                  stages.
                maxLength: 63
                type: string
              step:
                description: |-
                  The rollout's status.step as the user saw it, including any implicit final step. Approve applies to this step
                  only. The other actions apply to the whole run, and the step records how far it had progressed. Step 0 is a
                  stage's approvalBefore. 0 to 33.
                format: int32
                maximum: 33.0
                minimum: 0.0
                type: integer
              user:
                description: |-
                  The name of the requesting user as authenticated by the API server (see "kubectl auth whoami"). Any other name
                  is rejected. The user needs RBAC permission for the action's verb (approve, abort, expedite, retry or resume) in
                  every scope of the rollout, or for accept-hub on the rollout itself. Rollback needs abort. 1 to 512 characters.
                maxLength: 512
                minLength: 1
                type: string
            required:
            - action
            - revision
            - rollout
            - run
            - step
            - user
            type: object
            x-kubernetes-validations:
            - message: spec is immutable; create a new RolloutAction instead
              reason: FieldValueInvalid
              rule: self == oldSelf
            - fieldPath: .reason
              message: reason is required for every action except Approve
              reason: FieldValueRequired
              rule: self.action == 'Approve' || (has(self.reason) && size(self.reason) > 0)
          status:
            description: The observed state of an action.
            nullable: true
            properties:
              at:
                description: The time at which the action was processed. Unset while the outcome is Pending.
                format: date-time
                nullable: true
                type: string
              message:
                description: |-
                  A human-readable message that describes the effect of the action, what it is waiting for, or why it was rejected
                  and what to do instead.
                maxLength: 1024
                type: string
              outcome:
                default: Pending
                description: 'The outcome of the action: Pending, Applied or Rejected. Defaults to Pending.'
                enum:
                - Pending
                - Applied
                - Rejected
                type: string
            type: object
        required:
        - spec
        title: RolloutAction
        type: object
    served: true
    storage: true
    subresources:
      status: {}
