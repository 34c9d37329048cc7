#!/bin/bash
# Usage: virtual.sh KERNEL COMMAND...
# Runs a command in a virtual machine with control groups v2, without KVM or a network. KERNEL is a folder from `kernel.sh`.
# The guest reads the files of this machine over 9p, and keeps its changes in memory.
set -euo pipefail
kernel=$(realpath "$1")
shift
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

cp -r "$kernel/root" "$work"
mkdir "$work"/bin "$work"/root/{host,changes,new}
cp "$(command -v busybox)" "$work/root"
# The guest is too slow to read the debug information.
for name in ${MESON_BIN:+mesond mesonctl meson-executor}; do strip -o "$work/bin/$name" "$MESON_BIN/$name"; done

cat >"$work/root/init" <<END
#!/busybox sh
set -e
/busybox mkdir -p /bin /proc
/busybox mount -t proc proc /proc
/busybox --install -s /bin
depmod
modprobe -a virtio_pci 9pnet_virtio 9p overlay veth bridge tcp_diag nfsd nfsv4 || echo "assuming that the missing modules are built in"
mount -t 9p -o ro,trans=virtio,cache=loose,msize=512000 host /host
mount -t tmpfs changes /changes
mkdir /changes/upper /changes/work
mount -t overlay -o lowerdir=/host,upperdir=/changes/upper,workdir=/changes/work root /new
mount -t proc proc /new/proc
mount -t sysfs sys /new/sys
mount -t cgroup2 groups /new/sys/fs/cgroup
mount -t devtmpfs dev /new/dev
mkdir /new/dev/shm
mount -t tmpfs run /new/run
ln -s /proc/self/fd /new/dev/fd
exec switch_root /new /bin/bash "$work/command"
END
cat >"$work/command" <<END
export PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root NO_COLOR=1 PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 MESON_BIN=${work@Q}/bin
echo +cpu +cpuset +memory +pids >/sys/fs/cgroup/cgroup.subtree_control
cd ${PWD@Q} && ${@@Q}
echo \$? >/dev/ttyS1
busybox poweroff -f
END
chmod +x "$work/root/init"
(cd "$work/root" && find . | busybox cpio -o -H newc) >"$work/initrd"

timeout --foreground 3600 qemu-system-x86_64 -accel tcg -smp 4 -m 3G \
    -nodefaults -nic none -display none -no-reboot -serial stdio -serial "file:$work/status" \
    -virtfs local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap \
    -kernel "$kernel/vmlinuz" -initrd "$work/initrd" -append 'console=ttyS0 quiet mitigations=off panic=-1' </dev/null
status=$(tr -d '\r' <"$work/status")
exit "${status:?the virtual machine ended before the command}"
