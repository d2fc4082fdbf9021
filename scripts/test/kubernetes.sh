#!/usr/bin/env bash
# `make kubernetes`: runs the manual's recipes on a real Kubernetes that it starts and removes (tests/helm/README.md).
# It never reads the caller's kubeconfig. Its arguments go to unittest, for example `-k Upgrade`.
#
#   DLOG_KUBERNETES=kind   uses kind; by default tests/helm/kube.sh, which needs root and cgroup v1, but no registry
#   DLOG_CHART=released    runs the life of a new cluster with the last release's chart, to show what the checks find
#   DLOG_RELEASED=FILE     the last release's binary, if it is built already
set -euo pipefail
cd "$(dirname "$0")/../.."

# The last release, as in scripts/build/released.sh.
released_version=0.9.0
released_commit=4e92085c

kind=${DLOG_KUBERNETES:-kube}
tools=${XDG_CACHE_HOME:-$HOME/.cache}/dlog-ci/tools/$kind
packages=(kubernetes-helm=4)
if [ "$kind" = kube ]; then
    scripts/setup.sh --kubernetes
    packages+=(kubernetes-client=1.34 kubernetes-server=1.34 kubernetes-node=1.34 etcd coredns)
else
    # kind runs a recent Kubernetes, and kubectl may differ from it by only one version.
    packages+=(kubernetes-client)
fi
if ! [ -e "$tools/complete" ]; then
    rm -rf "$tools"
    micromamba create --yes --quiet --prefix "$tools" --channel conda-forge "${packages[@]}"
    touch "$tools/complete"
fi

top=$(mktemp -d "${TMPDIR:-/tmp}/dlog-kubernetes.XXXXXXXX")
export KUBE_DIR=$top/cluster KUBE_DNS_CACHE=30 DLOG_KUBE=$PWD/tests/helm/$kind.sh DLOG_KUBE_FILES=$top
trap '[ ! -d "$KUBE_DIR" ] || "$DLOG_KUBE" down; rm -rf --one-file-system "$top"' EXIT
mkdir "$top/bin" "$top/released"
ln -s "$tools"/bin/{kube*,helm,etcd,coredns} "$top/bin/"
PATH=$top/bin:$PATH
git archive "$released_commit" deploy/helm | tar -x -C "$top/released"

# Each node gets a copy of each image, so the binaries lose their symbols.
version=$(sed -n 's/^appVersion: "\(.*\)"/\1/p' deploy/helm/dlog/Chart.yaml)
released=${DLOG_RELEASED:-$(scripts/build/released.sh)}
for each in "$version ${CARGO_TARGET_DIR:-target}/debug/dlog" "$released_version $released"; do
    mkdir -p "$top/images/${each%% *}/target/debug"
    strip -o "$top/images/${each%% *}/target/debug/dlog" "${each#* }"
    cp LICENSE deploy/Dockerfile "$top/images/${each%% *}/"
done
ln -s "$top/images/$version/target/debug/dlog" "$top/bin/"

java=$(scripts/fetch/java-client.sh 4.4.0)
jlink --add-modules java.se,jdk.unsupported --output "$top/traffic/java"
cp "$java"/*.jar "$top/traffic/"
javac -d "$top/traffic" -cp "$java/*" tests/helm/Traffic.java
printf 'FROM your-registry/dlog:%s\nCOPY . /traffic\n' "$version" >"$top/traffic/Dockerfile"

scripts/test/with-engine.sh bash -euc '
    scripts/test/compose-test.sh --fetch
    cd "$0"
    docker buildx version >/dev/null 2>&1 || export DOCKER_BUILDKIT=0
    images=()
    trap "docker rmi \"\${images[@]}\" >/dev/null" EXIT
    for version in "$@"; do
        images+=("your-registry/dlog:$version")
        docker build --quiet --target runtime --tag "${images[-1]}" "images/$version"
    done
    images+=(your-registry/traffic:1)
    docker build --quiet --tag "${images[-1]}" traffic
    docker save --output images.tar "${images[@]}"
' "$top" "$version" "$released_version"

"$DLOG_KUBE" up 5
"$DLOG_KUBE" load "$top/images.tar"
echo "kubernetes: five nodes have the images after $SECONDS s" >&2
python3 -B -m unittest discover --verbose --start-directory tests/helm --pattern long_kubernetes.py "$@"
echo "kubernetes: passed after $SECONDS s" >&2
