# Turns new namespaces into a machine. The mounts follow the other arguments, each as its mode and its path.
root=$1 name=$2 address=$3 mac=$4 switch=$5 port=$6 names=$7
shift 7

echo "$name" >/proc/sys/kernel/hostname
ip link set lo up
ip link add eth0 address "$mac" type veth peer name "$port" netns "$switch"
ip address add "$address/24" dev eth0
ip link set eth0 up

bind() {
    mkdir -p "$root$3"
    mount --rbind -o "$1" "$2" "$root$3"
}
mount --bind "$root" "$root"
for folder in /usr /bin /sbin /lib /lib64; do
    if [ -L $folder ]; then
        cp -Pf $folder "$root"
    elif [ -d $folder ]; then
        bind ro $folder $folder
    fi
done
bind ro /etc /host/etc
bind ro "$names" /host/names
bind rw /dev /dev

cd "$root"
mkdir -p proc sys run
mount -t proc proc proc
mount -t sysfs -o ro sysfs sys
mount -t tmpfs tmpfs dev/shm
mount -t tmpfs -o mode=755 tmpfs run
while [ $# -gt 0 ]; do
    bind "$1" "$2" "$2"
    shift 2
done
# Programs compare it to notice a restart.
cat /proc/sys/kernel/random/uuid >run/boot_id
mount --bind run/boot_id proc/sys/kernel/random/boot_id
# This form needs no folder for the old root: https://man7.org/linux/man-pages/man2/pivot_root.2.html#NOTES
pivot_root . .
umount --lazy .
cd /
