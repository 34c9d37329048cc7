"""`python flow.py meson …`: deploys a flow to Meson, and controls its runs."""

import json
import sys

from metaflow import JSONType, current, parameters
from metaflow._vendor import click
from metaflow.package import MetaflowPackage
from metaflow.tagging_util import validate_tags

from .client import MesonClient, MesonException
from .decorator import attach
from .definition import Deployment, workflow_name
from .package import upload


@click.group()
def cli():
    pass


@cli.group(help="Commands related to Meson.")
@click.option("--name", default=None, help="Name of the workflow in Meson. The default is the name of the flow.")
@click.pass_obj
def meson(obj, name=None):
    obj.check(obj.graph, obj.flow, obj.environment, pylint=obj.pylint)
    project = current.get("project_name")
    if project and name:
        raise MesonException("--name does not work with @project; use --branch")
    obj.deployment_name = current.project_flow_name if project else name or current.flow_name


deployer_file = click.option("--deployer-attribute-file", default=None, hidden=True, help="Used by Deployer.")


@meson.command(help="Deploy a new version of this flow to Meson.")
@click.option("--tag", "tags", multiple=True, help="Tag all runs. You can use this option several times.")
@click.option("--namespace", "user_namespace", default=None, help="Read other runs from this namespace.")
@click.option("--max-workers", type=int, default=None, help="Most tasks of one foreach that run at the same time.")
@click.option("--only-json", is_flag=True, help="Print the definition of the workflow, and deploy nothing.")
@deployer_file
@click.pass_obj
def create(obj, tags=(), user_namespace=None, max_workers=None, only_json=False, deployer_attribute_file=None):
    validate_tags(tags)
    # With a local datastore, the agents use the environments of this machine.
    if obj.flow_datastore.TYPE != "local":
        attach(obj.flow)
    deployment = Deployment(obj, obj.deployment_name, tags, user_namespace, max_workers)
    # This also creates the Python environments of the steps.
    package = MetaflowPackage(obj.flow, obj.environment, obj.echo, suffixes=obj.package_suffixes)
    definition = deployment.definition()
    if only_json:
        obj.echo_always(json.dumps(definition, indent=2), err=False, no_bold=True)
        return
    name = definition["name"]
    obj.echo("Deploying *%s* to Meson..." % name, bold=True)
    bundle = upload(package, name)
    url, digest = obj.flow_datastore.save_data([package.blob], len_hint=1)[0]
    set_variables(
        definition,
        METAFLOW_CODE_METADATA=package.package_metadata,
        METAFLOW_CODE_SHA=digest,
        METAFLOW_CODE_URL=url,
        METAFLOW_CODE_DS=obj.flow_datastore.TYPE,
    )
    deployed = MesonClient().put("/v1/workflows/" + name, {"definition": definition, "bundle": bundle})
    write_attributes(deployer_attribute_file, name=name, flow_name=obj.flow.name, metadata=obj.metadata.metadata_str())
    obj.echo("Version %d of *%s* is deployed." % (deployed["version"], name), bold=True)
    if deployed.get("next_run"):
        obj.echo("The next run starts at %s." % deployed["next_run"], indent=True)
    obj.echo('To read the results, use namespace("production:%s").' % obj.deployment_name.lower(), indent=True)


@parameters.add_custom_parameters(deploy_mode=False)
@meson.command(help="Start a run of the deployed flow.")
@click.option("--run-id-file", default=None, help="Write the id of the run to this file.")
@deployer_file
@click.pass_obj
def trigger(obj, run_id_file=None, deployer_attribute_file=None, **kwargs):
    name = workflow_name(obj.deployment_name)
    run = MesonClient().start("/v1/workflows/%s/runs" % name, {"params": given(obj.flow, kwargs)})
    report(obj, name, run, run_id_file, deployer_attribute_file)


@parameters.add_custom_parameters(deploy_mode=False)
@meson.command(help="Start a run that takes the results of the successful tasks of an earlier run.")
@click.option("--origin-run-id", required=True, help="The earlier run. It must have run on Meson.")
@click.option("--step-to-rerun", default=None, help="Run this step and all that follow it again.")
@click.option("--run-id-file", default=None, help="Write the id of the run to this file.")
@deployer_file
@click.pass_obj
def resume(obj, origin_run_id, step_to_rerun=None, run_id_file=None, deployer_attribute_file=None, **kwargs):
    if step_to_rerun and step_to_rerun not in obj.graph:
        raise MesonException(
            "cannot run step %r again: the flow has the steps %s" % (step_to_rerun, ", ".join(obj.graph.sorted_nodes))
        )
    client = MesonClient()
    name = workflow_name(obj.deployment_name)
    version = client.get("/v1/workflows/%s" % name)["version"]
    version = client.get("/v1/workflows/%s/versions/%d" % (name, version), {"format": 2})
    definition = version["definition"]
    origin = client.get("/v1/runs/" + origin_run_id)
    rerun = ",".join(after(obj.graph, step_to_rerun))
    set_variables(definition, METAFLOW_MESON_ORIGIN=origin_run_id, METAFLOW_MESON_RERUN=rerun)
    known = [parameter["name"] for parameter in definition.get("params", [])]
    params = {key: value for key, value in origin["params"].items() if key in known}
    params.update(given(obj.flow, kwargs))
    run = client.start("/v1/runs", {"definition": definition, "bundle": version["bundle"], "params": params})
    report(obj, name, run, run_id_file, deployer_attribute_file)


@meson.command(help="Cancel a run.")
@click.argument("run-id")
@click.pass_obj
def terminate(obj, run_id):
    MesonClient().cancel(run_id)
    obj.echo("Run *%s* is cancelled." % run_id)


@meson.command(help="Delete the deployed flow with its schedule. Its runs are kept.")
@click.pass_obj
def delete(obj):
    name = workflow_name(obj.deployment_name)
    MesonClient().delete("/v1/workflows/" + name)
    obj.echo("Workflow *%s* is deleted." % name)


def set_variables(definition, **variables):
    """Sets environment variables of all steps."""
    for node in definition["nodes"]:
        if "step" in node["kind"]:
            node["kind"]["step"]["env"].update(variables)


def given(flow, kwargs):
    """Returns the parameters that the command line sets. For the others, the deployed flow has the defaults."""
    options = {word.split("=")[0] for word in sys.argv}
    values = {}
    for _, parameter in flow._get_parameters():
        if parameter.IS_CONFIG_PARAMETER or "--" + parameter.name not in options:
            continue
        value = kwargs[parameter.name.replace("-", "_").lower()]
        if isinstance(value, parameters.DelayedEvaluationParameter):
            value = value(return_str=True)
        if parameter.kwargs.get("type") == JSONType:
            value = json.dumps(value)
        values[parameter.name] = value
    return values


def after(graph, step):
    """Returns a step and all that follow it."""
    found = {step} if step else set()
    ahead = list(found)
    while ahead:
        new = set(graph[ahead.pop()].out_funcs) - found
        found |= new
        ahead += new
    return sorted(found)


def report(obj, name, run_id, run_id_file, deployer_attribute_file):
    if run_id_file:
        with open(run_id_file, "w", encoding="utf-8") as file:
            file.write(run_id)
    pathspec = "%s/%s" % (obj.flow.name, run_id)
    write_attributes(deployer_attribute_file, name=name, metadata=obj.metadata.metadata_str(), pathspec=pathspec)
    obj.echo("Run *%s* of workflow *%s* has started." % (run_id, name), bold=True)


def write_attributes(path, **attributes):
    if path:
        with open(path, "w", encoding="utf-8") as file:
            json.dump(attributes, file)
