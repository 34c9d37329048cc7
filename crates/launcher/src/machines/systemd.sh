# Follows boot.sh, and makes systemd the first process. It finds only the units in /etc, because those of the host would
# change the kernel's settings and the devices.
mount --bind /dev/null /dev/console
mount --bind -o ro /proc/sys /proc/sys
mount --bind /local-bin /usr/local/bin
# In the first namespace, a mount would change the options of the host.
unshare --cgroup mount -t cgroup2 none /sys/fs/cgroup
find /sys/fs/cgroup -maxdepth 1 -name 'meson-machine-*' -mmin +60 -exec find {} -depth -type d -delete \; 2>/dev/null || true
group=/sys/fs/cgroup/meson-machine-$(cat /run/boot_id)
mkdir "$group"
echo 0 >"$group/cgroup.procs"
umount /sys/fs/cgroup

# The owner has ended when its pipe closes. This signal turns the machine off at once.
exec 3<&0
(cat <&3; /bin/kill -s RTMIN+14 1) >/dev/null 2>&1 &
echo $pid
export container=meson SYSTEMD_UNIT_PATH=/etc/systemd/system SYSTEMD_GENERATOR_PATH=/none SYSTEMD_ENVIRONMENT_GENERATOR_PATH=/none
exec unshare --cgroup sh -c 'mount -t cgroup2 none /sys/fs/cgroup && exec /lib/systemd/systemd --unit=multi-user.target --log-target=null --show-status=no' </dev/null >/dev/null 2>&1 3<&-
