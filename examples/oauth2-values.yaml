prometheus:
  sources:
  - name: fleet
    address: https://metrics.example.com
    oauth2:
      tokenUrl: https://sso.example.com/oauth2/token
      clientId: rollout
      clientSecretRef: {name: metrics-client, key: secret}
      scopes: [metrics.read]
