name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    # The tests run the binary in Debian 12, which a newer Ubuntu's glibc would rule out.
    runs-on: ubuntu-22.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build the last release from its commit.
          fetch-depth: 0
          persist-credentials: false

      - uses: ./.github/actions/rust

      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 17

      # As root, because it installs packages and creates network namespaces.
      - name: Run the tests and lints
        run: >-
          sudo env "PATH=$PATH" "RUSTUP_HOME=$HOME/.rustup" "CARGO_HOME=$HOME/.cargo"
          "JAVA_HOME=$JAVA_HOME" "XDG_CACHE_HOME=$RUNNER_TEMP/cache" bash .ci/run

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
