apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: checkout                    # cluster-scoped, so it has no namespace
spec:
  # Where: MemberClusters by label. targetClusters selects them by name.
  clusterSelector:
    matchLabels: {env: prod}

  # What: changing this starts a run. The alternatives are manifests and artifact.
  workload:
    kind: Deployment                # or StatefulSet, DaemonSet
    namespace: shop
    name: checkout
    images:                         # by container name; other containers keep their images
      app: registry.example.com/checkout:v2
    ifMissing: Hold                 # or Skip a cluster without the workload. Default: Hold

  # How fast. The alternative is strategyRef, which names a shared RolloutStrategy.
  rolloutStrategy:
    canary:                         # the alternative is stages, such as staging and production
      steps:                        # a final step to 100% is implicit
      - setWeight: 10               # cumulative percentage of clusters, rounded up
        pods: 1                     # pods to update in each of them. Default: all
        pause: 5m                   # time to measure once they are healthy. Default: 0
        approval: Required          # after the pause, wait for `approve`. Default: none
      - setWeight: 50
        pause: 10m
      soak: 15m              # time to measure after the last step. Default: the longest pause
    order:
      spreadBy: region              # alternate between the values of this label. Default: order by name
    maxConcurrency: 2               # clusters that update at once. Default: 10%
    maxFailures: 0                  # clusters that may fail without failing the run. Default: 0
    maxUnreachable: 1               # clusters that may be left to catch up later. Default: 0
    minReadySeconds: 5              # time that a cluster must be healthy to count. Default: 5
    progressDeadlineSeconds: 600    # a cluster fails after this long without progress. Default: 600
    onNewRevision: Supersede        # or Queue, Pipeline: a new payload during a run. Default: Supersede

  # What to measure on each updated cluster. Metrics add to the default gate, which successRate tunes.
  analysis:
    interval: 30s                   # time between measurements. Default: 30s
    initialDelay: 1m                # warm-up that is not measured. Default: 0
    onNoData: Hold                  # or Rollback, if a pause ends without data. Default: Hold
    successRate:
      minimum: "99.9%"              # share of requests that must succeed. Default: 99.5%
      minRequests: 100              # requests that a pass needs. Default: 100
      maxSlowdown: 1.5x             # mean duration, relative to before the update. Default: 1.5x
    metrics:                        # further queries, Jobs or web checks. Default: none
    - name: mean-latency
      query: |                      # {{window}} covers only the new revision
        sum(rate(http_request_duration_seconds_sum{cluster="{{cluster}}",namespace="{{namespace}}",pod=~"{{pods}}"}[{{window}}]))
        / sum(rate(http_request_duration_seconds_count{cluster="{{cluster}}",namespace="{{namespace}}",pod=~"{{pods}}"}[{{window}}]))
      condition: value < 0.25       # in the query's unit, here seconds
      failureLimit: 2               # failed measurements that are tolerated. Default: 2

  # What happens after a failure.
  rollback:
    mode: Automatic                 # or Manual, which holds the run instead. Default: Automatic
    retry: Once                     # or Never: update a cluster again if it fails the gate alone. Default: Once
    maxConcurrency: 100%            # clusters that roll back at once. Default: 100%
    window: 1h                      # time to keep measuring after a success. Default: 0

  # paused: true                    # Starts no updates; rollbacks continue. Omit it in Git, or a sync ends a pause.
  enforce: true                     # repair drift after a success, or only report it. Default: true
  revisionHistoryLimit: 20          # earlier runs to keep for `undo`. Default: 20
