# Publishes a release when a tag vVERSION is pushed. See docs/development/releasing.md. This workflow passes actionlint but
# has not run on GitHub yet.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

concurrency: ${{ github.workflow }}-${{ github.ref }}

jobs:
  # The other jobs wait for this one, so a wrong tag or a broken link publishes nothing.
  docs:
    name: Check the tag and build the docs
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag is the version
        run: |
          grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml \
            || { echo "::error::The tag $GITHUB_REF_NAME is not the version in Cargo.toml."; exit 1; }
      - run: PATH=$CONDA/condabin:$PATH make docs
      - uses: actions/upload-pages-artifact@v4
        with:
          path: target/book
          retention-days: 7

  macos:
    name: Build the plugin for macOS
    needs: docs
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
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
      - uses: actions/upload-artifact@v4
        with:
          name: macos
          path: target/macos

  publish:
    name: make publish
    needs: macos
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    permissions:
      contents: write # the GitHub release
      packages: write # images and charts
      id-token: write # keyless signatures
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # Keeps a second attempt from replacing the images of a finished release.
      - name: Check that the release does not exist
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          tags=$(gh release list --exclude-drafts --limit 1000 --json tagName --jq '.[].tagName')
          if grep -qxF "$GITHUB_REF_NAME" <<<"$tags"; then echo "::error::$GITHUB_REF_NAME is already released."; exit 1; fi
      - uses: actions/download-artifact@v5
        with:
          name: macos
          path: target/macos
      - uses: sigstore/cosign-installer@v4.0.0
      - uses: azure/setup-helm@v4
        with:
          version: v4.2.0
      - uses: imjasonh/setup-crane@v0.4
        with:
          version: v0.21.6
      - name: Install the toolchains
        run: |
          rustup toolchain install && rustup target add aarch64-unknown-linux-gnu
          sudo apt-get update --quiet && sudo apt-get install --quiet --yes gcc-aarch64-linux-gnu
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
            DOWNLOAD_URL="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME"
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
        uses: actions/deploy-pages@v4
