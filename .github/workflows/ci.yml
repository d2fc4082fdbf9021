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
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build the last release from its commit.
          fetch-depth: 0
          persist-credentials: false

      - name: Run the tests and lints
        uses: ./.github/actions/debian
        with:
          run: bash .ci/run

      - name: Collect the logs of the steps
        if: failure()
        run: |
          sudo cp -r "$RUNNER_TEMP/cache/dlog-ci/tree/target/steps" "$RUNNER_TEMP/steps"
          sudo chown -R "$USER" "$RUNNER_TEMP/steps"

      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: steps
          path: ${{ runner.temp }}/steps
