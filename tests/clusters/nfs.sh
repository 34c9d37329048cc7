#!/bin/sh
# Usage: nfs.sh COMMAND...
# Starts the kernel's NFS server, mounts its folder twice, and runs a command. Only for the machine of `virtual.sh`.
set -eu
export MESON_TEST_NFS=/run/nfs
mkdir -p /run/nfs/export /run/nfs/one /run/nfs/two
mount -t tmpfs export /run/nfs/export
busybox ip link set lo up

mount -t nfsd nfsd /proc/fs/nfsd
echo '-3 +4' >/proc/fs/nfsd/versions
echo 10 >/proc/fs/nfsd/nfsv4gracetime
echo 'tcp 2049' >/proc/fs/nfsd/portlist
echo 8 >/proc/fs/nfsd/threads

# The answers that rpc.mountd would give. 9216 is fsid and no_subtree_check: https://docs.kernel.org/filesystems/nfs/rpc-cache.html
forever=2147483647
answer() { printf '%s\n' "$2" >"/proc/net/rpc/$1/channel"; }
answer auth.unix.ip "nfsd 127.0.0.1 $forever local"
answer auth.unix.gid "0 $forever 0"
answer nfsd.export "local /run/nfs/export $forever 9216 0 0 0"
answer nfsd.fh "local 1 \\x00000000 $forever /run/nfs/export"

# With different versions, the mounts are separate clients, and share no cache.
mount -i -t nfs -o vers=4.1,addr=127.0.0.1,clientaddr=127.0.0.1 127.0.0.1:/ /run/nfs/one
mount -i -t nfs -o vers=4.2,addr=127.0.0.1,clientaddr=127.0.0.1 127.0.0.1:/ /run/nfs/two
exec "$@"
