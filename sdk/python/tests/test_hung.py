"""The limit on silence, the stacks of running steps, and the reasons of failures."""

import json

from test_training import ctl, until

# It blocks in C and holds the GIL, so no handler in Python could run.
HANG = """
import ctypes, os, signal, time, meson

def deadlock():
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    while True:
        ctypes.PyDLL(None).pause()
"""


def start(project, file, code, **files):
    project.write({"hang.py": HANG, file: code, **{f"{name}.py": text for name, text in files.items()}})
    return project.run("mesonctl", "run", file)


def finish(project, run):
    project.start("mesonctl", "status", run, "--watch")
    return ctl(project, "status", run)


def log(project, run, *selection):
    done = project.start("mesonctl", "logs", run, *selection)
    return done.stdout + done.stderr


def test_gang_is_retried_only_when_all_ranks_are_silent(project):
    code = """
        from hang import *

        @meson.step(max_silence="3s", retries=1, gang=meson.gang(tasks=2))
        def train():
            file = meson.checkpoint_dir() / "saved"
            if file.exists():
                return
            file.touch()
            meson.checkpoint()
            if os.environ["RANK"] == "1":
                deadlock()
            for epoch in range(40):
                print("epoch", epoch)
                time.sleep(0.1)
            meson.checkpoint()

        @meson.workflow
        def flow():
            train()
    """
    run = start(project, "flow.py", code)
    assert finish(project, run)["state"] == "succeeded"
    text = log(project, run, "train", "--attempt", "1")
    assert "epoch 39" in text and text.count("the step is silent") == 2
    assert "in deadlock" in text and "in checkpoint" in text


def test_metrics_and_checkpoints_are_not_silence(project):
    code = """
        def step(name, action):
            loop = "for n in $(seq 40); do %s; sleep 0.1; done" % action
            return command(loop, name = name, max_silence = "3s", retries = 0)

        hung = command("trap 'exit 0' TERM; sleep 600 & wait", max_silence = "1s", retries = 0)
        busy = parallel(step("logs", "echo $n loss 1 >> $MESON_METRICS"), step("saves", "touch $MESON_SAVE"))
        workflow(name = "silence", flow = sequence(busy, hung))
    """
    error = finish(project, start(project, "flow.star", code))["error"]
    assert "hung" in error and "no line, metric or checkpoint for 1s" in error


def test_stacks_of_each_kind_of_process_leave_it_running(project):
    code = """
        forked = python(call = "steps.py:wait")
        warm = python(call = "steps.py:wait", warm = True)
        child = command("python3 -c 'import steps; steps.wait()' 2>/dev/null | cat", files = ["steps.py", "hang.py"])
        shell = command("echo waits; sleep 600")
        workflow(name = "stacks", flow = parallel(forked, warm, child, shell))
    """
    run = start(project, "flow.star", code, steps="import hang\ndef wait():\n print('waits')\n hang.deadlock()")
    try:
        until(lambda: log(project, run).count("waits") == 4)
        found = {it["task"].split(".")[1]: it["stacks"] for it in ctl(project, "stacks", run)["tasks"]}
        assert "no Python process" in found.pop("shell")
        assert [it.count('File "hang.py", line 7 in deadlock') for it in found.values()] == [1, 1, 1]
        assert {it["state"] for it in ctl(project, "status", run)["steps"]} == {"running"}
        assert "has no step" in project.error("mesonctl", "stacks", run, "wram")
    finally:
        ctl(project, "cancel", run)
    finish(project, run)
    assert "running process" in project.error("mesonctl", "stacks", run)


def test_reason_is_the_exception_whatever_follows_it(project):
    noisy = """
        import os
        class Noise:
            def __del__(self, write=os.write):
                write(2, b"leaked\\n" * 2000)
        noise = Noise()
        def fit():
            raise ValueError("odd\\nsize")
        if __name__ == "__main__":
            fit()
    """
    launcher = """
        import sys, traceback
        def launch():
            try:
                {}["rate"]
            except KeyError:
                traceback.print_exc()
                sys.exit("Use --verbose.")
        launch()
    """
    for step, expected in [
        ('call = "noisy.py:fit"', "noisy.py:8: ValueError: odd size"),
        ('"noisy.py"', "ValueError: odd size"),
        ('"noisy.py", cold = True', "ValueError: odd size"),
        ('"launcher.py"', "KeyError: 'rate' (last line: Use --verbose.)"),
        ('"debug.py"', "remove it, or debug with local()"),
    ]:
        code = f'workflow(name = "reason", flow = python({step}, name = "fit", retries = 0))'
        run = start(project, "flow.star", code, noisy=noisy, launcher=launcher, debug="breakpoint()\nprint(1)")
        assert finish(project, run)["error"].endswith(expected)


def test_sitecustomize_of_the_user_still_runs(project):
    project.write({"own/sitecustomize.py": "print('customized')"})
    env = json.dumps({"PYTHONPATH": str(project.folder / "own")})
    code = f'workflow(name = "site", flow = command("python3 -c pass", name = "a", env = {env}))'
    run = start(project, "flow.star", code)
    finish(project, run)
    assert log(project, run) == "customized\n"
