# Values for the rollout-hub chart.
notifications:
  externalUrl: https://rollouts.example.com  # the dashboard
  receivers:
  - name: shop-chat
    type: Slack
    addressSecretRef: {name: notifications, key: slack-url}
    namespaces: [shop]
    events: [ApprovalNeeded, Succeeded, OnHold, RolledBack]
  - name: audit
    type: Webhook
    address: https://audit.example.com/rollouts
    signingKeySecretRef: {name: notifications, key: signing-key}
