"""Copies the examples out of the documents of a release, and chooses a check for each. `check_guides.py` runs them."""

from __future__ import annotations

import ast
import json
import re
import shutil
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path

from check_guides import Check
from files import add_missing_scripts, write

PAGES = ["README.md", "docs/**/*.md", "examples/**/*.md", "sdk/*/README.md"]
# `record.py` copies the blocks of this page to `workflows/`.
LANGUAGE_REFERENCE = "docs/reference/language.md"
BLOCK = re.compile(r"^( *`{3,})([\w-]*)[^\n]*\n(.*?)^\1$", re.M | re.S)
COMMAND_WITH_OUTPUT = re.compile(r"^\$ (.*)\n((?:(?!\$ ).*\n)*)", re.M)
WRITES_DATA = re.compile(r"(echo|printf) ('[^']*'|\w+) > \w+\.\w+")
PYTHON_WORKFLOW = re.compile(r"^@(?:meson\.)?workflow\b.*?^def (\w+)", re.M | re.S)
# A block without this import is a fragment, even if it has a workflow.
IMPORTS_MESON = re.compile(r"^(?:import|from) meson\b", re.M)


def extract(source: Path, to: Path) -> None:
    """Replaces the folder `to` with the examples of the source tree of a release."""
    shutil.rmtree(to, ignore_errors=True)
    # The commands that a page shows after each file, with their output.
    examples: dict[Path, dict[str, str]] = {}
    for page in sorted({page for pattern in PAGES for page in source.glob(pattern)} - {source / LANGUAGE_REFERENCE}):
        name = page.relative_to(source).with_suffix("").as_posix().removeprefix("docs/").removeprefix("guides/")
        examples |= copy_page(page.read_text(), to / name.replace("/", "-").lower())
    for file in sorted(source.glob("examples/*/*.py")):
        if PYTHON_WORKFLOW.search(file.read_text()):
            copy = to / file.relative_to(source)
            unused = shutil.ignore_patterns("*.star", "*.md", "test_*", "pytest.ini")
            shutil.copytree(file.parent, copy.parent, ignore=unused, dirs_exist_ok=True)
            examples[copy] = {}
    for file in examples:
        if file.suffix == ".star":
            add_missing_scripts(file)
    checks = [check for file, shown in examples.items() for check in choose_checks(to, file, shown)]
    write(to / "checks.jsonl", "".join(json.dumps(check, ensure_ascii=False) + "\n" for check in checks))


def copy_page(page: str, to: Path) -> dict[Path, dict[str, str]]:
    """Saves the code blocks of a page. Returns each file with the commands that follow it, and their output.

    If the page replaces a file, the next numbered folder starts with a copy of the other files.
    """
    examples: dict[Path, dict[str, str]] = {}
    folder = to / "1"
    for _, language, indented in BLOCK.findall(page):
        block = textwrap.dedent(indented)
        if language == "console" and examples:
            for command, output in COMMAND_WITH_OUTPUT.findall(block):
                if WRITES_DATA.fullmatch(command):
                    subprocess.run(["sh", "-c", command], cwd=folder, check=True)
                for file, shown in examples.items():
                    if file.parent == folder:
                        shown.setdefault(command, output)
        elif language in ("python", "py", "starlark") or block.startswith("# file: "):
            name, text = as_file(block, language, len(examples) + 1)
            if (folder / name).exists():
                previous, folder = folder, to / str(int(folder.name) + 1)
                shutil.copytree(previous, folder)
            write(folder / name, text)
            examples[folder / name] = {}
    return examples


def as_file(block: str, language: str, number: int) -> tuple[str, str]:
    """Returns a file name and the text for a code block. A Starlark step without a workflow gets one."""
    if named := re.match(r"# file: (.*)", block):
        return named[1], block
    if language == "py" or re.search(r"^(import |from |@)|\bmeson\.\w+\(", block, re.M):
        return f"block_{number}.py", block
    if not re.search(r"\bworkflow\(", block):
        flow = ['noop(name = "only")', *re.findall(r"^(\w+) *=", block, re.M)][-1]
        block += f'workflow(name = "example", flow = {flow})\n'
    return f"block_{number}.star", block


def choose_checks(guides: Path, file: Path, shown: dict[str, str]) -> Iterator[Check]:
    """Returns the strongest checks for a file that need only Meson and the standard library."""
    name = file.relative_to(guides).as_posix()
    if file.suffix == ".star":
        is_mistake = "×" in shown.get(f"mesonctl check {file.name}", "")
        yield Check(file=name, check="refuse" if is_mistake else "compile")
    elif file.suffix == ".py":
        workflows = PYTHON_WORKFLOW.findall(file.read_text())
        packages = imported_packages(file)
        output = shown.get(f"python3 {file.name}")
        if output is not None and not packages:
            # The earlier lines show the progress, which can change.
            yield Check(file=name, check="run", result=output.strip().rpartition("\n")[2])
        elif workflows and IMPORTS_MESON.search(file.read_text()):
            yield from (Check(file=name, check="compile", workflow=it, stubs=packages) for it in workflows)
        else:
            yield Check(file=name, check="parse")


def imported_packages(file: Path) -> list[str]:
    """Returns the third-party packages that a Python file imports."""
    modules: set[str] = set()
    for node in ast.walk(ast.parse(file.read_text(), file)):
        if isinstance(node, ast.Import):
            modules.update(it.name for it in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            modules.add(node.module)
    known = {"meson", *sys.stdlib_module_names, *(it.stem for it in file.parent.glob("*.py"))}
    return sorted({module.partition(".")[0] for module in modules} - known)
