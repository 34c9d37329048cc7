"""Tables cross versions of pandas. MESON_TEST_PYTHONS has interpreters with other versions, separated like PATH."""

import json
import os
import pickletools
import subprocess
import sys
import tempfile
from io import BytesIO
from pathlib import Path

import pandas as pd

from meson._values.encoding import Encoder, decode
from meson._values.pickles import Pickler


def tables():
    days = pd.date_range("2026-03-28", periods=3, name="day")
    columns = {
        "text": ["a", "b", "c"],
        "string": pd.array(["a", None, "c"], dtype="string"),
        "category": pd.Categorical(["b", None, "a"], ["b", "a"], ordered=True),
        "bins": pd.cut([1, 5, 9], 2),
        "days": days,
        "months": pd.date_range("2026", periods=3, freq="MS"),
        "zone": pd.date_range("2026", periods=3, freq="60min", tz="Europe/Berlin"),
        "utc": days.tz_localize("UTC"),
        "periods": pd.period_range("2026", periods=3, freq="M"),
        "durations": pd.timedelta_range("1D", periods=3),
        "gaps": pd.array([1, None, 3]),
        "dates": days.date,
        "mixed": [days[0], "a", Path("missing")],
    }
    found = {f"column {name}": pd.DataFrame({name: values}) for name, values in columns.items()}
    found.update({f"index {name}": pd.Series([1, 2, 3], index=values) for name, values in columns.items()})
    whole = pd.DataFrame(columns)
    pivot = whole.assign(n=1.0).set_index(["days", "text"])[["n"]]
    return {**found, "whole": whole, "levels": pivot, "pivot": pivot.unstack()}


def describe(table):
    """Leaves out what differs between versions: the type of texts, and the unit of times."""
    frame = pd.DataFrame(table)
    parts = [frame.index, frame.columns, *(frame.iloc[:, it] for it in range(frame.shape[1]))]
    types = [(it.dtype.kind, list(getattr(it.dtype, "categories", ())), getattr(it, "freq", None)) for it in parts]
    return type(table), types, [[(type(item).__name__, str(item)) for item in it] for it in parts]


def write(folder):
    encoder = Encoder("table", lambda name: os.path.join(tempfile.mkdtemp(dir=folder), name))
    Path(folder, f"{os.getpid()}-{pd.__version__}.json").write_text(json.dumps(encoder.encode(tables())))


def read(folder):
    wrong = []
    for file in Path(folder).glob("*.json"):
        stored = json.loads(file.read_text())
        for name, table in tables().items():
            try:
                found = describe(decode(stored[name]))
            except Exception as error:
                found = error
            if found != describe(table):
                wrong.append(f"{name} of {file.stem} in {pd.__version__}: {found!r}")
    assert not wrong, "\n".join(wrong)


def test_each_version_reads_the_tables_of_all(tmp_path):
    variables = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[1] / "src")}
    for action in (write, read):
        action(tmp_path)
        for python in filter(None, os.environ.get("MESON_TEST_PYTHONS", "").split(os.pathsep)):
            subprocess.run([python, __file__, action.__name__, tmp_path], env=variables, check=True)


def test_pickles_lack_the_internals_that_have_changed():
    pickled = BytesIO()
    Pickler(pickled).dump(tables())
    words = {word for _, word, _ in pickletools.genops(pickled.getvalue()) if isinstance(word, str)}
    assert "from_codes" in words
    assert not words & {"__pyx_unpickle_NDArrayBacked", "ArrowStringArray", "_new_DatetimeIndex", "Int64Index"}


if __name__ == "__main__":
    {"write": write, "read": read}[sys.argv[1]](sys.argv[2])
