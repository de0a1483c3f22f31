apiVersion: rollout.example.com/v1alpha1
kind: RolloutPolicy
metadata:
  name: prod
spec:
  clusterSelector:
    matchLabels: {env: prod}
  namespaces: [shop]
  allowExpedite: true
  windows:
  - {kind: Allow, schedule: "0 9 * * 1-4", duration: 7h, timeZone: Europe/Berlin}
  - {kind: Deny, start: "2027-11-25T00:00:00Z", end: "2027-11-30T00:00:00Z", description: Sale}
