# Cases for templates.rs. Each case has its own scrape target, and a namespace for which $ stands.
# A series has labels and four samples: one just before the window, and three in it. _ omits a sample.
- template: istio.yaml
  metric: istio_requests_total
  labels: reporter="destination",destination_workload_namespace="$",destination_workload="checkout"
  cases:
  - {name: absent, verdict: NoData, series: []}
  - name: errors-before-window
    verdict: Pass
    series:
    - ['response_code="200"', 0 1000 2000 3000]
    - ['response_code="503"', 500 500 500 500]
  - name: errors
    verdict: Fail
    series:
    - ['response_code="200"', 0 1000 2000 3000]
    - ['response_code="503"', 0 50 100 150]
  - name: only-errors
    verdict: Fail
    series:
    - ['response_code="503"', 0 1000 2000 3000]
  - name: first-burst
    verdict: Fail
    series:
    - ['response_code="200"', 0 1000 2000 3000]
    - ['response_code="503"', _ _ 90 90]
  - name: old-errors-after-scrape-failure
    verdict: Pass
    up: 0 1 1 1
    series:
    - ['response_code="200"', _ 1000 2000 3000]
    - ['response_code="503"', _ 500 500 500]
  - name: idle
    verdict: NoData
    series:
    - ['response_code="200"', 900 900 900 900]
  - name: grpc-unavailable
    verdict: Fail
    series:
    - ['response_code="200",grpc_response_status="14"', 0 1000 2000 3000]
  - name: client-errors
    verdict: Pass
    series:
    - ['response_code="200",grpc_response_status="5"', 0 1000 2000 3000]
    - ['response_code="404"', 0 1000 2000 3000]
  - name: no-response
    verdict: Fail
    series:
    - ['response_code="0"', 0 1000 2000 3000]
- template: linkerd.yaml
  metric: response_total
  labels: direction="inbound",namespace="$",deployment="checkout"
  cases:
  - {name: absent, verdict: NoData, series: []}
  - name: errors-before-window
    verdict: Pass
    series:
    - ['classification="success"', 0 1000 2000 3000]
    - ['classification="failure"', 500 500 500 500]
  - name: errors
    verdict: Fail
    series:
    - ['classification="success"', 0 1000 2000 3000]
    - ['classification="failure"', 0 50 100 150]
  - name: only-errors
    verdict: Fail
    series:
    - ['classification="failure"', 0 1000 2000 3000]
  - name: first-burst
    verdict: Fail
    series:
    - ['classification="success"', 0 1000 2000 3000]
    - ['classification="failure"', _ _ 90 90]
  - name: old-errors-after-scrape-failure
    verdict: Pass
    up: 0 1 1 1
    series:
    - ['classification="success"', _ 1000 2000 3000]
    - ['classification="failure"', _ 500 500 500]
  - name: idle
    verdict: NoData
    series:
    - ['classification="success"', 900 900 900 900]
  - name: only-probes
    verdict: NoData
    series:
    - ['classification="success",route_name="probe"', 0 1000 2000 3000]
    - ['classification="success",target_port="4191"', 0 1000 2000 3000]
- template: ingress-nginx.yaml
  metric: nginx_ingress_controller_requests
  labels: ingress="checkout"
  cases:
  - {name: absent, verdict: NoData, series: []}
  - name: errors-before-window
    verdict: Pass
    series:
    - ['namespace="ingress",exported_namespace="$",status="200"', 0 1000 2000 3000]
    - ['namespace="ingress",exported_namespace="$",status="502"', 500 500 500 500]
  - name: errors
    verdict: Fail
    series:
    - ['namespace="ingress",exported_namespace="$",status="200"', 0 1000 2000 3000]
    - ['namespace="ingress",exported_namespace="$",status="502"', 0 50 100 150]
  - name: clients-give-up
    verdict: Fail
    series:
    - ['namespace="ingress",exported_namespace="$",status="200"', 0 1000 2000 3000]
    - ['namespace="ingress",exported_namespace="$",status="499"', 0 50 100 150]
  - name: only-errors
    verdict: Fail
    series:
    - ['namespace="ingress",exported_namespace="$",status="502"', 0 1000 2000 3000]
  - name: first-burst
    verdict: Fail
    series:
    - ['namespace="ingress",exported_namespace="$",status="200"', 0 1000 2000 3000]
    - ['namespace="ingress",exported_namespace="$",status="502"', _ _ 90 90]
  - name: old-errors-after-scrape-failure
    verdict: Pass
    up: 0 1 1 1
    series:
    - ['namespace="ingress",exported_namespace="$",status="200"', _ 1000 2000 3000]
    - ['namespace="ingress",exported_namespace="$",status="502"', _ 500 500 500]
  - name: idle
    verdict: NoData
    series:
    - ['namespace="ingress",exported_namespace="$",status="200"', 900 900 900 900]
  - name: honored-labels
    verdict: Pass
    series:
    - ['namespace="$",status="200"', 0 1000 2000 3000]
  - name: other-namespace
    verdict: NoData
    series:
    - ['namespace="$",exported_namespace="other",status="200"', 0 1000 2000 3000]
- template: pod-restarts.yaml
  metric: kube_pod_container_status_restarts_total
  labels: namespace="$",container="app"
  cases:
  - {name: absent, verdict: NoData, series: []}
  - name: restarts-before-window
    verdict: Pass
    series:
    - ['pod="checkout-7d9c5b6f84-x2k9z"', 3 3 3 3]
  - name: deployment
    verdict: Fail
    series:
    - ['pod="checkout-7d9c5b6f84-x2k9z"', 0 0 0 1]
  - name: daemon-set
    verdict: Fail
    series:
    - ['pod="checkout-x2k9z"', 0 0 1 1]
  - name: stateful-set
    verdict: Fail
    series:
    - ['pod="checkout-0"', 0 0 1 1]
  - name: new-pod
    verdict: Fail
    series:
    - ['pod="checkout-7d9c5b6f84-x2k9z"', _ _ 2 2]
  - name: other-workloads
    verdict: Pass
    series:
    - ['pod="checkout-7d9c5b6f84-x2k9z"', 0 0 0 0]
    - ['pod="checkout-api-7d9c5b6f84-x2k9z"', 0 1 2 3]
    - ['pod="checkout-db-0"', 0 1 2 3]
  - name: old-restarts-after-scrape-failure
    verdict: Pass
    up: 0 1 1 1
    series:
    - ['pod="checkout-7d9c5b6f84-x2k9z"', _ 3 3 3]
  - name: exporter-down
    verdict: NoData
    up: 1 1 0 0
    series:
    - ['pod="checkout-7d9c5b6f84-x2k9z"', 0 0 _ _]
- template: error-ratio.yaml
  metric: http_requests_total
  labels: cluster="east",namespace="$",service="checkout"
  cases:
  - {name: absent, verdict: NoData, series: []}
  - name: no-errors
    verdict: Pass
    series:
    - ['code="200"', 0 1000 2000 3000]
  - name: errors
    verdict: Fail
    series:
    - ['code="200"', 0 1000 2000 3000]
    - ['code="503"', 0 100 200 300]
