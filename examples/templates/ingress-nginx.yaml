# The success rate of an Ingress in the workload's namespace. Failures are HTTP 5xx, and 499, which nginx logs if the
# client gives up. If many clients usually do, lower minimum by their share. ingress-nginx does not report gRPC errors.
# The namespace is in the label exported_namespace if Prometheus adds its own, as it does for a ServiceMonitor.
apiVersion: rollout.example.com/v1alpha1
kind: RolloutAnalysisTemplate
metadata:
  name: ingress-nginx
spec:
  args:
  - {name: minimum, value: "99.5%"}
  - {name: ingress, value: "{{workload}}"}  # the name of the Ingress
  from: Member
  initialDelay: 1m  # until the old pods have drained and the new ones are scraped
  # increase() misses the first value of a new series, such as the first burst of errors. A series therefore counts in
  # full if its target was up without it when the window started.
  successRate:
    minimum: "{{args.minimum}}"
    good: |
      sum(
        (
          (
            nginx_ingress_controller_requests{ingress="{{args.ingress}}",status!~"499|5.."}
            unless nginx_ingress_controller_requests{ingress="{{args.ingress}}",status!~"499|5.."} offset {{window}}
            and on (job, instance) up offset {{window}} == 1
          )
          or increase(nginx_ingress_controller_requests{ingress="{{args.ingress}}",status!~"499|5.."}[{{window}}])
        ) and (
          last_over_time(nginx_ingress_controller_requests{exported_namespace="{{namespace}}"}[{{window}}])
          or last_over_time(nginx_ingress_controller_requests{exported_namespace="",namespace="{{namespace}}"}[{{window}}])
        )
      ) or vector(0)
    total: |
      sum(
        (
          (
            nginx_ingress_controller_requests{ingress="{{args.ingress}}"}
            unless nginx_ingress_controller_requests{ingress="{{args.ingress}}"} offset {{window}}
            and on (job, instance) up offset {{window}} == 1
          )
          or increase(nginx_ingress_controller_requests{ingress="{{args.ingress}}"}[{{window}}])
        ) and (
          last_over_time(nginx_ingress_controller_requests{exported_namespace="{{namespace}}"}[{{window}}])
          or last_over_time(nginx_ingress_controller_requests{exported_namespace="",namespace="{{namespace}}"}[{{window}}])
        )
      )
