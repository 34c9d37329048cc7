"""Records what the release in `chaos/previous-release` offers, in the folder of its version.

README.md describes the files.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from extract_guides import LANGUAGE_REFERENCE, extract
from files import add_missing_scripts, write, write_lines

HERE = Path(__file__).resolve().parent
# The system test starts its coordinator with the same options.
AGENTS = ["--agents", "2", "--resources", "cpus:4;mem:4096"]
# Some fields depend on timing. Only those that each repetition prints are recorded.
REPETITIONS = 3
# The first of these values that a flag accepts is recorded.
SAMPLES = ["1", "a=b", "1h", "admin", "127.0.0.1:1"]
TYPES = {bool: "boolean", int: "integer", float: "number", str: "string", list: "array", dict: "object"}


def output(*command: str | Path, folder: Path = HERE) -> str:
    return subprocess.run(command, cwd=folder, check=True, stdout=subprocess.PIPE, text=True).stdout


def unpack(revision: str, to: Path) -> None:
    """Writes the files of a revision to a folder."""
    with tempfile.NamedTemporaryFile(suffix=".tar") as archive:
        output("git", "archive", "--output", archive.name, revision, folder=HERE.parents[1])
        with tarfile.open(archive.name) as files:
            files.extractall(to, filter="data")


def copy_workflows(source: Path, to: Path) -> None:
    """Copies the examples, and the code blocks of the language reference."""
    shutil.rmtree(to, ignore_errors=True)
    for file in source.glob("examples/*/*.star"):
        write(to / file.parent.name / file.name, file.read_text())
        for script in re.findall(r'call = "([^":]+):', file.read_text()):
            write(to / file.parent.name / script, (file.parent / script).read_text())
    page = (source / LANGUAGE_REFERENCE).read_text()
    for number, block in enumerate(re.findall(r"^```python\n(.*?)^```$", page, re.M | re.S), 1):
        name = f"{number:02}.star"
        if file_line := re.match(r"# file: (.*)", block):
            name = file_line[1]
        elif not re.search(r"\bworkflow\(", block):
            block += 'workflow(name = "example", flow = noop(name = "only"))\n'
        write(to / "reference" / name, block)
    for file in to.glob("*/*.star"):
        add_missing_scripts(file)


def flags(command: list[str], inherited: frozenset[str] = frozenset()) -> Iterator[str]:
    """Returns a command line for each command, argument, flag and listed value in the help of a program."""

    def accepted(*choices: list[str]) -> str:
        for words in choices:
            if subprocess.run([*command, *words, "--help"], capture_output=True, check=False).returncode == 0:
                return " ".join([*command, *words])
        raise SystemExit(f"cannot record {[*command, *choices[0]]}: it refuses all values; add one to SAMPLES")

    text = output(*command, "-h")
    usage = re.findall(r"^Usage: (.*)", text, re.M)[0]
    # The argument after `--` is left to the session, because it would take `--help` as a part of its command.
    positions = len(re.findall(r"^  [<\[]", text, re.M)) - usage.count("-- <")
    shells = ["bash"] if "<SHELL>" in usage else []
    yield accepted(*([sample] * positions for sample in shells + SAMPLES))
    own = set()
    for short, name, value, rest in re.findall(r"^  (?:(-\w), |    )(--[\w-]+)(\S* ?<)?(.*(?:\n {8}.*)*)", text, re.M):
        own.add(name)
        if name in inherited or name in ("--help", "--version"):
            continue
        listed = re.search(r"\[possible\s+values:\s+([^\]]*)\]", rest)
        for flag in filter(None, [short, name]):
            if listed:
                yield from (accepted([f"{flag}={item.strip()}"]) for item in listed[1].split(","))
            else:
                yield accepted(*([f"{flag}={sample}" if value else flag] for sample in SAMPLES))
    commands = "".join(re.findall(r"^(?:\w+ c|C)ommands.*:\n((?:.+\n)+)", text, re.M))
    for name in re.findall(r"^  ([a-z-]+)", commands, re.M):
        if name != "help":
            yield from flags([*command, name], inherited | own)


def fields(path: str, value: object) -> Iterator[str]:
    """Returns the path and the type of a JSON value, and of all values in it."""
    yield f"{path} {TYPES.get(type(value), 'null')}"
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from fields(f"{path}.{name}", inner)
    elif isinstance(value, list):
        for inner in value:
            yield from fields(f"{path}[]", inner)


@contextmanager
def coordinator() -> Iterator[Path]:
    """Starts `mesond dev` for all programs that start later, and returns an empty folder for them."""
    with tempfile.TemporaryDirectory() as folder:
        command = ["mesond", "dev", "--http", "127.0.0.1:0", "--data", f"{folder}/data", *AGENTS]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            try:
                assert process.stdout is not None
                url = process.stdout.readline().removeprefix("ready ").strip()
                if not url:
                    raise SystemExit("cannot record: mesond did not start; see its log above")
                os.environ.update(MESON_URL=url, XDG_CONFIG_HOME=folder)
                yield Path(folder)
            finally:
                process.terminate()


def record_session(release: Path) -> None:
    found = []
    for _ in range(REPETITIONS):
        with coordinator() as folder:
            shutil.copytree(release / "session", folder / "session")
            variables = output("sh", "session.sh", folder=folder / "session")
            files = (folder / "session").glob("*.json")
            found.append({line for file in files for line in fields(file.stem, json.loads(file.read_text()))})
    write_lines(release / "fields.txt", set.intersection(*found))
    write_lines(release / "variables.txt", set(variables.splitlines()))


def record_programs(release: Path) -> None:
    programs = ["mesonctl", "mesond", "meson-executor"]
    write_lines(release / "flags.txt", {line for program in programs for line in flags([program])})
    with coordinator() as folder:
        checked = [output("mesonctl", "check", "--json", file) for file in sorted(release.glob("workflows/*/*.star"))]
        definitions = {json.dumps(json.loads(text)["definition"], separators=(",", ":")) for text in checked}
        write_lines(release / "definitions.jsonl", definitions)
        write(release / "openapi.json", output("curl", "-sSf", os.environ["MESON_URL"] + "/v1/openapi.json"))
        for program in sorted(release.glob("python/*.py")):
            write(program.with_suffix(".txt"), output(sys.executable, program, folder=folder))
    with coordinator():
        output(sys.executable, "check_guides.py", release / "guides")
    record_session(release)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="folder with the programs of that release")
    programs = parser.parse_args().programs.resolve()
    version, revision = (HERE.parents[1] / "chaos/previous-release").read_text().split()
    release = HERE / version
    with tempfile.TemporaryDirectory() as folder:
        source = Path(folder)
        unpack(revision, source)
        copy_workflows(source, release / "workflows")
        extract(source, release / "guides")
        for file in source.glob("cluster-config/*.toml"):
            write(release / "config" / file.name, file.read_text())
        os.environ.update(
            PATH=f"{programs}{os.pathsep}{os.environ['PATH']}",
            PYTHONPATH=str(source / "sdk/python/src"),
            PYTHONDONTWRITEBYTECODE="1",
            no_proxy="127.0.0.1",
            MESON_LOG="error",
        )
        record_programs(release)


if __name__ == "__main__":
    main()
