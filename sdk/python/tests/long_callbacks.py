"""The callbacks with the real libraries: `cargo xtask test --long callbacks`.

Each test compares with a training that has neither a failure nor a callback of Meson.
"""

import json
import textwrap
from pathlib import Path

import pytest

HEADER = """
import json, os, signal, meson

def fit(rate=0.05, on_step=id, with_meson=True, end="epochs"):
    import model
    return model.fit(rate, on_step, with_meson, end)

def is_attempt(number):
    return os.environ["MESON_ATTEMPT"] == str(number)
"""


@pytest.fixture(params=["lightning", "transformers"])
def run(request, project):
    def run(code):
        model = Path(__file__).with_name(f"with_{request.param}.py").read_text()
        project.write({"model.py": model, "flow.py": HEADER + textwrap.dedent(code)})
        return json.loads(project.run("python", "flow.py"))

    return run


def test_failure_at_any_step_changes_nothing(run):
    found = run("""
        import tempfile
        failed, seen = set(), []

        def fail_once(*place):
            if place not in failed:
                failed.add(place)
                raise RuntimeError(place)
            seen.append(place)

        @meson.step(retries=30)
        def train(end):
            os.chdir(tempfile.mkdtemp(dir="."))
            seen.clear()
            result = fit(on_step=lambda step: fail_once(end, step), end=end)
            fail_once(end, "after")
            return result

        @meson.workflow
        def flow(end="epochs"):
            return train(end)

        ends = ["epochs", "steps", "early"]
        print(json.dumps([[flow.local(end=it).result, fit(with_meson=False, end=it), len(seen)] for it in ends]))
    """)
    for resumed, plain, calls_in_last_attempt in found:
        assert (resumed, calls_in_last_attempt) == (plain, 1)


@pytest.mark.parametrize("tasks", [1, 2])
def test_second_training_of_a_step_survives_a_kill(run, tasks):
    resumed, plain, seen = run(f"""
        @meson.step(gang=meson.gang(tasks={tasks}), retries=1, resources=dict(mem="1g"))
        def train():
            seen = []
            def on_step(step):
                seen.append(step)
                if len(seen) == 30 and is_attempt(1) and os.environ.get("RANK", "0") == "{tasks - 1}":
                    os.kill(os.getpid(), signal.SIGKILL)
            rates = [0.01, 0.05]
            return [[fit(it, on_step) for it in rates], [fit(it, with_meson=False) for it in rates], seen]

        @meson.workflow
        def flow():
            return train()

        if __name__ == "__main__":
            print(json.dumps(flow.submit().result))
    """)
    assert resumed == plain
    assert seen == list(range(8, 20))


def test_search_stops_and_continues_trials(run, project):
    run_id, rate, (resumed, plain, is_first) = run("""
        @meson.step(retries=0, resources=dict(mem="1g"))
        def train(rate):
            return [fit(rate), fit(rate, with_meson=False), is_attempt(1)]

        @meson.step
        def rates():
            return [0.05, 0.0001, 0.00001]

        @meson.workflow
        def flow():
            best = train.search({"rate": rates()}, minimize="loss", max_parallel=1)
            return [best.params["rate"], best.result]

        if __name__ == "__main__":
            run = flow.submit()
            print(json.dumps([run.id, *run.result]))
    """)
    assert (rate, resumed, is_first) == (0.05, plain, False)
    curves = json.loads(project.start("mesonctl", "metrics", run_id, "--json").stdout)["curves"]
    assert [len(it["steps"]) for it in curves if it["name"] == "loss"] == [5, 1, 1]


@pytest.mark.parametrize("run", ["transformers"], indirect=True)
def test_notice_of_one_rank_saves_within_an_epoch(run):
    resumed, plain, first = run("""
        @meson.step(gang=meson.gang(tasks=2), retries=1, resources=dict(mem="1g"))
        def train():
            seen = []
            def on_step(step):
                seen.append(step)
                if is_attempt(1) and os.environ["RANK"] == "1" and step >= 5:
                    # The second time, it fails.
                    open(os.environ["MESON_NOTICE"], "x").close()
            return [fit(on_step=on_step), fit(with_meson=False), seen[0]]

        @meson.workflow
        def flow():
            return train()

        if __name__ == "__main__":
            print(json.dumps(flow.submit().result))
    """)
    assert (resumed, first) == (plain, 6)


def test_hung_script_with_two_devices_continues(project):
    model = Path(__file__).with_name("with_lightning.py").read_text()
    model = model.replace("callbacks.lightning", "callbacks.pytorch_lightning")
    model = model.replace("lightning.pytorch", "pytorch_lightning").replace("num_nodes=tasks", "devices=tasks")
    script = """
        import os, signal, model

        def on_step(step):
            while (step, os.environ["MESON_ATTEMPT"], os.environ["LOCAL_RANK"]) == (9, "1", "1"):
                signal.pause()

        assert model.fit(0.05, on_step, True, "epochs") == model.fit(0.05, id, False, "epochs")
    """
    flow = """
        train = python("train.py", env = {"WORLD_SIZE": "2"}, max_silence = "45s", retries = 1)
        workflow(name = "devices", flow = train)
    """
    project.write({"model.py": model, "train.py": script, "flow.star": flow})
    run = project.run("mesonctl", "run", "flow.star")
    project.run("mesonctl", "status", run, "--watch")
    first, second = (project.start("mesonctl", "logs", run, "train", "--attempt", it) for it in "12")
    assert all(it in first.stdout + first.stderr for it in ("in on_step", "in backward"))
    assert "Restored all states" in second.stdout + second.stderr


def test_compiled_function_can_read_variables(project):
    code = """
        import os, torch

        def scale(x):
            return x * int(os.environ.get("FIRST_READ_HERE", "3")) * len(os.path.expanduser("/a"))

        @step(retries=0, resources={"mem": "2g"})
        def compiled():
            return torch.compile(scale, backend="eager", fullgraph=True)(torch.ones(1)).item()

        @workflow
        def flow():
            return compiled()
    """
    assert project.compare(code) == "6.0"
