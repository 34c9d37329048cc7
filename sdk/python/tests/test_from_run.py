"""`--from` and `from_run`: a new run takes over the work of an earlier one."""

import json
import re
import textwrap

import pytest

import meson
from meson._client.client import Client

HEAD = """
import json, pathlib, random
import meson
from meson import step, workflow
HOME = pathlib.Path({home!r})

def note(text):
    with open(HOME / "notes", "a") as file:
        print(text, file=file)

@step
def prepare(part):
    note(f"prepare {{part}}")
    return part / 7

@step(retries=0)
def train(data, epochs):
    file = meson.checkpoint_dir() / "state.json"
    done, weight = json.loads(file.read_text()) if file.exists() else (0, 1.0)
    for epoch in range(done + 1, epochs + 1):
        weight -= 0.01 * (weight - random.Random(epoch).choice(data))
        meson.log(step=epoch, loss=weight)
        if epoch == 99:
            print(wieght)
        note(f"epoch {{epoch}}")
        if epoch % 49 == 0:
            file.write_text(json.dumps([epoch, weight]))
            meson.checkpoint()
    return weight
"""
TRAINING = """
@workflow
def flow(epochs: int = 100):
    return train(prepare.map([1, 2]), epochs)
"""
FIX = ("wieght", "weight")
SUBMIT = "from flow import flow; print(flow.with_options({}).submit({}).id)"


class Loop:
    """A user who edits one file, and runs it."""

    def __init__(self, project, code):
        self.project = project
        project.write({"flow.py": HEAD.format(home=str(project.folder)) + textwrap.dedent(code)})

    def edit(self, old, new):
        file = self.project.folder / "flow.py"
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new))

    def run(self, *flags, file="flow.py:flow"):
        """Returns the ended run. Sets what the command has printed, and what the steps have noted."""
        self.project.write({"notes": ""})
        done = self.project.start("mesonctl", "run", file, "--wait", *flags)
        self.printed = done.stdout + done.stderr
        assert done.stdout, self.printed
        return meson.Run(done.stdout.split()[0], Client())

    @property
    def notes(self):
        return (self.project.folder / "notes").read_text().splitlines()


@pytest.fixture(autouse=True)
def _address(cluster, monkeypatch):
    monkeypatch.setenv("MESON_URL", cluster.url)


def test_corrected_training_continues_with_equal_weights(project):
    loop = Loop(project, TRAINING)
    failed = loop.run()
    assert f"--from {failed.id}" in loop.printed
    assert "old code" in project.start("mesonctl", "retry", failed.id).stderr
    with pytest.raises(meson.RunFailed, match=f'from_run="{failed.id}"'):
        failed.wait(show=False)
    project.run("mesonctl", "checkpoint", failed.id, "train", "--to", "saved")
    for folder in (project.folder / "saved", failed.checkpoint("train")):
        assert [json.loads(it.read_text())[0] for it in folder.iterdir()] == [98]

    loop.edit(*FIX)
    loop.edit("@step\ndef prepare", '@step(resources={"mem": "300m"})\ndef prepare')
    continued = loop.run("--from", failed.id)
    assert loop.notes == ["epoch 99", "epoch 100"], loop.printed
    assert f"prepare (2 of 2): reused from run {failed.id}" in loop.printed
    assert f"train: continued from checkpoint 2 of run {failed.id}" in loop.printed

    project.run("mesonctl", "delete", failed.id)
    undisturbed = loop.run()
    assert continued.result == undisturbed.result
    assert continued["train"].metrics().equals(undisturbed["train"].metrics())
    assert "it has none" in project.error("mesonctl", "checkpoint", continued.id, "train")


def test_changed_input_needs_consent_for_its_checkpoint(project, capsys):
    loop = Loop(project, TRAINING)
    failed = loop.run()
    loop.edit(*FIX)
    loop.run("--from", failed.id, "-p", "epochs=2")
    assert loop.notes == ["epoch 1", "epoch 2"]
    assert re.search("epochs changed.*--keep-checkpoints", loop.printed)

    options = f"from_run={failed.id!r}, keep_checkpoints=True"
    meson.Run(project.run("python", "-c", SUBMIT.format(options, "epochs=101"))).wait()
    assert loop.notes[2:] == ["epoch 99", "epoch 100", "epoch 101"]
    assert "train: continued from checkpoint 2" in capsys.readouterr().err


@pytest.mark.parametrize("options", ["", "dynamic=True"])
def test_called_workflow_continues_through_two_failures(project, options):
    code = f"""
    @workflow({options})
    def inner(data: list):
        return train(prepare.map(data), 100)

    @workflow
    def flow():
        return meson.run_workflow(inner, {{"data": prepare.map([1, 2])}}, retries=0)
    """
    loop = Loop(project, code)
    second = loop.run("--from", loop.run().id)
    assert (second.state, loop.notes) == ("failed", []), loop.printed
    loop.edit(*FIX)
    assert loop.run("--from", second.id).state == "succeeded"
    assert re.search("inner/train.*: continued from checkpoint 2", loop.printed)
    assert loop.notes == ["epoch 99", "epoch 100"], loop.printed


def test_iterations_are_found_by_value_and_taken_once(project):
    loop = Loop(project, "@workflow\ndef flow():\n    return prepare.map(prepare.map([7, 14]))")
    first = loop.run()
    loop.edit("[7, 14]", "[21, 14, 7, 7]")
    assert loop.run("--from", first.id).result == [3 / 7, 2 / 7, 1 / 7, 1 / 7]
    assert sorted(loop.notes) == ["prepare 1.0", "prepare 21", "prepare 3.0", "prepare 7"], loop.printed


@pytest.mark.parametrize("options", ["", "dynamic=True"])
def test_step_after_a_changed_one_reads_its_table_again(project, options):
    code = f"""
    TEXT = "old"

    @step
    def fill():
        (HOME / "table").write_text(TEXT)

    @step
    def query():
        return (HOME / "table").read_text()

    @workflow({options})
    def flow():
        fill()
        return query()
    """
    loop = Loop(project, code)
    first = loop.run()
    loop.edit('"old"', '"new"')
    assert loop.run("--from", first.id).result == "new"
    assert re.search("query.*: not reused: earlier step fill changed", loop.printed)


def test_dynamic_call_notices_changed_and_removed_calls(project):
    code = """
    @step
    def table(text):
        return (HOME / "table").write_text(text) if text else (HOME / "table").read_text()

    @workflow(dynamic=True)
    def flow():
        return [table(it) for it in ("raw", "clean", "")][-1]
    """
    loop = Loop(project, code)
    first = loop.run()
    loop.edit('"clean"', '"cleaner"')
    second = loop.run("--from", first.id)
    assert second.result == "cleaner"
    loop.edit('"cleaner", ', "")
    loop.run("--from", second.id)
    assert "table (1 of 2): not reused: earlier step table changed" in loop.printed


def test_dynamic_function_gets_no_released_lease(project):
    code = """
    @step
    def lease():
        (HOME / "lease").write_text("held")
        return "lease"

    @step(retries=0)
    def use(name):
        return (HOME / name).read_text() + typo

    @step(retries=0, cleanup=True)
    def release(name):
        (HOME / name).unlink()

    @workflow(dynamic=True)
    def flow():
        name = lease()
        try:
            return use(name)
        finally:
            release(name)
    """
    loop = Loop(project, code)
    run = loop.run()
    for old, new in [("typo", "' once'"), ("' once'", "' twice'")]:
        loop.edit(old, new)
        run = loop.run("--from", run.id)
        assert run.result == "held" + new.strip("'")
        assert not (project.folder / "lease").exists()


def test_shell_script_depends_on_the_variables_it_names(project):
    project.write({"show.sh": "echo ${RATE}"})
    project.run("mesonctl", "run", "--", "sh", "show.sh", RATE="1")
    done = project.start("mesonctl", "run", "--from", "last", "--", "sh", "show.sh", RATE="2")
    assert "environment variable RATE changed" in done.stderr


@pytest.mark.parametrize("cache", [False, True])
def test_class_counts_for_others_only_in_a_cached_result(project, cache):
    code = f"""
    class Model:
        size = 111

    @step(cache={cache})
    def build():
        return Model()

    @workflow(dynamic=True)
    def flow():
        return prepare(build())
    """
    loop, show = Loop(project, code), "from flow import flow; print(flow.compile().code['flow.py:prepare'])"
    before = project.run("python", "-c", show)
    loop.edit("111", "222")
    assert (project.run("python", "-c", show) != before) == cache


@pytest.mark.parametrize("kind", ["", "dynamic=True"])
def test_constant_of_a_later_step_keeps_a_cached_result(project, kind):
    code = f"""
    RATE = 111

    @step(cache=True)
    def load(home):
        note("load")

    @step
    def fit(rows):
        return RATE

    @workflow({kind})
    def flow():
        return fit(load(str(HOME)))
    """
    loop = Loop(project, code)
    loop.run()
    loop.edit("111", "222")
    assert (loop.run().result, loop.notes) == (222, [])


@pytest.mark.parametrize("cache", [False, True])
def test_passed_function_counts_only_from_its_step_on(project, cache):
    code = f"""
    def loss():
        return 111

    @step(cache={cache})
    def load(home):
        note("load")

    @step(cache={cache})
    def choose(function, rows):
        return function

    @step(cache={cache})
    def fit(function):
        return function()

    @workflow
    def flow():
        return fit(choose(loss, load(str(HOME))))
    """
    loop = Loop(project, code)
    first = loop.run()
    loop.edit("111", "222")
    assert (loop.run(*[] if cache else ["--from", first.id]).result, loop.notes) == (222, [])


def test_search_repeats_no_epoch_until_its_result_changes(project):
    code = """
    @step(retries=0)
    def trial(rate):
        file = meson.checkpoint_dir() / "epoch"
        for epoch in range(int(file.read_text()) + 1 if file.exists() else 1, 3):
            note(f"{rate} {epoch}")
            meson.log(step=epoch, loss=rate / epoch)
            file.write_text(str(epoch))
            meson.checkpoint()
        return raet

    @workflow
    def flow():
        return trial.search({"rate": [3, 2, 1]}, minimize="loss", trials=3).result
    """
    loop = Loop(project, code)
    failed = loop.run()
    before = loop.notes
    assert "--iteration" in project.error("mesonctl", "checkpoint", failed.id, "trial")
    loop.edit("raet", "rate")
    fixed = loop.run("--from", failed.id)
    assert fixed.result == 1
    assert "with the scores of the earlier code" in loop.printed
    assert before
    assert not {*loop.notes} & {*before}, loop.printed

    same = loop.run("--from", fixed.id)
    assert (same.result, loop.notes) == (1, []), loop.printed
    assert same["trial"].metrics().equals(fixed["trial"].metrics())
    loop.edit("loss=rate", "loss=-rate")
    assert loop.run("--from", same.id).result == 3


def test_corrected_command_continues_from_its_checkpoint(project):
    script = """
    import meson
    file = meson.checkpoint_dir() / "state"
    print("resumed" if file.exists() else "started")
    file.touch()
    meson.checkpoint()
    """
    project.write({"train.py": f"{script}typo"})
    run = re.search(r"--from (\S+)", project.error("mesonctl", "run", "--", "python3", "train.py"))[1]
    project.write({"train.py": script})
    done = project.start("mesonctl", "run", "--from", run, "--", "python3", "train.py")
    assert "resumed" in done.stdout
    assert "train: continued from checkpoint 1" in done.stderr


def test_checkpoint_without_python_survives_new_code_but_not_new_data(project):
    script = """
    : >"$MESON_CHECKPOINT/state"
    : >"$MESON_SAVE"
    while [ -e "$MESON_SAVE" ]; do sleep 0.02; done
    """
    flow = "command('sh train.sh', name = 'train', files = ['train.sh', 'data.txt'], retries = 0)"
    project.write({"w.star": f"workflow(name = 'in-shell', flow = {flow})", "train.sh": f"{script}false"})
    project.write({"data.txt": "1"})
    project.run("mesonctl", "deploy", "w.star")

    def train_from(run):
        return project.start("mesonctl", "run", "w.star", "--from", run, "--wait").stdout

    direct, deployed = (project.error("mesonctl", "run", it, "--wait").split()[0] for it in ("w.star", "in-shell"))
    project.write({"train.sh": script})
    assert "continued from checkpoint 1" in train_from(direct)
    project.write({"data.txt": "2"})
    assert "not reused: file data.txt changed" in train_from(direct)
    assert "file data.txt changed; to continue from its checkpoint anyway" in train_from(deployed)
    project.write({"train.sh": "false"})
    assert "exit status 1\n" in train_from(direct)


def test_running_deleted_and_foreign_runs_are_refused(project):
    text = "workflow(name = {!r}, owner = {!r}, flow = wait_for('never', name = 'wait'))"
    files = {"own": ("waits", "ads"), "owner": ("waits", "search"), "name": ("other", "ads")}
    project.write({f"{name}.star": text.format(*values) for name, values in files.items()})
    run = project.run("mesonctl", "run", "own.star")

    def error(file):
        return project.error("mesonctl", "run", file, "--from", run)

    assert f"run {run} has not ended" in error("own.star")
    project.run("mesonctl", "cancel", run)
    project.run("mesonctl", "status", run, "--watch")
    assert "belongs to another owner" in error("owner.star")
    assert "is of the workflow waits, not of other" in error("name.star")
    project.run("mesonctl", "delete", run)
    assert "was deleted, or has expired" in error("own.star")
