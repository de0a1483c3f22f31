name: Set up the build environment
description: Installs Rust, Go and the test prerequisites, and restores the caches.

inputs:
  cache-key:
    description: Separates the caches of different jobs.
    required: true

runs:
  using: composite
  steps:
    - name: Install the toolchain from rust-toolchain.toml
      shell: bash
      run: rustup toolchain install
    - uses: actions/setup-go@v6
      with:
        go-version: stable
        cache: false
    - name: Install the prerequisites of make test-e2e
      shell: bash
      run: |
        sudo apt-get update --quiet
        sudo apt-get install --quiet --yes strace
        # The tests run pods in user namespaces, which Ubuntu restricts by default.
        sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
        # Same build settings as .ci/run.
        echo CARGO_INCREMENTAL=0 >>"$GITHUB_ENV"
    - uses: Swatinem/rust-cache@v2
      with:
        key: ${{ inputs.cache-key }}
    - uses: actions/cache@v4
      with:
        path: ~/.cache/clusterrollout
        key: tools-${{ inputs.cache-key }}-${{ hashFiles('e2e/tools/**', 'e2e/src/assets/**', 'scripts/docs') }}
