"""Checkpoints, notice, metrics, searches and aliases, in `local()` and on a coordinator."""

import json
import time

import pytest

import meson
from meson import MesonError, step, workflow
from meson._client.curves import rows
from meson._graph.sampling import choice, sample

TRAIN = """
import os, signal, meson

def epochs(count):
    file = meson.checkpoint_dir() / "epoch"
    for epoch in range(int(file.read_text()) if file.exists() else 0, count):
        yield epoch
        file.write_text(str(epoch + 1))
        meson.checkpoint(wait=epoch % 2 == 0)

def die_once():
    if os.environ.get("MESON_ATTEMPT") == "1":
        os.kill(os.getpid(), signal.SIGKILL)
"""


def run(project, code):
    header = "import meson, os, time\nfrom meson import *\nfrom train import *\n"
    project.write({"train.py": TRAIN, "flow.py": header + code})
    return project.run("python", "flow.py")


def ctl(project, *arguments):
    done = project.start("mesonctl", *arguments, "--json")
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def until(look):
    for _ in range(1200):
        if found := look():
            return found
        time.sleep(0.1)
    raise AssertionError("the state was not reached")


def test_killed_training_continues_with_its_curve(project):
    code = """
@step
def train():
    seen = []
    for epoch in epochs(6):
        seen.append(epoch)
        meson.log({"val/loss": float("nan") if epoch == 1 else 2.0}, step=epoch, loss=1 / (epoch + 1))
        if epoch == 3:
            die_once()
    return seen

@workflow
def flow():
    return train()

if __name__ == "__main__":
    here, there = flow.local(), flow.submit()
    assert (here.result, there.result) == ([0, 1, 2, 3, 4, 5], [3, 4, 5])
    assert here["train"].metrics().equals(there["train"].metrics()), there["train"].metrics()
    assert train() == train() == here.result
    print(there.id)
"""
    id = run(project, code)
    loss, other = ctl(project, "metrics", id)["curves"]
    assert (loss["steps"], loss["last"]) == ([0, 1, 2, 3, 4, 5], 1 / 6)
    assert (other["name"], other["not_finite"]) == ("val/loss", 1)
    cost = ctl(project, "cost", id)
    assert (cost["cost"], cost["steps"][0]["attempts"]) == (None, 2)


def test_checkpoint_keeps_times_relative_paths_and_folds(project):
    code = """
@step
def train():
    from tensorboardX import SummaryWriter
    def log(fold, epoch):
        with SummaryWriter(f"logs/{fold}") as writer:
            writer.add_scalar("loss", 100 * fold + epoch, epoch)
        meson.checkpoint()
    best = meson.checkpoint_dir() / "best"
    if not best.exists():
        best.mkdir()
        (best / "path").write_text(os.path.relpath(best))
        os.utime(best / "path", (0, 1.5))
        os.utime(best, (0, 2.5))
        log(0, 1)
        log(1, 1)
        die_once()
    log(1, 2)
    assert best.samefile((best / "path").read_text()) and os.listdir(best.parent) == ["best"]
    assert [os.path.getmtime(it) for it in (best / "path", best)] == [1.5, 2.5]

@workflow
def flow():
    train()

if __name__ == "__main__":
    print(flow.submit().wait(show=False).id)
"""
    curves = {it["name"]: it["values"] for it in ctl(project, "metrics", run(project, code))["curves"]}
    assert curves == {"loss": [1], "./logs/1/loss": [101, 102]}


def test_gang_continues_from_the_checkpoint_of_all_tasks(project):
    code = """
@step(gang=gang(2))
def train():
    rank, folder, seen = os.environ["RANK"], meson.checkpoint_dir(), []
    assert not (folder / "rank").exists() or (folder / "rank").read_text() == rank
    (folder / "rank").write_text(rank)
    for epoch in epochs(5):
        seen.append(epoch)
        meson.log(step=epoch, loss=1)
        if epoch == 3 and rank == "1":
            die_once()
    return seen

@workflow
def flow():
    return train()

if __name__ == "__main__":
    from meson._client.client import Client
    run = flow.submit()
    print(run.result)
    deadline = time.monotonic() + 60
    while b"only the metrics of rank 0" not in Client().open("GET", f"/v1/tasks/{run.id}.train.2-1/logs/stderr").read():
        assert time.monotonic() < deadline
        time.sleep(0.1)
"""
    assert run(project, code) == "[3, 4]"


def test_shell_and_r_use_the_same_files(project):
    flow = """
shell = command(retries = 1, outputs = ["kept"], run = '''
if [ $MESON_ATTEMPT = 1 ]; then
  echo 7 > $MESON_CHECKPOINT/kept; touch $MESON_SAVE
  while [ -e $MESON_SAVE ]; do sleep 0.02; done
  echo 8 > $MESON_CHECKPOINT/kept; exit 1
fi
echo kept=$(cat $MESON_CHECKPOINT/kept) >> $MESON_OUTPUT
printf '1 no/line/feed 0.5' >> $MESON_METRICS''')
fit = r(call = "fit.R:fit", outputs = ["kept"], retries = 1)
workflow(name = "files", flow = shell | fit)
"""
    fit = """
fit <- function() {
  file <- file.path(meson_checkpoint_dir(), "kept")
  if (file.exists(file)) return(list(kept = readRDS(file)))
  saveRDS(9, file)
  meson_log(step = 100000, loss = 0.25, other = NA)
  stopifnot(inherits(try(meson_log(0.5, step = 1), silent = TRUE), "try-error"))
  meson_checkpoint()
  stop("not yet")
}
"""
    project.write({"files.star": flow, "fit.R": fit})
    id = project.start("mesonctl", "run", "files.star", "--wait").stdout.split()[0]
    assert [it["outputs"] for it in ctl(project, "status", id)["steps"]] == [{"kept": 7}, {"kept": 9}]
    assert [(it["steps"], it["last"]) for it in ctl(project, "metrics", id, "fit")["curves"]] == [
        ([100000], 0.25),
        ([], None),
    ]
    assert ctl(project, "metrics", id, "shell")["names"] == ["no/line/feed"]


def test_event_files_of_tensorboard_become_curves(project):
    code = """
@step
def train():
    from tensorboardX import SummaryWriter
    with SummaryWriter("logs/version_0") as writer:
        for epoch in range(3):
            writer.add_scalar("train/loss", 0.1 * epoch, epoch)
            writer.add_scalars("accuracy", {"a": 1, "b": 2}, epoch)
            writer.add_text("note", "text", epoch)
    for fold in "01":
        with SummaryWriter(f"folds/{fold}") as writer:
            writer.add_scalar("fold", 7, 0)
    with SummaryWriter("cut") as writer:
        writer.add_scalar("cut", 5, 0)
        writer.add_scalar("cut", 6, 1)
    file = os.path.join("cut", os.listdir("cut")[0])
    os.truncate(file, os.path.getsize(file) - 3)

@workflow
def flow():
    train()

if __name__ == "__main__":
    print(flow.submit().wait(show=False).id)
"""
    curves = {it["name"]: it["values"] for it in ctl(project, "metrics", run(project, code))["curves"]}
    assert curves.pop("./folds/0/fold", None) or curves.pop("./folds/1/fold")
    assert curves == {
        "train/loss": [0, 0.1, 0.2],
        "accuracy/a/accuracy": [1, 1, 1],
        "accuracy/b/accuracy": [2, 2, 2],
        "fold": [7],
        "cut": [5],
    }


@pytest.mark.parametrize("folders", [["runs/detect/train"], ["logs/train", "logs/validation"], ["train", "idle"]])
def test_search_takes_the_only_tag_or_lists_the_names(project, folders):
    code = f"""
        import sys
        from tensorboardX import SummaryWriter

        for folder in {folders}:
            with SummaryWriter(folder) as writer:
                if folder != "idle":
                    writer.add_scalar("metrics/precision", float(sys.argv[-1].split("=")[-1]), 0)
    """
    project.write({"fit.py": code})
    search = ["--search", "lr=0.25,0.5", "--maximize", "metrics/precision"]
    done = project.start("mesonctl", "run", "--json", *search, "--", "python", "fit.py")
    if len(folders) == 1:
        assert json.loads(done.stdout)["steps"][-1]["outputs"]["score"] == 0.5, done.stderr
    else:
        names = ", ".join(f"{it.removeprefix('logs/')}/metrics/precision" for it in folders if it != "idle")
        assert done.returncode == 1 and f"it has logged {names}" in done.stdout


def test_script_gets_a_value_of_the_best_trial(project):
    flow = """
        import meson

        fit = meson.Script("fit.py")

        @meson.workflow
        def flow():
            fit(n=fit.search({"n": [3]}, minimize="loss", trials=1).params["n"])
    """
    project.write({"fit.py": "import meson, sys\nmeson.log(step=0, loss=1)\nprint(sys.argv[1])", "flow.py": flow})
    id = ctl(project, "run", "flow.py", "--wait")["id"]
    assert project.run("mesonctl", "logs", id, "fit_2") == "--n=3"


def test_urgent_step_displaces_a_training_which_saves(project):
    code = """
@step(resources={"cpus": 3.5}, preemptible=True, retries=0)
def train(gate):
    file = meson.checkpoint_dir() / "state"
    if file.exists():
        return file.read_text()
    meson.log(step=0, started=1)
    while not (meson.must_stop() and os.path.exists(gate)):
        time.sleep(0.02)
    file.write_text("saved at the notice")
    meson.checkpoint()
    return "it goes on after the notice"

@workflow
def flow(gate: str):
    return train(gate)

if __name__ == "__main__":
    print(flow.submit(gate=os.path.abspath("gate")).id)
"""
    id = run(project, code)
    until(lambda: ctl(project, "metrics", id)["curves"])
    wait = f"until [ -e {project.folder}/end ]; do sleep 0.05; done"
    urgent = f'command("{wait}", name = "now", priority = 1, resources = {{"cpus": 1}})'
    project.write({"urgent.star": f'workflow(name = "urgent", flow = {urgent})'})
    other = project.run("mesonctl", "run", "urgent.star").split()[0]
    until(lambda: f"it displaces {id}" in json.dumps(ctl(project, "explain", other)))
    project.write({"gate": ""})
    waiting = until(lambda: "in the queue" in (text := json.dumps(ctl(project, "explain", id))) and text)
    project.write({"end": ""})
    assert "displaced by urgent-" in waiting
    ended = until(lambda: (view := ctl(project, "status", id))["finished_at"] and view)
    assert ended["steps"][0]["outputs"] == {"result": "saved at the notice"}
    assert "displaced by urgent-" in json.dumps(ctl(project, "history", id))


def test_search_gives_the_same_trials_here_and_there(project):
    code = """
@step
def train(rate, depth):
    for epoch in epochs(5):
        meson.log(step=epoch, loss=float("nan") if depth == 3 else abs(rate - 0.1) + depth / (epoch + 1))
    return rate * depth

@workflow
def flow():
    space = {"rate": meson.log_uniform(0.001, 1), "depth": [1, 2, 3]}
    best = train.search(space, minimize="loss", trials=12, max_parallel=1)
    return best.result, best.params, best.params["depth"], best.score, best.trial, best.scores

if __name__ == "__main__":
    here, there = flow.local(), flow.submit()
    assert here.result == there.result, (here.result, there.result)
    a, b = (it["train"].table().drop(columns="seconds").sort_index(axis=1) for it in (here, there))
    assert a.equals(b), (a, b)
    a, b = (it["train"].metrics().sort_index(axis=1) for it in (here, there))
    assert a.equals(b), (a, b)
    print(there.result[2], there.result[5].count(None), len(b) < 30)
"""
    assert run(project, code) == "1 4 True"


def test_both_front_ends_try_each_combination_once(project):
    flow = """
fit = command("echo loss=$((${{ a }} * 10 + ${{ b }})) >> $MESON_OUTPUT", outputs = ["loss"])
trials = search({"a": [1, 2, 3], "b": integers(1, 4)}, fit, minimize = "loss", trials = 12)
best = best_trial(trials)
workflow(name = "grid", flow = trials >> best)
"""
    project.write({"grid.star": flow})
    id = project.start("mesonctl", "run", "grid.star", "--wait").stdout.split()[0]
    scores = ctl(project, "status", id)["steps"][-1]["outputs"]["scores"]
    assert len(set(scores)) == 12
    space = [choice([1, 2, 3]), meson.integers(1, 4)]
    assert [a * 10 + b for a, b in zip(*sample(space, "quasi-random", 0, 12))] == scores


def test_metric_named_step_has_its_own_column():
    assert list(rows([(1, "step", 0.5)], {})) == [{"step": 1, "step (metric)": 0.5}]


def test_alias_is_an_input_a_trigger_and_has_a_way_back(project):
    code = """
from pathlib import Path

@step
def train(champion):
    Path("model.txt").write_text((champion.read_text() if champion else "") + "x")
    return Path("model.txt")

@workflow
def flow():
    model = train(meson.alias("net@champion"))
    meson.promote(model, "net@champion")
    return model

if __name__ == "__main__":
    print([start().result.read_text() for start in (flow.local, flow.local, flow.submit, flow.submit)])
"""
    serve = """
net = param(type = "any")
show = command("echo text=$(wc -c < $MESON_INPUT_NET) >> $MESON_OUTPUT", inputs = {"net": net}, outputs = ["text"])
workflow(name = "serve_net", params = [net], triggers = on_artifact("net@champion"), flow = show)
"""
    project.write({"serve.star": serve})
    project.run("mesonctl", "deploy", "serve.star")
    assert run(project, code) == "['x', 'x', 'x', 'xx']"
    project.run("mesonctl", "alias", "back", "net@champion")
    new, second, first = (it["id"] for it in ctl(project, "alias", "history", "net@champion")["history"])
    assert new == first != second
    project.run("mesonctl", "artifacts", "fetch", "net", "@champion", "--to", "fetched")
    assert (project.folder / "fetched").read_text() == "x"
    until(lambda: sum(bool(it["finished_at"]) for it in ctl(project, "runs", "--workflow", "serve_net")["items"]) == 3)
    served = ctl(project, "runs", "--workflow", "serve_net")["items"]
    assert sorted(ctl(project, "status", it["id"])["steps"][0]["outputs"]["text"] for it in served) == [1, 1, 2]
    assert "does not exist" in project.error("mesonctl", "alias", "set", "net@champion", "other")


def test_any_result_can_be_promoted(project):
    code = """
from fractions import Fraction

@step
def make(size):
    return [None, {"rate": 0.5}, Fraction(1, 3), Fraction(1, 3**20_000)][size]

@step
def is_kept(size, champion):
    return champion == make(size)

@workflow
def flow(size: int):
    meson.promote(make(size), "any@champion")
    meson.promote(make(size), "any@second")
    return is_kept(size, meson.alias("any@champion"))

if __name__ == "__main__":
    refused = []
    for start in (flow.local, flow.submit):
        assert all(start(size=size).result for size in (1, 2, 3))
        try:
            start(size=0).result
        except MesonError as error:
            refused.append("the value is None" in str(error))
    print(refused)
"""
    assert run(project, code) == "[True, True]"


@step
def silent(rate):
    meson.checkpoint()


@pytest.mark.parametrize(
    ("space", "options", "message"),
    [
        ({}, {"minimize": "loss"}, "space is empty"),
        ({"rate": []}, {"minimize": "loss"}, "`rate` has no values"),
        ({"rate": (0.1, 0.9)}, {"minimize": "loss"}, "write uniform"),
        ({"rate": [1]}, {}, "either `minimize` or `maximize`"),
        ({"rate": [1]}, {"minimize": "loss", "trials": 10_000}, "from 1 to 2,000"),
        ({"rate": [1]}, {"minimize": "loss"}, 'needs the metric "loss"'),
    ],
)
def test_bad_search_is_refused_with_its_cause(space, options, message):
    @workflow
    def flow():
        silent.search(space, **options)

    with pytest.raises(MesonError, match=message):
        flow.local()


@pytest.mark.parametrize("values", [{"step": 0.5, "loss": 1}, {"step": 1, "loss": "low"}, {"step": 1, "a\nb": 1}])
def test_bad_metric_is_refused(values):
    with pytest.raises(MesonError, match="cannot log"):
        meson.log(**values)
