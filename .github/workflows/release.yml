# Publishes the tarball, the .deb and the image when a tag such as v0.6.0 is pushed, and its commit passes all tests.
# This workflow has not run yet. Its steps use the same scripts as `make package` and the compose test.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  long:
    uses: ./.github/workflows/long.yml

  publish:
    needs: [ci, long]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: write
      packages: write
    env:
      # The repository's variable IMAGE names the image with its registry, without a tag.
      IMAGE: ${{ vars.IMAGE }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false

      - name: Build the packages
        uses: ./.github/actions/debian
        with:
          run: make package

      - name: Check the packages
        run: |
          : "${IMAGE:?set the repository variable IMAGE}"
          test "$(target/dist/dlog --version)" = "dlog ${GITHUB_REF_NAME#v}"
          DLOG_BIN=target/dist/dlog scripts/demo.sh
          cd target/package && sha256sum dlog* >SHA256SUMS

      - name: Build the image
        run: |
          docker build -f deploy/Dockerfile --target runtime --build-arg BINARY=target/dist/dlog \
            --build-arg PACKAGES=ca-certificates -t "$IMAGE:${GITHUB_REF_NAME#v}" .
          docker run --rm "$IMAGE:${GITHUB_REF_NAME#v}" --version
          docker run --rm --entrypoint ls "$IMAGE:${GITHUB_REF_NAME#v}" /usr/share/doc/dlog/{LICENSE,THIRD-PARTY.gz}

      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
          # Without these two, the image must be in the registry that belongs to the repository.
          REGISTRY_USER: ${{ vars.REGISTRY_USER || github.actor }}
          REGISTRY_TOKEN: ${{ secrets.REGISTRY_TOKEN || github.token }}
        run: |
          docker login "${IMAGE%%/*}" --username "$REGISTRY_USER" --password-stdin <<<"$REGISTRY_TOKEN"
          docker push "$IMAGE:${GITHUB_REF_NAME#v}"
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "dlog ${GITHUB_REF_NAME#v}" \
            --notes "CHANGELOG.md has the upgrade notes. The image is $IMAGE:${GITHUB_REF_NAME#v}." target/package/*
