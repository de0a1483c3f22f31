# Code generated from crds/src by `make fix`. DO NOT EDIT.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    rollout.example.com/release: 0.1.0+5ccee8fe
  name: memberclusters.rollout.example.com
spec:
  group: rollout.example.com
  names:
    categories:
    - clusterrollout-api
    kind: MemberCluster
    plural: memberclusters
    shortNames:
    - romc
    singular: membercluster
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - description: Whether the agent has sent a heartbeat recently
      jsonPath: .status.conditions[?(@.type=="Reachable")].status
      name: Reachable
      type: string
    - description: Whether the agent reaches the cluster that the name is bound to
      jsonPath: .status.conditions[?(@.type=="Bound")].status
      name: Bound
      type: string
    - description: The kind of error that keeps the cluster from taking part in rollouts, if any
      jsonPath: .status.conditions[?(@.type=="Blocked")].reason
      name: Blocked
      type: string
    - description: Whether the cluster is excluded from new waves
      jsonPath: .spec.cordoned
      name: Cordoned
      type: boolean
    - description: Version of the agent
      jsonPath: .status.agentVersion
      name: Agent
      type: string
    - description: Version of the cluster's API server
      jsonPath: .status.kubernetesVersion
      name: Kubernetes
      type: string
    - description: Number of nodes in the cluster
      jsonPath: .status.nodes
      name: Nodes
      priority: 1
      type: integer
    - description: UID of the kube-system namespace of the bound cluster
      jsonPath: .status.clusterID
      name: Cluster-ID
      priority: 1
      type: string
    - description: URL of the agent's webhook, if any
      jsonPath: .spec.connection.endpoint
      name: Endpoint
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A MemberCluster registers a cluster in the fleet. The cluster is managed by an agent that runs in it, or by a remote agent on the hub.
        properties:
          spec:
            description: |-
              How the hub connects to a member cluster, and whether the cluster is excluded from new waves. Cluster selectors
              match the labels in the object's metadata.
            properties:
              connection:
                default:
                  type: Agent
                description: How the hub connects to the cluster. By default, the hub uses the stream that the cluster's agent opens.
                properties:
                  endpoint:
                    description: |-
                      The base URL of the agent's webhook, for example "https://agent.prod-us-east.example:9443". The controller posts
                      to its /reconcile path. If unset, all traffic uses the stream that the agent opens, which also works behind NAT.
                    maxLength: 512
                    minLength: 9
                    nullable: true
                    pattern: ^https://[^\s/?#]+/?$
                    type: string
                  kubeconfig:
                    description: |-
                      The kubeconfig that remote agents use to reach the cluster's API server. Allowed only if type is Kubeconfig. If
                      unset, the cluster is managed by a remote agent that has its kubeconfig in a local directory (--kubeconfig-dir).
                    nullable: true
                    properties:
                      secretRef:
                        description: |-
                          The Secret that holds the kubeconfig. It must be in the rollout-members namespace on the hub and have the label
                          rollout.example.com/kubeconfig: "true".
                        properties:
                          key:
                            description: |-
                              The key that holds the kubeconfig. The kubeconfig must embed the server, its CA, and a token or client
                              certificate. Exec plugins, file references and proxies are rejected. Defaults to "kubeconfig".
                            maxLength: 253
                            minLength: 1
                            pattern: ^[-._a-zA-Z0-9]+$
                            type: string
                          name:
                            description: The name of the Secret.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                        required:
                        - name
                        type: object
                    required:
                    - secretRef
                    type: object
                  type:
                    default: Agent
                    description: |-
                      The component that applies changes to the cluster. Agent: a DaemonSet in the cluster. Kubeconfig: a remote agent
                      that runs alongside the controller and needs only RBAC permissions in the cluster. Defaults to Agent.
                    enum:
                    - Agent
                    - Kubeconfig
                    type: string
                type: object
                x-kubernetes-validations:
                - fieldPath: .endpoint
                  message: endpoint may only be set when type is Agent, because only an in-cluster agent has a webhook
                  reason: FieldValueInvalid
                  rule: '!has(self.endpoint) || !has(self.type) || self.type == ''Agent'''
                - fieldPath: .kubeconfig
                  message: kubeconfig may only be set when type is Kubeconfig
                  reason: FieldValueInvalid
                  rule: '!has(self.kubeconfig) || (has(self.type) && self.type == ''Kubeconfig'')'
              cordoned:
                description: |-
                  Whether the cluster is excluded from new waves, for example during maintenance. Nothing new is applied to a
                  cordoned cluster. It still counts toward the total number of clusters but not against any budget. Updates that
                  it misses are deferred until it is uncordoned. Existing assignments and rollbacks continue. Defaults to false.
                type: boolean
            type: object
          status:
            description: |-
              The observed state of a member cluster. It is deliberately coarse, so that heartbeats do not cause writes to the
              hub's API server.
            nullable: true
            properties:
              agentVersion:
                description: The version of the agent.
                maxLength: 64
                nullable: true
                type: string
              clusterID:
                description: |-
                  The ID of the cluster that this name is bound to: the UID of its kube-system namespace. Unset until an agent has
                  read it. The Bound condition reports whether the agent still reaches that cluster.
                maxLength: 64
                nullable: true
                type: string
              conditions:
                default: []
                description: |-
                  The conditions of the cluster. Registered: an agent has registered with the hub. Reachable: the agent has sent a
                  heartbeat recently. Blocked: present while an error keeps the cluster from taking part in rollouts.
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
              kubernetesVersion:
                description: The version of the cluster's API server.
                maxLength: 64
                nullable: true
                type: string
              lastHeartbeat:
                description: The time of the agent's last heartbeat, as of the last update to this status.
                format: date-time
                nullable: true
                type: string
              nodes:
                description: The number of nodes in the cluster.
                format: int32
                nullable: true
                type: integer
              observedClusterID:
                description: |-
                  The ID of the cluster that the agent reaches, if it differs from clusterID. Nothing is applied to that cluster
                  until "kubectl clusterrollout rebind" accepts it.
                maxLength: 64
                nullable: true
                type: string
              readyNodes:
                description: The number of ready nodes in the cluster.
                format: int32
                nullable: true
                type: integer
            type: object
        required:
        - spec
        title: MemberCluster
        type: object
        x-kubernetes-validations:
        - message: metadata.name must be a DNS label of at most 63 characters
          reason: FieldValueInvalid
          rule: self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$') && size(self.metadata.name) <= 63
    served: true
    storage: true
    subresources:
      status: {}
