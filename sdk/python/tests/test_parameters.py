"""What the strings for paths, dates and enums become."""

import warnings

import pytest
from dynamic import load, noted

import meson

_TYPES = """
        import enum
        from datetime import date, datetime
        from typing import Optional

        class Mode(enum.Enum):
            FAST = "fast"
"""
_SAVING = """
        @step(retries=0)
        def save(folder, name):
            folder.mkdir(exist_ok=True)
            (folder / name).write_text(name)
            return folder

        @step(retries=0)
        def wrap(folder):
            return {"folders": [folder]}

        @step(retries=0)
        def names(folder):
            return sorted(os.listdir(folder))
"""
kinds = pytest.mark.parametrize("is_dynamic", [False, True])
both = pytest.mark.parametrize("how", ["local", "submit"])


@pytest.fixture
def flow(cluster, monkeypatch, tmp_path):
    monkeypatch.setenv("MESON_URL", cluster.url)
    return lambda text: load(tmp_path, text)


@kinds
@both
def test_path_from_a_string_stays_the_real_place(flow, is_dynamic, how, tmp_path):
    text = f"""
        @workflow(dynamic={is_dynamic})
        def flow(out: Path):
            return save(wrap(save(out, "first"))["folders"][0], "second")
    """
    out = tmp_path / "out"
    assert getattr(flow(_SAVING + text), how)(out=str(out)).result == out
    assert sorted(it.name for it in out.iterdir()) == ["first", "second"]


@kinds
@pytest.mark.parametrize("held", ["out", "types.SimpleNamespace(out=out)"])
def test_cached_step_notices_new_content_of_a_returned_place(flow, is_dynamic, held, tmp_path):
    text = f"""
        import subprocess, types

        @step(retries=0)
        def export(out, rows):
            out.mkdir(exist_ok=True)
            (out / "rows").write_text(rows)
            return {held}

        # Without a record of the file, only the value of `held` can tell of its content.
        @step(cache=True, observe=False)
        def count(held):
            note("count")
            return subprocess.check_output(["cat", f"{{getattr(held, 'out', held)}}/rows"], text=True)

        @workflow(dynamic={is_dynamic})
        def flow(out: Path, rows: str):
            return count(export(out, rows))
    """
    workflow = flow(text)
    assert [workflow.submit(out=str(tmp_path / "out"), rows=it).result for it in "abb"] == [*"abb"]
    assert noted(tmp_path) == ["count"] * 2


def test_path_objects_and_relative_strings_travel_as_copies(flow, tmp_path):
    text = """
        @workflow
        def flow(new: Path, relative: Path):
            return names(save(save(new, "first"), "second")), names(save(relative, "only"))
    """
    new = tmp_path / "new"
    assert flow(_SAVING + text).submit(new=new, relative="here").result == (["first", "second"], ["only"])
    assert [it.name for it in new.iterdir()] == ["first"]


def test_artifacts_versions_and_batches_get_the_content(flow, tmp_path):
    text = """
        @step(produces=[meson.artifact("saved", "${{ run.id }}")])
        def keep(folder):
            return folder

        @workflow
        def flow(out: Path):
            saved = save(out, "first")
            meson.promote(saved, "place@best")
            parts, kept = names.map(meson.batches(saved, 5)), keep(saved)
            save(saved, "later")
            return parts, names(kept)
    """
    run = flow(_SAVING + text).submit(out=str(tmp_path / "out"))
    assert run.result == ([["first"]], ["first"])
    reader = """
        @workflow
        def flow():
            return names(meson.alias("place@best"))
    """
    assert flow(_SAVING + reader).submit().result == ["first"]
    with pytest.raises(meson.MesonError, match="whose content Meson has not stored"):
        run.promote("place@other", step="save")


@kinds
@both
def test_string_gets_its_type_whatever_the_steps_do(flow, is_dynamic, how):
    text = f"""
        @step
        def classes(day, mode, out, days, count):
            if count > 3:
                return out.endswith("x"), date.fromisoformat(day)
            return [type(it).__name__ for it in (day, mode, out, days[0], count)]

        @workflow(dynamic={is_dynamic})
        def flow(day: date, mode: Mode, out: Path, days: list[date], count: Optional[int] = None):
            return classes(day, mode, out, days, count)
    """
    given = {"day": "2026-12-01", "mode": "fast", "out": "/a", "days": "2026-12-01", "count": "3"}
    start = getattr(flow(_TYPES + text), how)
    with warnings.catch_warnings():
        warnings.simplefilter("error", UserWarning)
        assert start(**given).result == ["date", "Mode", "PosixPath", "date", "int"]
    with pytest.raises(meson.MesonError, match='cannot set the parameter "count" to "all"'):
        start(**{**given, "count": "all"})


@both
def test_condition_compares_the_text_of_an_enum(flow, how):
    text = """
        @workflow
        def flow(mode: Mode):
            return mode == "fast"
    """
    for spelling in ("fast", "FAST"):
        assert getattr(flow(_TYPES + text), how)(mode=spelling).result is True


@both
def test_inner_workflow_gets_its_arguments_as_in_python(flow, how):
    text = """
        from collections import Counter

        @workflow
        def inner(count: int):
            return count

        @workflow
        def flow():
            meson.promote(same(Counter({1: 2})), "counter@best")
            return inner("5"), same(meson.alias("counter@best"))
    """
    assert repr(getattr(flow(text), how)().result) == "('5', Counter({1: 2}))"
