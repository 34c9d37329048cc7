"""The decorator `@meson`, which runs a step on a Meson cluster."""

import os
import sys
from typing import Any, Iterable

from metaflow.decorators import StepDecorator
from metaflow.metadata_provider.util import sync_local_metadata_to_datastore
from metaflow.metaflow_config import DATASTORE_LOCAL_DIR, from_conf

from .client import MesonClient, MesonException
from .package import upload


class MesonDecorator(StepDecorator):
    """
    Runs this step on a Meson cluster.

    Parameters
    ----------
    cpu : float, optional, default None
        Number of processors. If `@resources` is also present, the larger value is used.
    memory : int, optional, default None
        Memory in MB. If `@resources` is also present, the larger value is used.
    gpu : int, optional, default None
        Number of GPUs. If `@resources` is also present, the larger value is used.
    disk : int, optional, default None
        Scratch space in MB. If `@resources` is also present, the larger value is used.
    pool : str, optional, default None
        Pool of the cluster. The default is the pool of its region.
    """

    name = "meson"
    defaults = {"cpu": None, "memory": None, "gpu": None, "disk": None, "pool": None}

    # Metaflow resolves `@conda` and `@pypi` for this platform, instead of that of the user.
    supports_conda_environment = True
    target_platform = from_conf("MESON_PLATFORM", "linux-64")

    # The digest of the uploaded code. All steps of a run use the same.
    bundle = None
    # The local run with active tasks.
    run_id = None

    def step_init(self, flow, graph, step, decos, environment, flow_datastore, logger):
        from .definition import check_step

        check_step(graph[step])

    def runtime_init(self, flow, graph, package, run_id):
        self.package = package
        MesonDecorator.run_id = run_id

    def runtime_task_created(self, task_datastore, task_id, split_index, input_paths, is_cloned, ubf_context):
        if not is_cloned and MesonDecorator.bundle is None:
            MesonDecorator.bundle = upload(self.package)

    def runtime_step_cli(self, cli_args, retry_count, max_user_code_retries, ubf_context):
        # The code that follows the last failed attempt runs here, without the cluster.
        if retry_count <= max_user_code_retries:
            cli_args.commands = ["meson-task", "step"]
            cli_args.command_args.append(self.bundle)
            cli_args.entrypoint[0] = sys.executable

    def runtime_finished(self, exception):
        # Metaflow kills the processes that wait for the other tasks.
        if exception is not None and MesonDecorator.run_id is not None:
            try:
                MesonClient().cancel_tasks(str(MesonDecorator.run_id))
            except MesonException as error:
                print("cannot cancel the tasks on Meson: %s" % error, file=sys.stderr)
            MesonDecorator.run_id = None

    def task_pre_step(
        self,
        step_name,
        task_datastore,
        metadata,
        run_id,
        task_id,
        flow,
        graph,
        retry_count,
        max_user_code_retries,
        ubf_context,
        inputs,
    ):
        self.metadata, self.task_datastore = metadata, task_datastore

    def task_finished(self, step_name, flow, graph, is_task_ok, retry_count, max_user_code_retries):
        # Without a metadata service, the datastore brings the metadata to the machine that runs the flow.
        if "MESON_RUN" in os.environ and self.metadata.TYPE == "local" and self.task_datastore.TYPE != "local":
            sync_local_metadata_to_datastore(DATASTORE_LOCAL_DIR, self.task_datastore)


def attach(flow: Iterable[Any]) -> None:
    """Adds `@meson` to the steps without it, so that Metaflow resolves their packages for the agents."""
    for step in flow:
        if not any(isinstance(decorator, MesonDecorator) for decorator in step.decorators):
            step.decorators.append(MesonDecorator())
