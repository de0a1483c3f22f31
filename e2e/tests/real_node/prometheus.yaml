# A Prometheus that scrapes the Services in the namespace shop.
apiVersion: v1
kind: Namespace
metadata: {name: monitoring}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: prometheus, namespace: monitoring}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: prometheus, namespace: shop}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects: [{kind: ServiceAccount, name: prometheus, namespace: monitoring}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: prometheus, namespace: monitoring}
data:
  prometheus.yaml: |
    global: {scrape_interval: 5s}
    scrape_configs:
    - job_name: serviceMonitor/shop/all/0
      kubernetes_sd_configs: [{role: endpoints, namespaces: {names: [shop]}}]
      relabel_configs:
      # The labels that the Prometheus Operator sets for a ServiceMonitor. None of them names the workload.
      - {source_labels: [__meta_kubernetes_endpoint_port_name], regex: http, action: keep}
      - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
      - {source_labels: [__meta_kubernetes_service_name], target_label: service}
      - {source_labels: [__meta_kubernetes_service_name], target_label: job}
      - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}
      - {source_labels: [__meta_kubernetes_pod_container_name], target_label: container}
      - {target_label: endpoint, replacement: http}
      # In a fleet, a central server gets this from the external labels of each cluster's Prometheus.
      - {target_label: cluster, replacement: prod-us-east}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: prometheus, namespace: monitoring}
spec:
  selector: {matchLabels: {app: prometheus}}
  template:
    metadata: {labels: {app: prometheus}}
    spec:
      serviceAccountName: prometheus
      containers:
      - name: prometheus
        image: registry.example.com/prometheus:1
        args: [--config.file=/config/prometheus.yaml, --storage.tsdb.path=/data]
        # Three controllers and the agent request 850m of the only core.
        resources: {requests: {cpu: 100m}}
        readinessProbe: {httpGet: {path: /-/ready, port: 9090}, timeoutSeconds: 5}
        volumeMounts: [{name: config, mountPath: /config}, {name: data, mountPath: /data}]
      volumes: [{name: config, configMap: {name: prometheus}}, {name: data, emptyDir: {}}]
---
apiVersion: v1
kind: Service
metadata: {name: prometheus, namespace: monitoring}
spec:
  selector: {app: prometheus}
  ports: [{port: 9090}]
