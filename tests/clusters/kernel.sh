#!/bin/sh
# Unpacks the kernel of this distribution, and its modules for `virtual.sh`, to the folder $1. It installs no package.
set -eu
mkdir -p "$(dirname "$1")"
work=$(mktemp -d "$1.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"
parts() { apt-cache depends "$@" | sed -nE 's/^ *Depends: (linux-(image|modules|binary)-[0-9].*)/\1/p'; }

apt-get update -qq
# Debian has the first name, and Ubuntu the second one.
image=$(parts linux-image-amd64 linux-image-virtual)
apt-get download -qq "${image:?cannot find a kernel for x86-64 with apt-cache}" $(parts "$image")
for package in *.deb; do dpkg-deb --extract "$package" all; done

modules=kernel/root/lib/modules/$(basename all/boot/vmlinuz-* | cut -d- -f2-)
mkdir -p "$modules"
cp all/boot/vmlinuz-* kernel/vmlinuz
find all -regextype posix-extended -regex '.*/(virtio|9p|netfs|fscache|overlay|veth|bridge|stp|llc|inet_diag|tcp_diag|nfs|lockd|grace|sunrpc|auth_rpcgss|dns_resolver)\w*\.ko.*' -exec cp -t "$modules" {} +
find "$modules" -name '*.xz' -exec busybox unxz {} + -o -name '*.zst' -exec unzstd -q --rm {} +
mv kernel "$1"
