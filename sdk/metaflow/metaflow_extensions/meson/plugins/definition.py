"""Turns a flow into the definition of a Meson workflow."""

import hashlib
import json
import os
import re
import shlex
import sys
from types import SimpleNamespace

from metaflow import current
from metaflow.decorators import flow_decorators
from metaflow.metaflow_config import from_conf
from metaflow.metaflow_config_funcs import config_values
from metaflow.parameters import JSONType, deploy_time_eval
from metaflow.plugins.aws.aws_utils import compute_resource_attributes
from metaflow.user_configs.config_options import ConfigInput
from metaflow.util import dict_to_cli_options, get_username

from . import flow_tree
from .client import MesonException

LAUNCHER = ".mf_code/metaflow_extensions/meson/plugins/launch.py"
# Longest name of a workflow in Meson.
LONGEST_NAME = 64
# Other systems that run steps. Their decorators would start tasks inside of the tasks of Meson.
ELSEWHERE = {"batch": "AWS Batch", "kubernetes": "Kubernetes", "slurm": "Slurm"}
FLOW_DECORATORS = {"exit_hook": "use notifications of Meson: docs/guides/notifications.md"}
# Settings that contain credentials. A definition is visible to all users of the cluster.
SECRET = re.compile("(AUTH|HEADERS|KEY|PASSWORD|TOKEN)$")
# Time for the start and the end of a task. Metaflow itself ends a step at its timeout.
GRACE_SECONDS = 120
MIB = 1 << 20
# Loads the Python environment of a step from the datastore, with the commands of Metaflow, and starts Python in it. The
# environment is in a folder with a short path: programs of conda crash if theirs has more than 255 characters.
ENVIRONMENT = """
export METAFLOW_EXTRACTED_ROOT=$PWD PYTHONPATH=$PWD/.mf_code
flush_mflogs() { :; }
work=$PWD folder=$(mktemp -d)
export UV_PROJECT=$folder
trap 'rm -rf "$folder"' EXIT
cd "$folder" && %s && cd "$work" && MF_ARCH=$folder/$MF_ARCH && %s "$@"
"""
TYPES = {str: "string", int: "int", float: "float", bool: "bool"}


def decorator(node, name):
    return next((deco for deco in node.decorators if deco.name == name), None)


def check_step(node):
    """Refuses a step that Meson cannot run."""
    for name, system in ELSEWHERE.items():
        if decorator(node, name):
            raise MesonException(
                "cannot run step *%s* on Meson: @%s sends it to %s; remove @%s, and request resources with @resources"
                % (node.name, name, system, name)
            )
    if node.parallel_step or node.parallel_foreach:
        raise MesonException(
            "cannot run step *%s* on Meson: num_parallel and @parallel are not supported; use foreach, or a gang in "
            "a workflow of Meson" % node.name
        )


def check_flow(flow, graph):
    """Refuses a flow that Meson cannot run."""
    for node in graph:
        check_step(node)
    for name, remedy in FLOW_DECORATORS.items():
        if flow._flow_decorators.get(name):
            raise MesonException("cannot deploy the flow to Meson: @%s is not supported; %s" % (name, remedy))


def workflow_name(name):
    """Returns the name of the workflow for a flow. Names of projects contain dots, which Meson does not allow."""
    plain = re.sub("[^A-Za-z0-9_-]", "-", name)
    if plain == name.replace(".", "-") and len(plain) <= LONGEST_NAME:
        return plain
    digest = hashlib.sha256(name.encode()).hexdigest()[:8]
    return "%s-%s" % (plain[: LONGEST_NAME - 9], digest)


def python(environment, flow_datastore, step):
    """Returns the words that start Python on an agent."""
    if flow_datastore.TYPE == "local":
        # The agents share the files of this machine, and so its interpreters.
        known = environment.interpreter(step) if hasattr(environment, "interpreter") else sys.executable
        return [from_conf("MESON_PYTHON", known)]
    if environment.TYPE == "local":
        return [from_conf("MESON_PYTHON", "python3")]
    setup = " && ".join(environment.bootstrap_commands(step, flow_datastore.TYPE))
    return ["bash", "-c", ENVIRONMENT % (setup, environment.executable(step)), "python"]


def resources(node):
    """Returns the settings for the resources of a step."""
    names = ("cpu", "memory", "gpu", "disk")
    meson = decorator(node, "meson")
    own = {name: meson.attributes[name] if meson else None for name in names}
    if decorator(node, "resources") is None and not any(own.values()):
        # Meson adjusts the request to what the step uses, up to the default of Metaflow.
        return {"resources": {"cpus": 1000, "mem": 512 * MIB}, "auto": {"max_mem": 4096 * MIB}}
    defaults = {"cpu": "1", "memory": "4096", "gpu": "0", "disk": "0"}
    amounts = compute_resource_attributes(node.decorators, SimpleNamespace(attributes=own), defaults)
    request = {
        "cpus": round(float(amounts["cpu"]) * 1000),
        "mem": round(float(amounts["memory"]) * MIB),
        "gpus": int(float(amounts["gpu"])),
        "disk": round(float(amounts["disk"]) * MIB),
    }
    return {"resources": request}


def environment(flow, node, metadata, flow_datastore):
    """Returns the environment variables of a step, as templates of Meson."""
    known = {name: value for name, value in config_values() if not SECRET.search(name)}
    user = decorator(node, "environment")
    variables = {
        **known,
        **metadata.get_runtime_environment("meson"),
        **(user.attributes["vars"] if user else {}),
        "METAFLOW_DEFAULT_DATASTORE": flow_datastore.TYPE,
        "METAFLOW_DEFAULT_METADATA": metadata.TYPE,
        "METAFLOW_FLOW_NAME": flow.name,
        "METAFLOW_RUNTIME_ENVIRONMENT": "meson",
        "METAFLOW_USER": get_username(),
    }
    shared = os.path.dirname(datastore_root(flow_datastore)) if flow_datastore.TYPE == "local" else None
    variables["METAFLOW_DATASTORE_SYSROOT_LOCAL"] = shared
    return {name: literal(value) for name, value in variables.items() if value is not None}


def literal(value):
    """Returns a template for this text."""
    return str(value).replace("${{", "$${{")


def words(options):
    """Returns the words of a command line for these options. Metaflow quotes them for a shell."""
    return shlex.split(" ".join(dict_to_cli_options(options)))


def datastore_root(flow_datastore):
    """Returns the root for all machines. That of a local datastore may be relative."""
    root = flow_datastore.datastore_root
    return os.path.abspath(root) if flow_datastore.TYPE == "local" else root


def step_definition(node, command, settings):
    """Returns the definition of a step that runs a command."""
    meson = decorator(node, "meson")
    timeout = decorator(node, "timeout")
    result = {
        "name": flow_tree.step_name(node.name),
        "kind": {"command": {"argv": [literal(word) for word in command]}},
        "flavour": "metaflow",
        "secrets": from_conf("MESON_SECRETS", {}),
        **resources(node),
    }
    if timeout:
        result["timeout"] = (timeout.secs + GRACE_SECONDS) * 1000
    if meson and meson.attributes["pool"]:
        result["pool"] = meson.attributes["pool"]
    result.update(settings)
    return result


class Deployment:
    """A flow with the settings of its deployment."""

    def __init__(self, obj, name, tags=(), namespace=None, max_workers=None):
        self.flow, self.graph = obj.flow, obj.graph
        self.obj = obj
        self.name = name
        self.tags = tags
        self.namespace = namespace
        self.max_workers = max_workers
        check_flow(self.flow, self.graph)
        if obj.metadata.TYPE == "local" and obj.flow_datastore.TYPE != "local":
            raise MesonException(
                "cannot deploy the flow: its metadata would stay on the agents, so that you cannot find the runs; use "
                "--metadata=service with the address in METAFLOW_SERVICE_URL, or --datastore=local on a shared folder"
            )

    def definition(self):
        params = self.parameters()
        return {
            "format": 2,
            "name": workflow_name(self.name),
            "doc": self.graph.doc or "",
            "params": params,
            "automation": self.automation(params),
            "nodes": flow_tree.nodes(self.graph, self.step, self.max_workers),
            "root": 0,
        }

    def parameters(self):
        params = []
        for _, parameter in self.flow._get_parameters():
            if parameter.IS_CONFIG_PARAMETER:
                continue
            default = deploy_time_eval(parameter.kwargs.get("default"))
            param = {
                "name": parameter.name,
                "type": parameter_type(parameter.kwargs.get("type"), default),
                "doc": parameter.kwargs.get("help") or "",
            }
            if default is not None or not parameter.kwargs.get("required"):
                param["default"] = default
            params.append(param)
        return params

    def automation(self, params):
        automation = {}
        schedule = self.flow._flow_decorators.get("schedule")
        if schedule and schedule[0].schedule:
            for param in params:
                if "default" not in param:
                    raise MesonException(
                        "cannot deploy the flow with @schedule: the parameter *%s* has no default; add one"
                        % param["name"]
                    )
            times = {"line": cron_line(schedule[0].schedule), "timezone": schedule[0].timezone or "UTC"}
            automation["schedule"] = {"times": {"cron": times}}
        triggers = self.triggers()
        if triggers:
            automation["triggers"] = triggers
        return automation

    def triggers(self):
        triggers = []
        for deco in self.flow._flow_decorators.get("trigger", []):
            deco.format_deploytime_value()
            for event in deco.triggers:
                for parameter, field in event.get("parameters", {}).items():
                    if parameter != field:
                        raise MesonException(
                            "cannot deploy the flow with @trigger(event=%r): the field %r would set the parameter %r, "
                            "but Meson needs the same name for both; rename one of them"
                            % (event["name"], field, parameter)
                        )
                triggers.append({"signal": event["name"]})
        for deco in self.flow._flow_decorators.get("trigger_on_finish", []):
            deco.format_deploytime_value()
            for event in deco.triggers:
                project = [event.get(key) or current.get(key + "_name") for key in ("project", "branch")]
                name = ".".join([*filter(None, project), event["flow"]])
                triggers.append({"after": {"workflow": workflow_name(name)}})
        return triggers

    def step(self, node):
        user_retries, all_retries = retries(node)
        switch = "recursive" if flow_tree.is_recursive(node) else "switch"
        kind = {"foreach": "foreach", "split-switch": switch}.get(node.type, "linear")
        outputs = {"foreach": ["splits"], "linear": []}.get(kind, ["next"])
        command = python(self.obj.environment, self.obj.flow_datastore, node.name)
        command += ["-u", LAUNCHER, "--kind", kind, "--retries", str(user_retries)]
        if any(self.graph[parent].type == "foreach" for parent in flow_tree.parents(node)):
            command.append("--split")
        command += ["--", *self.command(node), "step", node.name]
        command += ["--tag=" + tag for tag in self.tags]
        if self.namespace is not None:
            command.append("--namespace=" + self.namespace)
        inputs = {"tasks": flow_tree.inputs(self.graph, node)}
        if node.name == self.graph.start_step:
            inputs = {"parameters": "${{ params }}"}
        settings = {
            "env": self.environment(node),
            "inputs": inputs,
            "outputs": ["task", *outputs],
            "retries": all_retries,
        }
        return step_definition(node, command, settings)

    def command(self, node):
        """Returns `flow.py` with the options that come before the name of a command."""
        options = {
            "with": [
                deco.make_decorator_spec()
                for deco in [*node.decorators, *node.wrappers, *node.config_decorators]
                if not deco.statically_defined and deco.inserted_by is None
            ]
        }
        for deco in flow_decorators(self.flow):
            options.update(deco.get_top_level_options())
        obj = self.obj
        datastore = obj.flow_datastore
        return [
            os.path.basename(sys.argv[0]),
            *words(options),
            "--quiet",
            "--no-pylint",
            "--metadata=" + obj.metadata.TYPE,
            "--environment=" + obj.environment.TYPE,
            "--datastore=" + datastore.TYPE,
            "--datastore-root=" + datastore_root(datastore),
            "--event-logger=" + obj.event_logger.TYPE,
            "--monitor=" + obj.monitor.TYPE,
        ]

    def environment(self, node):
        variables = environment(self.flow, node, self.obj.metadata, self.obj.flow_datastore)
        variables["METAFLOW_PRODUCTION_TOKEN"] = self.name.lower()
        configs = [parameter.name for _, parameter in self.flow._get_parameters() if parameter.IS_CONFIG_PARAMETER]
        if configs:
            values = {name: ConfigInput.make_key_name(name) for name in configs}
            variables["METAFLOW_FLOW_CONFIG_VALUE"] = json.dumps(values)
        if node.name == self.graph.start_step:
            variables["METAFLOW_MESON_FLOW"] = json.dumps(self.summary())
        return variables

    def summary(self):
        """Returns what `Deployer` needs to find the flow without its file."""
        kinds = {float: "float", int: "int", bool: "bool", JSONType: "JSON"}
        parameters = {
            variable: {
                "python_var_name": variable,
                "name": parameter.name,
                "type": kinds.get(parameter.kwargs.get("type"), "str"),
                "description": parameter.kwargs.get("help") or "",
                "is_required": bool(parameter.kwargs.get("required")),
            }
            for variable, parameter in self.flow._get_parameters()
            if not parameter.IS_CONFIG_PARAMETER
        }
        return {
            "flow": self.flow.name,
            "user": get_username(),
            "project": current.get("project_name"),
            "branch": current.get("branch_name"),
            "name": self.name,
            "parameters": parameters,
        }


def retries(node):
    """Returns how often the user's code may run again, and how often the task may start again."""
    counts = [deco.step_task_retry_count() for deco in node.decorators]
    user = max([count for count, _ in counts], default=0)
    return user, user + max([count for _, count in counts], default=0)


def parameter_type(kind, default):
    """Returns the type in Meson. Metaflow converts the value, so a default may have another type."""
    if default is None:
        return "any"
    fits = kind is None or type(default) is kind or (kind is float and type(default) is int)
    return TYPES.get(kind or type(default), "any") if fits else "any"


def cron_line(line):
    """Returns the line for Meson. Metaflow also has lines of AWS: with a year, `?`, and weekdays from 1 to 7."""
    fields = line.replace("?", "*").split()
    if len(fields) == 6:
        days = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"]
        if fields.pop() != "*":
            raise MesonException("cannot use the schedule %r: Meson has no years in schedules; write `*`" % line)
        fields[4] = re.sub("(?<![#/0-9])[1-7]", lambda day: days[int(day.group()) - 1], fields[4])
    return " ".join(fields)
