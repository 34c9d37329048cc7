"""No text that may be a secret reaches a record of reads, and reuse still notices when a missing name appears.

MESON_SEEDS=7,8 selects the seeds of the secrets.
"""

import base64
import hashlib
import json
import os
import random
import string
from urllib.request import urlopen

import pytest
from conftest import Cluster, program
from test_observed import User

# The test and the steps both use this module.
FORMS = """
import base64, random, urllib.parse

def forms(secret):
    rng, raw = random.Random(secret), secret.encode()
    start = rng.randrange(len(secret) - 12)
    cut = [secret[start : start + 12], secret[:-1], secret[1:]]
    encoded = [base64.b64encode(raw).decode(), base64.b32encode(raw).decode(), raw.hex(), secret[::-1]]
    return [secret, *cut, *encoded, urllib.parse.quote(secret, safe=""), secret.upper(), f"x\\0w/{secret}"]
"""
USES = """
import contextlib, glob, os, pathlib, shutil, sqlite3, subprocess
import meson
from forms import forms

def below(use):
    def with_folder(text):
        folder = os.open("conf", os.O_RDONLY)
        try:
            use(text, folder)
        finally:
            os.close(folder)
    return with_folder

TRIES = [
    open, os.stat, os.lstat, os.listdir, os.scandir, os.remove, os.rmdir, shutil.rmtree, glob.glob, os.path.realpath,
    os.path.expanduser, os.getenv, meson.params.get,
    lambda it: os.access(it, os.R_OK),
    lambda it: os.open(it, os.O_RDONLY),
    lambda it: os.path.exists(it.encode()),
    lambda it: pathlib.Path(it, "key.json").is_file(),
    lambda it: open(f"{it}/missing/file", "w"),
    lambda it: os.rename(it, f"{it}.old"),
    lambda it: os.link(it, "hard"),
    lambda it: sqlite3.connect(f"file:{it}?mode=ro", uri=True),
    lambda it: os.environb.get(it.encode()),
    lambda it: os.getenv(f"MESON_PARAM_{it}"),
    lambda it: os.path.expandvars("${%s}" % it),
    lambda it: exec(compile("", it, "exec")),
    lambda it: exec(compile("", f"/site-packages/{it}", "exec")),
    lambda it: subprocess.run([it]),
    below(lambda it, folder: os.stat(it, dir_fd=folder)),
    below(lambda it, folder: os.open(it, os.O_RDONLY, dir_fd=folder)),
]
CREATIONS = [
    lambda it: os.makedirs(f"{it}.d"),
    lambda it: os.listdir(f"{it}.d"),
    lambda it: open(it, "w").close(),
    lambda it: open(it).close(),
    lambda it: open(f"{it}.log", "a+").close(),
    lambda it: os.symlink(it, f"{it}.link"),
    lambda it: os.rename(f"{it}.log", f"{it}.moved"),
    lambda it: sqlite3.connect(f"{it}.db").close(),
]

def use(functions, secret, outside):
    for number, text in enumerate(forms(secret)):
        # The record has only the folder for more than a few names in it.
        folder = f"{outside}/{number}"
        os.makedirs(folder, exist_ok=True)
        for place in (text, f"conf/{text}", f"{folder}/{text}"):
            for function in functions:
                with contextlib.suppress(OSError, ValueError, sqlite3.Error):
                    function(place)
"""
FILES = "defaults={'files': ['conf']}"
STEPS = """
from uses import CREATIONS, TRIES, use
KEY = {"KEY": meson.secret("key")}

@step(cache=True)
def from_a_file():
    use(TRIES, (OUT / "password").read_text(), OUT / "file")

@step(env=KEY, warm=True)
def tries():
    use(TRIES, os.environ["KEY"], OUT / "tries")

@step(env=KEY, cache=True)
def creates():
    use(CREATIONS, os.environ["KEY"][1:], OUT / "creates")

@step(env=KEY, retries=0)
def fails():
    use(TRIES, os.environ["KEY"][1:], OUT / "fails")
    (meson.checkpoint_dir() / "state").touch()
    meson.checkpoint()
    raise SystemExit(3)
"""


@pytest.fixture(scope="module")
def own_cluster(tmp_path_factory):
    """Its data folder is small enough for a search."""
    folder = tmp_path_factory.mktemp("secrets")
    cluster = Cluster(folder, "dev", "--http", "ADDRESS", "--data", "data", "--agents", "1")
    try:
        cluster.wait()
        yield cluster, folder
    finally:
        cluster.stop()


@pytest.fixture
def user(own_cluster, bytecode, tmp_path, monkeypatch):
    monkeypatch.setenv("MESON_URL", own_cluster[0].url)
    return User(tmp_path, own_cluster[0].url)


def set_secret(user, name, value):
    file = user.outside / "value"
    user.project.folder.mkdir(exist_ok=True)
    file.write_text(value)
    user.project.run("sh", "-c", f"{program('mesonctl')} secret set {name} < {file}")


def traces(secret):
    """Returns parts of all forms of a secret, and the starts of their digests."""
    module = {}
    exec(FORMS, module)
    for form in module["forms"](secret):
        yield from (form[start : start + 10].lower().encode() for start in range(0, len(form) - 9, 5))
        for digest in (hashlib.new(name, form.encode()) for name in ("md5", "sha1", "sha256")):
            yield digest.hexdigest()[:12].encode()


@pytest.mark.parametrize("seed", os.environ.get("MESON_SEEDS", "1").split(","))
def test_no_part_of_a_secret_is_stored_or_shown(seed, user, own_cluster, tmp_path):
    (cluster, folder), rng = own_cluster, random.Random(seed)
    letters = string.ascii_letters + string.digits
    key, password = ("".join(rng.choices(letters + rng.choice(["", "/+", '/."$ :']), k=32)) for _ in range(2))
    set_secret(user, "key", key)
    (user.outside / "password").write_text(password)
    user.project.write({"forms.py": FORMS, "uses.py": USES, "conf/a.ini": ""})
    user.write(STEPS, ["from_a_file()", "tries()", "creates()", "fails()"], FILES)
    first = user.run()
    assert [first[it].state for it in ("creates", "fails")] == ["succeeded", "failed"], user.printed
    # Now the names that the step has created are older than its attempt, and a changed one is the reason of a decision.
    for path in (user.outside / "creates").rglob("*.db"):
        path.write_text("changed")
    second = user.run("--from", first.id)
    assert "creates: not reused" in user.printed
    user.project.run("mesonctl", "backup", tmp_path / "backup")

    stored = {"output": user.printed.encode()}
    for run in first, second:
        for path in "", "/events", "/explain", "/steps/creates/explain":
            stored[run.id + path] = urlopen(f"{cluster.url}/v1/runs/{run.id}{path}").read()
    files = [it for top in (folder, tmp_path / "backup") for it in top.rglob("*") if it.is_file()]
    stored.update({str(it): it.read_bytes().strip(b"\0") for it in files if not it.is_symlink()})
    assert any(b"outside" in it and b"probed" in it for name, it in stored.items() if "backup" in name)
    parts = {*traces(key), *traces(password)}
    texts = {name: content.lower() for name, content in stored.items()}
    assert [name for name, text in texts.items() if any(it in text for it in parts)] == []


def test_error_for_a_secret_as_a_path_does_not_show_it(user, own_cluster):
    key = json.dumps({"key": "BEGIN\nhunter-one\n", "uri": "https://hunter-two/./it's/"})
    set_secret(user, "key", key)
    uses = {"opens": "open(key)", "reads": "pathlib.Path(key).read_text()", "dumps": "sys.exit(json.dumps(key))"}
    head = "@step(env={'KEY': meson.secret('key')}, retries=0)"
    start = "    import json, pathlib, sys\n    key = os.environ['KEY']"
    for name, use in uses.items():
        user.write(f"{head}\ndef {name}():\n{start}\n    {use}\n", [f"{name}()"])
        run = user.run()
        shown = user.printed + run.logs() + urlopen(f"{own_cluster[0].url}/v1/runs/{run.id}/events").read().decode()
        assert "***" in shown
        assert "hunter" not in shown


@pytest.mark.parametrize("options", ["", "env={'KEY': meson.secret('key')}"], ids=["plain", "secret"])
def test_only_the_missing_name_repeats_its_step(options, user):
    reads = {
        "inside": "os.path.exists('conf/' + 'lacol'[::-1])",
        "outside": "(OUT / 'later/file').exists()",
        "edited": "(OUT / 'rows').read_text() == 'new'",
        "variable": "'ETAR_POHS'[::-1] in os.environ",
        "parameter": "'etar'[::-1] in getattr(meson, 'params')",
    }
    steps = "".join(f"@step(retries=0, {options})\ndef {name}():\n    return {it}\n" for name, it in reads.items())
    body = ["with meson.parallel():", f"    found = [{'(), '.join(reads)}()]", "return found"]

    def run(parameter, *flags, **variables):
        user.write(steps, body, FILES)
        flow = user.project.folder / "flow.py"
        flow.write_text(flow.read_text().replace("def flow()", f"def flow({parameter}: int = 1)"))
        return user.run(*flags, **variables)

    set_secret(user, "key", "key-of-the-step")
    user.project.write({"conf/a.ini": "", "../outside/rows": "old"})
    assert run("other").result == [False] * 5
    user.project.write({"conf/other": "", "../outside/other": ""})
    run("another", "--from", "last", OTHER="1")
    assert all(f"{it}: reused from" in user.printed for it in reads), user.printed
    user.project.write({"conf/local": "", "../outside/later/file": "", "../outside/rows": "new"})
    assert run("rate", "--from", "last", SHOP_RATE="1").result == [True] * 5


def test_operator_finds_readable_secrets_by_their_names(user, own_cluster, tmp_path):
    rng = random.Random(0)
    values = {name: rng.randbytes(12).hex() for name in ("cut", "decoded", "encoded", "safe", "shown")}
    for name, value in values.items():
        stored = {"cut": json.dumps({"key": value}), "decoded": base64.b64encode(value.encode()).decode()}
        set_secret(user, name, stored.get(name, value))

    def search(backup, secret=own_cluster[1] / "data/secret"):
        user.project.run("mesonctl", "backup", tmp_path / backup)
        return user.project.start(program("mesond"), "find-secrets", "--secret", secret, tmp_path / backup)

    assert search("before").returncode == 0
    user.write("@step(retries=0)\ndef fail():\n    open((OUT / 'error').read_text())", ["fail()"])
    (user.outside / "error").write_text(values["shown"])
    failed = user.run()
    # A step without secrets still records the names of existing files.
    encoded = base64.urlsafe_b64encode(f"a{values['encoded']}".encode()).decode()
    for name in values["cut"][3:15], values["decoded"], encoded:
        (user.outside / name).touch()
    user.write("@step(cache=True)\ndef look():\n    return [it.stat().st_size for it in OUT.iterdir()]", ["look()"])
    run = user.run()
    found = search("after")
    assert found.returncode == 1
    lines = [f"{it}: in a cached result, run {run.id}" for it in ("cut", "decoded", "encoded")]
    assert found.stdout.splitlines() == [*lines, f"shown: in run {failed.id}"]
    assert not any(it[3:11] in found.stderr for it in values.values())
    (tmp_path / "wrong").write_text("w" * 64)
    assert "does not decrypt them" in search("other", tmp_path / "wrong").stderr
