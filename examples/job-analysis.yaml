apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: checkout
spec:
  clusterSelector:
    matchExpressions:
    - {key: env, operator: In, values: [staging, prod]}
  workload:
    kind: Deployment
    namespace: shop
    name: checkout
    images: {app: "registry.example.com/checkout:v2"}
  rolloutStrategy:
    stages:
    - name: staging
      clusterSelector:
        matchLabels: {env: staging}
      soak: 5m                  # lasts until the Job has finished
      analysis:
        initialDelay: 5m
        metrics:
        - name: smoke-test
          job:
            spec:
              template:
                spec:
                  containers:
                  - name: test
                    image: registry.example.com/checkout-tests:v3
                    args: ["--url=http://{{workload}}.{{namespace}}"]
    - name: prod
      clusterSelector:
        matchLabels: {env: prod}
