"""Flows that are deployed to Meson, and their runs.

Metaflow imports `deployer` before its own `Deployer` exists, so the classes here have their own module.
"""

import json
import sys
import tempfile
import time
from typing import ClassVar, Optional

from metaflow.client.core import get_metadata
from metaflow.exception import MetaflowException
from metaflow.runner.deployer import DeployedFlow, Deployer, TriggeredRun, generate_fake_flow_file_contents
from metaflow.runner.utils import get_lower_level_group, handle_timeout, temporary_fifo

from .client import MesonClient, continues

# The names that Metaflow uses for the states of runs.
STATES = {
    "running": "RUNNING",
    "paused": "RUNNING",
    "queued": "PENDING",
    "succeeded": "SUCCEEDED",
    "failed": "FAILED",
    "stuck": "FAILED",
    "cancelled": "ABORTED",
}


class MesonTriggeredRun(TriggeredRun):
    """A run of a deployed flow. Its id is the same in Meson and in Metaflow."""

    @property
    def run_id(self):
        return self.pathspec.split("/")[1]

    @property
    def status(self) -> Optional[str]:
        """The state of the run: PENDING, RUNNING, SUCCEEDED, FAILED or ABORTED."""
        return STATES.get(MesonClient().get("/v1/runs/" + self.run_id)["state"])

    @property
    def is_running(self):
        return self.status in ("PENDING", "RUNNING")

    def wait_for_completion(self, check_interval: int = 5, timeout: Optional[int] = None):
        """
        Wait for the end of the run.

        Parameters
        ----------
        check_interval : int, default 5
            Seconds between two checks.
        timeout : int, optional, default None
            Raise a `TimeoutError` after this number of seconds.
        """
        client, end = MesonClient(), None if timeout is None else time.monotonic() + timeout
        while True:
            view = client.patiently(lambda: client.get("/v1/runs/" + self.run_id), continues(self.run_id), end)
            if STATES.get(view["state"]) not in ("PENDING", "RUNNING"):
                return
            if end is not None and time.monotonic() > end:
                raise TimeoutError("run %s has not ended after %d seconds; it continues" % (self.run_id, timeout))
            time.sleep(check_interval)

    def terminate(self) -> bool:
        """Cancel the run."""
        MesonClient().cancel(self.run_id)
        return True


class MesonDeployedFlow(DeployedFlow):
    """A flow that is deployed to Meson."""

    TYPE: ClassVar[Optional[str]] = "meson"

    @classmethod
    def list_deployed_flows(cls, flow_name: Optional[str] = None):
        """
        List deployed flows.

        Parameters
        ----------
        flow_name : str, optional, default None
            Only list deployments of this flow.
        """
        client = MesonClient()
        for workflow in client.list("/v1/workflows"):
            flow = summary(client, workflow["name"])
            if flow and flow_name in (None, flow["flow"]):
                yield cls._recover(workflow["name"], flow, None)

    @classmethod
    def from_deployment(cls, identifier: str, metadata: Optional[str] = None):
        """
        Find a deployed flow by the name of its workflow.

        Parameters
        ----------
        identifier : str
            The name of the workflow in Meson.
        metadata : str, optional, default None
            Metadata provider of the runs. The default is the current one.
        """
        flow = summary(MesonClient(), identifier)
        if flow is None:
            raise MetaflowException("cannot use the workflow %r: Metaflow has not deployed it" % identifier)
        return cls._recover(identifier, flow, metadata)

    @classmethod
    def get_triggered_run(cls, identifier: str, run_id: str, metadata: Optional[str] = None):
        """
        Find a run of a deployed flow.

        Parameters
        ----------
        identifier : str
            The name of the workflow in Meson.
        run_id : str
            The id of the run.
        metadata : str, optional, default None
            Metadata provider of the run. The default is the current one.
        """
        deployed = cls.from_deployment(identifier, metadata)
        pathspec = "%s/%s" % (deployed.flow_name, run_id)
        content = {"metadata": deployed.metadata, "pathspec": pathspec, "name": identifier}
        return MesonTriggeredRun(deployer=deployed.deployer, content=json.dumps(content))

    @classmethod
    def _recover(cls, name, flow, metadata):
        """Creates the deployer with a file that has the same parameters as the flow."""
        options = {}
        branch = flow["branch"] or ""
        if branch.startswith("prod"):
            options["production"] = True
        if branch.startswith(("prod.", "test.")):
            options["branch"] = branch.partition(".")[2]
        source = generate_fake_flow_file_contents(flow["flow"], flow["parameters"], flow["project"])
        with tempfile.NamedTemporaryFile("w", suffix=".py", delete=False) as file:
            file.write(source)
        deployer = Deployer(file.name, env={"METAFLOW_USER": flow["user"]}, **options)
        deployer = deployer.meson(**({} if flow["project"] else {"name": flow["name"]}))
        deployer.name = name
        deployer.flow_name = flow["flow"]
        deployer.metadata = metadata or get_metadata()
        return cls(deployer=deployer)

    def trigger(self, **kwargs) -> MesonTriggeredRun:
        """
        Start a run.

        Parameters
        ----------
        **kwargs : Any
            Parameters of the flow.
        """
        return self._start("trigger", kwargs)

    def resume(self, origin_run_id: str, step_to_rerun: Optional[str] = None, **kwargs) -> MesonTriggeredRun:
        """
        Start a run that takes the results of the successful tasks of an earlier run.

        Parameters
        ----------
        origin_run_id : str
            The earlier run.
        step_to_rerun : str, optional, default None
            Run this step and all that follow it again.
        **kwargs : Any
            Parameters that change.
        """
        options = {"origin_run_id": origin_run_id, **kwargs}
        if step_to_rerun:
            options["step_to_rerun"] = step_to_rerun
        return self._start("resume", options)

    def delete(self) -> bool:
        """Delete the deployed flow with its schedule. Its runs are kept."""
        MesonClient().delete("/v1/workflows/" + self.name)
        return True

    def _start(self, command, options):
        deployer = self.deployer
        with temporary_fifo() as (path, fifo):
            group = get_lower_level_group(
                deployer.api, deployer.top_level_kwargs, deployer.TYPE, deployer.deployer_kwargs
            )
            words = getattr(group, command)(deployer_attribute_file=path, **options)
            process = deployer.spm.run_command(
                [sys.executable, *words], env=deployer.env_vars, cwd=deployer.cwd, show_output=deployer.show_output
            )
            started = deployer.spm.get(process)
            content = handle_timeout(fifo, started, deployer.file_read_timeout)
            started.sync_wait()
            if started.process.returncode == 0:
                return MesonTriggeredRun(deployer=deployer, content=content)
        raise MetaflowException("cannot start a run of %s: see the error above" % self.name)


def summary(client, workflow):
    """Returns what the deployment has stored about its flow. `None`: the workflow is not from Metaflow."""
    version = client.get("/v1/workflows/" + workflow)["version"]
    definition = client.get("/v1/workflows/%s/versions/%d" % (workflow, version))["definition"]
    for node in definition["nodes"]:
        flow = node["kind"].get("step", {}).get("env", {}).get("METAFLOW_MESON_FLOW")
        if flow:
            return json.loads(flow.replace("$${{", "${{"))
    return None
