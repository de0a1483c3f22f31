# Measures a service that has request metrics only at its ingress-nginx controller.
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: checkout
spec:
  clusterSelector:
    matchLabels: {env: prod}
  workload:
    kind: Deployment
    namespace: shop
    name: checkout
    images: {app: "registry.example.com/checkout:v2"}
  rolloutStrategy:
    canary:
      # No step sets pods, because the ingress does not say which pod has served a request.
      steps:
      - {setWeight: 10, pause: 5m}
      - {setWeight: 50, pause: 5m}
  analysis:
    successRate:
      # The Service has the name of the workload. Prometheus Operator adds exported_ to both labels.
      # nginx logs 499 if the client gives up, as it does when a release hangs. If many clients usually give up, as in
      # long polling, leave those paths out of all three queries, or lower minimum by the usual share.
      good: |
        sum(increase(nginx_ingress_controller_requests{cluster="{{cluster}}",
          exported_namespace="{{namespace}}", exported_service="{{workload}}", status!~"499|5.."}[{{window}}]))
      total: |
        sum(increase(nginx_ingress_controller_requests{cluster="{{cluster}}",
          exported_namespace="{{namespace}}", exported_service="{{workload}}"}[{{window}}]))
      # The mean in seconds, without failed requests, which are often fast.
      duration: |
        sum(increase(nginx_ingress_controller_request_duration_seconds_sum{cluster="{{cluster}}",
          exported_namespace="{{namespace}}", exported_service="{{workload}}", status!~"[45].."}[{{window}}]))
        /
        sum(increase(nginx_ingress_controller_request_duration_seconds_count{cluster="{{cluster}}",
          exported_namespace="{{namespace}}", exported_service="{{workload}}", status!~"[45].."}[{{window}}]))
