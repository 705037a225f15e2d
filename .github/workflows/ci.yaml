# Runs the stages of `.ci/run` in parallel. The weekly run has every scenario in real pods.
name: ci

on:
  push:
    branches: ["**"]
  pull_request:
  schedule:
    - cron: "0 2 * * 6"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  stage:
    name: ${{ matrix.stage }}
    strategy:
      fail-fast: false
      matrix:
        # Real pods require cgroup v1, so they need a self-hosted runner. Code from a fork must not run there.
        stage: ${{ fromJSON(github.event_name == 'pull_request' && '["fast", "plane"]' || '["fast", "plane", "pods"]') }}
    runs-on: ${{ matrix.stage == 'pods' && 'self-hosted' || 'ubuntu-24.04' }}
    timeout-minutes: ${{ github.event_name == 'schedule' && 300 || 90 }}
    env:
      STAGE: ${{ matrix.stage }}
      TSINFRA_SCENARIOS: ${{ github.event_name == 'schedule' && 'all' || '' }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-go@v5
        if: matrix.stage != 'fast'
        with:
          go-version-file: tests/live/bed/go.mod
          cache: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: actions/cache@v4
        if: matrix.stage != 'pods'
        with:
          path: ~/.cache/tsinfra
          key: ${{ matrix.stage }}-${{ hashFiles('Cargo.lock', 'tests/live/bed/*') }}
          restore-keys: ${{ matrix.stage }}-
      - name: Run the stage as root
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run "$STAGE"
      - name: Make the cache readable
        if: always() && matrix.stage != 'pods'
        run: sudo chown --recursive "$(id -u)" ~/.cache/tsinfra
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: ${{ matrix.stage }}
          path: |
            ~/.cache/tsinfra/test-times
            ~/.cache/tsinfra/failed-pods
