#!/bin/sh
# Records what a real Kubernetes reports about Pods and nodes, for the unit tests of this crate:
#   record.sh IMAGE KUBELET_PID
# It needs jq, an image with busybox, and a throw-away cluster with one node in KUBECONFIG: it freezes the kubelet.
set -eu
image=$1 kubelet=$2
cd "$(dirname "$0")/recorded"

# start NAME COMMAND [SPEC] [RESOURCES] [IMAGE]. The finalizer keeps a deleted Pod, as that of Meson does.
start() {
    jq -n --arg name "$1" --arg command "$2" --argjson spec "${3:-null}" --argjson resources "${4:-null}" \
        --arg image "${5:-$image}" '{
            apiVersion: "v1", kind: "Pod", metadata: {name: $name, finalizers: ["meson-workflows/record"]},
            spec: ({
                restartPolicy: "Never", automountServiceAccountToken: false, terminationGracePeriodSeconds: 1,
                containers: [{name: "step", image: $image, command: ["sh", "-c", $command], resources: $resources}]
            } + $spec)
        }' | kubectl create -f -
}

# save OBJECT FILE CONDITION: waits until jq finds the condition true.
save() {
    until kubectl get "$1" -o json | jq -e "select(try ($3) catch false) | del(.status.nodeInfo)" >"$2.json"; do sleep 1; done
}

state='.status.containerStatuses[0].state'
ended="$state.terminated and .status.phase == \"Failed\""
is() { echo "(.status.conditions[] | select(.type == \"$1\") | .status == \"$2\")"; }

start succeeded true
start failed 'exit 3'
start out-of-memory 'exec tail /dev/zero' null '{"limits": {"memory": "32Mi"}}'
start past-deadline 'sleep 999' '{"activeDeadlineSeconds": 20}'
start disk-limit 'head -c 9000000 /dev/zero >/tmp/a; sleep 999' null '{"limits": {"ephemeral-storage": "1Mi"}}'
start unschedulable true null '{"requests": {"cpu": "999"}}'
start missing-image true null null localhost:1/missing:1
start invalid-image true null null 'Not An Image'
start initializing true "{\"initContainers\": [{\"name\": \"executor\", \"image\": \"$image\", \"command\": [\"sleep\", \"999\"]}]}"
start drained 'sleep 999'
start running 'sleep 999'
start gated 'sleep 999' '{"readinessGates": [{"conditionType": "example.org/gate"}]}'

for name in drained running gated; do save "pod/$name" "$name" "$state.running and $(is ContainersReady True)"; done
echo '{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "drained"}}' |
    kubectl create --raw /api/v1/namespaces/default/pods/drained/eviction -f -
for name in failed out-of-memory past-deadline disk-limit drained; do save "pod/$name" "$name" "$ended"; done
save pod/succeeded succeeded '.status.phase == "Succeeded"'
save pod/unschedulable unschedulable "$(is PodScheduled False)"
save pod/missing-image missing-image "$state.waiting.reason == \"ImagePullBackOff\""
save pod/invalid-image invalid-image "$state.waiting.reason == \"InvalidImageName\""
save pod/initializing initializing '.status.initContainerStatuses[0].state.running'

node=$(kubectl get nodes -o name)
kubectl label "$node" node.kubernetes.io/instance-type=m5.large
kubectl taint nodes --all nvidia.com/gpu=present:NoSchedule
kubectl patch "$node" --subresource=status --type=merge --patch '{"status": {"capacity": {"nvidia.com/gpu": "2"}}}'
save "$node" gpu-node '.status.allocatable["nvidia.com/gpu"]'

kill -STOP "$kubelet"
trap 'kill -CONT "$kubelet"' EXIT
save pod/running frozen "$(is Ready False)"
save "$node" frozen-node '.spec.taints | any(.key == "node.kubernetes.io/unreachable")'
kubectl delete pod initializing --wait=false
save pod/initializing deleted .metadata.deletionTimestamp
kubectl delete pod initializing --wait=false --force
save pod/initializing deleted-by-force '.metadata.deletionGracePeriodSeconds == 0'
