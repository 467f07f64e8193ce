name: Tests

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      suite:
        description: The argument of .ci/run, which is gate, all or nightly
        type: string
        required: true
      shard:
        description: Which part of the suite to run, from 1 on
        type: number
        default: 1
      shards:
        description: The number of those parts
        type: number
        default: 1

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}-${{ inputs.suite }}-${{ inputs.shard || 1 }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  tests:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0  # the upgrade tests build earlier releases from their commits
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/setup-go@v6
        with:
          go-version-file: tools/kstatus/go.mod
          cache: false
      - run: .github/in-debian .ci/run "$SUITE"
        env:
          SUITE: ${{ inputs.suite }}
          SHARD: ${{ inputs.shard || 1 }}/${{ inputs.shards || 1 }}
      - if: failure()
        run: sudo chown -R "$USER" .
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: logs-${{ inputs.suite || 'gate' }}-${{ inputs.shard || 1 }}
          path: |
            .stamps/gate
            .stamps/tour
            .stamps/test-*
            e2e/out
            !e2e/out/kubeconfig*
          include-hidden-files: true
