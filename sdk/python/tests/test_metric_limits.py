"""A step keeps each metric that it logs, or it fails."""

import json

import pytest
from project import Project

HEADER = "import meson\nfrom meson import step, workflow\n"


def test_search_and_scores_work_at_the_limit(project: Project) -> None:
    code = """
@step
def train(rate):
    # With these names, the complete summary would be too large.
    for epoch, loss in enumerate([3, 1, 5, 4, 4, 4, 4, 2] if rate == 1 else [9]):
        meson.log({f"{number:0200}": 0.5 for number in range(9_999)}, step=epoch)
        meson.log(step=epoch, val_loss=loss)
    try:
        meson.log(step=0, val_loss=0, surplus=1)
    except meson.MesonError as error:
        return str(error)

@workflow
def flow():
    return train.search({"rate": [1, 2]}, minimize="val_loss", trials=2).result

if __name__ == "__main__":
    run = flow.submit()
    assert "'surplus': a step can have at most 10000 metrics" in run.result
    print(run.id)
"""
    project.write({"flow.py": HEADER + code})
    run = project.run("python", "flow.py")
    ask = "from meson._client.client import Client; import json; "
    ask += f"print(json.dumps(Client().get('/v1/runs/{run}/scores')))"
    scores = json.loads(project.run("python", "-c", ask))["scores"]
    assert len(scores) == 10_000
    assert [scores[-1][key] for key in ("name", "last", "min", "max")] == ["val_loss", 2, 1, 5]


def test_limit_counts_for_each_step_here_and_there(project: Project) -> None:
    code = """
        @step
        def train(prefix):
            meson.log({f"{prefix}{number}": 1 for number in range(10_000)}, step=0)
            try:
                meson.log(step=0, surplus=1)
            except meson.MesonError:
                return prefix + "b"

        @workflow
        def flow():
            return train(train("a"))
    """
    assert project.compare(code) == "abb"


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("seq 10001 | sed 's/.*/1 name& 1/' >> $MESON_METRICS", "at most 10000 metrics"),
        ("echo 3 loss low >> $MESON_METRICS; sleep 600", '"3 loss low" of $MESON_METRICS'),
    ],
)
def test_value_that_cannot_be_kept_fails_the_step(project: Project, script: str, reason: str) -> None:
    step = f'command({json.dumps(script)}, name = "a", timeout = "60s")'
    project.write({"w.star": f'workflow(name = "lost", flow = {step})'})
    assert reason in project.error("mesonctl", "run", "w.star", "--wait")


def test_many_event_files_and_long_tags_are_kept(project: Project) -> None:
    code = """
@step
def train():
    from tensorboardX import SummaryWriter
    with SummaryWriter("logs") as writer:
        for epoch in range(2):
            writer.add_scalars("recall", {str(number): epoch for number in range(70)}, epoch)
            for middle in "ab":
                writer.add_scalar(150 * "x" + middle + 150 * "x", epoch, epoch)
            for file in writer.all_writers.values():
                file.flush()
            meson.checkpoint()

@workflow
def flow():
    train()

if __name__ == "__main__":
    print(flow.submit().wait(show=False).id)
"""
    project.write({"flow.py": HEADER + code})
    found = project.start("mesonctl", "metrics", project.run("python", "flow.py"), "--json").stdout
    assert [(it["values"], it["logged"]) for it in json.loads(found)["curves"]] == 72 * [([0, 1], 2)]
