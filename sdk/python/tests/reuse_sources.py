"""The things that the steps of a generated project read: files, variables, code, packages and data.

In all templates, `#` stands for the number of a source, and `VALUE` for its value.
"""

from __future__ import annotations

import sqlite3
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple


class Database(NamedTuple):
    """A file of SQLite. Its script also edits an existing file, and keeps the rows of the steps."""

    text: str

    def write(self, path: Path) -> None:
        with closing(sqlite3.connect(path)) as database:
            database.executescript(self.text)


class Hdf5(NamedTuple):
    """A file with one number."""

    text: str

    def write(self, path: Path) -> None:
        import h5py

        with h5py.File(path, "w") as file:
            file["value"] = int(self.text)


class Booster(NamedTuple):
    """A model of XGBoost that always predicts one number."""

    text: str

    def write(self, path: Path) -> None:
        import xgboost

        xgboost.train({"base_score": int(self.text)}, xgboost.DMatrix([[0]], [0]), 0).save_model(path)


@dataclass(frozen=True)
class Kind:
    # The expression that reads the source in Python, sh and R. Empty: that language does not read it.
    py: str = ""
    sh: str = ""
    R: str = ""
    # The templates of its files, by their paths. Those of a helper depend on the language.
    files: dict[str, str | Database | Hdf5 | Booster] = field(default_factory=dict)
    variable: str = ""
    # Python statements at the top of the module, and at the start of the step.
    definition: str = ""
    prelude: str = ""
    # The argument `given#`, which the workflow passes.
    passed: str = ""
    # The module from PyPI that it needs.
    package: str = ""
    is_for_scripts: bool = True
    starts_program: bool = False
    # Its share of all choices. Slow libraries are rare.
    weight: float = 1

    def read(self, language: str) -> str:
        if language == "function":
            return self.py
        return getattr(self, language) if self.is_for_scripts and not self.passed else ""


_INI = "[train]\nvalue = VALUE\n"
_CLASS = "class Model#:\n    def predict(self):\n        return VALUE\n"
_INFO = "envconfig-VALUE.0.dist-info"
_LIBRARY = {
    "site-packages/envconfig.py": (
        'import os\n\nDEFAULT = VALUE\n\ndef text(name):\n    return os.environ.get(name, "unset")\n'
    ),
    f"site-packages/{_INFO}/METADATA": "Metadata-Version: 2.1\nName: envconfig\nVersion: VALUE.0\n",
    f"site-packages/{_INFO}/RECORD": f"envconfig.py,,\n{_INFO}/METADATA,,\n{_INFO}/RECORD,,\n",
    f"site-packages/{_INFO}/top_level.txt": "envconfig\n",
}
_CSV, _CSV_PATH = {"data/rows#.csv": "value\nVALUE\n"}, 'f"{ROOT}/data/rows#.csv"'
_H5, _H5_PATH = {"data/rows#.h5": Hdf5("VALUE")}, 'f"{ROOT}/data/rows#.h5"'
_TABLE = {
    "data/table#.db": Database(
        "create table if not exists settings (value); create table if not exists visits (step);"
        "delete from settings; insert into settings values (VALUE)"
    )
}
_SELECT = 'query("data/table#.db", "select value from settings")'
HELPERS = {
    "py": "FACTOR = VALUE\n\ndef scale():\n    return FACTOR\n",
    "sh": "scale() { echo VALUE; }\n",
    "R": "function() VALUE\n",
}


def _native(name: str, read: str, path: str, **more) -> dict[str, Kind]:
    """Returns a reader whose code has the path, and one that gets the path as an argument."""
    return {
        name: Kind(read.replace("PATH", path), **more),
        f"argument for {name}": Kind(read.replace("PATH", "given#"), passed=path, **more),
    }


KINDS = {
    "settings": Kind(
        'setting("settings#.ini")',
        "$(sed -n 's/^value = //p' settings#.ini)",
        'readLines("settings#.ini")',
        files={"project/settings#.ini": _INI},
        weight=2,
    ),
    "settings at import": Kind(
        "SETTING_#",
        files={"project/settings#.ini": _INI},
        definition='SETTING_# = setting("settings#.ini")\n',
        is_for_scripts=False,
    ),
    "optional file": Kind(
        'setting("conf/local#.ini")',
        "$(if [ -f conf/local#.ini ]; then tail -n 1 conf/local#.ini; fi)",
        'if (file.exists("conf/local#.ini")) readLines("conf/local#.ini")',
        files={"project/conf/local#.ini": _INI},
    ),
    "listed folder": Kind(
        'sorted(glob.glob("tables#/*.csv"))',
        "$(echo tables#/*.csv)",
        'list.files("tables#")',
        files={"project/tables#/0.csv": "rows\n", "project/tables#/VALUE.csv": "rows\n"},
    ),
    # Variables
    "variable": Kind(
        'os.environ.get("RATE_#", "unset")', "${RATE_#:-unset}", 'Sys.getenv("RATE_#")', variable="RATE_#"
    ),
    "computed variable": Kind(
        "envconfig.text(f\"{'eu#'.upper()}_RATE\")",
        '$(region=EU#; printenv "${region}_RATE" || true)',
        'Sys.getenv(paste0(toupper("eu#"), "_RATE"))',
        variable="EU#_RATE",
    ),
    "variable of a subprocess": Kind(
        'subprocess.check_output(["sh", "-c", "echo $LEVEL_#"], text=True)',
        "$(sh -c 'echo $LEVEL_#')",
        variable="LEVEL_#",
        starts_program=True,
    ),
    "listed variable": Kind(
        '[text for name, text in os.environ.items() if name.startswith("OPTION_#_")]', variable="OPTION_#_RATE"
    ),
    # scikit-learn does the same.
    "default of a variable": Kind(
        '[os.environ["THREADS_#"], VALUE]', definition='os.environ.setdefault("THREADS_#", "1")\n', weight=0.5
    ),
    # Code and arguments
    "code": Kind("VALUE", "VALUE", "VALUE"),
    "constant": Kind("CONSTANT_#", definition="CONSTANT_# = VALUE\n"),
    "helper": Kind(
        "helper#.scale()", "$(. ./helper#.sh; scale)", 'source("helper#.R")$value()', definition="import helper#\n"
    ),
    "class": Kind("given#().predict()", definition=_CLASS, passed="Model#"),
    "object": Kind("given#.predict()", definition=_CLASS, passed="Model#()"),
    "function": Kind("given#()", definition="def loss#():\n    return VALUE\n", passed="loss#"),
    "nested object": Kind('given#["models"][0].predict()', definition=_CLASS, passed='{"models": [Model#()]}'),
    "nested value": Kind('given#["layers"][1]["size"]', passed='{"layers": [0, {"size": VALUE}]}'),
    # Packages
    "library": Kind("envconfig.DEFAULT", files=_LIBRARY),
    "tqdm": Kind("sum(tqdm.tqdm([VALUE]))", definition="import tqdm\n", package="tqdm", weight=1.5),
    "scikit-learn": Kind(
        "int(sklearn.dummy.DummyRegressor().fit([[0]], [VALUE]).predict([[0]])[0])",
        definition="import sklearn.dummy\n",
        package="sklearn",
        weight=0.25,
    ),
    # Outside data
    "data": Kind('Path(ROOT, "data/rows#.csv").read_text()', files=_CSV, weight=1.5),
    "data folder": Kind(
        'sorted(os.listdir(f"{ROOT}/data/parts#"))',
        files={"data/parts#/0.csv": "rows\n", "data/parts#/VALUE.csv": "rows\n"},
        weight=0.5,
    ),
    "data of a script": Kind(
        sh='$(tail -n 1 "$ROOT/data/rows#.csv")',
        R='readLines(file.path(ROOT, "data/rows#.csv"))',
        files=_CSV,
    ),
    "table": Kind(_SELECT, files=_TABLE, weight=0.5),
    "own table": Kind(
        _SELECT, files=_TABLE, prelude='query("data/table#.db", "insert into visits values (1)")', weight=0.5
    ),
    "pandas": Kind(
        f'pandas.read_csv({_CSV_PATH})["value"].tolist()',
        files=_CSV,
        prelude="import pandas",
        package="pandas",
        weight=0.5,
    ),
    **_native(
        "cat",
        'subprocess.check_output(["cat", PATH], text=True)',
        _CSV_PATH,
        files=_CSV,
        starts_program=True,
        weight=0.5,
    ),
    **_native(
        "DuckDB",
        "duckdb.sql(\"select value from read_csv('%s')\" % PATH).fetchall()[0][0]",
        _CSV_PATH,
        files=_CSV,
        prelude="import duckdb",
        package="duckdb",
        weight=0.4,
    ),
    **_native(
        "h5py",
        'int(h5py.File(PATH)["value"][()])',
        _H5_PATH,
        files=_H5,
        prelude="import h5py",
        package="h5py",
        weight=0.4,
    ),
}
# They replace the kind "data" in some projects, so that all other seeds keep their meaning.
LATER_KINDS = {
    "awk": Kind(
        f"subprocess.check_output(['awk', 'END {{ print }}', {_CSV_PATH}], text=True)",
        """$(awk -v file="$ROOT/data/rows#.csv" 'BEGIN { while ((getline < file) > 0) last = $0; print last }')""",
        files=_CSV,
        starts_program=True,
    ),
    "R": Kind(
        f"subprocess.check_output(['Rscript', '-e', 'cat(read.csv(\"%s\")$value)' % {_CSV_PATH}], text=True)",
        R='read.csv(file.path(ROOT, "data/rows#.csv"))$value',
        files=_CSV,
        starts_program=True,
    ),
    "pattern in SQL": Kind(
        "duckdb.sql(f\"select sum(value) from '{ROOT}/data/parts#/*.csv'\").fetchall()[0][0]",
        files={"data/parts#/0.csv": "value\n0\n", "data/parts#/VALUE.csv": "value\nVALUE\n"},
        prelude="import duckdb",
        package="duckdb",
    ),
    "XGBoost": Kind(
        'round(float(xgboost.Booster(model_file=f"{ROOT}/data/model#.json").inplace_predict([[0]])[0]))',
        files={"data/model#.json": Booster("VALUE")},
        prelude="import xgboost",
        package="xgboost",
    ),
}


class Source(NamedTuple):
    name: str
    number: int

    @property
    def kind(self) -> Kind:
        return KINDS.get(self.name) or LATER_KINDS[self.name]

    @property
    def is_outside(self) -> bool:
        """Whether the source is outside of what a user submits: the project and the variables."""
        return any(not it.startswith("project/") for it in self.kind.files)

    @property
    def may_be_absent(self) -> bool:
        return self.name == "optional file" or bool(self.kind.variable)

    @property
    def has_one_reader(self) -> bool:
        """Whether no other step reads it. An answer to a question of Meson then concerns only this source."""
        hidden = "data of a script", "cat", "DuckDB", "h5py"
        return self.name in ("own table", "listed variable", *hidden, *LATER_KINDS)


class State(NamedTuple):
    # `None`: the file or variable does not exist.
    values: dict[Source, int | None]
    # Whether the cause of the failure is still there.
    is_broken: bool

    def fill(self, template: str, source: Source) -> str:
        return template.replace("#", str(source.number)).replace("VALUE", str(self.values[source]))
