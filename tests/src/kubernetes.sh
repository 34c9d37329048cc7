#!/bin/sh
# A real Kubernetes cluster with one node, for tests. It runs in the foreground, in the current folder:
#   kubernetes.sh PROGRAMS ETCD_PORT PEER_PORT KUBELET_PORT BRIDGE PODS SERVICES [PATH[:rw]]...
# PODS and SERVICES are the first three numbers of networks. All containers see the files at the PATHs.
# KUBELET_SETTINGS has further lines for the configuration of the kubelet.
# `kubernetes.rs` starts it in its own process namespace, so that all processes end with it.
set -eu
programs=$1 etcd=$2 peer=$3 kubelet=$4 bridge=$5 pods=$6 services=$7
shift 7
here=$PWD
# The first address of the services belongs to the API server.
api=$services.1

# Starts a program again whenever it ends, so that tests can kill it.
keep() {
    name=$1
    shift
    while :; do
        "$@" >>"$name.log" 2>&1 || true
        sleep 0.2
    done &
}

openssl genrsa -out accounts.key 2048 2>/dev/null
openssl rsa -in accounts.key -pubout -out accounts.pub 2>/dev/null
echo 'admin,admin,1,"system:masters"' >tokens.csv
echo 'guest,guest,2' >>tokens.csv
for user in admin guest; do
    cat >$user.kubeconfig <<END
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://$api", insecure-skip-tls-verify: true}}]
users: [{name: $user, user: {token: $user}}]
contexts: [{name: test, context: {cluster: test, user: $user}}]
current-context: test
END
done

# Tests use these addresses before the first Pod does.
ip link add "$bridge" type bridge
ip address add "$pods.1/24" dev "$bridge"
ip address add "$api/32" dev "$bridge"
ip link set "$bridge" up

keep etcd "$programs/etcd" --data-dir etcd --unsafe-no-fsync \
    --listen-client-urls "http://127.0.0.1:$etcd" --advertise-client-urls "http://127.0.0.1:$etcd" \
    --listen-peer-urls "http://127.0.0.1:$peer"
keep apiserver "$programs/kube-apiserver" --etcd-servers="http://127.0.0.1:$etcd" --bind-address="$api" \
    --advertise-address="$api" --secure-port=443 --cert-dir=certs --endpoint-reconciler-type=none \
    --kubelet-preferred-address-types=InternalIP --feature-gates=WatchList=false,MutatingAdmissionPolicy=true \
    --runtime-config=admissionregistration.k8s.io/v1beta1=true \
    --token-auth-file=tokens.csv --authorization-mode=RBAC --service-cluster-ip-range="$services.0/24" \
    --service-account-issuer=https://kubernetes.default.svc \
    --service-account-signing-key-file=accounts.key --service-account-key-file=accounts.pub
keep scheduler "$programs/kube-scheduler" --kubeconfig=admin.kubeconfig --leader-elect=false --secure-port=0
until [ -f certs/apiserver.crt ]; do sleep 0.1; done
keep controllers "$programs/kube-controller-manager" --kubeconfig=admin.kubeconfig --leader-elect=false \
    --secure-port=0 --service-account-private-key-file=accounts.key --root-ca-file=certs/apiserver.crt

mkdir -p cni
# Docker forbids traffic between other containers. The firewall plugin allows it.
cat >cni/10-test.conflist <<END
{"cniVersion": "0.4.0", "name": "test", "plugins": [{
  "type": "bridge", "bridge": "$bridge", "isGateway": true,
  "ipam": {"type": "host-local", "dataDir": "$here/addresses", "ranges": [[{"subnet": "$pods.0/24"}]],
    "routes": [{"dst": "0.0.0.0/0"}]}},
  {"type": "firewall"}]}
END
cat >containerd.toml <<END
version = 2
root = "$here/containerd"
state = "$here/containerd-state"
[grpc]
  address = "$here/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "localhost/steps:1"
  # A container may have no right to lower the value.
  restrict_oom_score_adj = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/usr/lib/cni"
    conf_dir = "$here/cni"
  [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
    runtime_type = "io.containerd.runc.v2"
    base_runtime_spec = "$here/spec.json"
END
mounts=
for mount in "$@"; do
    access=ro
    case $mount in *:rw) access=rw ;; esac
    path=${mount%:rw}
    mounts="$mounts{\"destination\": \"$path\", \"type\": \"bind\", \"source\": \"$path\", \"options\": [\"rbind\", \"$access\"]},"
done
ctr oci spec | sed "s|\"mounts\": \[|&$mounts|" >spec.json
keep containerd containerd --config containerd.toml
until ctr -a containerd.sock -n k8s.io images import image.tar >images.log 2>&1; do sleep 0.1; done

cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupDriver: cgroupfs
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
containerRuntimeEndpoint: "unix://$here/containerd.sock"
address: $pods.1
port: $kubelet
healthzPort: 0
podLogsDir: $here/pods
resolvConf: ""
evictionHard: {memory.available: 1Mi, nodefs.available: 1%, imagefs.available: 1%}
${KUBELET_SETTINGS:-}
END
keep kubelet "$programs/kubelet" --kubeconfig=admin.kubeconfig --config=kubelet.yaml \
    --hostname-override=node-1 --node-ip="$pods.1" --root-dir="$here/kubelet" --cert-dir="$here/kubelet-certs"
wait
