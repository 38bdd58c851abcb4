# shellcheck shell=bash source-path=SCRIPTDIR
# The procedures of "Deploying a service" on Kubernetes, under load. sandbox.sh runs this.
set -euo pipefail
source "$SCRIPTS/lib/checks.sh"
source "$SCRIPTS/lib/cluster.sh"
source "$SCRIPTS/lib/load.sh"
source "$SCRIPTS/lib/manual.sh"
source "$SCRIPTS/lib/prometheus.sh"

PAGE=operations/deploying-a-service.md
PODS=(mosaik-{0..2})

replica_of() {
  # shellcheck disable=SC2016
  kubectl exec "$1" -- sh -c 'mosaik get load --stale --node "$(mosaik key id /var/lib/mosaik)"'
}

after_command() {
  case $1 in
    *"mosaik restore - "*) forget_writes_after_backup ;;
  esac
}

set_image() {
  on admin "sed -i -E 's|(image: .*mosaik):.*|\1:$1|' deploy/mosaik.yaml"
}

apply_image() {
  set_image "$1"
  on admin "kubectl apply -f deploy/mosaik.yaml"
}

# await_voters COUNT: so many pods vote, and all of them respond.
await_voters() {
  eventually prints " $1/$1 " kubectl exec mosaik-0 -- mosaik groups /var/lib/mosaik
}

describe_failure() {
  local pod
  kubectl get pods,pvc
  for pod in $(kubectl get pods --output name); do
    kubectl exec "$pod" -- mosaik groups /var/lib/mosaik || true
  done
}

step "Start Kubernetes"
start_cluster
trap '[ $? = 0 ] || describe_failure' EXIT
open_shell admin env -C "$RELEASE"
EVERY_HOST=(admin)

step "First start, with an image that does not exist"
set_image missing
follow $PAGE "Apply the manifest" '/^\$ docker /d'
for pod in "${PODS[@]}"; do eventually prints 'ErrImagePull|ImagePullBackOff' kubectl get pod "$pod"; done
set_image 1
follow $PAGE "Correct a failed update"
follow $PAGE "Check the cluster"
start_load --bootstrap mosaik.default.svc.cluster.local --secret-file "$RELEASE/network.secret"
check_writes "${PODS[@]}"

step "Scrape the pods"
check_scrapes 'job="mosaik",namespace="default",instance=~"mosaik-."' "s|^( {6})- role: pod|&\n\1  kubeconfig_file: $KUBECONFIG|"

step "Update"
follow $PAGE "Update"
[ "$(kubectl get pods --output jsonpath='{.items[*].spec.containers[0].image}' | grep -o mosaik:2 | wc -l)" = 3 ] ||
  fail "a pod has the old image"
check_writes "${PODS[@]}"

step "Update to an image that cannot start"
apply_image broken
eventually prints 'CrashLoopBackOff|RunContainerError' kubectl get pod mosaik-2
check_writes mosaik-0 mosaik-1
set_image 2
follow $PAGE "Correct a failed update"
await_voters 3
check_writes "${PODS[@]}"

step "Scale up"
follow $PAGE "Scale"
await_voters 5
check_writes mosaik-{0..4}

step "Update five members to an image that does not exist"
apply_image missing
eventually prints 'ErrImagePull|ImagePullBackOff' kubectl get pod mosaik-4
check_writes mosaik-{0..3}
set_image 2
follow $PAGE "Correct a failed update"
await_voters 5

step "Scale down"
follow $PAGE "Scale down"
await_voters 3
check_writes "${PODS[@]}"

# Kubernetes stops three of the five voters at once, and none of them returns.
step "Undo a \`kubectl scale\` with an update to an image that does not exist"
on admin "kubectl scale statefulset/mosaik --replicas 5"
await_voters 5
on admin "kubectl rollout status statefulset/mosaik"
apply_image missing
on admin "kubectl wait --for=delete pod/mosaik-3 pod/mosaik-4 --timeout 5m"
eventually prints 'ErrImagePull|ImagePullBackOff' kubectl get pod mosaik-2
check_writes mosaik-0 mosaik-1
set_image 2
follow $PAGE "Correct a failed update"
await_voters 3
on admin "kubectl delete pvc data-mosaik-3 data-mosaik-4"
check_writes "${PODS[@]}"

step "Lose a volume"
old_key=$(kubectl exec mosaik-2 -- mosaik key id /var/lib/mosaik)
follow $PAGE "Replace a volume"
[ "$(kubectl exec mosaik-2 -- mosaik key id /var/lib/mosaik)" != "$old_key" ] || fail "mosaik-2 kept its volume"
await_voters 3
check_writes "${PODS[@]}"

step "Back up and restore"
mark_backup
follow $PAGE "Back up"
on admin "kubectl exec mosaik-0 -- mosaik drop stock"
follow $PAGE "Restore"
on admin "kubectl exec mosaik-2 -- mosaik get stock apples" '{"cents":120,"count":3}'
await_voters 3
check_writes "${PODS[@]}"

step "Passed"
