"""The copy of a project lacks the files that git ignores, also if git fails or meets links."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from meson import MesonError
from meson._shipping import worktree
from meson._shipping.bundle import Bundle
from meson._shipping.project import Project

pytestmark = pytest.mark.filterwarnings("ignore:.* is not sent")


@pytest.fixture(autouse=True)
def repository(tmp_path, monkeypatch):
    """The project is the folder `work` of a repository."""
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    monkeypatch.setenv("GIT_CONFIG_NOSYSTEM", "1")
    monkeypatch.chdir(tmp_path)
    shell("git init -q top; cd top; printf '*.key\\n/vault/\\n' >.gitignore; mkdir vault work")
    monkeypatch.chdir("top/work")
    shell("touch run.sh a.key ../vault/password")


def shell(script):
    subprocess.run(["sh", "-ec", script], check=True)


def sent():
    return [it for it in worktree.add(Bundle(os.getcwd()), (), "") if it != ".gitignore"]


@pytest.mark.parametrize(
    ("script", "variables", "reason"),
    [
        ("", {"GIT_TEST_ASSUME_DIFFERENT_OWNER": "1"}, "safe.directory"),
        ("", {"PATH": ""}, "install git"),
        ("echo [ >../.git/config", {}, "bad config"),
        ("rm ../.git/HEAD", {}, "not a git repository"),
        ("echo gitdir: moved >.git", {}, "not a git repository"),
        ("mv ../.gitignore ../rules; ln -s rules ../.gitignore", {}, "unable to access"),
    ],
)
def test_project_is_refused_if_git_cannot_apply_its_rules(monkeypatch, script, variables, reason):
    assert sent() == ["run.sh"]
    shell(script)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    with pytest.raises(MesonError, match=reason):
        sent()


@pytest.mark.parametrize(
    ("script", "more"),
    [
        ("touch private; printf 'work/*\\n!work/run.sh\\n' >>../.gitignore", []),
        ("ln -s ../vault link", []),
        ("ln -s ../vault/password link", []),
        ("ln -s a.key link; ln -s link second", []),
        ("ln -s ../.git/config link; ln -s ../.git folder", []),
        ("d=../.git/annex/objects; mkdir -p $d; touch $d/a; ln -s $d/a link", ["link"]),
        ("touch .env; ln -s .env link", []),
        ("mkdir d; touch d/password; git add d; rm -r d; ln -s ../vault d", []),
        ("mkdir ../lib; touch ../lib/a ../lib/b.key; ln -s ../lib link", ["link/a"]),
        ("mkdir ../../out; touch ../../out/a ../../out/b.key; ln -s ../../out link", ["link/a"]),
        ("git add -f a.key; ln -s a.key link; ln -s .. up; ln -s nowhere broken", ["a.key", "link"]),
        ("git init -q in; touch in/a in/b; echo b >in/.git/info/exclude; ln -s in/b link", ["in/a"]),
        ("echo work >>../.gitignore; ln -s run.sh link", ["link"]),
        ("echo '*' >>../.gitignore; echo b >../.git/info/exclude; touch b", []),
        ("rm -r ../.git a.key; mkdir d; touch d/a d/b; echo d/b >.gitignore; ln -s d link", ["d/a", "link/a"]),
    ],
)
def test_rules_hold_behind_links_and_in_ignored_projects(script, more):
    shell(script)
    assert sent() == [*more, "run.sh"]


def test_rules_hold_if_variables_name_the_repository(monkeypatch):
    monkeypatch.setenv("GIT_DIR", os.path.abspath("../.git"))
    assert sent() == ["run.sh"]
    monkeypatch.setenv("GIT_DIR", str(Path("../.git").rename("../../apart").resolve()))
    monkeypatch.setenv("GIT_WORK_TREE", os.path.abspath(".."))
    assert sent() == ["run.sh"]


def test_project_without_rules_needs_no_git(monkeypatch):
    shutil.rmtree("../.git")
    shell("mkdir d; touch d/a .env; ln -s d link")
    monkeypatch.setenv("PATH", "")
    assert sent() == ["a.key", "d/a", "link/a", "run.sh"]


@pytest.mark.parametrize("name", [".", "./", "../work", "../link", "{}"])
def test_rules_hold_for_each_name_of_the_root(name):
    shell("ln -s work ../link")
    bundle, name = Bundle(os.getcwd()), name.format(os.getcwd())
    assert worktree.is_root(bundle, name)
    assert worktree.add_root(bundle, name) == ["run.sh"]


@pytest.mark.parametrize(("rule", "more"), [("", []), ("kit", ["kit/b.key"]), ("kit/*", ["kit/b.key"])])
def test_package_lacks_ignored_data_unless_it_is_generated(rule, more):
    shell(f"mkdir kit; touch kit/__init__.py kit/b.key kit/id_rsa kit/table.csv; echo '{rule}' >.gitignore")
    shell("echo import kit >main.py")
    bundle = Bundle(os.getcwd())
    Project(bundle, is_live=False).add_file("main.py")
    assert sorted(it for it in bundle.files if it.startswith("kit/")) == ["kit/__init__.py", *more, "kit/table.csv"]
    with pytest.warns(UserWarning, match="is not sent") as warnings:
        bundle.warn_about_left_out()
    assert [str(it.message).split()[0] for it in warnings] == ["kit/id_rsa", *{"kit/b.key"} - {*more}]
