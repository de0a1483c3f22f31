# Publishes a release when a tag vVERSION is pushed. See docs/development/releasing.md. This workflow passes actionlint but
# has not run on GitHub yet.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

concurrency: ${{ github.workflow }}-${{ github.ref }}

env:
  # IMAGE@sha256:DIGEST with a shell and kubectl, or none for no plugin image. A release fails while this is empty.
  PLUGIN_BASE_IMAGE: ""

jobs:
  # The other jobs wait for this one.
  check:
    name: Check the tag
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      contents: read
      actions: read # the result of CI
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
          fetch-depth: 0
      - run: scripts/pins "$PLUGIN_BASE_IMAGE"
      - name: Check that the commit is on main and passed CI
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          git merge-base --is-ancestor HEAD refs/remotes/origin/main || { echo "::error::$GITHUB_REF_NAME is not on main."; exit 1; }
          result=$(gh run list --workflow ci.yaml --event push --branch main --commit "$(git rev-parse HEAD)" \
            --limit 1 --json conclusion --jq '.[].conclusion')
          [ "$result" = success ] || { echo "::error::CI has not passed for this commit. Rerun this job when it has."; exit 1; }
      - name: Check that the tag is the version
        run: |
          grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml \
            || { echo "::error::The tag $GITHUB_REF_NAME is not the version in Cargo.toml."; exit 1; }

  docs:
    name: Build the docs
    needs: check
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - run: PATH=$CONDA/condabin:$PATH make docs
      - uses: actions/upload-pages-artifact@7b1f4a764d45c48632c6b24a0339c27f5614fb0b # v4.0.0
        with:
          path: target/book
          retention-days: 7

  macos:
    name: Build the plugin for macOS
    needs: check
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - run: rustup toolchain install && rustup target add aarch64-apple-darwin x86_64-apple-darwin
      - name: Build
        env:
          CARGO_PROFILE_RELEASE_STRIP: symbols
        run: |
          cargo build --release --locked --workspace --bin kubectl-clusterrollout \
            --target aarch64-apple-darwin --target x86_64-apple-darwin
          mkdir target/macos
          cp target/aarch64-apple-darwin/release/kubectl-clusterrollout target/macos/kubectl-clusterrollout-darwin-arm64
          cp target/x86_64-apple-darwin/release/kubectl-clusterrollout target/macos/kubectl-clusterrollout-darwin-amd64
          target/macos/kubectl-clusterrollout-darwin-arm64 --help
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: macos
          path: target/macos

  linux:
    name: make release
    needs: check
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - name: Install the toolchains
        run: |
          rustup toolchain install && rustup target add aarch64-unknown-linux-gnu
          sudo apt-get update --quiet && sudo apt-get install --quiet --yes gcc-aarch64-linux-gnu
      - run: make release ARCHITECTURES="amd64 arm64"
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: linux
          path: target/artifacts

  # This job can sign and push, so it must not run cargo, restore a cache, or execute what the other jobs built.
  publish:
    name: make publish
    needs: [docs, linux, macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    environment: release
    permissions:
      contents: write # the GitHub release
      packages: write # images and charts
      id-token: write # keyless signatures
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      # Keeps a second attempt from replacing the images of a finished release.
      - name: Check that the release does not exist
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          tags=$(gh release list --exclude-drafts --limit 1000 --json tagName --jq '.[].tagName')
          if grep -qxF "$GITHUB_REF_NAME" <<<"$tags"; then echo "::error::$GITHUB_REF_NAME is already released."; exit 1; fi
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with:
          name: macos
          path: target/macos
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with:
          name: linux
          path: target/artifacts
      - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with:
          go-version: stable
          cache: false
      # Go verifies each module against its checksum database, and has no build scripts.
      - name: Install crane, cosign and Helm
        env:
          CGO_ENABLED: "0"
        run: |
          go install github.com/google/go-containerregistry/cmd/crane@v0.22.1
          go install github.com/sigstore/cosign/v3/cmd/cosign@v3.1.4
          go install helm.sh/helm/v4/cmd/helm@v4.2.4
      - name: Log in to the registry
        env:
          TOKEN: ${{ github.token }}
        run: crane auth login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
      - name: Publish
        env:
          # A second attempt replaces what the first one left incomplete.
          OVERWRITE: ${{ github.run_attempt != '1' && '1' || '' }}
        run: |
          make publish REGISTRY="ghcr.io/${GITHUB_REPOSITORY,,}" ARCHITECTURES="amd64 arm64" SIGN=keyless MACOS_PLUGINS=target/macos \
            PREBUILT=1 DOWNLOAD_URL="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME"
      - name: Create the GitHub release
        env:
          GH_TOKEN: ${{ github.token }}
          IS_PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: |
          gh release create "$GITHUB_REF_NAME" target/dist/* --verify-tag --prerelease="$IS_PRERELEASE" \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."

  pages:
    name: Publish the docs
    needs: publish
    if: ${{ !contains(github.ref_name, '-') }}
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - id: deploy
        uses: actions/deploy-pages@d6db90164ac5ed86f2b6aed7e0febac5b3c0c03e # v4.0.5
