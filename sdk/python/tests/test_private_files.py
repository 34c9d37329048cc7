"""A folder is sent without `.git`, `.env` files and private keys, by both clients and in each way to name it."""

from __future__ import annotations

from typing import Any

import pytest

KEY = "-----BEGIN OPENSSH PRIVATE KEY-----\nmade-up\n"
PRIVATE = {
    ".env": "",
    ".env.production": "",
    ".envrc": "",
    "deep/prod.env": "",
    "id_ed25519": "",
    "client.p12": "",
    "deploy": KEY,
    "server.pem": f"-----BEGIN CERTIFICATE-----\n{KEY}",
    "account.json": '{"private_key": "-----BEGIN PRIVATE KEY-----\\nmade-up"}',
    "putty.ppk": "PuTTY-User-Key-File-3: ssh-rsa",
    "github.com": KEY,
}
PUBLIC = {
    ".environment": "",
    ".env.tracked": "",
    "answers.key": "a b c",
    "authority.pem": "-----BEGIN CERTIFICATE-----\n",
    "deep/ignored.csv": "",
    "id_ed25519.pub": "",
    "notes.txt": "a key starts with -----BEGIN PRIVATE KEY-----",
    "tracked.pem": KEY,
}
# It prints the files, and the links that lead to one.
LIST = 'cd "$1"; echo got: $(find -L . -type f | cut -c3- | LC_ALL=C sort)'
PYTHON = """
import meson, pathlib, subprocess

@meson.step(files={files})
def look(folder):
    subprocess.run(["sh", "-c", {script!r}, "sh", folder], check=True)

@meson.workflow
def flow():
    look({argument})
"""
STAR = """
a = command(argv = ["sh", "-c", {script!r}, "sh", {argument}], files = {files})
workflow(name = "private", params = [param("given", type = "any")], flow = a)
"""


def send(project: Any, *words: str, argument: str = "", files: str = "[]") -> tuple[list[str], str]:
    """Returns the files that the step has got, and the warnings."""
    fields = {"script": LIST, "argument": argument, "files": files}
    project.write({"flow.py": PYTHON.format(**fields), "flow.star": STAR.format(**fields)})
    done = project.start("mesonctl", "run", *words, *([] if "--" in words else ["--wait"]))
    assert done.returncode == 0, done.stdout + done.stderr
    log = done.stdout if "--" in words else project.start("mesonctl", "logs", "last", "--follow").stdout
    warnings = "".join(it for it in done.stderr.splitlines() if "is not sent" in it)
    return log.partition("got:")[2].splitlines()[0].split(), warnings


GIVEN = '"${{ params.given }}"'


@pytest.mark.parametrize(
    ("words", "argument", "files", "named"),
    [
        (["flow.py"], '"data"', '["data", "data/deploy"]', ["deploy"]),
        (["flow.star", "-p", "given=1"], '"data"', '["data", "data/deploy"]', ["deploy"]),
        (["flow.py"], 'pathlib.Path("data")', "[]", []),
        (["flow.star", "-p", "given=@data"], GIVEN, "[]", []),
        (["--copy", "--data=data", "--data=data/deploy", "--", "sh", "-c", LIST, "sh", "data"], "", "[]", ["deploy"]),
    ],
    ids=["files", "language", "path", "parameter", "data"],
)
def test_folder_is_sent_without_private_files(
    project: Any, words: list[str], argument: str, files: str, named: list[str]
) -> None:
    project.write({f"data/{name}": text for name, text in {**PRIVATE, **PUBLIC}.items()})
    project.write({"data/.gitignore": "*.csv", "data/.git/annex/objects/large": ""})
    script = """
        cd data; git init -q; git add .env.tracked tracked.pem; chmod 600 github.com
        ln -s .env alias; ln -s .git/config config; ln -s .git/annex/objects/large annexed; ln -s deep linked
    """
    project.run("sh", "-ec", script)
    got, warnings = send(project, *words, argument=argument, files=files)
    assert got == sorted([*PUBLIC, *named, ".gitignore", "annexed", "linked/ignored.csv"])
    assert [it for it in [*PRIVATE, ".git", "alias"] if f"data/{it}" not in warnings] == named


@pytest.mark.parametrize(
    ("words", "argument", "files"),
    [
        (["flow.py"], '"."', "[pathlib.Path(__file__).parent]"),
        (["flow.py"], 'pathlib.Path("src/..")', "[]"),
        (["flow.star", "-p", "given=@."], GIVEN, "[]"),
        (["--copy", "--", "sh", "-c", LIST, "sh", "."], "", "[]"),
    ],
    ids=["files", "path", "parameter", "command"],
)
def test_root_is_sent_without_ignored_and_private_files(
    project: Any, words: list[str], argument: str, files: str
) -> None:
    project.write({".gitignore": "*.yaml", "src/a": "", "src/local.yaml": "", ".env.local": "", "src/deploy": KEY})
    project.run("git", "init", "-q")
    got, warnings = send(project, *words, argument=argument, files=files)
    assert [it for it in got if not it.startswith(".meson-")] == [".gitignore", "flow.py", "flow.star", "src/a"]
    assert ".env.local is not sent (also src/deploy)" in warnings
