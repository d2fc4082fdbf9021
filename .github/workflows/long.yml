# The checks that take too long for every change. They run twice a week, and a release needs them.
name: Long checks

on:
  schedule:
    - cron: "17 1 * * 1,4"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  check:
    name: ${{ matrix.target }}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        # `apt` and `conda` name the packages that a target needs and doesn't install itself.
        include:
          - target: release-check
          - target: kafka
            conda: go=1.27 nodejs=26
          - target: histories
            conda: go=1.27
          - target: sql-judge
            apt: postgresql
            conda: nodejs=26
          - target: integrations
            apt: postgresql syslog-ng-core syslog-ng-mod-http
            conda: go=1.27
            # No package index has Karapace.
            before: |
              micromamba create -y -q -p /opt/karapace -c conda-forge python=3.12 pip
              export DLOG_KARAPACE=/opt/karapace/bin/python
              $DLOG_KARAPACE -m pip install git+https://github.com/Aiven-Open/karapace@6.2.0
          - target: sim
            # Each run has other seeds.
            with: N=10000 SEED=${{ github.run_id }}0000
          - target: fuzz
            with: DLOG_FUZZ_SEED=${{ github.run_id }}
          - target: lifecycle
          - target: faults
            conda: go=1.27
          - target: mutants
          # This includes the slow tests, and those of `make chaos`.
          - target: full
          - target: soak
          - target: long-life
          - target: bench
            with: SUITE=tiering
            conda: nodejs=26
          - target: install-test
          - target: fresh-machine
    steps:
      - uses: actions/checkout@v7
        with:
          # Some tests build releases from their commits.
          fetch-depth: 0
          persist-credentials: false

      - name: Run the check
        uses: ./.github/actions/debian
        with:
          run: |
            scripts/setup.sh --ci
            DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends ${{ matrix.apt }}
            micromamba create -y -q -p /opt/tools -c conda-forge ${{ matrix.conda }}
            export PATH="/opt/tools/bin:$PATH"
            # conda-forge's Go would look for conda-forge's C compiler.
            if command -v go; then go env -w CC=cc CXX=c++; fi
            ${{ matrix.before }}
            make ${{ matrix.target }} ${{ matrix.with }}

      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: logs-${{ matrix.target }}
          if-no-files-found: ignore
          path: |
            target/steps
            target/kafka/*.log
            target/history.jsonl
            target/debug/cluster-tests/**/*.stderr

  kubernetes:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false

      - name: Build this version and the last release
        uses: ./.github/actions/debian
        with:
          run: make build && cp "$(scripts/build/released.sh)" target/dlog-released

      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version

      - uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: 25

      # kind needs the runner's own engine. The runner has kind and Maven.
      - name: Run the manual's recipes
        env:
          DLOG_KUBERNETES: kind
          DLOG_RELEASED: target/dlog-released
        run: |
          sudo sysctl fs.inotify.max_user_instances=1024 fs.inotify.max_user_watches=524288
          scripts/test/kubernetes.sh
