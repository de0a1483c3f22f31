# promtool unit tests for the rules in the rollout-hub chart. Each alert fires for its own cause and no other.
rule_files: [rules.yaml]
evaluation_interval: 1m
tests:
- name: no alerts when healthy
  interval: 1m
  input_series:
  - {series: 'clusterrollout_phase{rollout="a", phase="Succeeded"}', values: '1x180'}
  - {series: 'clusterrollout_members{rollout="a", state="healthy"}', values: '10x180'}
  - {series: 'clusterrollout_members{rollout="a", state="not_started"}', values: '0x180'}
  - {series: 'clusterrollout_run_started_timestamp_seconds{rollout="a"}', values: '0x180'}
  - {series: 'clusterrollout_controller_leading{instance="c1"}', values: '1x180'}
  - {series: 'clusterrollout_controller_leading{instance="c2"}', values: '0x180'}
  - {series: 'clusterrollout_controller_certificate_remaining_ratio{instance="c1", pod="c1"}', values: '0.5x180'}
  promql_expr_test:
  - {expr: ALERTS, eval_time: 3h}
  - expr: 'clusterrollout:members_in_time:ratio'
    eval_time: 3h
    exp_samples: [{labels: 'clusterrollout:members_in_time:ratio', value: 1}]

- name: a rollout without progress is stuck, unless it is slow or waits for a window
  interval: 1m
  input_series:
  - {series: 'clusterrollout_controller_leading', values: '1x180'}
  - {series: 'clusterrollout_rollout_labels{rollout="slow"}', values: '1x180'}
  - {series: 'clusterrollout_rollout_labels{rollout="weekend"}', values: '1x180'}
  - {series: 'clusterrollout_rollout_labels{rollout="stuck", stage="prod", team="a", rollout_namespace="shop", namespace="hub", pod="c1"}', values: '1x180'}
  - {series: 'clusterrollout_phase{rollout="slow", phase="Progressing"}', values: '1x180'}
  - {series: 'clusterrollout_members{rollout="slow", state="healthy"}', values: '0+1x180'}
  - {series: 'clusterrollout_phase{rollout="weekend", phase="Progressing"}', values: '1x180'}
  - {series: 'clusterrollout_waiting{rollout="weekend", reason="WindowClosed"}', values: '1x180'}
  - {series: 'clusterrollout_phase{rollout="stuck", phase="RollingBack"}', values: '1x180'}
  - {series: 'clusterrollout_members{rollout="stuck", state="rolling_back"}', values: '3x180'}
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 29m}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 2h
    exp_samples:
    - labels: 'ALERTS{alertname="ClusterRolloutStuck", alertstate="firing", rollout="stuck", severity="warning", stage="prod", team="a", namespace="shop"}'
      value: 1

- name: members are late after one hour, unless the rollout was rolled back
  interval: 1m
  input_series:
  - {series: 'clusterrollout_controller_leading', values: '1x180'}
  - {series: 'clusterrollout_phase{rollout="a", phase="Verifying"}', values: '1x180'}
  - {series: 'clusterrollout_members{rollout="a", state="healthy"}', values: '10x180'}
  - {series: 'clusterrollout_members{rollout="a", state="updating"}', values: '5x180'}
  - {series: 'clusterrollout_run_started_timestamp_seconds{rollout="a"}', values: '0x180'}
  - {series: 'clusterrollout_phase{rollout="b", phase="RolledBack"}', values: '1x180'}
  - {series: 'clusterrollout_controller_alert{rollout="b", alert="RolloutRolledBack", severity="warning"}', values: '1x180'}
  - {series: 'clusterrollout_members{rollout="b", state="not_started"}', values: '5x180'}
  - {series: 'clusterrollout_run_started_timestamp_seconds{rollout="b"}', values: '0x180'}
  promql_expr_test:
  - expr: 'clusterrollout:members_in_time:ratio'
    eval_time: 50m
    exp_samples: [{labels: 'clusterrollout:members_in_time:ratio', value: 1}]
  - expr: 'clusterrollout:members_in_time:ratio'
    eval_time: 2h
    exp_samples: [{labels: 'clusterrollout:members_in_time:ratio', value: 0.75}]
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 2h
    exp_samples:
    - labels: 'ALERTS{alertname="ClusterRolloutRolledBack", alertstate="firing", phase="RolledBack", rollout="b", severity="warning"}'
      value: 1

- name: a rollout on hold alerts after one hour
  interval: 1m
  input_series:
  - {series: 'clusterrollout_controller_leading', values: '1x180'}
  - {series: 'clusterrollout_controller_alert{rollout="a", alert="RolloutHeld", reason="ManagedByGitOps", severity="warning"}', values: '1x180'}
  - {series: 'clusterrollout_controller_alert{rollout="b", alert="RolloutApprovalWaiting", severity="info"}', values: '1x180'}
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 59m}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 61m
    exp_samples:
    - labels: 'ALERTS{alert="RolloutHeld", alertname="ClusterRolloutOnHold", alertstate="firing", reason="ManagedByGitOps", rollout="a", severity="warning"}'
      value: 1

- name: a hold with lost traffic is critical at once, and names its owner
  interval: 1m
  input_series:
  - {series: 'clusterrollout_controller_leading', values: '1x180'}
  - series: 'clusterrollout_controller_alert{rollout="a", alert="RolloutHeld", reason="TrafficDropped", severity="critical", stage="prod", team="a", rollout_namespace="shop", namespace="hub", pod="c1"}'
    values: '1x180'
  promql_expr_test:
  - expr: ALERTS
    eval_time: 1m
    exp_samples:
    - labels: 'ALERTS{alertname="ClusterRolloutUsersAtRisk", alertstate="firing", alert="RolloutHeld", reason="TrafficDropped", rollout="a", severity="critical", stage="prod", team="a", namespace="shop"}'
      value: 1

- name: controllers are running without a leader
  interval: 1m
  input_series:
  - {series: 'clusterrollout_controller_leading{instance="c1"}', values: '1x10 0x20'}
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 20m
    exp_samples:
    - labels: 'ALERTS{alertname="ClusterRolloutNoLeader", alertstate="firing", severity="critical"}'
      value: 1

- name: no controller is running
  interval: 1m
  input_series: []
  promql_expr_test:
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 5m
    exp_samples:
    - labels: 'ALERTS{alertname="ClusterRolloutNoLeader", alertstate="firing", severity="critical"}'
      value: 1

- name: unreadable object and expiring certificate
  interval: 1m
  input_series:
  - {series: 'clusterrollout_controller_leading', values: '1x180'}
  - {series: 'clusterrollout_controller_hub_objects_unreadable{kind="ClusterScopeRollout", name="a"}', values: '1x180'}
  - {series: 'clusterrollout_controller_certificate_remaining_ratio{instance="c1", pod="p"}', values: '0.3-0.01x25 0.05x100'}
  promql_expr_test:
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 5m
    exp_samples:
    - labels: 'ALERTS{alertname="ClusterRolloutObjectUnreadable", alertstate="firing", kind="ClusterScopeRollout", name="a", severity="warning"}'
      value: 1
  - expr: 'ALERTS{alertname="ClusterRolloutCertificateExpiring", alertstate="firing"}'
    eval_time: 30m
    exp_samples:
    - labels: 'ALERTS{alertname="ClusterRolloutCertificateExpiring", alertstate="firing", instance="c1", pod="p", severity="critical"}'
      value: 1

- name: one CA Secret stays unusable, and the other is restored from memory
  interval: 1m
  input_series:
  - {series: 'clusterrollout_controller_leading', values: '1x180'}
  - {series: 'clusterrollout_controller_ca_secret_unusable{instance="c1", secret="rollout-member-ca"}', values: '0x10 1x20 0x150'}
  - {series: 'clusterrollout_controller_ca_secret_unusable{instance="c1", secret="rollout-replica-ca"}', values: '0x180'}
  - {series: 'clusterrollout_controller_ca_secret_restores_total{instance="c1", secret="rollout-member-ca"}', values: '0x180'}
  - {series: 'clusterrollout_controller_ca_secret_restores_total{instance="c1", secret="rollout-replica-ca"}', values: '0x10 1x170'}
  promql_expr_test:
  - {expr: ALERTS, eval_time: 5m}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 20m
    exp_samples:
    - labels: 'ALERTS{alertname="ClusterRolloutCASecretUnusable", alertstate="firing", secret="rollout-member-ca", severity="critical"}'
      value: 1
    - labels: 'ALERTS{alertname="ClusterRolloutCASecretRestored", alertstate="firing", secret="rollout-replica-ca", severity="warning"}'
      value: 1
  - {expr: ALERTS, eval_time: 2h}

- name: a memory peak alerts for its replica, unless the limit is unknown
  interval: 1m
  input_series:
  - {series: 'clusterrollout_controller_leading', values: '1x60'}
  - {series: 'clusterrollout_controller_memory_resident_bytes{instance="c1", pod="p1"}', values: '500x9 850 500x50'}
  - {series: 'clusterrollout_controller_memory_limit_bytes{instance="c1", pod="p1"}', values: '1000x60'}
  - {series: 'clusterrollout_controller_memory_resident_bytes{instance="c2", pod="p2"}', values: '1580x60'}
  - {series: 'clusterrollout_controller_memory_limit_bytes{instance="c2", pod="p2"}', values: '2000x60'}
  - {series: 'clusterrollout_controller_memory_resident_bytes{instance="c3", pod="p3"}', values: '900x60'}
  - {series: 'clusterrollout_controller_memory_limit_bytes{instance="c3", pod="p3"}', values: '0x60'}
  promql_expr_test:
  - {expr: ALERTS, eval_time: 9m}
  - expr: ALERTS
    eval_time: 10m
    exp_samples:
    - labels: 'ALERTS{alertname="ClusterRolloutMemoryHigh", alertstate="firing", instance="c1", pod="p1", severity="warning"}'
      value: 1
  - expr: ALERTS
    eval_time: 19m
    exp_samples:
    - labels: 'ALERTS{alertname="ClusterRolloutMemoryHigh", alertstate="firing", instance="c1", pod="p1", severity="warning"}'
      value: 1
  - {expr: ALERTS, eval_time: 21m}

- name: a dead receiver and dropped notifications alert, but a busy receiver does not
  interval: 1m
  input_series:
  - {series: 'clusterrollout_controller_leading', values: '1x30'}
  - {series: 'clusterrollout_controller_notifications_pending{receiver="busy"}', values: '5x30'}
  - {series: 'clusterrollout_controller_notification_posts_total{receiver="busy", result="ok"}', values: '0+1x30'}
  - {series: 'clusterrollout_controller_notifications_pending{receiver="dead"}', values: '5x30'}
  - {series: 'clusterrollout_controller_notifications_dropped_total{receiver="dead", reason="expired"}', values: '0x15 1x15'}
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m}
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 20m
    exp_samples:
    - labels: 'ALERTS{alertname="ClusterRolloutNotificationsFailing", alertstate="firing", receiver="dead", severity="warning"}'
      value: 1
    - labels: 'ALERTS{alertname="ClusterRolloutNotificationsDropped", alertstate="firing", reason="expired", receiver="dead", severity="warning"}'
      value: 1

- name: a source that stays behind alerts, but one that is fast or was briefly behind does not
  interval: 1m
  input_series:
  - {series: 'clusterrollout_controller_leading', values: '1x30'}
  - {series: 'clusterrollout_controller_analysis_backlog_seconds{source="slow"}', values: '65 5 65 5 65 5 65 5 65 5 65 5 65 5'}
  - {series: 'clusterrollout_controller_analysis_backlog_seconds{source="fast"}', values: '2x30'}
  - {series: 'clusterrollout_controller_analysis_backlog_seconds{source="burst"}', values: '90x4 1x25'}
  promql_expr_test:
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m}
  - {expr: ALERTS, eval_time: 20m}
  alert_rule_test:
  - alertname: ClusterRolloutAnalysisBacklog
    eval_time: 11m
    exp_alerts:
    - exp_labels: {severity: warning, source: slow}
      exp_annotations:
        summary: Measurements from source slow are up to 1m 5s late
        description: "Pauses last longer, and bad releases are rolled back later. Check the latency and the capacity of the source. See 'Responding to an analysis backlog' in docs/operations/monitoring.md."

- name: a store that cannot be written, has unreadable records, or has a newer format
  interval: 1m
  input_series:
  - {series: 'clusterrollout_controller_leading', values: '1x30'}
  - {series: 'clusterrollout_controller_store_unwritable{pod="c1"}', values: '1x30'}
  - {series: 'clusterrollout_controller_store_unwritable{pod="c2"}', values: '0x30'}
  - {series: 'clusterrollout_controller_store_unreadable_records{pod="c1"}', values: '2x30'}
  - {series: 'clusterrollout_controller_store_unreadable_records{pod="c2"}', values: '2x30'}
  - {series: 'clusterrollout_controller_store_format_unsupported{pod="c2"}', values: '0x30'}
  - {series: 'clusterrollout_controller_store_format_unsupported{pod="c3"}', values: '1x30'}
  promql_expr_test:
  - expr: 'ALERTS{alertstate="firing"}'
    eval_time: 15m
    exp_samples:
    - labels: 'ALERTS{alertname="ClusterRolloutStoreUnwritable", alertstate="firing", pod="c1", severity="critical"}'
      value: 1
    - labels: 'ALERTS{alertname="ClusterRolloutRecordsUnreadable", alertstate="firing", severity="critical"}'
      value: 1
    - labels: 'ALERTS{alertname="ClusterRolloutStoreFormatUnsupported", alertstate="firing", pod="c3", severity="warning"}'
      value: 1
