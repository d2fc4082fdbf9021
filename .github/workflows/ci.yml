name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:
  # A release runs it for its tag.
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  stage:
    name: ${{ matrix.stage }}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        stage: [lint, quick, unit, cluster, clients, sql, slow]
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade tests build the last release from its commit.
          fetch-depth: 0
          persist-credentials: false

      - uses: actions/cache@v6
        with:
          path: ${{ runner.temp }}/cache
          key: ci-${{ matrix.stage }}-${{ hashFiles('Cargo.*', 'sql/Cargo.*', 'scripts/**', 'tests/interop/requirements*') }}
          restore-keys: ci-${{ matrix.stage }}-

      - name: Run the stage
        uses: ./.github/actions/debian
        with:
          # The cache keeps dependencies, tools and the last release. dlog's own builds would exceed its size.
          run: |
            bash .ci/run ${{ matrix.stage }}
            /cache/dlog-ci/tree/scripts/build/prune.sh --always
            rm -rf /cache/dlog/engine /cache/dlog-ci/tree/.git /cache/dlog-ci/tree/target/debug/dlog-sql

      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: steps-${{ matrix.stage }}
          path: ${{ runner.temp }}/cache/dlog-ci/tree/target/steps
