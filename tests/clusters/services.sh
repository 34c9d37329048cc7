#!/bin/sh
# Starts the Kubernetes of the system tests in the current folder, with images, DNS, Services and a bucket:
#   services.sh SHARED [PATH]...
# All containers see the Python in SHARED, and the PATHs. It needs a machine of its own, and returns when all is ready.
set -eu
shared=$1
shift
await() { timeout 600 sh -c "until $1; do sleep 1; done" >/dev/null 2>&1; }

# Unlike those of `cargo xtask image`, the programs of the tests need libraries.
mkdir -p base/bin base/tmp hosts bucket
chmod 1777 base/tmp
cp /bin/busybox base/bin
chroot base /bin/busybox --install -s /bin
libraries=$(ldd "$shared"/bin/* | grep -o '/[^ ]*\.so[^ ]*' | sort -u)
libc=$(dirname "$(echo "$libraries" | grep /libc.so)")
cp --parents $libraries "$libc"/libpthread.so.0 "$libc"/libdl.so.2 "$libc"/librt.so.1 "$libc"/libutil.so.1 \
    /etc/ssl/certs/ca-certificates.crt base
tar -C base -cf base.tar .
tar -C "$shared/bin" -cf programs.tar .
python3 - "$shared" "$@" <<'END'
import hashlib, json, pathlib, sys

python = [f"PATH={sys.argv[1]}/python/bin:/bin", "PYTHONPATH=" + ":".join(sys.argv[2:])]
images = []
for name, variables in {"steps": ["PATH=/bin"], "python": python, "meson": []}.items():
    layers = ["base.tar", "programs.tar"] if name == "meson" else ["base.tar"]
    digests = ["sha256:" + hashlib.sha256(pathlib.Path(it).read_bytes()).hexdigest() for it in layers]
    config = {"Env": variables, "Entrypoint": ["/bin/sleep", "1000000000"]}
    image = {"architecture": "amd64", "os": "linux", "rootfs": {"type": "layers", "diff_ids": digests}, "config": config}
    pathlib.Path(f"{name}.json").write_text(json.dumps(image))
    images.append({"Config": f"{name}.json", "RepoTags": [f"localhost/{name}:1"], "Layers": layers})
pathlib.Path("manifest.json").write_text(json.dumps(images))
END
tar --remove-files -cf image.tar *.json base.tar programs.tar

export KUBELET_SETTINGS="clusterDNS: [10.87.0.1]
clusterDomain: cluster.local"
sh "$(dirname "$0")/../src/kubernetes.sh" "$(dirname "$(command -v kubelet)")" 2379 2380 10250 pods 10.89.0 10.88.0 \
    "$shared/python" "$@" >kubernetes.log 2>&1 &
echo '{"identities": [{"name": "test", "actions": ["Admin", "Read", "Write", "List"],
    "credentials": [{"accessKey": "testkey", "secretKey": "testsecret"}]}]}' >s3.json
weed server -dir=bucket -s3 -s3.config=s3.json -ip=10.87.0.1 -master.telemetry=false -master.volumeSizeLimitMB=64 -volume.max=50 \
    -filer.localSocket=filer.sock -s3.localSocket=s3.sock >weed.log 2>&1 &
await '[ -f admin.kubeconfig ] && kubectl wait --for=condition=Ready node/node-1'
await 'echo s3.bucket.create -name meson | weed shell -master=10.87.0.1:9333 | grep created'
# The API server has the address of its Service itself.
kubectl label service kubernetes service.kubernetes.io/service-proxy-name=none
kube-proxy --kubeconfig=admin.kubeconfig --hostname-override=node-1 --masquerade-all --conntrack-max-per-core=0 \
    --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0 >proxy.log 2>&1 &

# dnsmasq takes the place of CoreDNS.
names='{{range .items}}{{$domain := printf "%s.svc.cluster.local\n" .metadata.namespace}}
{{- if and .spec.subdomain .status.podIP}}{{.status.podIP}} {{.spec.hostname}}.{{.spec.subdomain}}.{{$domain}}{{end}}
{{- if and .spec.clusterIP (ne .spec.clusterIP "None")}}{{.spec.clusterIP}} {{.metadata.name}}.{{$domain}}{{end}}{{end}}'
dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --local=/#/ --addn-hosts="$PWD/hosts" >dns.log 2>&1 &
dns=$!
while sleep 5; do
    kubectl get pods,services -A -o go-template="$names" >hosts/all && kill -HUP $dns
done >names.log 2>&1 &
