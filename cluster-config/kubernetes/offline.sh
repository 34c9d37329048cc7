#!/bin/sh
# Runs `mesond` with the volume of a stopped coordinator, for the release `meson` in the namespace of the current context:
#   offline.sh POD COMMAND [CLAIM_WITH_BACKUPS]
set -eu
pod=${1:?name the number of a Pod} command=${2:?name a command of mesond}
values=$(helm get values meson -o yaml)
objects=$(printf '%s\n' "$values" | helm template meson "$(dirname "$0")/chart" -f - -s templates/offline.yaml \
    --set "offline.pod=$pod,offline.backups=${3:-}" --set-literal "offline.command=$command")
echo "waiting until meson-$pod has stopped" >&2
kubectl wait --for=delete "pod/meson-$pod" --timeout=2m
printf '%s\n' "$objects" | kubectl apply -f -
while :; do
    phase=$(kubectl get pod meson-offline -o 'jsonpath={.status.phase}')
    case $phase in Succeeded | Failed) break ;; esac
    sleep 2
done
kubectl logs meson-offline
kubectl delete pod meson-offline
[ "$phase" = Succeeded ]
