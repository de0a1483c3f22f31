# Runs the checks that are too slow for every push or that depend on external data. This workflow passes actionlint but
# has not run on GitHub yet.
name: Weekly

on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  make:
    name: make ${{ matrix.target }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        # A run with SEED=random prints the seed that repeats it. test-e2e has the Raft simulation.
        target: [test-long SEED=random, test-e2e SEED=random, test-others, test-release, fuzz SECONDS=600, deny]
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
          # The upgrade test builds an earlier commit.
          fetch-depth: 0
      - uses: ./.github/actions/setup
        with:
          cache-key: ${{ matrix.target }}
      # The runner's Miniconda provides Kubernetes 1.30 and cargo-deny.
      - if: matrix.target == 'test-others' || matrix.target == 'deny'
        run: echo "$CONDA/condabin" >>"$GITHUB_PATH"
      - run: make ${{ matrix.target }}

  # Not yet run: `make test-real` has only run on the QEMU guest's cluster, and never on kind.
  kind:
    name: make test-real on kind
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
        with:
          cache-key: test-real
      - run: echo "$CONDA/condabin" >>"$GITHUB_PATH"
      - name: Create a cluster with a registry and a load balancer
        run: |
          go install sigs.k8s.io/kind@v0.30.0
          go install sigs.k8s.io/cloud-provider-kind@v0.7.0
          kind create cluster --wait 5m
          docker run --detach --name registry --network kind --publish 127.0.0.1:5000:5000 registry:2
          echo '[host."http://registry:5000"]' | docker exec --interactive kind-control-plane \
            install -D /dev/stdin /etc/containerd/certs.d/localhost:5000/hosts.toml
          cloud-provider-kind >"$RUNNER_TEMP/load-balancer.log" 2>&1 &
      - run: make test-real DISPOSABLE_CONTEXT=kind-kind REGISTRY=localhost:5000
