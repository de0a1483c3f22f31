# The most restarts of any container of a workload since it became healthy, from kube-state-metrics.
apiVersion: rollout.example.com/v1alpha1
kind: RolloutAnalysisTemplate
metadata:
  name: pod-restarts
spec:
  args:
  - {name: maxRestarts, value: "0"}
  # What a Deployment, DaemonSet or StatefulSet appends to its name. It keeps checkout from matching checkout-api.
  - {name: podSuffix, value: "(([4-9bcdf]{6,10}-)?[bcdfghj-np-tv-xz24-9]{5}|[0-9]+)"}
  from: Member
  failureLimit: 0  # maxRestarts is the tolerance
  metrics:
  - name: pod-restarts
    # A pod that appeared during the window counts in full. Other pods use max - min, because increase() extrapolates.
    # The last line makes the result empty while kube-state-metrics is down.
    query: |
      max(
        (
          kube_pod_container_status_restarts_total{namespace="{{namespace}}",pod=~"{{workload}}-{{args.podSuffix}}"}
          unless kube_pod_container_status_restarts_total{namespace="{{namespace}}",pod=~"{{workload}}-{{args.podSuffix}}"} offset {{window}}
          and on (job, instance) up offset {{window}} == 1
        )
        or max_over_time(kube_pod_container_status_restarts_total{namespace="{{namespace}}",pod=~"{{workload}}-{{args.podSuffix}}"}[{{window}}])
          - min_over_time(kube_pod_container_status_restarts_total{namespace="{{namespace}}",pod=~"{{workload}}-{{args.podSuffix}}"}[{{window}}])
      )
      and on () kube_pod_container_status_restarts_total{namespace="{{namespace}}",pod=~"{{workload}}-{{args.podSuffix}}"}
    condition: value <= {{args.maxRestarts}}
