name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test-all:
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8]  # each takes less than an hour
    uses: ./.github/workflows/tests.yaml
    with:
      suite: all  # `make test-all`
      shard: ${{ matrix.shard }}
      shards: 8
  test-nightly:
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6]
    uses: ./.github/workflows/tests.yaml
    with:
      suite: nightly  # `make test-nightly`
      shard: ${{ matrix.shard }}
      shards: 6
