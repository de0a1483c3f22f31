# The success rate of a workload's inbound requests in Linkerd, which classifies both HTTP and gRPC responses. Probes and
# requests to the proxy's admin port are excluded, because they would let a workload pass without traffic.
apiVersion: rollout.example.com/v1alpha1
kind: RolloutAnalysisTemplate
metadata:
  name: linkerd
spec:
  args:
  - {name: minimum, value: "99.5%"}
  - {name: kind, value: deployment}  # or statefulset or daemonset
  from: Member
  initialDelay: 1m  # until the old pods have drained and the new ones are scraped
  # increase() misses the first value of a new series, such as the first burst of errors. A series therefore counts in
  # full if its target was up without it when the window started.
  successRate:
    minimum: "{{args.minimum}}"
    good: |
      sum(
        (
          response_total{direction="inbound",namespace="{{namespace}}",{{args.kind}}="{{workload}}",target_port!="4191",route_name!="probe",classification="success"}
          unless response_total{direction="inbound",namespace="{{namespace}}",{{args.kind}}="{{workload}}",target_port!="4191",route_name!="probe",classification="success"} offset {{window}}
          and on (job, instance) up offset {{window}} == 1
        )
        or increase(response_total{direction="inbound",namespace="{{namespace}}",{{args.kind}}="{{workload}}",target_port!="4191",route_name!="probe",classification="success"}[{{window}}])
      ) or vector(0)
    total: |
      sum(
        (
          response_total{direction="inbound",namespace="{{namespace}}",{{args.kind}}="{{workload}}",target_port!="4191",route_name!="probe"}
          unless response_total{direction="inbound",namespace="{{namespace}}",{{args.kind}}="{{workload}}",target_port!="4191",route_name!="probe"} offset {{window}}
          and on (job, instance) up offset {{window}} == 1
        )
        or increase(response_total{direction="inbound",namespace="{{namespace}}",{{args.kind}}="{{workload}}",target_port!="4191",route_name!="probe"}[{{window}}])
      )
