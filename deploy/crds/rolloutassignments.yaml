# Generated from the types in crds/src by `make fix`; edits here are lost.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    rollout.example.com/release: 0.1.0+dac742b6
  name: rolloutassignments.rollout.example.com
spec:
  group: rollout.example.com
  names:
    categories:
    - rollouts
    kind: RolloutAssignment
    plural: rolloutassignments
    shortNames:
    - roas
    singular: rolloutassignment
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.intent
      name: Intent
      type: string
    - jsonPath: .spec.revision
      name: Revision
      type: string
    - jsonPath: .status.outcome
      name: Outcome
      type: string
    - jsonPath: .status.message
      name: Message
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A RolloutAssignment is the assignment of the hub to this cluster for one rollout. The agent writes and obeys it; people only read it.
        properties:
          spec:
            description: |-
              The assignment "on this member, make this rollout be at this revision". Its object has the rollout's name; on the hub, where many members' objects may be,
              that and the member's.
            properties:
              deadlineSeconds:
                description: Seconds from taking up this assignment until the workload must be healthy.
                format: int64
                maximum: 86400.0
                minimum: 1.0
                type: integer
              expectedHash:
                description: |-
                  Hash (32 hexadecimal digits) of what was observed before, that is the images of all containers, or the snapshot
                  of the objects; only for Apply. The agent answers PreviousChanged, and applies nothing, when there is neither
                  this nor what is assigned.
                maxLength: 64
                nullable: true
                type: string
              fence:
                description: Position in the order of all assignments; an agent never goes back to a lower one.
                properties:
                  epoch:
                    description: The number that rises when the store is restored from a backup or rebuilt.
                    format: int64
                    type: integer
                  generation:
                    description: 'Revision of the assignment in the store: one counter for all of them.'
                    format: int64
                    type: integer
                required:
                - epoch
                - generation
                type: object
              intent:
                description: The action that the agent is to take.
                enum:
                - Observe
                - Apply
                - Return
                - Withdraw
                type: string
              manifests:
                description: The objects that are meant. Either this or workload.
                nullable: true
                properties:
                  fields:
                    description: The single fields that are set instead, of an object that exists.
                    nullable: true
                    properties:
                      object:
                        description: The object, which has to exist.
                        properties:
                          apiVersion:
                            description: API group and version of the object, for example apps/v1.
                            maxLength: 317
                            minLength: 1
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
                            description: Namespace of the object; empty for objects that have none.
                            maxLength: 63
                            type: string
                        required:
                        - apiVersion
                        - kind
                        - name
                        type: object
                      set:
                        description: The fields and their values. An assignment with the intent Return ignores them.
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
                        maxItems: 48
                        type: array
                    required:
                    - object
                    - set
                    type: object
                  forceConflicts:
                    description: |-
                      True if fields that belong to another field manager are taken over. Default false: nothing is applied then, and
                      the outcome is Refused, with field and manager.
                    type: boolean
                  hash:
                    description: |-
                      Name of what these objects are: a hash of the rollout's manifests and of the overrides that are for this member
                      (32 hexadecimal digits). For Return: the snapshot of previous, which the agent keeps.
                    maxLength: 64
                    type: string
                  healthCheckExprs:
                    description: The conditions under which objects of some kinds are healthy, where the agent's own rules are not meant.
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
                  objects:
                    description: The objects, overrides applied. None for Return and Withdraw.
                    items:
                      type: object
                      x-kubernetes-embedded-resource: true
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 100
                    type: array
                  overrides:
                    description: The entries of the rollout's overrides that are for this member, as positions from 0.
                    items:
                      format: int32
                      type: integer
                    maxItems: 32
                    type: array
                required:
                - hash
                type: object
              member:
                description: Name of this member on the hub. An agent refuses an assignment for another one.
                maxLength: 63
                minLength: 1
                type: string
              onDeadline:
                description: |-
                  The agent's own reaction when the workload is not healthy within deadlineSeconds; only for Apply. Return: it
                  sets the images of previous for the containers of workload.images, or makes the objects what they were in its
                  snapshot, also when cut off from the hub, and stays there until another assignment comes. Hold: it goes on as
                  before. Default Hold.
                enum:
                - Hold
                - Return
                type: string
              onDrift:
                description: |-
                  The agent's reaction when somebody else changes the images or fields that it has set; only for Apply and Return.
                  Repair: it sets them again, until another field manager has changed them three times within an hour (outcome
                  Contended). Report: it leaves them alone and says so (outcome Drifted). Default Repair.
                enum:
                - Repair
                - Report
                type: string
              previous:
                description: The images or objects that the member had when this rollout first touched it; Return goes back to them.
                nullable: true
                properties:
                  healthy:
                    description: True if the workload was healthy.
                    type: boolean
                  images:
                    additionalProperties:
                      type: string
                    description: Images of all containers of the workload, init containers included.
                    maxProperties: 64
                    type: object
                  snapshot:
                    description: |-
                      Name of the snapshot of the objects as they were (32 hexadecimal digits); only with manifests. The agent keeps
                      it, in its own namespace.
                    maxLength: 64
                    nullable: true
                    type: string
                  uid:
                    description: metadata.uid of the workload.
                    maxLength: 64
                    type: string
                required:
                - healthy
                - images
                - uid
                type: object
              revision:
                description: Hash of the payload.
                maxLength: 64
                type: string
              rollout:
                description: The rollout on the hub.
                properties:
                  name:
                    description: 'metadata.name of the rollout on the hub. Of an object that stands for a member: the name of this assignment.'
                    maxLength: 127
                    minLength: 1
                    type: string
                  run:
                    description: Number of the run.
                    format: int64
                    type: integer
                  uid:
                    description: 'metadata.uid of the rollout on the hub: tells a recreated rollout of the same name from the old one.'
                    maxLength: 64
                    minLength: 1
                    type: string
                required:
                - name
                - run
                - uid
                type: object
              standsFor:
                description: The member that the object stands for, if it is on the hub; only there.
                nullable: true
                properties:
                  member:
                    description: Name of the member.
                    maxLength: 63
                    minLength: 1
                    type: string
                  name:
                    description: Name of the object as the rollout has it, with a placeholder for the member's.
                    maxLength: 253
                    minLength: 1
                    type: string
                  rollout:
                    description: metadata.name of the rollout on the hub.
                    maxLength: 63
                    minLength: 1
                    type: string
                required:
                - member
                - name
                - rollout
                type: object
              workload:
                description: The workload that is meant, and its images. Either this or manifests.
                nullable: true
                properties:
                  images:
                    additionalProperties:
                      type: string
                    description: |-
                      The images that Apply sets, by container name. For Return: the containers that this rollout has set, and their
                      images before.
                    maxProperties: 64
                    type: object
                  kind:
                    description: Kind of the workload, of apiVersion apps/v1.
                    enum:
                    - Deployment
                    - StatefulSet
                    - DaemonSet
                    type: string
                  name:
                    description: Name of the workload.
                    maxLength: 253
                    minLength: 1
                    type: string
                  namespace:
                    description: Namespace of the workload.
                    maxLength: 63
                    minLength: 1
                    type: string
                required:
                - images
                - kind
                - name
                - namespace
                type: object
            required:
            - deadlineSeconds
            - fence
            - intent
            - member
            - revision
            - rollout
            type: object
            x-kubernetes-validations:
            - fieldPath: .workload
              message: give workload or manifests
              reason: FieldValueInvalid
              rule: has(self.workload) != has(self.manifests)
          status:
            description: The agent's report on an assignment, tied to the fence that it answers.
            nullable: true
            properties:
              appliedHash:
                description: Hash of the images that the agent last applied under this fence's rollout uid and revision.
                maxLength: 64
                nullable: true
                type: string
              cause:
                description: |-
                  The reason why the member is not in the wanted state. Absent while it is. With the outcome Reverted: why it was
                  not in time.
                nullable: true
                properties:
                  message:
                    description: 'The message for people: which object waits, for what, in the words of whoever keeps it from going on.'
                    maxLength: 512
                    type: string
                  since:
                    description: The time since which this cause holds, by the member's clock.
                    format: date-time
                    type: string
                required:
                - message
                - since
                type: object
              changedAt:
                description: The time at which the outcome last changed, by the member's clock.
                format: date-time
                nullable: true
                type: string
              completedJobs:
                description: |-
                  Jobs that were complete: hashes of name and manifest (32 hexadecimal digits), the latest last. One that is gone
                  since then is not made again.
                items:
                  maxLength: 32
                  type: string
                maxItems: 100
                type: array
              deadline:
                description: The state of the deadline; absent when the agent does nothing by itself at its end.
                nullable: true
                properties:
                  state:
                    default: Running
                    description: The state in a word.
                    enum:
                    - Running
                    - Suspended
                    - Met
                    - Passed
                    type: string
                  until:
                    description: |-
                      The end of the deadline while it runs, by the member's clock. An agent that restarts goes on with what is left
                      until then.
                    format: date-time
                    nullable: true
                    type: string
                type: object
              fence:
                default:
                  epoch: 0
                  generation: 0
                description: Fence of the assignment that this answers.
                properties:
                  epoch:
                    description: The number that rises when the store is restored from a backup or rebuilt.
                    format: int64
                    type: integer
                  generation:
                    description: 'Revision of the assignment in the store: one counter for all of them.'
                    format: int64
                    type: integer
                required:
                - epoch
                - generation
                type: object
              message:
                default: ''
                description: 'The message for people: what is being waited for, or what went wrong.'
                maxLength: 1024
                type: string
              outcome:
                default: Accepted
                description: The agent's answer.
                enum:
                - Accepted
                - Observed
                - Progressing
                - PodDeletionByOwner
                - Healthy
                - PreviousChanged
                - WorkloadMissing
                - Refused
                - Withdrawn
                - Reverted
                - Drifted
                - OwnedByGit
                - Contended
                type: string
              returnRefusal:
                description: |-
                  The refusal that keeps what Apply has set from being taken back: object, field and reason, in the words of the
                  member's API server. The agent tries the way back by a dry run right after the change. Absent while nothing
                  speaks against it, and once another revision is assigned or the member goes back.
                maxLength: 1024
                nullable: true
                type: string
              sequence:
                default: 0
                description: |-
                  Number of this status. It rises with each status under any fence, not by one, so that a late report never hides
                  a newer one.
                format: int64
                type: integer
              workload:
                description: The workload as last seen; absent when it does not exist.
                nullable: true
                properties:
                  available:
                    description: Pods that have been ready for long enough.
                    format: int32
                    type: integer
                  desired:
                    description: Pods that are wanted.
                    format: int32
                    type: integer
                  generation:
                    description: metadata.generation of the workload.
                    format: int64
                    type: integer
                  healthy:
                    description: True if the workload is healthy by its own status.
                    type: boolean
                  images:
                    additionalProperties:
                      type: string
                    description: Images of all containers, init containers included.
                    maxProperties: 64
                    type: object
                  observedGeneration:
                    description: status.observedGeneration of the workload.
                    format: int64
                    type: integer
                  partial:
                    description: 'True if the workload is healthy although pods are of an older template: those below the StatefulSet''s partition.'
                    type: boolean
                  ready:
                    description: Pods that are ready.
                    format: int32
                    type: integer
                  rewritten:
                    additionalProperties:
                      type: string
                    description: |-
                      The image that was asked for, by container, where an admission policy of the member stores another one instead,
                      such as that of a mirror. The images say which.
                    maxProperties: 64
                    type: object
                  serving:
                    description: True if one of the objects serves requests, is there and is ready; only with manifests.
                    type: boolean
                  snapshot:
                    description: |-
                      Name of the state of the objects (32 hexadecimal digits); only with manifests. The state is the values of all
                      fields that the rollout sets or has set, and which objects are missing. With manifests all numbers above are of
                      objects, not of pods: wanted, as assigned, ready, and ready.
                    maxLength: 64
                    nullable: true
                    type: string
                  uid:
                    description: metadata.uid of the workload.
                    maxLength: 64
                    type: string
                  unchecked:
                    description: |-
                      Objects that are applied and of which nothing tells whether they work; only with manifests. They hold nobody up,
                      and are not among those that are ready.
                    format: int32
                    type: integer
                  updated:
                    description: Pods of the current template.
                    format: int32
                    type: integer
                required:
                - available
                - desired
                - generation
                - healthy
                - images
                - observedGeneration
                - ready
                - uid
                - updated
                type: object
            type: object
        required:
        - spec
        title: RolloutAssignment
        type: object
    served: true
    storage: true
    subresources:
      status: {}
