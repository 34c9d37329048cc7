"""Registered workflows and earlier runs, as other workflows use them."""

import pytest
from dynamic import load, noted, until

import meson
from meson._client.client import ApiError, Client


@pytest.fixture(autouse=True)
def _url(cluster, monkeypatch):
    monkeypatch.setenv("MESON_URL", cluster.url)


def test_call_by_name_keeps_its_version_in_a_retry(tmp_path):
    inner = """
        @step(retries=0)
        def scale(n):
            assert n != 2 or not is_first("fail")
            return n * {}

        @workflow(name="scaled")
        def flow(n: int, unused: int = None):
            return scale(n)
    """
    outer = """
        @workflow(dynamic=True)
        def flow():
            first = meson.start(meson.run_workflow, "scaled@1", {"n": same.start(1)})
            return same(first), meson.run_workflow("scaled", {"n": 2})
    """
    load(tmp_path, inner.format(10)).deploy()
    caller = load(tmp_path, outer)
    run = caller.submit()
    with pytest.raises(meson.RunFailed, match="AssertionError"):
        run.wait(show=False)
    load(tmp_path, inner.format(100)).deploy()
    assert run.retry().result == (10, 20)
    assert caller.with_options(from_run=run).submit().result == (10, 200)
    with pytest.raises(meson.MesonError, match=r"use submit\(\)"):
        caller.local()


@pytest.mark.parametrize(("owner", "message"), [("", "calls itself"), ("others", "no registered workflow")])
def test_call_by_name_refuses_circles_and_other_owners(tmp_path, owner, message):
    flow = load(tmp_path, f'@workflow(dynamic=True)\ndef flow(): meson.run_workflow("again{owner}")')
    flow.with_options(name=f"again{owner}", owner=owner).deploy()
    with pytest.raises(meson.RunFailed, match=message):
        flow.submit().wait(show=False)


def test_client_cannot_choose_the_bundle_of_a_call(tmp_path):
    definition = load(tmp_path, "@workflow\ndef inner(): same(1)\n@workflow\ndef flow(): inner()").definition()
    definition["nodes"][0]["kind"]["step"]["kind"]["workflow"]["bundle"] = "sha256:" + "0" * 64
    with pytest.raises(ApiError, match="only a coordinator"):
        Client().post("/v1/runs", {"definition": definition})


def test_deployment_sets_defaults_and_types_none(tmp_path, project):
    flow = load(tmp_path, "@workflow\ndef flow(land: str, n: int = None): same([land, n])")
    flow.with_options(name="in_france", schedule="0 0 29 2 *").deploy(params={"land": "fr"})
    project.run("mesonctl", "run", "in_france")
    project.run("mesonctl", "run", "in_france", "--param", "n=3")
    until(lambda: len(noted(tmp_path)) == 2)
    assert sorted(noted(tmp_path)) == ["['fr', 3]", "['fr', None]"]
    with pytest.raises(meson.MesonError, match="no parameter 'lnad'"):
        flow.deploy(params={"lnad": "fr"})


def test_client_in_a_step_uses_the_cluster_of_the_step(tmp_path):
    text = """
        @step(retries=0)
        def read():
            os.environ.pop("MESON_URL", None)
            assert os.environ["MESON_CLUSTER_URL"]
            note(meson.Run(os.environ["MESON_RUN"]).state)

        @workflow
        def flow():
            read()
    """
    load(tmp_path, text).submit().wait(show=False)
    assert noted(tmp_path) == ["running"]
