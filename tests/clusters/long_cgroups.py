"""Limits that control groups v2 enforce, in the machine of `virtual.sh`: `cargo xtask test --long cgroups`."""

import json
import re
from pathlib import Path

import pytest
from machine import HERE, Shell, until

# Fills and holds 400 MiB.
GREEDY = "dd if=/dev/zero of=/dev/null bs=400M count=1000"
# Writes the GPUs that a task should use, and the devices that it can open.
PROBE = """
    for n in 0 1 2 3; do true <{folder}/gpu$n && open=$open$n; done
    echo "$CUDA_VISIBLE_DEVICES:$open" >>{home}/seen
"""


def command(name, script, more="", **resources):
    return f'command(name = "{name}", run = "{script}", retries = 0, resources = {json.dumps(resources)}, {more})'


def start(shell, *steps):
    shell.write("w.star", f'workflow(name = "w", flow = {" | ".join(steps)})')
    return shell("mesonctl run w.star")


def check_success(shell, run):
    assert {it["state"] for it in shell.steps(run).values()} == {"succeeded"}, shell(f"mesonctl history {run}")


def check_out_of_memory(shell, script):
    run = start(shell, command("s", script, mem="100m"))
    step = shell.steps(run)["s"]
    assert step["state"] == "failed" and "out of memory" in step["error"], step
    check_success(shell, start(shell, command("s", "true", mem="100m")))


class Container(Shell):
    """A control group with 700 MiB. As in a Pod, the processes are in a child of the group with the limits."""

    def __init__(self, shared):
        super().__init__(shared)
        self.group = Path("/sys/fs/cgroup", self.home.name)
        self(f"mkdir -p {self.group}/inner")
        self.set({"cgroup.subtree_control": "+cpu +memory", "memory.max": "700M", "memory.oom.group": 1})

    def set(self, values):
        for name, value in values.items():
            (self.group / name).write_text(str(value))

    def serve(self, options=""):
        self(f"echo $$ >{self.group}/inner/cgroup.procs; mesond dev {options} >mesond.log 2>&1 &")
        self("curl -fsS --retry 120 --retry-delay 1 --retry-all-errors http://127.0.0.1:7070/readyz")

    def offer(self, resource, too_much):
        """Returns the amount that the coordinator names when a step does not fit."""
        run = start(self, command("s", "true", **{resource: too_much}))
        pattern = rf"{resource}: needs .* free of ([\d.]+)"
        found = until(lambda: re.search(pattern, self(f"mesonctl explain {run} s")))
        self(f"mesonctl cancel {run}")
        return float(found[1])

    def check_turns(self, script, **resources):
        """Two parallel steps must run one after the other."""
        script = f"echo start >>{self.home}/order; {script}; echo end >>{self.home}/order"
        check_success(self, start(self, *(command(name, script, **resources) for name in "ab")))
        assert self("cat order").split() == ["start", "end"] * 2


@pytest.fixture
def container(shared):
    container = Container(shared)
    yield container
    print(container("tail mesond.log"))
    container.set({"cgroup.kill": 1})
    until(lambda: "populated 0" in (container.group / "cgroup.events").read_text())


def test_steps_share_the_memory_of_the_container(container):
    container.serve()
    container.check_turns("dd if=/dev/zero bs=380M count=1 | (head -c 1; sleep 10)", cpus=0.5, mem="420m")
    assert "oom_kill 0" in (container.group / "memory.events").read_text()
    assert 420 <= container.offer("mem", "64g") <= 700


@pytest.mark.parametrize("cpus", [1, 3])
def test_steps_share_the_cores_of_the_container(container, cpus):
    container.set({"cpu.max": f"{cpus}00000 100000"})
    container.serve()
    # A step with two cores can run alone on one.
    assert container.offer("cpus", 64) == max(cpus, 2)
    # The coordinator has read the limit. With it, the emulated agents would miss their heartbeats.
    container.set({"cpu.max": "max"})
    container.check_turns("sleep 10", cpus=cpus / 2 + 0.25, mem="50m")


def test_step_above_its_request_runs_out_of_memory(container):
    container.serve("--enforce-memory")
    check_out_of_memory(container, GREEDY)


def test_step_above_the_container_runs_out_of_memory(container):
    # As in Docker, the kernel then kills only the largest process.
    container.set({"memory.oom.group": 0})
    container.serve()
    check_out_of_memory(container, "dd if=/dev/zero of=/dev/null bs=900M count=1")


@pytest.fixture(scope="module")
def user(shared):
    """A user of Slurm. Another user's job has the first GPU, so Slurm's numbers differ from those of the devices."""
    admin = Shell(shared)
    admin(f"sh {HERE}/gpu_node.sh confined")
    user, other = (Shell(shared, it, SLURM_CONF=f"{admin.home}/slurm.conf") for it in ("games", "nobody"))
    user.write("probe.sh", PROBE.format(folder=admin.home, home=user.home))
    other("sbatch --gres=gpu:1 --wrap 'sleep 3000'")
    until(lambda: other("squeue -h -t running"))
    user("mesonctl local start --slurm main")
    yield user
    user("mesonctl local stop")


def seen(user):
    return user("sort seen; rm seen").split()


def test_slurm_alone_confines_each_task_to_its_gpu(user):
    user("srun --ntasks=2 --gpus-per-task=1 sh probe.sh")
    assert seen(user) == ["0:1", "0:2"]


# CUDA numbers only the devices that it can open, so "1:12" means gpu2.
@pytest.mark.parametrize(
    ("tasks", "gpus", "expected"),
    [(1, 2, "0,1:12"), (2, 1, "0:12 1:12"), (3, 1, "0:123 1:123 2:123"), (1, 0, ":"), (2, 0, ": :")],
)
def test_tasks_on_slurm_open_only_the_gpus_of_their_step(user, tasks, gpus, expected):
    gang = f"gang = gang(tasks = {tasks})" if tasks > 1 else ""
    check_success(user, start(user, command("s", f"sh {user.home}/probe.sh", gang, gpus=gpus, mem="100m")))
    assert seen(user) == expected.split()


def test_step_on_slurm_runs_out_of_memory(user):
    check_out_of_memory(user, GREEDY)
