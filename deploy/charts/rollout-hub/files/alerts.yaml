# Alerts that the controller can also send directly. The chart omits these rules if alerts.alertmanagers is set.
groups:
- name: clusterrollout-alerts
  rules:
  # The controller's alerts, with the namespace of the rollout instead of the labels of the scrape.
  - record: clusterrollout:alert:max
    expr: |
      max without (rollout_namespace, container, endpoint, instance, job, pod, service) (
        label_replace(clusterrollout_controller_alert, "namespace", "$1", "rollout_namespace", "(.*)")
      )
  - alert: ClusterRolloutUsersAtRisk
    expr: clusterrollout:alert:max{severity="critical"}
    labels: {severity: critical}
    annotations:
      summary: "Rollout {{ $labels.rollout }} may be hurting users: {{ or $labels.reason $labels.alert }}"
      description: "Clusters run a revision that may be bad, and no rollback is removing it. For details, run: kubectl clusterrollout explain {{ $labels.rollout }}"
  - alert: ClusterRolloutRolledBack
    expr: max without (alert) (clusterrollout:alert:max{alert="RolloutRolledBack"})
    labels: {severity: warning, phase: RolledBack}
    annotations:
      summary: "Rollout {{ $labels.rollout }} was rolled back"
      description: "The alert resolves when you roll out a new revision or retry this one. For details, run: kubectl clusterrollout explain {{ $labels.rollout }}"
  - alert: ClusterRolloutOnHold
    expr: clusterrollout:alert:max{alert=~"Rollout(Held|MembersUnreachable|GateFailed)", severity="warning"}
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: "Rollout {{ $labels.rollout }} has been on hold for 1h: {{ or $labels.reason $labels.alert }}"
      description: "The rollout cannot continue until the cause is resolved. For details, run: kubectl clusterrollout explain {{ $labels.rollout }}"
  - alert: ClusterRolloutObjectUnreadable
    expr: max by (kind, name) (clusterrollout_controller_hub_objects_unreadable) > 0
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.kind }} {{ $labels.name }} cannot be parsed or reconciled"
      description: "Check its Accepted condition and its Events. Run: kubectl describe {{ $labels.kind }} {{ $labels.name }}"
