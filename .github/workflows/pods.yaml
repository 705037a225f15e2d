# Runs the tests in real pods, which need a self-hosted runner with cgroup v1. The job is skipped unless the repository variable
# PODS_RUNNER_GROUP is set.
#
# Never add a trigger for pull requests or `workflow_call`: the job runs as root. CONTRIBUTING.md has the required runner settings.
name: pods

on:
  push:
    branches: [main]
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  pods:
    if: vars.PODS_RUNNER_GROUP != '' && github.ref == 'refs/heads/main'
    runs-on:
      group: ${{ vars.PODS_RUNNER_GROUP }}
    timeout-minutes: ${{ github.event_name == 'schedule' && 360 || 90 }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Run the stage as root
        if: github.event_name != 'schedule'
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run pods
      - name: Explore as root
        if: github.event_name == 'schedule'
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/explore 240 pods
      # The rest of the cache has image layers, whose files must keep their owner.
      - name: Return the checkout and the logs to the runner's user
        if: always()
        run: |
          for directory in . ~/.cache/tsinfra/{conformance,explore,failed-pods,test-times}; do
            if [[ -d $directory ]]; then sudo chown --recursive "$(id -u)" "$directory"; fi
          done
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: pods
          path: |
            ~/.cache/tsinfra/conformance
            ~/.cache/tsinfra/explore
            ~/.cache/tsinfra/failed-pods
            ~/.cache/tsinfra/test-times
          overwrite: true
