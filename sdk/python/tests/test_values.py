"""Values arrive as they left."""

import datetime
import json
import os
import threading
from collections import Counter, defaultdict, namedtuple
from pathlib import Path, PurePosixPath
from zoneinfo import ZoneInfo

import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pydantic
import pytest
import scipy.sparse
from samples import Color, Level, Model, Settings, describe

from meson import MesonError, step, workflow
from meson._values.encoding import decode
from meson._values.uploads import Uploads

FILES = Uploads()


def travelled(value):
    return decode(json.loads(json.dumps(FILES.encode("value", value, ""), allow_nan=False)))


class Score(pydantic.BaseModel):
    rmse: float
    shape: tuple[int, int] = (1, 2)
    _note: str = pydantic.PrivateAttr("a")


class Bunch(dict):
    __getattr__ = dict.__getitem__


@pytest.mark.parametrize(
    "value",
    [
        {"b": float("nan"), "a": [float("-inf"), -0.0, 1.0]},
        [10**5000, -(2**63) - 1, b"\xff", b"a" * 5000, "\udcff", 1j, range(3), PurePosixPath("a/b")],
        [datetime.datetime(2026, 10, 25, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"), fold=1), datetime.timedelta(1)],
        [pd.Timestamp("2026-01-01 00:00:00.000000001"), pd.NaT, pd.NA, np.datetime64(1, "ns"), pd.Period("2026Q1")],
        [Color.RED, Level.LOW | Level.HIGH, {Color.RED: 1}, {(1, 2): {frozenset({(3,)})}}, {1: "a", "1": "b"}],
        [{"$python": 1}, {"$float": "nan"}, {"$python": {"type": "set", "value": []}}],
        [Settings((1, 2), {3: Path("missing")}), Model({1: (2,)}), Score(rmse=0.5), Bunch(a=1)],
    ],
)
def test_value_keeps_its_type_and_content(value):
    assert describe(travelled(value)) == describe(value)


def test_other_languages_get_lists_and_texts_as_keys():
    point = namedtuple("Point", "x y")(1, np.float32(0.5))
    encoded = FILES.encode("value", {1: point, None: Counter("aa"), np.int64(2): ()}, "")
    assert encoded["$value"] == {"1": [1, 0.5], "null": {"a": 2}, "2": []}


def test_class_that_cannot_leave_its_process_becomes_its_base():
    found = travelled([namedtuple("Point", "x y")(1, 2), defaultdict(lambda: 0, a=1)])
    assert describe(found) == describe([(1, 2), {"a": 1}])


DAYS = pd.date_range("2026-01-01", periods=3, freq="D", tz="Europe/Berlin", name="day")
TABLES = [
    pd.DataFrame({0: [0.1, 0.2, 0.3], "store": pd.Categorical([7, 8, 7], [9, 8, 7], ordered=True)}, index=DAYS),
    pd.DataFrame({"a": ["x", np.nan, "y"], "b": [None, "x", None], "c": [1, 2, 3]}, dtype=object),
    pd.DataFrame({"lists": [[1], [], [2, 3]], "dicts": [{"a": 1}, {"b": 2}, {}], "mixed": [1, "a", None]}),
    pd.DataFrame({"lists": [[1], [], [2, 3]], "n": pd.array([1, None, 3]), "t": DAYS.as_unit("s")}, index=[5, 5, 1]),
    pd.DataFrame([[1, 2]], columns=["a", "a"]),
    pd.DataFrame(
        np.eye(2), pd.MultiIndex.from_tuples([("a", 1), ("b", 2)]), pd.MultiIndex.from_product([[1], ["x", "y"]])
    ),
    pd.DataFrame({"a": pd.cut([1, 5, 9], 2), "b": pd.period_range("2026", periods=3, freq="M")}).iloc[::2],
    pd.DataFrame({"a": pd.Series([], dtype=object)}),
    pd.DataFrame(index=["a", "b"]),
    pd.DataFrame(np.eye(3)),
    pd.Series([1, 2, 3], index=DAYS),
    pd.Series(["a", "b"], name=("x", 1), dtype="category"),
]


@pytest.mark.parametrize("table", TABLES)
def test_table_of_pandas_keeps_its_index_and_types(table):
    table.attrs = {"source": (1, 2)}
    found = travelled(table)
    compare = pd.testing.assert_frame_equal if table.ndim == 2 else pd.testing.assert_series_equal
    compare(found, table, check_index_type=True, check_exact=True)
    assert repr(found.to_numpy().tolist()) == repr(table.to_numpy().tolist())
    assert found.attrs == table.attrs


@pytest.mark.parametrize("kind", ["f4", "f8"])
def test_nan_and_na_stay_different(kind):
    values = pd.arrays.FloatingArray(np.array([1, np.nan, 3], kind), np.array([False, False, True]))
    assert repr(list(travelled(pd.Series(values)).array)) == repr(list(values))
    found = travelled(pd.DataFrame({"a": values}, index=pd.Index(values)))
    assert found["a"].isna().tolist() == found.index.isna().tolist() == [False, False, True]


def test_table_keeps_its_flags():
    for table in [pd.DataFrame({"a": [1]}), pd.Series([1])]:
        assert not travelled(table.set_flags(allows_duplicate_labels=False)).flags.allows_duplicate_labels


@pytest.mark.parametrize("library", ["", "pandas", "polars", "pyarrow"])
@pytest.mark.parametrize(
    "table", [pa.table({"a": [1, 2, 3]}).select([]), pd.DataFrame(index=range(3)), pl.DataFrame(height=3)]
)
def test_table_without_columns_keeps_its_rows(table, library):
    found = decode(FILES.encode("value", table, ""), library)
    assert found.shape == (3, 0) and type(found).__module__.startswith(library or type(table).__module__)


def test_other_programs_read_the_file_of_a_table():
    file = FILES.encode("value", TABLES[0], "")["$file"]
    assert file.endswith("value.table.parquet")
    assert pl.read_parquet(file)["store"].to_list() == [7, 8, 7]


def test_table_keeps_its_library():
    for table in [pl.DataFrame({"a": [1]}), pa.table({"a": pa.array([1], pa.timestamp("s"))})]:
        assert travelled(table).equals(table)


@pytest.mark.parametrize(
    "array",
    [np.array(["a", None], dtype=object), np.ma.array([1, 2], mask=[0, 1]), np.zeros(2, "i4,f8"), np.eye(2).T[::-1]],
)
def test_array_keeps_its_type(array):
    assert repr(travelled(array)) == repr(array)


@pytest.mark.parametrize("array", [np.array(1.5, "f4"), np.array("a"), np.array(None), np.ma.array(1, mask=True)])
def test_array_without_dimensions_stays_an_array(array):
    assert repr(travelled([array])) == repr([array])


def test_sparse_matrix_stays_sparse():
    matrix = scipy.sparse.random(300, 300, format="csc")
    found = travelled(matrix)
    assert found.format == "csc" and (found != matrix).nnz == 0


def cyclic():
    value = {}
    value["again"] = [value]
    return value


def deep():
    value = []
    for _ in range(1000):
        value = [value]
    return value


@pytest.mark.parametrize(
    ("value", "problem"),
    [(threading.Lock(), "cannot leave"), (cyclic(), "contains itself"), (deep(), "levels deep")],
    ids=["lock", "cyclic", "deep"],
)
def test_argument_that_cannot_travel_is_refused_with_its_line(value, problem):
    with pytest.raises(MesonError, match=rf"cannot pass `data` in test_values.py:\d+.*{problem}.*; "):
        workflow(lambda data: None).submit(data=value)


def test_large_folder_is_refused_before_it_is_read(tmp_path):
    with open(tmp_path / "data.bin", "wb") as file:
        os.truncate(file.fileno(), 5 << 30)
    with pytest.raises(MesonError, match=r"test_values.py:\d+.*more than 2 GB.*str\(path\)"):
        workflow(lambda data: None).submit(data=tmp_path)


def test_annotation_selects_the_library_of_a_table():
    @step
    def kinds(a: pl.DataFrame, b):
        return [type(a).__module__[:6], type(b).__module__[:6]]

    assert workflow(lambda table: kinds(table, table)).local(table=TABLES[-3]).result == ["polars", "pandas"]


def test_size_changes_nothing(project):
    result = project.compare("""
        from pathlib import Path

        @step
        def fit():
            Path("model").write_text("weights")
            groups = [[f"{group}-{n}" * 9000 for n in range(2)] for group in range(2)]
            return {"rmse": 0.5, "rows": [0.123456789] * 10_000, "model": Path("model"), "groups": groups}

        @step
        def files():
            for n in range(600):
                Path(f"{n}.txt").write_text(str(n))
            return [Path(f"{n}.txt") for n in range(600)]

        @step
        def size(value):
            return value.read_text() if isinstance(value, Path) else len(value)

        @workflow
        def flow():
            fitted = fit()
            with when(fitted["rmse"] < 1):
                with for_each(group=fitted["groups"]) as group:
                    sizes = size.map(group)
            many = files()
            return [sizes, size(fitted["rows"]), size(fitted["model"]), size(many[599]), size(many), size([[0] * 9000])]
    """)
    assert result == "[[[27000, 27000], [27000, 27000]], 10000, 'weights', '599', 600, 1]"


def test_files_keep_what_programs_need(project):
    result = project.compare(
        """
        import shutil, subprocess, tempfile
        from pathlib import Path

        @step
        def build():
            top = Path(tempfile.mkdtemp(dir="."))
            for name in ["empty", "linked"]:
                (top / name).mkdir()
            (top / "tool").write_text("#!/bin/sh\\\\necho works")
            (top / "tool").chmod(0o755)
            (top / "linked/tool").symlink_to("../tool")
            return top / "tool", top / "empty", top / "linked"

        @step
        def use(tool, empty, linked):
            shutil.make_archive("all", "zip", linked)
            return [subprocess.check_output(it, text=True) for it in (tool, linked / "tool")], list(empty.iterdir())

        @workflow
        def flow():
            tool, empty, linked = build()
            return use(tool, empty, linked)
    """.replace("\\\\n", "\\n")
    )
    assert result == "(['works\\n', 'works\\n'], [])"


def test_tables_arrays_files_and_own_classes_are_arguments(project):
    project.write(
        {
            "data/a.csv": "1,2",
            "flow.py": """
        from dataclasses import dataclass
        from pathlib import Path
        import numpy, pandas
        from meson import step, workflow

        @dataclass
        class Settings:
            rate: float
            file: Path

        @step(resources={"mem": "600m"})
        def fit(table, row, folder, settings):
            text = (folder / "a.csv").read_text() + settings.file.read_text()
            return Settings(float(table["x"].sum() + row.sum()), text)

        @workflow
        def flow(table, array, folder: Path, rate: float):
            return fit(table, array[1], folder, Settings(rate, Path("data/a.csv")))

        if __name__ == "__main__":
            given = dict(table=pandas.DataFrame({"x": [1, 2]}), array=numpy.eye(2), folder=Path("data"), rate=numpy.nan)
            assert flow.local(**given).result == flow.submit(**given).result == Settings(4.0, "1,21,2")
    """,
        }
    )
    project.run("python", "flow.py")


@pytest.mark.parametrize(
    "value",
    [
        "pyarrow.table({'d': pyarrow.array([1, 2, 1]).dictionary_encode()})",
        "pyarrow.table([[1], [2]], names=['a', 'a'])",
        "numpy.zeros(3, dtype=[(f'column_{i}', 'f8') for i in range(500)])",
        "numpy.asfortranarray(numpy.arange(300_000).reshape(600, 500))",
        "numpy.arange(200_000).astype('datetime64[s]')",
    ],
)
def test_unusual_table_or_array_arrives(project, value):
    result = project.compare(f"""
        import numpy, pyarrow

        @step
        def make():
            return {value}

        @step
        def use(given):
            return len(given) == len({value}) and bool(numpy.all(given == {value}))

        @workflow
        def flow():
            return use(make())
    """)
    assert result == "True"
