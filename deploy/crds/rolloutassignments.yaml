# Code generated from crds/src by `make fix`. DO NOT EDIT.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    rollout.example.com/release: 0.1.0+bc140912
  name: rolloutassignments.rollout.example.com
spec:
  group: rollout.example.com
  names:
    categories:
    - clusterrollout-api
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
        description: A RolloutAssignment is the desired state that the hub has assigned to this cluster for one rollout. The agent writes and reconciles it. Users should treat it as read-only.
        properties:
          spec:
            description: |-
              The revision that one member cluster should run for one rollout. The object is named after the rollout. On the hub,
              which can hold assignments for many clusters, the name also includes the cluster name.
            properties:
              accepted:
                description: |-
                  Whether the revision had already succeeded when it was assigned. The agent then keeps a digest that a rollback has
                  added to one of its images. Defaults to false.
                type: boolean
              binding:
                description: |-
                  The cluster that the MemberCluster was bound to when the assignment was made. An agent rejects the assignment on
                  any other cluster, and deletes it once the MemberCluster has a new binding.
                properties:
                  clusterID:
                    description: The UID of the cluster's kube-system namespace. Empty if the agent cannot read it.
                    maxLength: 64
                    type: string
                  serial:
                    description: |-
                      Identifies the binding, and increases each time the MemberCluster is rebound or recreated. It is the Unix time
                      of the binding in milliseconds, or 0 if no agent has connected yet.
                    format: int64
                    type: integer
                required:
                - serial
                type: object
              deadlineSeconds:
                description: The time that an update may go without progress before it is healthy, in seconds. 1 to 86400.
                format: int64
                maximum: 86400.0
                minimum: 1.0
                type: integer
              expectedHash:
                description: |-
                  The hash (32 hexadecimal digits) of the previously observed state: the images of all containers, or the snapshot
                  of the objects. Used only with Apply. If the live state matches neither this hash nor the assigned content, the
                  agent applies nothing and reports PreviousChanged.
                maxLength: 64
                nullable: true
                type: string
              fence:
                description: |-
                  The fencing token that orders all assignments. An agent never accepts a fence lower than one it has already
                  seen.
                properties:
                  epoch:
                    description: A counter that increases when the store is restored from a backup or rebuilt.
                    format: int64
                    type: integer
                  generation:
                    description: The store revision of the assignment. All assignments share one counter.
                    format: int64
                    type: integer
                required:
                - epoch
                - generation
                type: object
              inherited:
                description: |-
                  Set if previous was recorded by a deleted rollout. It is then valid only while the cluster still runs what that
                  rollout applied. Otherwise the agent restores nothing.
                nullable: true
                properties:
                  applied:
                    description: Whether a deleted rollout is known to have changed the cluster. If so, a missing snapshot is an error.
                    type: boolean
                  containers:
                    description: The containers whose images the deleted rollouts assigned. At most 64.
                    items:
                      maxLength: 63
                      type: string
                    maxItems: 64
                    type: array
                  rollouts:
                    description: The deleted rollouts for which the agent may store the snapshot, most recent first. At most 8.
                    items:
                      description: A reference to a deleted rollout.
                      properties:
                        name:
                          description: The name of the rollout's assignment in this cluster.
                          maxLength: 127
                          minLength: 1
                          type: string
                        uid:
                          description: The rollout's metadata.uid on the hub.
                          maxLength: 64
                          minLength: 1
                          type: string
                      required:
                      - name
                      - uid
                      type: object
                    maxItems: 8
                    type: array
                  scopes:
                    default: {}
                    description: The scopes of the inheriting rollout. The agent neither reads nor restores objects of the snapshot outside them.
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
                required:
                - applied
                - rollouts
                type: object
              intent:
                description: 'The action that the agent should take: Observe, Apply, Rollback or Withdraw.'
                enum:
                - Observe
                - Apply
                - Rollback
                - Withdraw
                type: string
              manifests:
                description: The manifests or fields to apply. Mutually exclusive with workload.
                nullable: true
                properties:
                  deleteDeferred:
                    description: |-
                      Whether the agent may delete the dropped objects that a rollback could not recreate, such as a Service with its
                      address. The hub sets this in waves, after the revision has succeeded. Defaults to false.
                    type: boolean
                  empty:
                    description: Whether the payload has no objects, so that the agent deletes those of earlier revisions. Defaults to false.
                    type: boolean
                  fields:
                    description: Individual fields to set on an existing object, instead of applying objects.
                    nullable: true
                    properties:
                      object:
                        description: The target object, which must exist.
                        properties:
                          apiVersion:
                            description: The API group and version of the object, for example apps/v1.
                            maxLength: 317
                            minLength: 1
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
                            description: The namespace of the object. Empty for cluster-scoped objects.
                            maxLength: 63
                            type: string
                        required:
                        - apiVersion
                        - kind
                        - name
                        type: object
                      set:
                        description: The fields and their values. Ignored if the intent is Rollback. At most 48.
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
                        maxItems: 48
                        type: array
                    required:
                    - object
                    - set
                    type: object
                  forceConflicts:
                    description: |-
                      Whether to take ownership of fields that another field manager owns. If false, a conflict prevents the apply,
                      and the outcome is Rejected with the field and manager in the message. Defaults to false.
                    type: boolean
                  handOver:
                    description: |-
                      The objects that have moved to other rollouts, as KIND.GROUP/NAMESPACE/NAME. The agent hands them over unchanged, and
                      neither applies, restores nor prunes them. They are not part of the hash. At most 2000.
                    items:
                      maxLength: 700
                      type: string
                    maxItems: 2000
                    type: array
                  hash:
                    description: |-
                      The identifier of the content: a hash (32 hexadecimal digits) of the rollout's manifests and this cluster's
                      variant, overrides and variables. For Rollback, the name of the snapshot in previous, which the agent stores.
                    maxLength: 64
                    type: string
                  healthCheckExprs:
                    description: Custom health checks that replace the agent's built-in checks for some kinds. At most 32.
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
                  overrides:
                    description: The zero-based indexes of the rollout's overrides that apply to this cluster. At most 32.
                    items:
                      format: int32
                      type: integer
                    maxItems: 32
                    type: array
                  retriedAt:
                    description: |-
                      The time at which a user last retried this assignment, in Unix milliseconds. A failed hook runs again when the
                      value changes.
                    format: int64
                    nullable: true
                    type: integer
                  skipHooks:
                    description: |-
                      Whether install and upgrade hooks are skipped, because the cluster returns to content that it has already run.
                      Defaults to false.
                    type: boolean
                  stopHooks:
                    description: Whether a Rollback stops a hook that is still running, because a user has aborted the run. Defaults to false.
                    type: boolean
                  variables:
                    additionalProperties:
                      maxLength: 4096
                      type: string
                    description: |-
                      This cluster's values of the rollout's variables, by name. The agent replaces `${NAME}` in the strings of the
                      objects. At most 32.
                    maxProperties: 32
                    type: object
                  variant:
                    description: The name of this cluster's variant. Unset if the rollout has no variants.
                    maxLength: 63
                    type: string
                  workloads:
                    description: |-
                      The rollout's successRate.workloads. The agent follows the restarts of those in the namespaces that Argo CD or
                      Flux deploys to. At most 32.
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
                required:
                - hash
                type: object
              member:
                description: The name of this cluster's MemberCluster on the hub. An agent rejects assignments for other clusters.
                maxLength: 63
                minLength: 1
                type: string
              onBehalfOf:
                description: The member cluster that the target object represents. Set only if the object is on the hub.
                nullable: true
                properties:
                  member:
                    description: The name of the member cluster.
                    maxLength: 63
                    minLength: 1
                    type: string
                  name:
                    description: The name of the object as written in the rollout, including the placeholder for the cluster name.
                    maxLength: 253
                    minLength: 1
                    type: string
                  rollout:
                    description: The rollout's metadata.name on the hub.
                    maxLength: 63
                    minLength: 1
                    type: string
                required:
                - member
                - name
                - rollout
                type: object
              onDeadline:
                description: |-
                  What the agent does on its own if the update makes no progress for deadlineSeconds. Used only with Apply.
                  Rollback: the agent restores the previous images of the containers in workload.images, or restores the objects
                  from its snapshot, even while disconnected from the hub. It keeps that state until it receives a new assignment.
                  Hold: the agent continues unchanged. Defaults to Hold.
                enum:
                - Hold
                - Rollback
                type: string
              onDrift:
                description: |-
                  What the agent does when another field manager changes the images or fields that it applied. Used only with
                  Apply and Rollback. Repair: the agent reapplies them, until another field manager has changed them three times
                  within an hour (outcome Contended). Report: the agent leaves the change in place and reports it (outcome
                  Drifted). Defaults to Repair.
                enum:
                - Repair
                - Report
                type: string
              podLimit:
                description: |-
                  Limits the update to some pods of each Deployment and StatefulSet. By default, Apply updates all pods. With
                  Rollback, this only records that a canary is removed although the cluster has not failed.
                nullable: true
                properties:
                  pods:
                    description: The number of pods, or their percentage of the workload's replicas, rounded up.
                    maximum: 100000.0
                    minimum: 1.0
                    pattern: ^(100|[1-9][0-9]?)%$
                    x-kubernetes-int-or-string: true
                  sharedObjects:
                    description: The changed objects that the old pods use too, as the agent observed them before the update.
                    maxLength: 1024
                    type: string
                required:
                - pods
                type: object
              previous:
                description: The images or objects that the cluster had before this rollout first updated it. Rollback restores them.
                nullable: true
                properties:
                  builds:
                    description: The builds that the pods ran. The agent needs them if it has lost its own records. At most 3 KiB.
                    items:
                      description: The build that one container of a workload runs.
                      properties:
                        ambiguous:
                          description: Whether another cluster may report another digest for the same build.
                          type: boolean
                        changed:
                          description: |-
                            Whether the update has introduced the build. It has if the container ran another one before, unless the update
                            changes only other images.
                          type: boolean
                        container:
                          default: ''
                          description: The name of the container or init container.
                          maxLength: 3072
                          type: string
                        digest:
                          default: ''
                          description: The digest in the imageID of the pods.
                          maxLength: 3072
                          type: string
                        image:
                          default: ''
                          description: The image in the pod template.
                          maxLength: 3072
                          type: string
                        workload:
                          default: ''
                          description: The workload, as KIND NAMESPACE/NAME. A custom resource has no kind.
                          maxLength: 3072
                          type: string
                      type: object
                    maxItems: 64
                    type: array
                  healthy:
                    description: Whether the workload was healthy.
                    type: boolean
                  images:
                    additionalProperties:
                      type: string
                    description: The images of all containers of the workload, including init containers.
                    maxProperties: 64
                    type: object
                  matchedRevision:
                    description: The assigned revision, if the objects already matched it. Restoring this state then does not remove that revision.
                    maxLength: 64
                    nullable: true
                    type: string
                  revision:
                    description: The revision that the rollout had applied before, if any.
                    maxLength: 64
                    nullable: true
                    type: string
                  snapshot:
                    description: |-
                      The name (32 hexadecimal digits) of the snapshot of the objects' previous state. Set only for manifests. The
                      agent stores the snapshot in its own namespace.
                    maxLength: 64
                    nullable: true
                    type: string
                  uid:
                    description: The workload's metadata.uid.
                    maxLength: 64
                    type: string
                required:
                - healthy
                - images
                - uid
                type: object
              rejectedBuilds:
                description: |-
                  The builds that unaccepted revisions have introduced. Set for Rollback, and for the accepted revision.
                  A pod that runs one of them shows that its tag has moved. At most 3 KiB.
                items:
                  description: The build that one container of a workload runs.
                  properties:
                    ambiguous:
                      description: Whether another cluster may report another digest for the same build.
                      type: boolean
                    changed:
                      description: |-
                        Whether the update has introduced the build. It has if the container ran another one before, unless the update
                        changes only other images.
                      type: boolean
                    container:
                      default: ''
                      description: The name of the container or init container.
                      maxLength: 3072
                      type: string
                    digest:
                      default: ''
                      description: The digest in the imageID of the pods.
                      maxLength: 3072
                      type: string
                    image:
                      default: ''
                      description: The image in the pod template.
                      maxLength: 3072
                      type: string
                    workload:
                      default: ''
                      description: The workload, as KIND NAMESPACE/NAME. A custom resource has no kind.
                      maxLength: 3072
                      type: string
                  type: object
                maxItems: 64
                type: array
              retainSnapshot:
                description: |-
                  Whether the agent retains its snapshot of the previous state for a rollout that replaces this one. Used only with
                  Withdraw. Defaults to false.
                type: boolean
              returning:
                description: |-
                  Whether the cluster returns to the accepted revision, because it has run it before or may have a rejected one. Only
                  then may an update restore a build that the cluster has run. Defaults to false.
                type: boolean
              revision:
                description: The hash of the payload.
                maxLength: 64
                type: string
              rollout:
                description: The rollout on the hub that the assignment belongs to.
                properties:
                  name:
                    description: The rollout's metadata.name on the hub. If onBehalfOf is set, this is the name of the assignment instead.
                    maxLength: 127
                    minLength: 1
                    type: string
                  run:
                    description: The run number.
                    format: int64
                    type: integer
                  uid:
                    description: The rollout's metadata.uid on the hub, which distinguishes it from a deleted rollout of the same name.
                    maxLength: 64
                    minLength: 1
                    type: string
                required:
                - name
                - run
                - uid
                type: object
              runningRevision:
                description: |-
                  The revision that the cluster may still run from an earlier assignment. The agent only stores it, and the
                  controller reads it back after a store loss.
                maxLength: 64
                nullable: true
                type: string
              workload:
                description: The target workload and its images. Mutually exclusive with manifests.
                nullable: true
                properties:
                  images:
                    additionalProperties:
                      type: string
                    description: |-
                      The images to apply, by container name. For Rollback, the containers that this rollout changed and their
                      previous images.
                    maxProperties: 64
                    type: object
                  kind:
                    description: The kind of the workload, in apps/v1.
                    enum:
                    - Deployment
                    - StatefulSet
                    - DaemonSet
                    type: string
                  name:
                    description: The name of the workload.
                    maxLength: 253
                    minLength: 1
                    type: string
                  namespace:
                    description: The namespace of the workload.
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
              message: exactly one of workload or manifests must be set
              reason: FieldValueInvalid
              rule: has(self.workload) != has(self.manifests)
          status:
            description: The status of an assignment as reported by the agent. It refers to one fence.
            nullable: true
            properties:
              appliedHash:
                description: The hash of the images that the agent last applied for this fence's rollout UID and revision.
                maxLength: 64
                nullable: true
                type: string
              cause:
                description: |-
                  The reason that the cluster is not in the desired state. Unset while it is. With outcome Reverted, the reason
                  that it missed the deadline.
                nullable: true
                properties:
                  evidence:
                    description: The pod that failed last. It remains after the pod is deleted, until the cluster is healthy or has a new assignment.
                    nullable: true
                    properties:
                      container:
                        description: The container that terminated or cannot start, if any.
                        maxLength: 63
                        nullable: true
                        type: string
                      events:
                        description: 'The pod''s latest warning Events, as "Reason: message". Empty if the agent may not list Events.'
                        items:
                          maxLength: 300
                          type: string
                        maxItems: 5
                        type: array
                      exitCode:
                        description: The exit code of the container's last termination.
                        format: int32
                        nullable: true
                        type: integer
                      logLines:
                        description: |-
                          The last log lines of the terminated container. Unset unless the agent's `failures.logLines` is set. Empty if the
                          log is empty or cannot be read.
                        items:
                          maxLength: 300
                          type: string
                        maxItems: 10
                        nullable: true
                        type: array
                      namespace:
                        description: The namespace of the pod.
                        maxLength: 63
                        type: string
                      pod:
                        description: The name of the pod.
                        maxLength: 253
                        type: string
                      reason:
                        description: The kubelet's reason, such as `OOMKilled` or `ImagePullBackOff`.
                        maxLength: 64
                        nullable: true
                        type: string
                      terminationMessage:
                        description: The container's termination message. Unset unless the agent's `failures.logLines` is set.
                        maxLength: 300
                        nullable: true
                        type: string
                    required:
                    - namespace
                    - pod
                    type: object
                  message:
                    description: |-
                      A human-readable message that names the object, what it is waiting for, and the message of the component that
                      blocks it.
                    maxLength: 512
                    type: string
                  outage:
                    description: |-
                      Whether a workload has lost all its ready pods, and its new pods cannot start. The cluster then fails without waiting for
                      the progress deadline.
                    type: boolean
                  partiallyApplied:
                    description: Whether part of the change was applied before the rest was rejected.
                    type: boolean
                  since:
                    description: The time at which this cause was first observed, according to the member cluster's clock.
                    format: date-time
                    type: string
                required:
                - message
                - since
                type: object
              changeLog:
                description: The latest changes that the agent made to the cluster. The hub copies them to its history.
                properties:
                  entries:
                    description: The changes, oldest first. At most 5.
                    items:
                      description: One change that the agent made to the cluster.
                      properties:
                        kind:
                          description: 'The kind of change: Update, Rollback, AgentRollback or DriftRepair.'
                          enum:
                          - Update
                          - CatchUp
                          - Rollback
                          - AgentRollback
                          - DriftRepair
                          type: string
                        message:
                          description: The reason for a failure or for the agent's own rollback.
                          maxLength: 400
                          type: string
                        outcome:
                          description: 'The result so far: Progressing, Healthy, Failed or Interrupted.'
                          enum:
                          - Progressing
                          - Healthy
                          - Failed
                          - Interrupted
                          type: string
                        revision:
                          description: The revision that was applied or rolled back.
                          maxLength: 64
                          type: string
                        run:
                          description: The run number.
                          format: int64
                          type: integer
                        startedAt:
                          description: The time of the first write, in Unix milliseconds. It is unique within the log.
                          format: int64
                          type: integer
                        summary:
                          description: The images or objects that were written.
                          maxLength: 400
                          type: string
                        uid:
                          description: The rollout's metadata.uid on the hub.
                          maxLength: 64
                          type: string
                        updatedAt:
                          description: The time at which this entry last changed, in Unix milliseconds.
                          format: int64
                          type: integer
                      required:
                      - kind
                      - outcome
                      - revision
                      - run
                      - startedAt
                      - summary
                      - uid
                      - updatedAt
                      type: object
                    maxItems: 5
                    type: array
                  truncatedAt:
                    default: 0
                    description: The latest time in the entries that were removed from the log, or 0 if none were.
                    format: int64
                    type: integer
                type: object
              changedAt:
                description: The time at which the outcome last changed, according to the member cluster's clock.
                format: date-time
                nullable: true
                type: string
              completedJobs:
                description: |-
                  The Jobs that have completed, as hashes of name and manifest (32 hexadecimal digits), oldest first. A completed
                  Job that is later deleted is not recreated. At most 1000.
                items:
                  maxLength: 32
                  type: string
                maxItems: 1000
                type: array
              deadline:
                description: The state of the deadline. Unset if the agent takes no action of its own when the deadline expires.
                nullable: true
                properties:
                  state:
                    default: Running
                    description: 'The state of the deadline: Running, Suspended, Met or Exceeded.'
                    enum:
                    - Running
                    - Suspended
                    - Met
                    - Exceeded
                    type: string
                  until:
                    description: |-
                      The time at which a running deadline expires, according to the member cluster's clock. A restarted agent
                      continues with the remaining time.
                    format: date-time
                    nullable: true
                    type: string
                type: object
              fence:
                default:
                  epoch: 0
                  generation: 0
                description: The fence of the assignment that this status refers to.
                properties:
                  epoch:
                    description: A counter that increases when the store is restored from a backup or rebuilt.
                    format: int64
                    type: integer
                  generation:
                    description: The store revision of the assignment. All assignments share one counter.
                    format: int64
                    type: integer
                required:
                - epoch
                - generation
                type: object
              healthyAt:
                description: The time at which the cluster last became healthy at this revision, according to the member cluster's clock.
                format: date-time
                nullable: true
                type: string
              message:
                default: ''
                description: A human-readable message that describes what the agent is waiting for or what went wrong.
                maxLength: 1024
                type: string
              outcome:
                default: Accepted
                description: The result of reconciling the assignment.
                enum:
                - Accepted
                - Observed
                - Progressing
                - UpdateBlocked
                - Healthy
                - PreviousChanged
                - WorkloadMissing
                - Rejected
                - Withdrawn
                - Reverted
                - Drifted
                - ManagedByGitOps
                - Contended
                - HookFailed
                - WaitingForHook
                - Undone
                type: string
              progress:
                description: A counter that increases whenever an update or rollback comes further than before, which restarts its deadline.
                format: int32
                type: integer
              rollbackRejection:
                description: |-
                  The error that would block a rollback of the applied change: the object, field and reason, as returned by the
                  cluster's API server. The agent checks the rollback with a dry run immediately after applying. Unset if the dry
                  run succeeds, and cleared when another revision is assigned or the cluster rolls back.
                maxLength: 1024
                nullable: true
                type: string
              sequence:
                default: 0
                description: |-
                  The sequence number of this status. It increases with every status across all fences, not necessarily by one, so
                  that a delayed report never overwrites a newer one.
                format: int64
                type: integer
              snapshotLost:
                description: Whether the agent cannot roll back because its snapshot of the previous state is lost.
                type: boolean
              workload:
                description: The most recently observed state of the workload. Unset if the workload does not exist.
                nullable: true
                properties:
                  available:
                    description: The number of pods that have been ready for long enough to be available.
                    format: int32
                    type: integer
                  builds:
                    description: |-
                      With Observe, the builds that the pods run. With Rollback or an accepted revision, those of rejectedBuilds
                      that they run. With any other Apply, those that the update has pulled. At most 3 KiB.
                    items:
                      description: The build that one container of a workload runs.
                      properties:
                        ambiguous:
                          description: Whether another cluster may report another digest for the same build.
                          type: boolean
                        changed:
                          description: |-
                            Whether the update has introduced the build. It has if the container ran another one before, unless the update
                            changes only other images.
                          type: boolean
                        container:
                          default: ''
                          description: The name of the container or init container.
                          maxLength: 3072
                          type: string
                        digest:
                          default: ''
                          description: The digest in the imageID of the pods.
                          maxLength: 3072
                          type: string
                        image:
                          default: ''
                          description: The image in the pod template.
                          maxLength: 3072
                          type: string
                        workload:
                          default: ''
                          description: The workload, as KIND NAMESPACE/NAME. A custom resource has no kind.
                          maxLength: 3072
                          type: string
                      type: object
                    maxItems: 64
                    type: array
                  canaries:
                    description: The workloads whose update is held at podLimit. The pod counts of such a Deployment cover only its canary. At most 32.
                    items:
                      description: The pods of a workload whose rolling update is held at a limit.
                      properties:
                        new:
                          description: The pods with the revision.
                          properties:
                            count:
                              description: The number of pods.
                              format: int32
                              type: integer
                            ids:
                              description: |-
                                What follows the workload's name in the names of the pods: template hashes for a Deployment, and ordinals for a
                                StatefulSet. At most 256.
                              items:
                                maxLength: 16
                                type: string
                              maxItems: 256
                              type: array
                          required:
                          - count
                          - ids
                          type: object
                        old:
                          description: The other pods.
                          properties:
                            count:
                              description: The number of pods.
                              format: int32
                              type: integer
                            ids:
                              description: |-
                                What follows the workload's name in the names of the pods: template hashes for a Deployment, and ordinals for a
                                StatefulSet. At most 256.
                              items:
                                maxLength: 16
                                type: string
                              maxItems: 256
                              type: array
                          required:
                          - count
                          - ids
                          type: object
                        replicas:
                          description: The workload's spec.replicas. The canary pods of a Deployment run in addition to these.
                          format: int32
                          type: integer
                        workload:
                          description: The Deployment or StatefulSet.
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
                      required:
                      - new
                      - old
                      - replicas
                      - workload
                      type: object
                    maxItems: 32
                    type: array
                  desired:
                    description: The number of desired pods.
                    format: int32
                    type: integer
                  excused:
                    description: The faults from before the update despite which the cluster is healthy.
                    maxLength: 1024
                    nullable: true
                    type: string
                  generation:
                    description: The workload's metadata.generation.
                    format: int64
                    type: integer
                  hasDeferredDeletions:
                    description: Whether the agent has kept dropped objects until manifests.deleteDeferred permits their deletion.
                    type: boolean
                  hasDeletedObjects:
                    description: Whether an object that the agent applied for an earlier revision has been deleted. Set only for Observe.
                    type: boolean
                  hasHandedOver:
                    description: Whether the agent has handed over the objects in manifests.handOver, so that other rollouts may claim them.
                    type: boolean
                  healthy:
                    description: Whether the workload is healthy according to its own status.
                    type: boolean
                  images:
                    additionalProperties:
                      type: string
                    description: The images of all containers, including init containers.
                    maxProperties: 64
                    type: object
                  inheritsPrevious:
                    description: |-
                      Whether the inherited previous state is valid, because the cluster still runs what the deleted rollout applied.
                      Set only with Observe.
                    type: boolean
                  keepsCapacity:
                    description: Whether an update is in progress, and each workload has at least three quarters of its pods available.
                    type: boolean
                  lacksReadinessProbe:
                    description: Whether a workload has no readiness probe, so that its pods are ready as soon as they start.
                    type: boolean
                  matchesPayload:
                    description: Whether applying the assigned objects would change no value. Set only for manifests with Observe.
                    type: boolean
                  observedGeneration:
                    description: The workload's status.observedGeneration.
                    format: int64
                    type: integer
                  outdatedPods:
                    description: |-
                      Whether pods of an earlier template still have to be replaced. For manifests and fields, this covers the
                      Deployments, StatefulSets and DaemonSets among the objects.
                    type: boolean
                  partial:
                    description: Whether the workload is healthy although the pods below the StatefulSet's partition still use an older template.
                    type: boolean
                  podCanarySupport:
                    description: Whether the update could be limited to some pods. Set only for Observe, and only if the update replaces pods.
                    nullable: true
                    properties:
                      obstacle:
                        description: The object that prevents a pod canary, and why.
                        maxLength: 1024
                        nullable: true
                        type: string
                      sharedObjects:
                        description: The objects that the update changes and that the old pods use too, such as "ConfigMap shop/settings".
                        maxLength: 1024
                        type: string
                    type: object
                  podState:
                    description: The state of the pods of a workload that is no longer healthy, from the least to the most severe.
                    enum:
                    - Disrupted
                    - Restarted
                    - Evicted
                    - Unready
                    - Crashing
                    - CrashLooping
                    nullable: true
                    type: string
                  ready:
                    description: The number of ready pods.
                    format: int32
                    type: integer
                  recentCrash:
                    description: The container that crashed most often at this revision, until it has run long enough to be trusted again.
                    nullable: true
                    properties:
                      count:
                        description: The number of its crashes that count against the revision, or 0 if the agent cannot list the pods.
                        format: int32
                        type: integer
                      message:
                        description: The pod, the container and the exit code.
                        maxLength: 1024
                        type: string
                    required:
                    - count
                    - message
                    type: object
                  recognizedRevision:
                    description: |-
                      The latest revision, among those that the agent has applied, whose objects are live. Set only for manifests and
                      fields, and only with Observe or if the objects differ from the assignment.
                    maxLength: 64
                    nullable: true
                    type: string
                  retained:
                    description: What the agent has left in place to protect data.
                    nullable: true
                    properties:
                      message:
                        description: The names of the objects.
                        maxLength: 1024
                        type: string
                      runsRejectedRevision:
                        description: Whether one of them still runs the revision that is being rolled back.
                        type: boolean
                    required:
                    - message
                    - runsRejectedRevision
                    type: object
                  revisionPods:
                    description: |-
                      The Deployments in which a pod of another revision has been terminating since the update became healthy, with a grace
                      period of more than 30 seconds. A gate measures all pods of any other workload. Set only for Apply. At most 32.
                    items:
                      description: The pods of a Deployment that a gate measures.
                      properties:
                        templates:
                          description: |-
                            The template hashes of the pods with the revision, and of the old pods beside a pod canary. Each restart adds one.
                            At most 8.
                          items:
                            maxLength: 16
                            type: string
                          maxItems: 8
                          type: array
                        workload:
                          description: The Deployment.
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
                      required:
                      - templates
                      - workload
                      type: object
                    maxItems: 32
                    type: array
                  rewritten:
                    additionalProperties:
                      type: string
                    description: |-
                      The requested image, by container, if an admission policy in the cluster rewrote it, for example to use a
                      registry mirror, or if a rollback added a digest. The stored image is in images.
                    maxProperties: 64
                    type: object
                  scaledToZero:
                    description: Whether all objects that serve requests are scaled to zero. Set only for manifests.
                    type: boolean
                  serving:
                    description: |-
                      Whether the objects are installed and healthy, apart from new objects of the core API group, such as ConfigMaps.
                      Set only for manifests and fields.
                    type: boolean
                  snapshot:
                    description: |-
                      The name (32 hexadecimal digits) of the objects' state, which consists of the values of all fields that the
                      rollout sets or has set, and of which objects are missing. Set only for manifests. For manifests, the counts
                      refer to objects instead of pods: desired is all objects, updated is those that match the assignment, and ready
                      and available are those that are ready.
                    maxLength: 64
                    nullable: true
                    type: string
                  targetNamespaces:
                    description: The namespaces that the Argo CD and Flux objects deploy to. The single entry "*" stands for more than 64.
                    items:
                      maxLength: 63
                      type: string
                    maxItems: 64
                    type: array
                  uid:
                    description: The workload's metadata.uid.
                    maxLength: 64
                    type: string
                  unchecked:
                    description: |-
                      The number of applied objects whose health cannot be determined. They do not block the rollout and are not
                      counted as ready. Set only for manifests.
                    format: int32
                    type: integer
                  untestedConfig:
                    description: A changed ConfigMap for which a workload was not restarted.
                    maxLength: 1024
                    nullable: true
                    type: string
                  updated:
                    description: The number of pods that use the current template.
                    format: int32
                    type: integer
                  workloads:
                    description: The workloads among the objects, including those of a HelmRelease. Set only for manifests and fields. At most 4 KiB.
                    items:
                      description: The images, pods and health of one workload.
                      properties:
                        desired:
                          description: The number of desired pods. It is 0 for a kind without replicas, such as a CronJob.
                          format: int32
                          type: integer
                        healthy:
                          description: Whether the workload is healthy. Unset if that is unknown.
                          nullable: true
                          type: boolean
                        images:
                          description: The distinct images of its pod template, with those of init containers last.
                          items:
                            maxLength: 4096
                            type: string
                          maxItems: 4096
                          type: array
                        name:
                          description: The workload, such as "Deployment shop/checkout".
                          maxLength: 4096
                          type: string
                        ready:
                          description: The number of ready pods.
                          format: int32
                          type: integer
                      required:
                      - desired
                      - images
                      - name
                      - ready
                      type: object
                    maxItems: 128
                    type: array
                  workloadsTruncated:
                    description: Whether some workloads did not fit in that list.
                    type: boolean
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
              workloadRecords:
                description: What the agent remembers about each workload. It is not sent to the hub.
                nullable: true
                properties:
                  activeConsumers:
                    description: A hash of each consumer of a Flux source that was not suspended before the update. At most 512.
                    items:
                      maxLength: 32
                      type: string
                    maxItems: 512
                    type: array
                  baselines:
                    description: The state of the workloads before the update. At most 32, of which those with faults come first.
                    items:
                      description: The state of one workload before its update.
                      properties:
                        faulty:
                          default: 0
                          description: How many of those were not ready or kept restarting. A pod canary tolerates as many among its old pods.
                          format: int32
                          type: integer
                        nodes:
                          description: The nodes that those pods were scheduled on or created for. At most 128.
                          items:
                            maxLength: 253
                            type: string
                          maxItems: 128
                          type: array
                        outdated:
                          default: 0
                          description: The number of pods with an earlier template.
                          format: int32
                          type: integer
                        pods:
                          default: 0
                          description: The number of pods that were ready or trying to start.
                          format: int32
                          type: integer
                        restarts:
                          description: The containers that restarted regularly and were ready in between. At most 8.
                          items:
                            description: How often one container of a workload restarted.
                            properties:
                              container:
                                description: The name of the container.
                                maxLength: 63
                                type: string
                              exitCodes:
                                description: The codes with which the container exited. At most 8.
                                items:
                                  format: int32
                                  type: integer
                                maxItems: 8
                                type: array
                              intervalSeconds:
                                description: The mean running time per restart over all pods, in seconds.
                                format: int64
                                type: integer
                            required:
                            - container
                            - exitCodes
                            - intervalSeconds
                            type: object
                          maxItems: 8
                          type: array
                        startupExits:
                          additionalProperties:
                            format: int32
                            type: integer
                          description: How often a container exited while its pod was starting, before it ran well, by container name. At most 8.
                          maxProperties: 8
                          type: object
                        templates:
                          description: The template hashes of the pods. At most 8.
                          items:
                            maxLength: 63
                            type: string
                          maxItems: 8
                          type: array
                        unavailable:
                          default: 0
                          description: The number of desired pods that were unavailable because of scheduling or their node.
                          format: int32
                          type: integer
                        wasServing:
                          default: false
                          description: Whether a pod was ready, or restarted after it had been ready.
                          type: boolean
                        workload:
                          default: ''
                          description: The workload, as NAMESPACE/NAME/UID.
                          maxLength: 400
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                  builds:
                    description: The builds that the pods ran before the update. At most 128.
                    items:
                      description: What one container of a workload ran before its update.
                      properties:
                        container:
                          default: ''
                          description: The name of the container or init container.
                          maxLength: 63
                          type: string
                        digests:
                          default: []
                          description: The digests in the imageID of the pods, the most common one first. At most 4.
                          items:
                            maxLength: 135
                            type: string
                          maxItems: 4
                          type: array
                        image:
                          default: ''
                          description: The image in the pod template, without its digest.
                          maxLength: 512
                          type: string
                        local:
                          description: Whether the digests are IDs of the container runtime, by which the image cannot be pulled.
                          type: boolean
                        pinned:
                          description: Whether the tag has moved, so that a rollback adds the first digest to the image.
                          type: boolean
                        podImage:
                          description: The image in the pods, if an admission policy has rewritten it.
                          maxLength: 512
                          nullable: true
                          type: string
                        replaced:
                          description: Whether the workload has had another pod template since.
                          type: boolean
                        revision:
                          description: The revision that this rollback restored, if any. The digest stays when that revision is applied again.
                          maxLength: 64
                          nullable: true
                          type: string
                        template:
                          default: ''
                          description: The hash of the pod template.
                          maxLength: 32
                          type: string
                        workload:
                          default: ''
                          description: The workload, as KIND NAMESPACE/NAME. A custom resource has no kind.
                          maxLength: 400
                          type: string
                      type: object
                    maxItems: 128
                    type: array
                  buildsRestoredAt:
                    description: The fence of the last rollback whose pods were seen to run those builds.
                    nullable: true
                    properties:
                      epoch:
                        description: A counter that increases when the store is restored from a backup or rebuilt.
                        format: int64
                        type: integer
                      generation:
                        description: The store revision of the assignment. All assignments share one counter.
                        format: int64
                        type: integer
                    required:
                    - epoch
                    - generation
                    type: object
                  fingerprints:
                    description: What identifies the objects of the last revisions, oldest first. Set only for manifests and fields. At most 4.
                    items:
                      description: The objects that one revision changed, as they were once it was applied.
                      properties:
                        objects:
                          additionalProperties:
                            type: string
                          description: The hashes of the objects that it changed or added, if it changed no pod template. All of them must match. At most 8.
                          maxProperties: 8
                          type: object
                        revision:
                          description: The revision.
                          maxLength: 64
                          type: string
                        templates:
                          additionalProperties:
                            type: string
                          description: The hashes of the pod templates that it changed, by workload. One match identifies the revision. At most 8.
                          maxProperties: 8
                          type: object
                      required:
                      - revision
                      type: object
                    maxItems: 4
                    type: array
                  hadHiddenFault:
                    description: Whether Argo CD or Flux reported unhealthy workloads before the update, whose pods the agent cannot see.
                    type: boolean
                  liveRevision:
                    description: The revision that the agent last applied or restored. Set only for manifests and fields.
                    maxLength: 64
                    nullable: true
                    type: string
                  stuckSyncs:
                    additionalProperties:
                      type: string
                    description: |-
                      The Flux objects that could not apply their revision before the update, each with a hash of what it had last applied.
                      At most 32.
                    maxProperties: 32
                    type: object
                  unreadyObjects:
                    description: The objects of any kind that had faults before the update. At most 32.
                    items:
                      description: The faults of one object before an update.
                      properties:
                        faults:
                          default: []
                          description: A hash of each fault. At most 32.
                          items:
                            maxLength: 32
                            type: string
                          maxItems: 32
                          type: array
                        object:
                          default: ''
                          description: The object, as KIND.GROUP/NAMESPACE/NAME.
                          maxLength: 640
                          type: string
                        spec:
                          default: ''
                          description: A hash of its spec, or of a workload's pod template.
                          maxLength: 32
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                  updates:
                    description: The best state that each update or rollback has reached. At most 256.
                    items:
                      description: How far one workload has come toward one pod template.
                      properties:
                        available:
                          description: The highest number of those that were certainly available.
                          format: int32
                          type: integer
                        desired:
                          description: The latest number of desired pods.
                          format: int32
                          type: integer
                        id:
                          description: A hash of the workload's UID, its pod template and the intent.
                          maxLength: 32
                          type: string
                        outdated:
                          description: The lowest number of pods with another template.
                          format: int32
                          type: integer
                        updated:
                          description: The highest number of pods with the template, plus those that scaling has added since.
                          format: int32
                          type: integer
                      required:
                      - available
                      - desired
                      - id
                      - outdated
                      - updated
                      type: object
                    maxItems: 256
                    type: array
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
