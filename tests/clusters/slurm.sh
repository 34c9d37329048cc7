#!/bin/sh
# Starts a Slurm with accounting in the current folder, on a machine of its own. It returns when the nodes are idle.
# The user `games` may submit two jobs at a time, and `nobody` any number. Jobs in `urgent` preempt those in `short`.
set -eu
export SLURM_CONF="$PWD/slurm.conf"
await() { timeout 300 sh -c "until $1; do sleep 0.5; done" >/dev/null 2>&1; }

mkdir state database n1 n2 n3 n4
cat >slurm.conf <<END
ClusterName=test
SlurmctldHost=localhost(127.0.0.1)
AuthInfo=socket=$PWD/munge
StateSaveLocation=$PWD/state
SlurmdSpoolDir=$PWD/%n
SlurmctldPidFile=$PWD/slurmctld.pid
SlurmdPidFile=$PWD/%n.pid
AccountingStorageType=accounting_storage/slurmdbd
AccountingStorageHost=127.0.0.1
AccountingStoragePass=$PWD/munge
AccountingStorageEnforce=limits
ProctrackType=proctrack/linuxproc
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU_Memory
SlurmdParameters=config_overrides
DefMemPerCPU=100
PreemptType=preempt/partition_prio
PreemptMode=CANCEL
NodeName=DEFAULT CPUs=2 RealMemory=4000
$(for n in 1 2 3 4; do echo "NodeName=n$n NodeHostname=localhost NodeAddr=127.0.0.1 Port=700$n"; done)
PartitionName=main Nodes=n1,n2 MaxTime=60 Default=YES
PartitionName=short Nodes=n3 MaxTime=2 GraceTime=60 Hidden=YES
PartitionName=urgent Nodes=n3 MaxTime=60 PriorityTier=2
PartitionName=busy Nodes=n4 MaxTime=60
END
cat >slurmdbd.conf <<END
AuthInfo=socket=$PWD/munge
DbdHost=localhost
PidFile=$PWD/slurmdbd.pid
StorageType=accounting_storage/mysql
StorageHost=127.0.0.1
StorageUser=root
END
head -c 1024 /dev/urandom >key
chmod 600 key slurmdbd.conf

munged -F --force --key-file="$PWD/key" --socket="$PWD/munge" --pid-file="$PWD/munged.pid" --seed-file="$PWD/seed" >munged.log 2>&1 &
database="--no-defaults --user=root --datadir=$PWD/database --innodb-log-file-size=8M --innodb-flush-log-at-trx-commit=0"
mariadb-install-db $database --force --auth-root-authentication-method=normal >mariadb.log 2>&1
mariadbd $database --bind-address=127.0.0.1 --socket="$PWD/mariadb" >>mariadb.log 2>&1 &
await '[ -S munge ] && [ -S mariadb ]'
slurmdbd -D >slurmdbd.log 2>&1 &
await 'sacctmgr -i add cluster test'
sacctmgr -iQ add account lab
sacctmgr -iQ add user games account=lab MaxSubmitJobs=2
sacctmgr -iQ add user nobody account=lab
slurmctld -D >slurmctld.log 2>&1 &
for node in n1 n2 n3 n4; do
    # With its own mounts, a node can lack a file that the others have.
    unshare --mount slurmd -D -N $node >$node.log 2>&1 &
done
await '[ "$(sinfo -ah -o %T)" = idle ]'
