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
    - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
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
    - uses: Swatinem/rust-cache@6323deb102c322ba6fcbdcafc7e3dddab59af2b6 # v2.9.2
      with:
        key: ${{ inputs.cache-key }}
    - uses: actions/cache@0057852bfaa89a56745cba8c7296529d2fc39830 # v4.3.0
      with:
        path: ~/.cache/clusterrollout
        key: tools-${{ inputs.cache-key }}-${{ hashFiles('e2e/tools/**', 'e2e/src/assets/**', 'scripts/tool') }}
