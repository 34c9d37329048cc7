"""Converts the flow of a workflow function to the nodes of a definition, as crates/dsl/src/lower.rs does.

The flow becomes a tree, stored as a flat list. A parent comes before its children. crates/core/src/complete adds its edges.
"""

from __future__ import annotations

import re

from . import batch_steps, edges, inheritance, limits
from .flow import Block, Call, ForEach, Parallel, Parameter, Repeat, When, flat, free_name, name_calls
from .checks import used_again
from .._runtime.functions import Function
from .._values.objects import DEFAULT
from .placeholders import RESERVED, Placeholder, Source, expression, has_placeholder, keys_of, source_of
from .templates import fitting_expression, literal, template, with_templates

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection
    from typing import Any

    from .. import _schema
    from .compiler import Compiler
    from .flow import Part


def nodes(
    flow: Block, params: list[Parameter], compiler: Compiler, taken: Collection[str] = (), later: Collection[str] = ()
) -> list[dict[str, Any]]:
    """Returns the nodes of a definition. The first one is the root.

    A dynamic workflow has further steps: those with the names in `taken`, and perhaps `later` ones.
    """
    names = {call.name for call in name_calls(flow, taken)}
    # The steps are in at least one block.
    limits.check_nodes(len(names) + 1)
    lowering = _Lowering({*names, *taken, *later}, params, compiler)
    lowering.visit(_normal(flow), None)
    inheritance.connect(lowering.nodes, lowering.parts, lowering.graph)
    limits.check_nodes(len(lowering.nodes))
    return lowering.nodes


def function(target: str, options: dict[str, Any]) -> _schema.Function:
    """Returns the call of a function in a definition."""
    listed: list[Any] = [{name: value} for name, value in options.items()]
    return {"target": target, "options": listed} if listed else {"target": target}


def _normal(part: Part) -> Part:
    """Removes blocks without effect: a sequence in a sequence, and a block with a single part."""
    if type(part) is Block:
        return _with_parts(Block(), flat([_normal(inner) for inner in part.parts]))
    if isinstance(part, Parallel):
        branches: list[Part] = []
        for inner in map(_normal, part.parts):
            if isinstance(inner, Parallel) and inner.join == part.join == "all":
                branches += inner.parts
            elif type(inner) is not Block or inner.parts:
                branches.append(inner)
        return _with_parts(Parallel(part.join) if branches else Block(), branches)
    return part


def _with_parts(block: Block, parts: list[Part]) -> Part:
    block.parts = parts
    return parts[0] if len(parts) == 1 else block


def _body(block: Block) -> Part:
    """Returns the content of a loop or branch as one part."""
    return _normal(_with_parts(Block(), block.parts))


class _Lowering:
    def __init__(self, steps: set[str], params: list[Parameter], compiler: Compiler) -> None:
        self.nodes: list[dict[str, Any]] = []
        self._compiler = compiler
        self.parts: list[Part] = []
        # The names of steps, and of the variables of loops around the current part.
        self._taken = steps
        # The values that a function finds without an input, by name: parameters, and the variables of loops around it.
        self._visible: dict[str, Source] = {param.name: param for param in params}

    def visit(self, part: Part, parent: int | None) -> int:
        """Adds a part of the flow and everything below it. Returns the number of its node."""
        number = len(self.nodes)
        node: dict[str, Any] = {"parent": parent}
        self.nodes.append(node)
        self.parts.append(part)
        if isinstance(part, Call):
            node["kind"] = {"step": self._step(part)}
        elif isinstance(part, Parallel):
            node["kind"] = {
                "parallel": {"branches": [self.visit(inner, number) for inner in part.parts], "join": part.join}
            }
        elif isinstance(part, ForEach):
            node["kind"] = {"for_each": self._for_each(part, number)}
        elif isinstance(part, When):
            condition = expression(part.condition)
            then = self.visit(_body(part), number)
            otherwise = self.visit(_body(part.otherwise), number) if part.otherwise else None
            node["kind"] = {"when": {"cond": condition, "then": then, "otherwise": otherwise}}
        elif isinstance(part, Repeat):
            node["kind"] = {"repeat": self._repeat(part, number)}
        else:
            node["kind"] = {"sequence": [self.visit(inner, number) for inner in part.parts]}
        return number

    def graph(self, number: int) -> list[tuple[int, list[int]]]:
        """Returns the nodes in a parallel block, each with the positions of those that it waits for. Empty: it is no graph."""
        block = self.parts[number]
        if not isinstance(block, Parallel) or not edges.is_graph(block):
            return []
        numbers = {id(part): at for at, part in enumerate(self.parts)}
        return [(numbers[id(part)], after) for part, after in zip(*edges.graph(block))]

    def _repeat(self, loop: Repeat, number: int) -> dict[str, Any]:
        taken = set(self._taken)
        for carried in loop.carried:
            self._name(carried)
        fields = {"body": self.visit(_body(loop), number), "until": expression(loop.condition)}
        self._taken = taken
        carry = [
            {"name": it.name, **{key: self._expression(it.name, value, "") for key, value in it.arguments.items()}}
            for it in loop.carried
        ]
        return {**fields, "max_rounds": loop.max_rounds, **({"carry": carry} if carry else {})}

    def _name(self, variable: Source) -> None:
        name = re.sub(r"\W", "_", variable.name) if variable.name.isascii() and variable.name[:1].isalpha() else "item"
        variable.name = free_name(f"{name}_" if name in RESERVED else name, self._taken)
        self._taken.add(variable.name)

    def _expression(self, name: str, value: object, place: str) -> str:
        return fitting_expression(name, value, self._compiler.uploads, place)

    def _for_each(self, loop: ForEach, number: int) -> dict[str, Any]:
        over: list[tuple[Source, dict[str, object]]] = []
        around, taken = dict(self._visible), set(self._taken)
        for variable, values in loop.over:
            # An iteration does not get the parameter that its loop divides.
            if isinstance(whole := batch_steps.divided(values), Parameter) and self._visible.get(whole.name) is whole:
                del self._visible[whole.name]
            if has_placeholder(values):
                over.append((variable, {"computed": self._expression(variable.name, values, "")}))
            else:
                over.append((variable, {"literal": self._compiler.literal_items(variable.name, values)}))
        for variable, _ in over:
            self._name(variable)
            self._visible[variable.name] = variable
        body = self.visit(_body(loop), number)
        self._visible, self._taken = around, taken
        names = {variable.name: name for (variable, _), name in zip(over, loop.given) if variable.name != name}
        trial = self.nodes[body]["kind"].get("step", {})
        if "search" in trial and not all(name.isidentifier() for name in names.values()):
            trial["search"]["names"] = names
        return {
            "over": [[variable.name, values] for variable, values in over],
            **({"zip": True} if loop.zip else {}),
            "body": body,
            "max_parallel": loop.max_parallel,
            "tolerate": loop.max_failures,
        }

    def _step(self, call: Call) -> dict[str, Any]:
        step, compiler = call.step, self._compiler
        fields = with_templates({"flavour": "python", **call.fields, "name": call.name}, compiler.bundle_path(call))
        # The language leaves out the name of a function that is the kind of the step.
        fields = {name: value for name, value in fields.items() if name != "flavour" or value}
        cache = compiler.cache(call)
        arguments = dict(call.arguments)
        if not call.is_program:
            fields["kind"] = {"command": {"function": compiler.function(call)}}
            if call.used_again:
                fields["used_again"] = literal(used_again.text(call))
            arguments = {name: value for name, value in arguments.items() if not self._finds(name, value)}
            for name, value in Function(step.__name__, step, call.options).optional.items():
                # Without an input, the function would get the parameter or loop variable with the same name.
                if name not in call.arguments and name in self._visible:
                    is_plain = value is None or type(value) in (bool, str) or (type(value) is int and abs(value) < 1 << 63)
                    arguments[name] = value if is_plain else DEFAULT
        if not isinstance(step.cached, bool):
            known = {*call.arguments, *Function(step.__name__, step, call.options).arguments}
            step.cached.add_to(cache, f"{step.name}(){call.place}", known)
        if step.cached:
            fields["cache"] = cache
        if step.packages and (packages := compiler.packages(call, *step.packages)):
            fields["packages"] = packages
        inputs = {name: template(name, value, compiler.uploads, call.place) for name, value in arguments.items()}
        if call.best_of is not None:
            inputs = {"of": f"${{{{ {call.best_of.name} }}}}"}
        if call.workflow is not None:
            fields["kind"] = {"workflow": {"definition": compiler.definition(call.workflow), "params": inputs}}
            return fields
        return {**fields, "inputs": inputs} if inputs else fields

    def _finds(self, name: str, value: object) -> bool:
        """Returns whether the function gets this value without an input, because of its name."""
        return isinstance(value, Placeholder) and self._visible.get(name) is source_of(value) and not keys_of(value)
