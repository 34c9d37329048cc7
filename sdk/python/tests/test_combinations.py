"""Features together with a retry, a pause or each other."""

import json
import math
import os
import subprocess
import sys

import pytest
from test_training import ctl, run, until

import meson
from meson import step, workflow
from meson._client.curves import rows
from meson._graph.compiler import steps_of

OFFSETS = [0.5, 0.1, 0.6, 0.7, 0.8, 0.2, 0.9, 0.95, 0.99]


@step
def offsets():
    return OFFSETS


@step
def trial(offset, epochs, habit):
    file, loss = meson.checkpoint_dir() / "epoch", math.inf
    for epoch in range(int(file.read_text()) if file.exists() else 0, epochs):
        if habit == "only before":
            file.write_text(str(epoch + 1))
        if habit.endswith("before"):
            meson.checkpoint()
        loss = offset + 10 / (epoch + 1)
        meson.log(step=epoch, loss=loss)
        file.write_text(str(epoch if habit == "repeats its epoch" else epoch + 1))
        for _ in range({"twice": 2, "only before": 0}.get(habit, 1)):
            meson.checkpoint()
    return {"loss": loss}


@pytest.mark.parametrize("epochs", range(1, 31))
def test_further_saves_and_pauses_change_no_score(epochs):
    @workflow
    def flow(habit: str):
        return trial.partial(epochs=epochs, habit=habit).search({"offset": offsets()}, minimize="loss").scores

    plain = flow.local(habit="once").result
    assert min(plain) == plain[1] == 0.1 + 10 / epochs
    for habit in ("twice", "also before", "only before", "repeats its epoch"):
        assert flow.local(habit=habit).result == plain


@pytest.mark.parametrize("tasks", [1, 2])
def test_coordinator_counts_epochs_and_keeps_the_last_score(project, tasks):
    code = f"""
@step(retries=0, gang=gang(tasks={tasks}), resources=dict(cpus=0.1))
def train(width):
    accuracy = 0.0
    for epoch in epochs(3):
        meson.checkpoint()
        accuracy = width * (epoch + 1)
        meson.log(step=epoch, accuracy=accuracy)
    return dict(accuracy=accuracy)

@workflow
def flow():
    return train.search(dict(width=[1, 2, 3]), maximize="accuracy", trials=3, max_parallel=1).scores

if __name__ == "__main__":
    print(*map(int, sorted(flow.submit().result)))
"""
    assert run(project, code) == "1 2 9"


@pytest.mark.parametrize("start", ["local", "submit"])
@pytest.mark.parametrize("logs_rarely", [False, True])
def test_trials_are_compared_at_equal_steps(project, start, logs_rarely):
    code = f"""
@step
def habits():
    return [1, 4, 1]

@step(retries=0, resources=dict(cpus=0.1))
def train(every):
    file = meson.checkpoint_dir() / "epoch"
    for epoch in range(int(file.read_text()) + 1 if file.exists() else 1, 7):
        if epoch % every == 0 or not {logs_rarely}:
            meson.log(step=epoch, loss=100 - 10 * epoch + every)
        if epoch % every == 0:
            file.write_text(str(epoch))
            meson.checkpoint()

@workflow
def flow():
    return train.search(dict(every=habits()), minimize="loss", max_parallel=1).score

if __name__ == "__main__":
    print(int(flow.{start}().result))
"""
    assert run(project, code) == "41"


@pytest.mark.parametrize("start", ["local", "submit"])
def test_trials_that_never_save_are_stopped_on_request(project, start):
    code = f"""
import time

@step
def offsets():
    return [2, 3, 1]

@step(retries=0, resources=dict(cpus=0.1))
def train(offset):
    for epoch in range(1, 5):
        meson.log(step=epoch, loss=100 - 10 * epoch + offset)
        while offset == 3:
            time.sleep(1)

@workflow
def flow():
    return train.search(dict(offset=offsets()), minimize="loss", max_parallel=1, without_checkpoints=True).scores

if __name__ == "__main__":
    print(*map(int, flow.{start}().result))
"""
    assert run(project, code) == "62 93 61"


def test_search_warns_if_it_repeats_points(project):
    @workflow
    def flow():
        trial.partial(epochs=1, habit="once").search({"offset": [1, 2, 3]}, minimize="loss")

    with pytest.warns(UserWarning, match="20 trials have only 3 different settings"):
        flow.definition()
    search = 'search({"a": [1, 2, 3]}, command("true", name = "fit"), minimize = "loss")'
    project.write({"flow.star": f'workflow(name = "small", flow = {search})'})
    assert "only 3 different settings" in project.start("mesonctl", "check", "flow.star").stderr


def test_checkpoint_fails_if_a_task_of_the_gang_has_ended(project):
    code = """
@step(retries=0, gang=gang(tasks=2), resources=dict(cpus=0.1))
def train():
    meson.checkpoint()
    try:
        return os.environ["RANK"] == "0" and meson.checkpoint()
    except MesonError as error:
        return str(error)

@workflow
def flow():
    return train()

if __name__ == "__main__":
    print(flow.submit().result)
"""
    assert "cannot save checkpoint 2: rank 1 of the gang has ended" in run(project, code)


def test_metric_does_not_replace_a_setting():
    assert list(rows([(1, "lr", 0.3)], {"lr": 3})) == [{"lr": 3, "step": 1, "lr (metric)": 0.3}]


def state_at_end(project, id):
    return until(lambda: {"succeeded", "failed", "cancelled"} & {ctl(project, "status", id)["state"]}).pop()


def test_alias_keeps_its_content_when_the_id_is_stored_again(project):
    def store(id, text):
        work = f'command("printf {text} > $MESON_ARTIFACT_KEPT", produces = artifact("kept", id = "{id}"))'
        project.write({"flow.star": f'work = {work}\nworkflow(name = "keeps", flow = work)'})
        project.run("mesonctl", "run", "flow.star", "--force", "--wait")

    def champion(file):
        project.run("mesonctl", "artifacts", "fetch", "kept", "@champion", "--to", file)
        return (project.folder / file).read_text()

    store("may", "approved")
    project.run("mesonctl", "alias", "set", "kept@champion", "may")
    store("may", "untested")
    assert champion("first") == "approved"
    project.run("mesonctl", "alias", "set", "kept@champion", "may")
    assert champion("second") == "untested"
    project.run("mesonctl", "alias", "back", "kept@champion")
    assert champion("third") == "approved"
    assert "is an alias" in project.start("mesonctl", "alias", "set", "kept@prod", "@champion").stderr


def test_called_workflow_is_a_part_of_its_caller(project):
    code = """
@step(retries=0)
def train():
    for epoch in epochs(2):
        assert epoch == 0 or os.environ["MESON_ATTEMPT"] == "2"
    return "weights"

@workflow
def inner():
    meson.promote(train(), "called@champion")

@workflow
def outer():
    inner()

if __name__ == "__main__":
    print(outer.submit().id)
"""
    flow = 'flow = command("true", name = "work")'
    project.write({"serve.star": f'workflow(name = "serve_called", triggers = on_artifact("called@champion"), {flow})'})
    project.run("mesonctl", "deploy", "serve.star")
    id = run(project, code)
    assert state_at_end(project, id) == "failed"
    project.run("mesonctl", "retry", id)
    assert state_at_end(project, id) == "succeeded"
    assert "inner/train" in [it["step"] for it in ctl(project, "cost", id)["steps"]]
    until(lambda: ctl(project, "runs", "--workflow", "serve_called")["items"])


def test_cache_ignores_settings_and_yields_to_a_retry(project):
    trace = project.folder / "trace"
    for settings in ("", ", one_log = True, read_only_inputs = True"):
        work = f'command("printf x >> {trace}", cache = True{settings})'
        project.write({"flow.star": f'work = {work}\nworkflow(name = "cached_once", flow = work)'})
        id = project.run("mesonctl", "run", "flow.star")
        assert (state_at_end(project, id), trace.read_text()) == ("succeeded", "x")
    project.run("mesonctl", "retry", id, "--from", "work")
    assert (state_at_end(project, id), trace.read_text()) == ("succeeded", "xx")


def test_function_gets_carried_values_and_cleanup_waits_for_its_sequence(project):
    trace = project.folder / "trace"
    flow = f"""
double = python(call = "steps.py:double", outputs = ["size"])
stop = command("printf ${{{{ double.size }}}} >> {trace}; false", retries = 0)
rent = command("true")
release = command("printf released >> {trace}", cleanup = True)
rounds = repeat(double, until = "round >= 2", carry = dict(count = (3, double.size)))
workflow(name = "carries", flow = rounds >> stop >> (rent >> release))
"""
    project.write({"flow.star": flow, "steps.py": "def double(count=0):\n    return count * 2\n"})
    assert state_at_end(project, project.run("mesonctl", "run", "flow.star")) == "failed"
    assert trace.read_text() == "12"


def test_deleted_run_starts_again_and_runs_each_step_once(project):
    trace = project.folder / "trace"
    steps = [f'command("printf {it} >> {trace}", name = "{it}", retries = 0, unreachable = "wait")' for it in "ab"]
    project.write({"flow.star": f'workflow(name = "pays", flow = {" >> ".join(steps)})'})
    for count in (1, 2, 3):
        id = project.run("mesonctl", "run", "flow.star", "--key", "nightly")
        assert (state_at_end(project, id), trace.read_text()) == ("succeeded", "ab" * count)
        project.run("mesonctl", "delete", id)


def test_deleted_run_promotes_its_new_model(project):
    work = 'command("printf $MESON_PARAM_TEXT > $MESON_ARTIFACT_AGAIN", produces = artifact("again"), cache = True)'
    flow = 'params = [param("text")], flow = promote(work.again, "again@best", name = "crown")'
    project.write({"flow.star": f'work = {work}\nworkflow(name = "crowns", {flow})'})
    for text in ("first", "second"):
        id = project.run("mesonctl", "run", "flow.star", "--key", "nightly", "--param", f"text={text}")
        assert state_at_end(project, id) == "succeeded"
        project.run("mesonctl", "artifacts", "fetch", "again", "@best", "--to", text)
        assert (project.folder / text).read_text() == text
        project.run("mesonctl", "delete", id)


def test_added_steps_can_leave_a_lost_region():
    @workflow(region="eu", replication="global")
    def flow():
        found = offsets.with_options(region=["eu", "us"])()
        meson.promote(found, "offsets@best")
        return found

    programs = [it for it in steps_of(flow.definition()) if "command" in it["kind"]]
    assert [it["regions"] for it in programs] == [["eu", "us"]] * 3


def test_script_that_is_stopped_in_a_checkpoint_cleans_up(tmp_path):
    code = "import meson\ntry:\n    meson.checkpoint()\nfinally:\n    print('closed')"
    files = {"MESON_CHECKPOINT": str(tmp_path), "MESON_SAVE": str(tmp_path / "save")}
    env = {**os.environ, **files, "PYTHONPATH": os.path.dirname(meson.__path__[0])}
    with subprocess.Popen([sys.executable, "-c", code], env=env, stdout=subprocess.PIPE) as script:
        until((tmp_path / "save").exists)
        script.terminate()
        assert script.stdout.read() == b"closed\n"


def _status(project, run):
    view = json.loads(project.start("mesonctl", "status", run, "--json").stdout)
    return view["state"], {it["name"]: (it["state"], it["attempts"]) for it in view["steps"]}


def test_cleanup_that_a_forced_cancel_has_prevented_is_still_due(project):
    text = """
    work = command("test $MESON_ATTEMPT != 1", retries = 0)
    first = command("test $MESON_ATTEMPT != 2 || sleep 600", cleanup = True)
    second = command("true", cleanup = True)
    workflow(name = "forced", flow = work >> first >> second)
    """
    project.write({"w.star": text})
    run = project.error("mesonctl", "run", "w.star", "--wait").split()[0]
    project.run("mesonctl", "retry", run)
    until(lambda: _status(project, run)[1]["first"] == ("running", 2))
    project.run("mesonctl", "cancel", run)
    advice = project.start("mesonctl", "status", run).stdout
    project.run("mesonctl", "cancel", run, "--force")
    until(lambda: _status(project, run)[0] == "cancelled")
    shown, _ = _status(project, run)[1]["second"]
    project.run("mesonctl", "retry", run)
    until(lambda: _status(project, run)[0] == "succeeded")
    assert (shown, _status(project, run)[1]["second"]) == ("waiting", ("succeeded", 2))
    assert "--force" in advice


def test_step_of_a_called_workflow_leads_to_its_run(project):
    code = """
    import meson
    @meson.workflow
    def inner():
        meson.wait_for("never-sent")
    @meson.workflow
    def outer():
        inner()
    """
    project.write({"flow.py": code})
    run = project.run("mesonctl", "run", "flow.py:outer")

    def explain(run):
        return project.start("mesonctl", "explain", run).stdout

    until(lambda: "`mesonctl explain " in explain(run))
    child = explain(run).partition("`mesonctl explain ")[2].partition("`")[0]
    until(lambda: "never-sent" in explain(child))
    for command in ("logs", "checkpoint"):
        assert "a run of its own" in project.start("mesonctl", command, run, "inner").stderr
    assert "a run of its own" in project.start("mesonctl", "metrics", run).stderr
    project.run("mesonctl", "cancel", run)


def test_python_takes_no_id_for_an_alias(project):
    project.write({"file": "unapproved"})
    project.run("mesonctl", "artifacts", "put", "lookalike", "@champion", "file")
    load = "python", "-c", "import meson; meson.alias('lookalike@champion')"
    assert "this alias is not set" in project.error(*load)
    project.run("mesonctl", "alias", "set", "lookalike@champion", "@champion")
    project.run(*load)


def test_only_the_last_retry_decides_about_the_cache(project):
    text = """
    before = noop()
    cached = command("echo ${{ i }} >> LOG", cache = True)
    fails = command("false", retries = 0)
    workflow(name = "named-once", flow = for_each({"i": [0]}, before >> cached >> fails))
    """
    log = project.folder / "log"
    project.write({"w.star": text.replace("LOG", str(log))})
    run, attempts = project.run("mesonctl", "run", "w.star"), []
    until(lambda: _status(project, run)[0] == "failed")
    for flags in (["cached"], ["before", "--where", "i == 0"], ["cached", "--where", "i == 0"], ["before"]):
        project.run("mesonctl", "retry", run, "--from", *flags)
        until(lambda: _status(project, run)[0] == "failed")
        attempts.append(len(log.read_text().split()))
    assert attempts == [2, 2, 3, 3]


def test_step_says_that_its_id_is_no_alias(project):
    work = 'command("echo > $MESON_ARTIFACT_NOTED", name = "work", produces = artifact("noted", id = "@champion"))'
    project.write({"w.star": f'workflow(name = "noted", flow = {work})'})
    run = project.run("mesonctl", "run", "w.star")
    until(lambda: _status(project, run)[0] == "succeeded")
    logs = project.start("mesonctl", "logs", run)
    assert "@champion is only an id of noted, and moves no alias" in logs.stdout + logs.stderr
