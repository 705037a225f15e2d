# Runs the conformance test with each vendor's image on kind.
#
# A release does not wait for these jobs, because their result also depends on the vendors' registries.
name: conformance

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
    paths: [.github/workflows/conformance.yaml, "db-engine/src/**", "tests/conformance/**"]
  schedule:
    - cron: "17 3 * * 6"
  workflow_dispatch:

concurrency: conformance-${{ github.ref }}

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  kind:
    name: ${{ matrix.engine }}, ${{ matrix.layout }}
    strategy:
      fail-fast: false
      matrix:
        engine: [iotdb, tdengine, kaiwudb]
        layout: [mixed, separated]
    runs-on: ubuntu-24.04
    timeout-minutes: 260
    env:
      ENGINE: ${{ matrix.engine }}
      TSINFRA_CONFORMANCE_LAYOUTS: ${{ matrix.layout }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - name: Install Rust
        run: |
          source .ci/versions
          rustup toolchain install "$RUST_VERSION" --profile minimal --no-self-update
          echo "RUSTUP_TOOLCHAIN=$RUST_VERSION" >>"$GITHUB_ENV"
      # The default node image of this release has Kubernetes 1.36.1.
      - name: Install kind
        run: |
          GOBIN="$RUNNER_TEMP/bin" go install sigs.k8s.io/kind@v0.32.0
          echo "$RUNNER_TEMP/bin" >>"$GITHUB_PATH"
      - name: Raise the kernel's limits for kind and KaiwuDB
        run: sudo sysctl fs.inotify.max_user_watches=524288 fs.inotify.max_user_instances=512 vm.max_map_count=10000000
      # After `timeout`, the script still exports the logs. The job's own timeout would kill it.
      - name: Run the conformance test
        run: timeout 240m tests/conformance/kind/run "$ENGINE"
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: conformance-${{ matrix.engine }}-${{ matrix.layout }}
          path: ~/.cache/tsinfra/conformance
          overwrite: true
