"""`python flow.py meson-task step …`: runs one task of a local run on Meson. Metaflow calls it for `--with meson`."""

import os
import signal
import sys
import time

from metaflow._vendor import click
from metaflow.exception import METAFLOW_EXIT_DISALLOW_RETRY
from metaflow.metadata_provider.util import sync_local_metadata_from_datastore
from metaflow.metaflow_config import DATASTORE_LOCAL_DIR

from .client import MesonClient, MesonException, continues
from .definition import LAUNCHER, datastore_root, environment, python, step_definition, words, workflow_name

# Seconds between two looks at a task.
INTERVAL = 0.5
# Seconds without an answer of a coordinator after which the step counts as failed.
LONGEST_OUTAGE = 600
ENDED = ("succeeded", "failed", "cancelled", "stuck")


@click.group()
def cli():
    pass


@cli.group("meson-task", help="Used by @meson.", hidden=True)
def meson_task():
    pass


@meson_task.command(help="Run a task on Meson, and print its logs.")
@click.argument("step-name")
@click.argument("bundle")
@click.option("--run-id")
@click.option("--task-id")
@click.option("--input-paths")
@click.option("--split-index")
@click.option("--clone-path")
@click.option("--clone-run-id")
@click.option("--tag", multiple=True)
@click.option("--namespace")
@click.option("--retry-count", default=0)
@click.option("--max-user-code-retries", default=0)
@click.option("--ubf-context")
@click.option("--num-parallel", type=int)
@click.pass_context
def step(ctx, step_name, bundle, **options):
    obj = ctx.obj
    node = obj.graph[step_name]
    top = dict(ctx.parent.parent.params, datastore_root=datastore_root(obj.flow_datastore))
    command = python(obj.environment, obj.flow_datastore, step_name)
    command += ["-u", LAUNCHER, "--", os.path.basename(sys.argv[0])]
    command += [*words(top), "step", step_name, *words(options)]
    settings = {"env": environment(obj.flow, node, obj.metadata, obj.flow_datastore), "retries": 0}
    request = {
        "definition": {
            "format": 2,
            "name": workflow_name("%s.%s" % (obj.flow.name, step_name)),
            "nodes": [{"parent": None, "kind": {"step": step_definition(node, command, settings)}}],
            "root": 0,
        },
        "bundle": bundle,
        "tags": {"metaflow_run": options["run_id"], "metaflow_task": options["task_id"]},
    }
    try:
        client = MesonClient()
        run = client.start("/v1/runs", request)
    except MesonException as error:
        # Another attempt would get the same answer.
        obj.echo_always(str(error), err=True)
        sys.exit(METAFLOW_EXIT_DISALLOW_RETRY)

    def cancel(*_):
        client.cancel(run)
        sys.exit(METAFLOW_EXIT_DISALLOW_RETRY)

    signal.signal(signal.SIGTERM, cancel)
    signal.signal(signal.SIGINT, cancel)
    end = follow(client, run)
    if obj.metadata.TYPE == "local" and obj.flow_datastore.TYPE != "local":
        task = obj.flow_datastore.get_task_datastore(options["run_id"], step_name, options["task_id"])
        sync_local_metadata_from_datastore(DATASTORE_LOCAL_DIR, task)
    if end["state"] != "succeeded":
        reason = (end.get("error") or "no reason known").split("\n")[0]
        sys.exit("run %s of Meson %s: %s" % (run, end["state"], reason))


def follow(client, run):
    """Prints the logs of a run until it ends. Returns the run."""
    read = {}

    def look():
        view = client.get("/v1/runs/" + run)
        if view["state"] in ENDED:
            client.wait_for_late_logs()
        for log in client.get("/v1/runs/%s/logs" % run):
            key, before = (log["task"], log["stream"]), -1
            while before < read.setdefault(key, 0) < log["bytes"]:
                before = read[key]
                text, read[key] = client.read_log(*key, before)
                target = getattr(sys, log["stream"]).buffer
                target.write(text)
                target.flush()
        return view

    while True:
        view = client.patiently(look, continues(run), outage=LONGEST_OUTAGE)
        if view["state"] in ENDED:
            return view
        time.sleep(INTERVAL)
