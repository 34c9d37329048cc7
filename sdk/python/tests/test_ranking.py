"""Logged metrics as results: lists of runs, and versions outside of workflows."""

import json

import pytest

import meson

RANKED = """
import meson

@meson.step(cache=True, retries=0)
def train(rate):
    print("rate", rate)
    for epoch, loss in enumerate([9, rate, 5 - rate if rate < 3 else float("nan")]):
        meson.log({"val/loss": loss, "state": epoch}, step=epoch)
    return {"twice": 2 * rate, "state": -rate, "long": [0.5] * (50_000 if rate == 1 else 0)}

@meson.workflow
def ranked(rate: int, note: str = "same"):
    train(rate)

if __name__ == "__main__":
    print(*[ranked.submit(rate=rate).wait(show=False).id for rate in (2, 1, 3, 2)])
"""


@pytest.fixture(autouse=True)
def client(cluster, monkeypatch):
    monkeypatch.setenv("MESON_URL", cluster.url)


def test_runs_are_ranked_by_best_and_last_values(project):
    project.write({"flow.py": RANKED})
    two, one, diverged, cached = project.run("python", "flow.py").split()
    assert meson.Run(cached)["train"].state == "memoized"
    command = ["mesonctl", "runs", "--workflow", "ranked"]

    def ranking(*flags):
        return [it["id"] for it in json.loads(project.start(*command, "--json", *flags).stdout)["items"]]

    assert ranking("--lowest", "val/loss") == [one, cached, two, diverged]
    assert ranking("--lowest", "val/loss", "--last") == [cached, two, one, diverged]
    assert ranking("--highest", "train.val/loss", "--last", "--limit", "1") == [one]
    assert project.run(*command, "--lowest", "val/loss").split()[-3:] == ["3", "NaN", "rate=3"]
    assert 'use one of "state", "val/loss"' in project.error(*command, "--lowest", "loss")

    table = meson.list_runs("ranked").table()
    assert table["val/loss.min"].idxmin() == one
    columns = ["params.rate", "train.twice", "val/loss", "val/loss.max", "state", "state (metric)"]
    assert list(table.loc[cached, columns]) == [2, 4, 3, 9, "succeeded", 2]
    for column in ("train.twice", "val/loss.min"):
        assert ranking("--lowest", column) == list(table[column].sort_values(kind="stable").index)
    assert table["train.twice"].idxmin() == one
    assert ranking("--highest", "twice") == [diverged, cached, two, one]
    assert ranking("--lowest", "train.state (result)")[0] == diverged
    assert '"train.state (result)"' in project.start(*command, "--lowest", "train.state").stderr
    assert not project.start(*command, "--lowest", "train.val/loss").stderr
    runs = meson.list_runs("ranked", where="params.rate != 2", limit=1)
    assert (runs[0].params, runs[0].logs("train")) == ({"rate": 3, "note": "same"}, "rate 3\n")
    project.run("mesonctl", "delete", diverged)
    assert runs.rows() == []


def test_best_trial_and_last_round_give_the_score(project):
    code = """
    import meson

    @meson.step
    def fit(rate):
        meson.log(step=0, loss=rate)
        return rate

    @meson.workflow
    def looped():
        fit.with_options(name="trial").search({"rate": [7, 4]}, minimize="loss")
        fit.with_options(name="fold").map([1, 2])
        with meson.repeat() as loop:
            fit.with_options(name="again")(loop.round)
            loop.until(loop.round >= 2)

    @meson.workflow(dynamic=True)
    def searched():
        fit.search({"rate": [3, 8]}, minimize="loss")

    if __name__ == "__main__":
        for run in [looped.submit(), searched.submit()]:
            run.wait()
    """
    project.write({"flow.py": code})
    project.run("python", "flow.py")
    runs = meson.list_runs("looped", limit=1)
    with pytest.warns(UserWarning, match="step fold has no single score"):
        [row] = runs.rows()
    assert (row["trial.loss"], row["params.rate"], row["again.loss"]) == (4, 4, 2)
    assert meson.list_runs("searched", limit=1).rows()[0]["loss"] == 3
    for step, problem in [(None, "returns nothing"), ("fold", "has 2 iterations")]:
        with pytest.raises(meson.MesonError, match=problem):
            runs[0].promote("fold@best", step)
    with pytest.raises(meson.MesonError, match="is not set"):
        meson.alias("fold@best")
    runs[0].promote("fold@best", "fold", iteration=1)
    assert meson.alias("fold@best") == 2
    shown = project.start("mesonctl", "artifacts", "show", "fold", "@best").stdout
    assert "fold.rate=2" in shown and "fold loss 2 2 2" in " ".join(shown.split())
    project.run("mesonctl", "alias", "set", "fold@new", runs[0].id, "--step=fold", "--iteration=0")
    project.run("mesonctl", "alias", "set", "fold@best", "fold@new")
    assert (meson.alias("fold@best"), meson.Run("fold@best").id) == (1, runs[0].id)


def test_retried_run_gives_a_file_to_promote(project):
    flow = """
fit = command(run = 'test $MESON_ATTEMPT = 2 && printf ok > m.pt && echo \\'model={"$file":"m.pt"}\\' >> $MESON_OUTPUT',
              outputs = ["model"], retries = 0)
workflow(name = "retried_file", flow = fit)
"""
    project.write({"flow.star": flow})
    run = meson.Run(project.run("mesonctl", "run", "flow.star"))
    with pytest.raises(meson.RunFailed):
        run.wait(show=False)
    with pytest.raises(meson.MesonError, match="its state is failed"):
        run.promote("file@best")
    run.retry().wait(show=False).promote("file@best")
    file = meson.alias("file@best")
    assert (file.name, file.read_text()) == ("m.pt", "ok")


MODELS = {
    "parts/__init__.py": "",
    "parts/offset.py": "OFFSET = 0",
    "linear.py": """
        class Line:
            def predict(self, x):
                import parts.offset
                return 3 * x + parts.offset.OFFSET
    """,
    "make.py": """
        import dataclasses, meson
        from linear import Line

        @dataclasses.dataclass
        class Wrapper:
            line: Line
            def predict(self, x):
                return self.line.predict(x)

        class Large(Line):
            def __init__(self):
                self.weights = bytes(100_000)

        @meson.step
        def fit():
            meson.log(step=0, error=0.25)
            return [Line(), Wrapper(Line()), Large(), meson.pickle(Line())]

        @meson.workflow
        def make():
            meson.promote(fit(), "line@early")

        if __name__ == "__main__":
            run = make.submit().wait()
            assert [type(it) for it in meson.alias("line@early")] == [Line, Wrapper, Large, Line]
            print(run.id)
    """,
}


def test_version_keeps_its_code_beside_newer_code(project):
    project.write(MODELS)
    run = meson.Run(project.run("python", "make.py"))
    project.write({"make.py": MODELS["make.py"].replace("0.25", "0.5")})
    same = "import meson, make; print(type(meson.alias('line@early')[1]) is make.Wrapper)"
    assert project.run("python", "-c", same) == "True"

    project.write({"parts/offset.py": "OFFSET = 1"})
    run.promote("line@late", "fit")
    assert project.run("mesonctl", "artifacts", "show", "line", "@late").split()[:3] == ["fit", "error", "0.25"]
    project.run("mesonctl", "delete", run.id)
    assert [it.predict(10) for it in meson.alias("line@late")] == [30] * 4
    code = """
    import meson
    from linear import Line

    @meson.step(retries=0)
    def add(models):
        return [*models, Line()]

    @meson.step(retries=0, cache=True)
    def predict(models):
        return [it.predict(10) for it in models]

    @meson.workflow
    def use():
        models = add(meson.alias("line@early"))
        meson.promote(models, "line@mixed")
        predict(models)

    if __name__ == "__main__":
        print(use.submit().wait()["predict"].result)
    """
    project.write({"use.py": code})
    assert project.run("python", "use.py") == "[30, 30, 30, 30, 31]"
    assert [it.predict(10) for it in meson.alias("line@mixed")] == [30, 30, 30, 30, 31]


def test_short_name_needs_one_meaning(project):
    flow = """
    import meson

    @meson.step
    def measure(rows):
        return {"rows": rows, "loss": 1}

    @meson.workflow
    def measured():
        measure.with_options(name="first")(1)
        return measure(2)
    """
    project.write({"flow.py": flow})
    project.run("mesonctl", "run", "flow.py", "--wait")
    command = ["mesonctl", "runs", "--workflow", "measured", "--lowest"]
    assert project.run(*command, "loss").split()[-2:] == ["1", "1"]
    assert "several steps return it; use one of first.rows, measure.rows" in project.error(*command, "rows")
