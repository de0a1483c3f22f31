# .github/workflows/rollout.yaml
name: Rollout

on:
  pull_request:
    paths: [rollouts/*]
  push:
    branches: [main]
    paths: [rollouts/*]

permissions:
  contents: read

env:
  KUBECONFIG: /tmp/kubeconfig

jobs:
  diff:
    # Forks get no secrets.
    if: github.event.pull_request.head.repo.full_name == github.repository
    runs-on: ubuntu-24.04
    container: registry.example.com/kubectl-clusterrollout:0.1.0
    environment: review  # Require reviewers, unless its credential is read-only.
    steps:
    - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
    - run: printenv HUB_KUBECONFIG > "$KUBECONFIG"
      env: {HUB_KUBECONFIG: "${{ secrets.HUB_KUBECONFIG }}"}
    # Exit code 1 means that there are differences.
    - run: kubectl clusterrollout diff -f rollouts/ || [ $? -eq 1 ]

  apply:
    if: github.event_name == 'push'
    runs-on: ubuntu-24.04
    container: registry.example.com/kubectl-clusterrollout:0.1.0
    environment: production  # Restrict it to the branch main.
    concurrency: apply  # One apply at a time. The next one does not wait for the rollout.
    steps:
    - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
    - run: printenv HUB_KUBECONFIG > "$KUBECONFIG"
      env: {HUB_KUBECONFIG: "${{ secrets.HUB_KUBECONFIG }}"}
    - run: kubectl apply -f rollouts/ -o json > applied.json
    - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
      with: {name: applied, path: applied.json}

  wait:
    needs: apply
    runs-on: ubuntu-24.04
    container: registry.example.com/kubectl-clusterrollout:0.1.0
    environment: production
    steps:
    - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
      with: {name: applied}
    - run: printenv HUB_KUBECONFIG > "$KUBECONFIG"
      env: {HUB_KUBECONFIG: "${{ secrets.HUB_KUBECONFIG }}"}
    # Waits only for the rollouts that changed. To wait for approvals too, add --wait-on-hold.
    - run: kubectl clusterrollout wait -f applied.json --timeout 2h
