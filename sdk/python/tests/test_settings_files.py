"""`pyproject.toml`, requirements, locks and saved contexts, as editors and tools write them."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from meson import MesonError
from meson._client import client
from meson._graph.in_place import folder_at
from meson._shipping import local_packages
from meson._shipping.bundle import Bundle

SETTING = "[tool.meson]\nin-place = true\n"
CONTEXTS = 'current = "a"\n[context.a]\nurls = [\n  "https://a",\n]\ntoken = "hush"  # Ours.\n'


def is_in_place(folder: Path, content: bytes) -> bool:
    (folder / "pyproject.toml").write_bytes(content)
    return folder_at(str(folder)).is_default


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (SETTING, True),
        (f'[project]\ndescription = """\n{SETTING}"""\n', None),
        ("[tool]\nmeson = { in-place = true }\n", True),
        ("tool.'meson'.in_place = true\n", True),
        ('[tool.meson]\n"in-place" = false\n[tool.meson-python]\nin-place = true\n', False),
        ("[tool.other]\nthis is not TOML\n", None),
    ],
)
def test_in_place_follows_the_rules_of_toml(tmp_path: Path, text: str, expected: bool | None) -> None:
    for encoding in ("utf-8", "utf-8-sig", "utf-16", "cp1252"):
        assert is_in_place(tmp_path, f"# café\n{text}".replace("\n", "\r\n").encode(encoding)) is expected


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('[tool.meson]\nin-place = "yes"\n', "write in-place = true"),
        ("[tool.meson]\nin-place = True\n", "line 2"),
        (f"{SETTING}in_place = false\n", "write in-place = true"),
        ("[tool]\nmeson = true\n", "write in-place = true"),
    ],
)
def test_unclear_setting_is_refused(tmp_path: Path, text: str, message: str) -> None:
    with pytest.raises(MesonError, match=f"pyproject.toml.*{message}"):
        is_in_place(tmp_path, text.encode())


def test_misspelled_setting_is_refused(tmp_path: Path) -> None:
    with pytest.raises(MesonError, match=r"unknown key tool\.meson\.inplace"):
        is_in_place(tmp_path, b"[tool.meson]\ninplace = true\n")


def context_in(folder: Path, monkeypatch: pytest.MonkeyPatch, content: bytes) -> object:
    for name in ("MESON_URL", "MESON_CONTEXT"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(folder))
    (folder / "meson").mkdir(exist_ok=True)
    (folder / "meson/contexts.toml").write_bytes(content)
    return client._target()


def test_contexts_may_have_a_byte_order_mark(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for encoding in ("utf-8", "utf-8-sig", "utf-16"):
        assert context_in(tmp_path, monkeypatch, CONTEXTS.encode(encoding)) == ("a", ["https://a"], None, "hush")


@pytest.mark.parametrize("damaged", [b"hush", b'"hush\xe9"'])
def test_damaged_contexts_hide_the_token(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, damaged: bytes) -> None:
    with pytest.raises(MesonError, match=r"contexts.toml.*correct the file") as error:
        context_in(tmp_path, monkeypatch, CONTEXTS.encode().replace(b'"hush"', damaged))
    assert "hush" not in str(error.value)


@pytest.mark.parametrize(
    ("text", "message"),
    [('current = ""', "unknown context"), ('current = "a"\ncontext.a.urls = "https://a"', "write a list")],
)
def test_unclear_context_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str, message: str) -> None:
    with pytest.raises(MesonError, match=message):
        context_in(tmp_path, monkeypatch, text.encode())


def test_python_without_tomllib_names_tomli(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("meson._values.toml.sys", SimpleNamespace(version_info=(3, 10), executable="/bin/py"))
    monkeypatch.setitem(sys.modules, "tomli", None)
    assert not is_in_place(tmp_path, b"[project]\nname = 'a'\n")
    with pytest.raises(MesonError, match=r"pyproject.toml.*/bin/py -m pip install --upgrade tomli"):
        is_in_place(tmp_path, SETTING.encode())


def installer(folder: Path, kind: str, files: dict[str, str], encoding: str = "utf-8") -> tuple[Any, list[str]]:
    """Returns the completed step for the first of the files, and the paths in its bundle."""
    for name, text in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_bytes(text.encode(encoding))
    step, bundle = {"kind": "noop", "packages": {"format": kind, "file": next(iter(files))}}, Bundle(str(folder))
    bundle.add(step["packages"]["file"], "")
    local_packages.add({"nodes": [{"kind": {"step": step}}]}, bundle)
    return step, sorted(bundle.files)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "cp1252"])
@pytest.mark.parametrize(
    "line",
    ["-r more/a b.txt", '--requirement="more/a b.txt"', "  -cmore/a\\ b.txt  # -r none.txt", "-r \\\n  'more/a b.txt'"],
)
def test_included_files_decide_the_environment(tmp_path: Path, line: str, encoding: str) -> None:
    files = {
        "r.txt": f"# café\r\n{line}\r\n-r https://host/r.txt\r\n",
        "more/a b.txt": "-r ../r.txt\nx.whl",
        "x.whl": "",
    }
    first, paths = installer(tmp_path, "requirements", files, encoding)
    assert paths == sorted(files)
    assert installer(tmp_path, "requirements", files, encoding)[0] == first
    for name in files:
        edited = {**files, name: files[name] + "\nsix"}
        assert installer(tmp_path, "requirements", edited, encoding)[0]["packages"] != first["packages"]


def test_lock_follows_the_rules_of_toml(tmp_path: Path) -> None:
    lock = """
        [[package]]
        source = { registry = 'https://own/simple' }
        name = 'private'
        version = '1'
        [[package]]
        name = "six"
        version = "1"
        source = { registry = "https://mirror/simple" }
        [[package]]
        name = "feature"
        [package.source]
        path = "x.whl"
    """
    project = "# https://mirror/simple\n[[tool.uv.index]]\nurl = 'https://own/simple/'\n"
    files = {"uv.lock": lock, "pyproject.toml": project, "x.whl": ""}
    step, paths = installer(tmp_path, "lock", files)
    assert paths == sorted(files)
    assert json.loads(step["packages"]["indexes"]) == {"https://own/simple": ["private==1"]}
