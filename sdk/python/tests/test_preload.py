"""The imports that a template runs for a step."""

from __future__ import annotations

import json
import sys
from pathlib import Path

import pandas
import pytest

from meson._runtime.preload import plan
from meson._values.encoding import Encoder

HELPERS = {
    "tools.py": "import numpy\ndef setup():\n    import os\n    os.environ['A'] = '1'\ndef load():\n    import yaml\n",
    "settings.py": "import os\nos.environ.setdefault('A', '1')\n",
    "shop/__init__.py": "from .models import *\n",
    "shop/models.py": "import yaml\n",
}


def libraries(folder: Path, code: str, *argv: str, inputs: object = None) -> str | None:
    values = json.dumps({"inputs": inputs or {}, "items": {}})
    for name, text in {**HELPERS, "steps.py": code, "values": values}.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)
    found = plan(["python3", *(argv or ["-m", "meson.call", "steps.py:fit"])], [str(folder), *sys.path[1:]], "values")
    return found and " ".join(it[0] for it in found["imports"] if it[0] in ("numpy", "pandas", "yaml"))


@pytest.fixture(autouse=True)
def work(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("PYTHONHASHSEED", raising=False)


@pytest.mark.parametrize(
    ("top", "body", "expected"),
    [
        ("import numpy as np\nGRID = np.logspace(0, 1)", "t = time.time()", "numpy pandas"),
        ("from meson import step\n@step(retries=1)\ndef other():\n    import yaml", "print(n)", "pandas"),
        ("N = os.environ['N'] + os.environ.get('M')", "", "pandas"),
        ("import tools", "tools.load()", "numpy yaml pandas"),
        ("import shop", "", "yaml pandas"),
        ("try:\n    import yaml\nexcept ImportError:\n    yaml = None", "", "yaml pandas"),
        ("if __name__ == '__main__':\n    os.environ['A'] = '1'", "", "pandas"),
        ("import numpy\nos.environ['A'] = '1'\nimport yaml", "", "numpy"),
        ("import settings\nimport numpy", "", ""),
        ("from tools import setup", "x = setup()", "numpy"),
        ("import tools\nSTEPS = [tools.setup]", "STEPS[0]()", "numpy"),
        ("def a():\n    b()\nALL = [a]\ndef b():\n    os.putenv('A', '1')", "", ""),
        ("class A:\n    def prepare(self):\n        os.chdir('/')", "n.prepare()", ""),
        ("env = os.environ", "", ""),
        ("from os import environ\nenviron |= {'A': '1'}", "", ""),
        ("from sys import path\npath += ['lib']", "", ""),
        ("from os import environ", "if n: environ['A'] = n", ""),
        ("import numpy", "numpy.random.seed(0)", "numpy"),
        ("import yaml", "yaml.SETTING = 1", "yaml"),
        ("import sys\nsys.path.insert(0, 'lib')", "", ""),
        ("", "open('.rc', 'w')", ""),
        ("", "if n: import yaml", ""),
        ("from tools import load", "n and load()", "numpy"),
        ("import missing_package", "", ""),
        ("", "return hash(n)", None),
    ],
)
def test_search_ends_where_code_may_affect_an_import(tmp_path: Path, top: str, body: str, expected: str | None) -> None:
    assert libraries(tmp_path, f"import os, time\n{top}\ndef fit(n):\n    {body}\n    import pandas\n") == expected


def test_script_is_followed_below_its_guard(tmp_path: Path) -> None:
    code = "import numpy\ndef main():\n    import yaml\nif __name__ == '__main__':\n    main()\n"
    assert libraries(tmp_path, code, "steps.py") == "numpy yaml"


def test_libraries_that_read_the_arguments_are_imported(tmp_path: Path) -> None:
    table = Encoder("table", lambda name: str(tmp_path / name)).encode(pandas.DataFrame({"a": [1]}))
    assert libraries(tmp_path, "def fit(table):\n    import yaml", inputs={"table": table}) == "pandas yaml"


def test_settings_in_the_working_directory_need_a_cold_start(tmp_path: Path) -> None:
    (tmp_path / "matplotlibrc").write_text("")
    assert libraries(tmp_path, "import numpy\ndef fit(): pass") is None


def test_editable_package_is_not_imported_in_advance(
    tmp_path: Path, tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    elsewhere = tmp_path_factory.mktemp("editable")
    (elsewhere / "mine.py").write_text("")
    monkeypatch.setattr(sys, "path", [*sys.path, str(elsewhere)])
    assert libraries(tmp_path, "import yaml, mine, numpy\ndef fit(): pass") == "yaml"
