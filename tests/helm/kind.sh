#!/usr/bin/env bash
# The commands of kube.sh on kind, for machines with cgroup v2 and a registry. KUBE_DIR names a new folder.
set -euo pipefail

dir=$(realpath -m "${KUBE_DIR:?set KUBE_DIR to a new folder for the files of the cluster}")
name=dlog-$(cksum <<<"$dir" | cut -d ' ' -f 1)
export KUBECONFIG=$dir/kubeconfig HELM_CACHE_HOME=$dir/helm HELM_CONFIG_HOME=$dir/helm KUBECACHEDIR=$dir/cache

# The container of node N.
container() { if [ "$1" = 1 ]; then echo "$name-worker"; else echo "$name-worker$1"; fi; }

up() {
    local n
    mkdir "$dir"
    {
        printf 'kind: Cluster\napiVersion: kind.x-k8s.io/v1alpha4\nnodes:\n- role: control-plane\n'
        for n in $(seq "$1"); do echo "- {role: worker, labels: {topology.kubernetes.io/zone: zone-$(((n - 1) % 3))}}"; done
    } | kind create cluster --name "$name" --config - --wait 5m
}

case ${1:-} in
up) up "${2:-3}" ;;
node) docker start "$(container "$2")" ;;
crash) docker kill "$(container "$2")" ;;
load) kind load image-archive --name "$name" "$2" ;;
run) exec "${@:2}" ;;
down) kind delete cluster --name "$name" && rm -rf "$dir" ;;
*) echo "usage: kind.sh up NODES | node N | crash N | load FILE | run COMMAND… | down" >&2 && exit 2 ;;
esac
