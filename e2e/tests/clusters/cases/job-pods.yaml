# Parts of a pod template, and the list under analysis.jobs that lacks an entry for them.
- {}
- metadata: {labels: {app: tests}, annotations: {sidecar.istio.io/inject: "false", linkerd.io/inject: disabled}}
  pod:
    hostNetwork: false
    serviceAccountName: default
    imagePullSecrets: [{name: registry}]
    affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, preference: {}}]}}
    nodeSelector: {kubernetes.io/os: linux}
    securityContext: {runAsNonRoot: true, fsGroup: 1, seccompProfile: {type: RuntimeDefault}}
    volumes: [{name: scripts, configMap: {name: k6}}, {name: tmp, emptyDir: {}}]
    initContainers: [{name: wait, image: a}]
  container:
    command: [sh, -c, "curl $URL"]
    env: [{name: URL, value: a}, {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
    envFrom: [{configMapRef: {name: a}}]
    ports: [{containerPort: 80}]
    livenessProbe: {httpGet: {port: 80}}
    resources: {limits: {memory: 1Gi}}
    volumeMounts: [{name: scripts, mountPath: /scripts}]
    securityContext: {privileged: false, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
- pod: {serviceAccountName: tester, automountServiceAccountToken: true, volumes: [{name: a, secret: {secretName: login}}]}
  container: {env: [{name: A, valueFrom: {secretKeyRef: {name: login, key: a}}}], envFrom: [{secretRef: {name: login}}]}
- {needs: serviceAccounts, pod: {serviceAccountName: admin}}
- {needs: serviceAccounts, pod: {serviceAccount: admin}}
- {needs: serviceAccounts, pod: {automountServiceAccountToken: true}}
- {needs: secrets, pod: {volumes: [{name: a, secret: {secretName: other}}]}}
- {needs: secrets, container: {env: [{name: A, valueFrom: {secretKeyRef: {name: other, key: a}}}]}}
- {needs: secrets, pod: {initContainers: [{name: a, image: a, envFrom: [{secretRef: {name: other}}]}]}}
- {needs: &all unrestrictedNamespaces, pod: {hostNetwork: true}}
- {needs: *all, pod: {hostPID: true}}
- {needs: *all, pod: {nodeName: node-1}}
- {needs: *all, pod: {schedulerName: other}}
- {needs: *all, pod: {tolerations: [{operator: Exists}]}}
- {needs: *all, pod: {affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: a}]}}}}
- {needs: *all, pod: {priorityClassName: system-node-critical}}
- {needs: *all, pod: {volumes: [{name: a, hostPath: {path: /}}]}}
- {needs: *all, pod: {volumes: [{name: a, persistentVolumeClaim: {claimName: data}}]}}
- {needs: *all, pod: {volumes: [{name: a, projected: {sources: [{serviceAccountToken: {path: token}}]}}]}}
- {needs: *all, pod: {securityContext: {seLinuxOptions: {type: spc_t}}}}
- {needs: *all, container: {securityContext: {privileged: true}}}
- {needs: *all, container: {securityContext: {capabilities: {add: [SYS_ADMIN]}}}}
- {needs: *all, container: {securityContext: {seccompProfile: {type: Unconfined}}}}
- {needs: *all, container: {ports: [{containerPort: 80, hostPort: 80}]}}
- {needs: *all, container: {lifecycle: {postStart: {httpGet: {host: 169.254.169.254, port: 80}}}}}
- {needs: *all, metadata: {annotations: {iam.amazonaws.com/role: admin}}}
- {needs: *all, metadata: {finalizers: [example.com/forever]}}
