# The success rate of a workload's inbound requests in Istio. Failures are HTTP 5xx and the gRPC server errors UNKNOWN,
# DEADLINE_EXCEEDED, UNIMPLEMENTED, INTERNAL, UNAVAILABLE and DATA_LOSS, which have HTTP status 200. Status 0 is also a
# failure: the client got no response, for example because it timed out.
apiVersion: rollout.example.com/v1alpha1
kind: RolloutAnalysisTemplate
metadata:
  name: istio
spec:
  args:
  - {name: minimum, value: "99.5%"}
  - {name: reporter, value: destination}  # waypoint in ambient mode
  from: Member
  initialDelay: 1m  # until the old pods have drained and the new ones are scraped
  # increase() misses the first value of a new series, such as the first burst of errors. A series therefore counts in
  # full if its target was up without it when the window started.
  successRate:
    minimum: "{{args.minimum}}"
    good: |
      sum(
        (
          istio_requests_total{reporter="{{args.reporter}}",destination_workload_namespace="{{namespace}}",destination_workload="{{workload}}",response_code!~"0|5..",grpc_response_status!~"2|4|12|13|14|15"}
          unless istio_requests_total{reporter="{{args.reporter}}",destination_workload_namespace="{{namespace}}",destination_workload="{{workload}}",response_code!~"0|5..",grpc_response_status!~"2|4|12|13|14|15"} offset {{window}}
          and on (job, instance) up offset {{window}} == 1
        )
        or increase(istio_requests_total{reporter="{{args.reporter}}",destination_workload_namespace="{{namespace}}",destination_workload="{{workload}}",response_code!~"0|5..",grpc_response_status!~"2|4|12|13|14|15"}[{{window}}])
      ) or vector(0)
    total: |
      sum(
        (
          istio_requests_total{reporter="{{args.reporter}}",destination_workload_namespace="{{namespace}}",destination_workload="{{workload}}"}
          unless istio_requests_total{reporter="{{args.reporter}}",destination_workload_namespace="{{namespace}}",destination_workload="{{workload}}"} offset {{window}}
          and on (job, instance) up offset {{window}} == 1
        )
        or increase(istio_requests_total{reporter="{{args.reporter}}",destination_workload_namespace="{{namespace}}",destination_workload="{{workload}}"}[{{window}}])
      )
