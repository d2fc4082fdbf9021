name: Debian
description: >-
  Runs a command as root in Debian 12, with the oldest supported Rust. The binary must run there,
  which the runner's newer glibc would rule out. Python and Java come from conda-forge.
inputs:
  run:
    description: The command.
    required: true
runs:
  using: composite
  steps:
    # A runner promises only 14 GB, and a build with its tests needs more. Nothing here uses these.
    - shell: bash
      run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup /opt/hostedtoolcache/CodeQL
    # It installs Python and Java, and the tests install SeaweedFS with it.
    - uses: mamba-org/setup-micromamba@v3
    # Privileged, because the tests create network namespaces and start a Docker engine. Those of tiered storage keep
    # several GB in /dev/shm. Without LANG, Java reads its arguments as ASCII.
    - shell: bash
      env:
        COMMAND: ${{ inputs.run }}
      run: |
        version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
        trap 'sudo chown -R "$USER" . "$RUNNER_TEMP/cache"' EXIT
        docker run --rm --init --privileged --shm-size 8g --volume "$PWD:/src" --workdir /src \
          --volume "$(type -P micromamba):/usr/local/bin/micromamba:ro" \
          --volume "$RUNNER_TEMP/cache/registry:/usr/local/cargo/registry" \
          --volume "$RUNNER_TEMP/cache:/cache" --env XDG_CACHE_HOME=/cache --env LANG=C.UTF-8 "rust:$version-bookworm" \
          sh -ec "rustup component add clippy rustfmt
            git config --global safe.directory '*'
            micromamba create -y -q -p /opt/languages -c conda-forge python=$(cat .python-version) pip openjdk=25 maven
            export PATH=/opt/languages/bin:\$PATH
            $COMMAND"
