#!/bin/sh
# Starts a Slurm with one node in the current folder, on a machine of its own. The devices gpu0 to gpu3 stand in for GPUs.
# With the argument `confined`, control groups v2 limit the devices and the memory of jobs. That needs `virtual.sh`.
set -eu
export SLURM_CONF="$PWD/slurm.conf"
fail() { tail -n 30 ./*.log; exit 1; }
await() { timeout 120 sh -c "until $1; do sleep 0.5; done" >/dev/null 2>&1 || fail; }

mkdir state spool
cat >slurm.conf <<END
ClusterName=gpus
SlurmctldHost=localhost(127.0.0.1)
SlurmctldPort=7010
AuthInfo=socket=$PWD/munge
StateSaveLocation=$PWD/state
SlurmdSpoolDir=$PWD/spool
SlurmctldPidFile=$PWD/slurmctld.pid
SlurmdPidFile=$PWD/slurmd.pid
SlurmdLogFile=$PWD/steps.log
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU_Memory
SlurmdParameters=config_overrides
MessageTimeout=60
DefMemPerCPU=100
GresTypes=gpu
NodeName=n1 NodeHostname=localhost NodeAddr=127.0.0.1 Port=7011 CPUs=4 RealMemory=8000 Gres=gpu:4
PartitionName=main Nodes=n1 MaxTime=60 Default=YES
END
echo "Name=gpu File=$PWD/gpu[0-3]" >gres.conf
if [ "${1-}" = confined ]; then
    # These are virtual consoles, which open without hardware. A job without GPUs still needs devices like /dev/null.
    for n in 0 1 2 3; do mknod -m 666 gpu$n c 4 1$n; done
    printf '%s\n' ProctrackType=proctrack/cgroup TaskPlugin=task/cgroup >>slurm.conf
    printf '%s\n' CgroupPlugin=cgroup/v2 IgnoreSystemd=yes ConstrainDevices=yes ConstrainRAMSpace=yes >cgroup.conf
    # Slurm expects the groups that systemd would create. Release 22.05 fails if `memory` is the last controller.
    mkdir -p /sys/fs/cgroup/system.slice/slurmd.service
    echo $$ >/sys/fs/cgroup/system.slice/slurmd.service/cgroup.procs
    echo +cpu +cpuset +memory +pids >/sys/fs/cgroup/system.slice/cgroup.subtree_control
else
    for n in 0 1 2 3; do ln -s /dev/null gpu$n; done
    echo ProctrackType=proctrack/linuxproc >>slurm.conf
fi
head -c 1024 /dev/urandom >key
chmod 600 key

munged -F --force --key-file="$PWD/key" --socket="$PWD/munge" --pid-file="$PWD/munged.pid" --seed-file="$PWD/seed" >munged.log 2>&1 &
await '[ -S munge ]'
slurmctld -D >slurmctld.log 2>&1 &
slurmd -D -N n1 >slurmd.log 2>&1 &
await '[ "$(sinfo -h -o %T)" = idle ]'
[ "$(timeout 120 srun echo works)" = works ] || fail
