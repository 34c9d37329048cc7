"""Reads a workflow as a coordinator has completed it."""

import uuid

from meson._client.client import Client


def version(name):
    """Returns the definition of a version like `train@3`."""
    workflow, number = name.split("@")
    return Client().get(f"/v1/workflows/{workflow}/versions/{number}", {"format": 2})["definition"]


def stored(flow):
    return version(flow.with_options(name=f"stored_{uuid.uuid4().hex}").deploy())


def waits(definition):
    """Returns the steps, loops and conditions of a flow, each with its kind and those that it directly waits for.

    A loop or condition has the name of its first step.
    """
    nodes, before, kinds = definition["nodes"], {}, {}

    def name_of(number):
        ((kind, fields),) = nodes[number]["kind"].items()
        if kind == "step":
            return fields["name"]
        return name_of(next(at for at, it in enumerate(nodes) if it["parent"] == number))

    def visit(number, earlier):
        ((kind, fields),) = nodes[number]["kind"].items()
        if kind == "sequence":
            for child in fields:
                earlier = visit(child, earlier)
            return earlier
        if kind == "parallel":
            return earlier.union(*(visit(it, earlier) for it in fields["branches"]))
        if kind == "graph":
            ends = []
            for child, after in zip(fields["children"], fields["after"]):
                ends.append(visit(child, earlier.union(*(ends[it] for it in after))))
            return earlier.union(*ends)
        before[name_of(number)], kinds[name_of(number)] = earlier, kind
        return earlier | {name_of(number)}

    visit(definition["root"], set())
    return {name: (kinds[name], found.difference(*(before[it] for it in found))) for name, found in before.items()}
