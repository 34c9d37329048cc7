"""Without a named owner, nothing of another owner is loaded or changed, and uploads stay in their regions."""

import getpass
import hashlib
import json
import socket

import pytest
from conftest import Cluster, program
from project import Project

import meson
from meson._client.client import Client

CONFIG = """
node = {{ id = 1, cluster = "test", data = "data", secret = "secret", shards = 1, region = "eu" }}
http = {{ listen = "ADDRESS", tokens = true }}
store = {{ url = "file://{folder}/store", eu = {{ url = "file://{folder}/store-eu" }} }}
[[pool]]
region = "eu"
masters = ["http://127.0.0.1:{port}"]
user = "{user}"
executor = {{ command = "{executor}" }}
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Has tokens, the confined owner `clinic`, and no agents."""
    folder = tmp_path_factory.mktemp("owners")
    with socket.socket() as master:
        master.bind(("127.0.0.1", 0))
        values = {"port": master.getsockname()[1], "user": getpass.getuser(), "executor": program("meson-executor")}
        (folder / "node.toml").write_text(CONFIG.format(folder=folder, **values))
        cluster = Cluster(folder, "start", "--config", "node.toml")
        try:
            cluster.wait()
            run, create = Project(folder, cluster.url).run, ("mesonctl", "token", "create")
            admin = run(*create, "--role=admin", "--secret=secret")
            cluster.folder, cluster.tokens = folder, {"admin": admin}
            for name, role in {"ads": "author", "clinic": "author", "ops": "operator"}.items():
                flags = f"--role={role}", f"--owner={name}", f"--name={name}"
                cluster.tokens[name] = run(*create, *flags, MESON_TOKEN=admin)
            run("mesonctl", "owner", "set", "clinic", "--residency=eu", MESON_TOKEN=admin)
            yield cluster
        finally:
            cluster.stop()


@pytest.fixture
def become(cluster, monkeypatch):
    monkeypatch.setenv("MESON_URL", cluster.url)
    return lambda name: monkeypatch.setenv("MESON_TOKEN", cluster.tokens[name])


def promote(project, name, content):
    project.write({"file": content})
    project.run("mesonctl", "artifacts", "put", name, content, "file")
    project.run("mesonctl", "alias", "set", f"{name}@best", content)


def test_alias_of_another_owner_is_loaded_only_by_name(project, become):
    become("ads")
    promote(project, "model", "theirs")
    for user in ("admin", "clinic"):
        become(user)
        with pytest.raises(meson.MesonError, match="pass owner='ads'"):
            meson.alias("model@best")
    assert meson.alias("model@best", owner="ads").read_text() == "theirs"
    done = project.start("mesonctl", "artifacts", "fetch", "model", "@best")
    assert done.returncode == 0 and "belongs to another owner" in done.stderr
    promote(project, "model", "ours")
    assert meson.alias("model@best").read_text() == "ours"
    project.run("mesonctl", "alias", "delete", "model@best")
    assert meson.alias("model@best", owner="ads").read_text() == "theirs"


def test_objects_of_another_owner_change_only_by_name(project, become):
    become("ads")
    promote(project, "table", "v1")
    promote(project, "table", "v2")
    become("ops")
    for command in ("alias back table@best", "alias delete table@best", "artifacts delete table v1"):
        assert "another owner" in project.error("mesonctl", *command.split())
        project.run("mesonctl", *command.split(), "--owner=ads")


def test_chosen_id_of_another_owner_hides_no_run(project, become):
    project.write({"w.star": "workflow(name = 'mine', flow = noop(name = 'a'))"})
    become("ops")
    own = project.run("mesonctl", "run", "w.star")
    short, definition = own[:11], Client().get(f"/v1/runs/{own}/definition")
    become("ads")
    for id in ("last", short, "chosen"):
        Client().post("/v1/runs", {"id": id, "definition": {**definition, "owner": "ads"}})
    become("ops")
    for name, id in [("last", own), ("chosen", "chosen")]:
        assert meson.Run(name).id == id
        assert json.loads(project.start("mesonctl", "status", name, "--json").stdout)["id"] == id
    assert "is short for" in project.error("mesonctl", "status", short)
    with pytest.raises(meson.MesonError, match="is short for"):
        meson.Run(short)


def write_flow(project, name, option=""):
    """Returns the digest of its default file."""
    flow = f"""
        import meson, pathlib

        @meson.step({option})
        def count(rows):
            pass

        @meson.workflow
        def {name}(rows: pathlib.Path = pathlib.Path("rows")):
            count(rows)

        if __name__ == "__main__":
            {name}.deploy()
    """
    project.write({"flow.py": flow, "rows": name})
    return hashlib.sha256(name.encode()).hexdigest()


def is_confined(cluster, digest):
    """Only confined files of these workflows go to the store of the region."""
    found = cluster.folder.glob(f"store*/**/*{digest[-32:]}*")
    return {it.relative_to(cluster.folder).parts[0] for it in found} == {"store-eu"}


DEPLOY = pytest.mark.parametrize("command", [["mesonctl", "deploy"], ["python"]])


@DEPLOY
def test_second_deployment_keeps_the_residency(project, cluster, become, command):
    name = f"again_{command[0]}"
    project.write({"w.star": f"workflow(name = '{name}', flow = noop(name = 'a'))"})
    become("clinic")
    project.run("mesonctl", "deploy", "w.star")
    rows = write_flow(project, name)
    become("ads")
    assert "clinic" in project.error(*command, "flow.py")
    become("admin")
    project.run(*command, "flow.py")
    assert is_confined(cluster, rows)
    [bundle] = filter(None, (it.get("bundle") for it in Client().get(f"/v1/workflows/{name}/versions")))
    assert is_confined(cluster, bundle)


@DEPLOY
def test_files_for_a_step_of_a_confined_owner_stay(project, cluster, become, command):
    become("admin")
    rows = write_flow(project, f"step_{command[0]}", "owner='clinic'")
    assert "its owner is confined" in project.error(*command, "flow.py")
    assert is_confined(cluster, rows)


def test_no_warning_if_all_nodes_are_in_the_residency(project, become):
    for owner in ["ads", "clinic"]:
        step = "command(name = 'a', run = 'true', files = ['rows'])"
        project.write({"w.star": f"workflow(name = '{owner}', flow = {step})", "rows": "spread"})
        become(owner)
        deployed = project.start("mesonctl", "deploy", "w.star")
        assert deployed.returncode == 0 and "all regions have its files" not in deployed.stderr


def test_single_step_keeps_the_residency_of_its_inputs(project, become):
    project.write({"w.star": "workflow(name = 'alone', flow = noop(name = 'a'))"})
    become("clinic")
    earlier = project.run("mesonctl", "run", "w.star")
    become("admin")
    project.run("mesonctl", "step", "w.star", "a", "--from", earlier)
    assert Client().get(f"/v1/runs/{meson.Run('last').id}/definition").get("residency") == ["eu"]
