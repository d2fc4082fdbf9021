#!/usr/bin/env bash
# Checks that this commit can be released under a tag, and names all that is in the way.
#
#   IMAGE=REGISTRY/NAME scripts/build/check-tag.sh v0.10.0
set -euo pipefail
cd "$(dirname "$0")/../.."

tag=${1:?the tag is missing}
version=${tag#v}
failed=0
refuse() {
    echo "release: $*" >&2
    failed=1
}

for manifest in Cargo.toml sql/Cargo.toml; do
    grep -qxF "version = \"$version\"" $manifest || refuse "the version in $manifest is not $version"
done
grep -qxF "appVersion: \"$version\"" deploy/helm/dlog/Chart.yaml || refuse "the chart's appVersion is not $version"
grep -qxE "## \[$version\] - [0-9-]{10}" CHANGELOG.md || refuse "CHANGELOG.md has no date for $version"
[[ ${IMAGE:-} =~ ^[^/]+[.:][^/]+/[a-z0-9._/-]+$ ]] ||
    refuse "set the repository's variable IMAGE to REGISTRY/NAME, in lower case and without a tag"
exit $failed
