# Publishes the tarball, the .deb, their PGO profile and the image when a tag such as v0.10.0 is pushed, and its commit passes all tests.
# Its steps use the same scripts as `make package` and the compose test.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  # The other jobs take hours, so mistakes of the set-up are found first.
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false

      - name: Check the tag and the registry
        env:
          IMAGE: ${{ vars.IMAGE }}
          REGISTRY_USER: ${{ vars.REGISTRY_USER || github.actor }}
          REGISTRY_TOKEN: ${{ secrets.REGISTRY_TOKEN || github.token }}
        run: |
          scripts/build/check-tag.sh "$GITHUB_REF_NAME"
          docker login "${IMAGE%%/*}" --username "$REGISTRY_USER" --password-stdin <<<"$REGISTRY_TOKEN"

  ci:
    needs: check
    uses: ./.github/workflows/ci.yml

  long:
    needs: check
    uses: ./.github/workflows/long.yml

  build:
    needs: [ci, long]
    strategy:
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    # A private repository's runners have two cores, on which the optimised builds and their training take two or three hours.
    timeout-minutes: 360
    env:
      ARCH: ${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false

      - name: Build the packages
        uses: ./.github/actions/debian
        with:
          # CI runs only on amd64.
          run: make test package package-test

      - name: Check the packages
        run: |
          test "$(target/dist/dlog --version)" = "dlog ${GITHUB_REF_NAME#v}"
          tar -xzf target/package/dlog-*.tar.gz -C "$RUNNER_TEMP"
          "$RUNNER_TEMP"/dlog-*-linux/bin/dlog-demo

      - name: Build the image
        run: |
          docker build -f deploy/Dockerfile --target runtime --build-arg BINARY=target/dist/dlog \
            --build-arg PACKAGES=ca-certificates -t "dlog:$ARCH" .
          docker run --detach --name dev --env DLOG_DEV=true "dlog:$ARCH"
          docker exec dev dlog cluster health --wait --timeout 1m
          docker exec dev ls /usr/share/doc/dlog/{LICENSE,THIRD-PARTY.gz}
          docker save "dlog:$ARCH" >"target/package/image-$ARCH.tar"

      - uses: actions/upload-artifact@v7
        with:
          name: packages-${{ matrix.arch }}
          path: target/package

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: packages-*
          merge-multiple: true

      - name: Publish
        env:
          # The repository's variable IMAGE names the image with its registry, without a tag.
          IMAGE: ${{ vars.IMAGE }}
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
          # Without these two, the image must be in the registry that belongs to the repository.
          REGISTRY_USER: ${{ vars.REGISTRY_USER || github.actor }}
          REGISTRY_TOKEN: ${{ secrets.REGISTRY_TOKEN || github.token }}
        run: |
          tagged=$IMAGE:${GITHUB_REF_NAME#v}
          docker login "${IMAGE%%/*}" --username "$REGISTRY_USER" --password-stdin <<<"$REGISTRY_TOKEN"
          for arch in amd64 arm64; do
            docker load <"image-$arch.tar"
            docker tag "dlog:$arch" "$tagged-$arch"
            docker push "$tagged-$arch"
          done
          docker buildx imagetools create --tag "$tagged" "$tagged"-{amd64,arm64}
          sha256sum dlog* >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "dlog ${GITHUB_REF_NAME#v}" \
            --notes "CHANGELOG.md has the upgrade notes. The image is $tagged." dlog* SHA256SUMS
