# Prometheus rules for rollouts and the controller. See docs/operations/monitoring.md.
# The promtool tests are in e2e/tests/clusters/monitoring.
groups:
- name: clusterrollout
  rules:
  # Members that are not at the target revision one hour after the run started. Rolled-back rollouts are excluded,
  # because their members run the previously accepted revision.
  - record: clusterrollout:members_late:sum
    expr: |
      sum(
        (
          sum by (rollout) (clusterrollout_members{state=~"updating|deferred|rolling_back|not_started"})
          unless on (rollout) clusterrollout_phase{phase="RolledBack"} == 1
        )
        * on (rollout) (time() - max by (rollout) (clusterrollout_run_started_timestamp_seconds) > bool 3600)
      ) or vector(0)
  # Indicator for an SLO such as "99% of members run an accepted revision within one hour".
  - record: clusterrollout:members_in_time:ratio
    expr: 1 - clusterrollout:members_late:sum / (sum(clusterrollout_members) > 0)

  - alert: ClusterRolloutStuck
    expr: |
      max without (rollout_namespace, container, endpoint, instance, job, pod, service) (
        label_replace(clusterrollout_rollout_labels, "namespace", "$1", "rollout_namespace", "(.*)")
      )
      and on (rollout) clusterrollout_phase{phase=~"Progressing|RollingBack"} == 1
      unless on (rollout) sum by (rollout) (changes(clusterrollout_members[30m])) > 0
      unless on (rollout) clusterrollout_waiting{reason=~"WindowClosed|Frozen"}
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: "Rollout {{ $labels.rollout }} has made no progress for 1h"
      description: "No cluster has changed state. For details, run: kubectl clusterrollout explain {{ $labels.rollout }}"
  - alert: ClusterRolloutNoLeader
    expr: (sum(clusterrollout_controller_leading) or vector(0)) == 0
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: "The ClusterRollout controller has no leader"
      description: "Rollouts do not progress, and only agents can roll back. A majority of replicas must be able to reach each other. Check the pods and logs of StatefulSet global-controller."
  - alert: ClusterRolloutStoreUnwritable
    expr: max by (pod, instance) (clusterrollout_controller_store_unwritable) == 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "Controller {{ or $labels.pod $labels.instance }} cannot write to the store"
      description: "Rollouts and rollbacks stop unless a majority of replicas can write. For the cause, run: kubectl clusterrollout check. See 'When a replica cannot write' in docs/operations/store.md."
  - alert: ClusterRolloutRecordsUnreadable
    expr: max(clusterrollout_controller_store_unreadable_records) > 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "The ClusterRollout controller cannot read {{ $value }} of its records"
      description: "A rollout that waits with RecordsUnreadable neither advances nor rolls back. See 'Recovering from unreadable records' in docs/operations/disaster-recovery.md."
  # A rolling upgrade replaces such a replica within minutes.
  - alert: ClusterRolloutStoreFormatUnsupported
    expr: max by (pod, instance) (clusterrollout_controller_store_format_unsupported) == 1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "The store has a newer format than controller {{ or $labels.pod $labels.instance }} can read"
      description: "This replica makes no decisions and serves no agents. See 'Recovering from a newer format' in docs/operations/disaster-recovery.md."
  # Uses the recent peak and has no `for` clause, because one short peak is enough for an OOM kill.
  - alert: ClusterRolloutMemoryHigh
    expr: |
      max by (pod, instance) (
        max_over_time(clusterrollout_controller_memory_resident_bytes[10m])
        / (clusterrollout_controller_memory_limit_bytes > 0)
      ) > 0.8
    labels: {severity: warning}
    annotations:
      summary: "Controller {{ or $labels.pod $labels.instance }} reached {{ $value | humanizePercentage }} of its memory limit"
      description: "The replica is OOM-killed at the limit. Raise resources.limits.memory in the hub chart. See 'Responding to high memory usage' in docs/operations/monitoring.md."
  # Uses the recent peak, because the age of the oldest round falls whenever that round ends.
  - alert: ClusterRolloutAnalysisBacklog
    expr: max by (source) (max_over_time(clusterrollout_controller_analysis_backlog_seconds[3m])) > 20
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "Measurements from source {{ $labels.source }} are up to {{ $value | humanizeDuration }} late"
      description: "Pauses last longer, and bad releases are rolled back later. Check the latency and the capacity of the source. See 'Responding to an analysis backlog' in docs/operations/monitoring.md."
  - alert: ClusterRolloutCASecretUnusable
    expr: max by (secret) (clusterrollout_controller_ca_secret_unusable) == 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "CA Secret {{ $labels.secret }} is missing or damaged"
      description: "Controllers cannot start without this CA, so do not restart any. Restore the Secret from a backup. See 'Recovering a lost CA' in docs/operations/certificates.md."
  - alert: ClusterRolloutCASecretRestored
    expr: sum by (secret) (increase(clusterrollout_controller_ca_secret_restores_total[1h])) > 0
    labels: {severity: warning}
    annotations:
      summary: "CA Secret {{ $labels.secret }} was deleted or damaged, and a controller restored it from memory"
      description: "Members are not affected. Check the hub's audit log for the cause, and make sure that you have a backup of the Secret."
  - alert: ClusterRolloutCertificateExpiring
    expr: min by (pod, instance) (clusterrollout_controller_certificate_remaining_ratio) < 0.2
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "The certificate of {{ $labels.instance }} was not renewed and has {{ $value | humanizePercentage }} of its lifetime left"
      description: "When it expires, agents and other replicas cannot connect to this replica. Search its logs for 'certificate'."
  - alert: ClusterRolloutNotificationsFailing
    expr: |
      max by (receiver) (clusterrollout_controller_notifications_pending) > 0
      unless sum by (receiver) (increase(clusterrollout_controller_notification_posts_total{result="ok"}[5m])) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "Receiver {{ $labels.receiver }} has accepted no notification for 15m"
      description: "Rollouts are not affected, and notifications are kept for 24h. Search the leader's log for 'failed to send a notification'."
  - alert: ClusterRolloutNotificationsDropped
    expr: sum by (receiver, reason) (increase(clusterrollout_controller_notifications_dropped_total[1h])) > 0
    labels: {severity: warning}
    annotations:
      summary: "Notifications for receiver {{ $labels.receiver }} were dropped ({{ $labels.reason }})"
      description: "They are not sent again. See 'Delivery and retries' in docs/guides/notifications.md."
