#!/bin/sh
# Adds node-2 to the Kubernetes of `services.sh`, in whose folder it runs. It shares the network of node-1, and stays in the foreground.
set -eu
mkdir node-2
sed "s|$PWD/containerd|$PWD/node-2/containerd|" containerd.toml >node-2/containerd.toml
sed "s|$PWD|&/node-2|; s|^port: .*|port: 10251|" kubelet.yaml >node-2/kubelet.yaml
cd node-2
containerd --config containerd.toml >containerd.log 2>&1 &
until ctr -a containerd.sock -n k8s.io images import ../image.tar >images.log 2>&1; do sleep 1; done
exec kubelet --kubeconfig=../admin.kubeconfig --config=kubelet.yaml --hostname-override=node-2 --node-ip=10.89.0.1 \
    --root-dir="$PWD/kubelet" --cert-dir="$PWD/kubelet-certs" >kubelet.log 2>&1
