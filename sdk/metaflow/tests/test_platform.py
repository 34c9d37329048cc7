"""Packages are resolved for the agents, also on a Mac."""

from types import SimpleNamespace

from metaflow import FlowSpec, conda, step
from metaflow.plugins.pypi import conda_environment

from metaflow_extensions.meson.plugins.decorator import attach


class Flow(FlowSpec):
    @conda(python="3.11")
    @step
    def start(self):
        self.next(self.end)

    @step
    def end(self):
        pass


def test_deployed_step_gets_packages_for_linux(monkeypatch):
    monkeypatch.setattr(conda_environment, "conda_platform", lambda: "osx-arm64")
    flow = Flow(use_cli=False)

    def platforms():
        environment = conda_environment.CondaEnvironment(flow)
        environment.datastore_type = "local"
        environment.datastore = SimpleNamespace(TYPE="local", get_datastore_root_from_config=lambda echo: "/data")
        environment.logger = print
        return environment.get_environment(flow.start)["conda"]["platforms"]

    assert platforms() == ["osx-arm64"]
    attach(flow)
    assert platforms() == ["linux-64"]
