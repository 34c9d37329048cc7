"""`batches` and `concat` in a workflow: each adds a step that runs the program in `batching`.

The language does the same in crates/dsl/src/prelude/steps.star and crates/dsl/src/batches.rs.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Literal

from .. import MesonError, flow
from .._runtime.context import adds_steps
from .._values import long
from .._values.encoding import decode
from .._values.forms import FILE, is_file
from .._values.uploads import Uploads
from ..batching import join, kinds
from ..batching.divide import check_file, check_size, divide
from ..batching.kinds import Reading
from ..options import IN_IMAGE, auto
from ..placeholders import Placeholder, has_placeholder, keys_of, source_of, user_line
from .programs import add_step

if TYPE_CHECKING:
    from ..placeholders import Source

_PROGRAM = ["python3", "-m", "meson.batching"]
_OPTIONS = (
    "name",
    "title",
    "env",
    "resources",
    "requirements",
    "lock",
    "where",
    "region",
    "pool",
    "owner",
    "retries",
    "timeout",
)
# A longer list is a file, and not a part of the definition.
_MAX_LITERAL_BYTES = 64 << 10
# See `PAGES` in crates/core/src/run/limits.rs.
_PAGES = 2_500
# As in `packages`.
_PACKAGES = "python_environment"
_PLACE = ("where", "regions", "pool", "owner")

# Results outside of workflows can be paths in these folders. They are deleted when Python ends.
_kept: list[Uploads] = []


@adds_steps
def batches(
    items: Any,
    size: Any,
    *,
    format: Literal["csv", "lines"] | None = None,
    header_lines: int | None = None,
    quotes: Literal["doubled", "backslash", "none"] | None = None,
    **options: Any,
) -> Any:
    """Returns the list for a loop whose iterations get `size` items, rows or files each.

        scores = score.map(batches(table, 100_000))

    Args:
        items: A list, a table, an array, a folder, or a file with rows. Each batch is of the same kind.
        format: What a file contains, if its name does not tell.
        header_lines: The number of lines above the data of a text file, which each batch gets. 0: it has no header.
        quotes: How a CSV file writes a quote within a quoted field. "none": its fields are not quoted.
        options: Arguments of `@step` for the step that divides the items, like `resources`.
    """
    reading = Reading(format, header_lines, quotes)
    try:
        _check(reading, options)
        size = size if isinstance(size, Placeholder) else check_size(getattr(size, "item", lambda: size)())
        items = _listed(items)
    except MesonError as error:
        raise MesonError(f"cannot call batches(){user_line()}: {error}") from None
    if not flow.is_open():
        files = Uploads()
        found = [decode(it) for it in divide(files.encode("items", items, user_line()), size, reading, files.new_path)]
        _keep(files, found)
        return found
    if not isinstance(items, Placeholder) and isinstance(items, os.PathLike) and isinstance(size, int):
        try:
            check_file(os.fspath(items), size, reading)
        except MesonError as error:
            raise MesonError(f"cannot call batches(){user_line()}: {error}") from None
    if isinstance(items, list) and isinstance(size, int) and _is_short(items):
        return [items[start : start + size] for start in range(0, len(items), size)]
    call = _add("batches", "divide", {"items": items, "size": size}, ["batches"], reading, options)
    call.run_locally = _divide_locally
    return Placeholder(call)


@adds_steps
def concat(
    results: Any,
    *,
    skip_missing: bool = False,
    format: Literal["csv", "lines"] | None = None,
    header_lines: int | None = None,
    **options: Any,
) -> Any:
    """Returns the results of all iterations of a loop as one table, list, array, file or folder, in their order.

        report(concat(scores))

    Args:
        skip_missing: Leaves out iterations without a result. Otherwise, they are an error.
        format: What the files contain, if their names do not tell.
        header_lines: The number of lines above the data of each text file. 0: the files have no header.
        options: Arguments of `@step` for the step that joins the results, like `resources`.
    """
    reading = Reading(format, header_lines)
    try:
        _check(reading, options)
        _refuse_tuples(results)
    except MesonError as error:
        raise MesonError(f"cannot call concat(){user_line()}: {error}") from None
    inputs = {"results": results, **({"skip_missing": skip_missing} if skip_missing is not False else {})}
    if not flow.is_open():
        files = Uploads()
        found = decode(
            _join_locally({**files.encode("results", inputs, user_line()), **reading.inputs()}, files)["result"]
        )
        _keep(files, [found])
        return found
    call = _add("concat", "join", inputs, ["result", "missing", "next"], reading, options)
    call.run_locally = _join_locally
    return Placeholder(call)["result"]


def _check(reading: Reading, options: dict[str, Any]) -> None:
    reading.check()
    if "header" in options:
        raise MesonError("it has no argument `header`; set header_lines to the number of lines above the data")
    for name in options:
        if name not in _OPTIONS:
            raise MesonError(f"it has no argument `{name}`; its step can have {', '.join(_OPTIONS)}")


def _refuse_tuples(results: object) -> None:
    """A stored tuple is a list, whose parts `concat` would mix. So the step that returns one must refuse it."""
    _mark_joined(results, 1)
    for number, result in enumerate(results if isinstance(results, (list, tuple)) else ()):
        if isinstance(result, tuple):
            raise MesonError(
                f"result {number} is a tuple, whose parts would be mixed; join each part, like "
                "concat([it[0] for it in results])"
            )
        _mark_joined(result, 0)


def _mark_joined(value: object, levels: int) -> None:
    """Marks the step of a placeholder that has its whole results, within `levels` lists."""
    if isinstance(value, Placeholder) and isinstance(call := source_of(value), flow.Call):
        # Each position, like `results[0]`, selects an iteration of one loop.
        positions = keys_of(value)[1:]
        if len(call.outputs) == 1 and len(call.ended_loops()) - len(positions) == levels:
            call.options["joined"] = True


def _listed(items: Any) -> Any:
    if isinstance(items, Placeholder) or hasattr(items, "shape"):
        return items
    if isinstance(items, os.PathLike):
        if not os.path.exists(items):
            raise MesonError(f"there is no file {os.fspath(items)}; for one on the agents, use meson.external()")
        return items
    if isinstance(items, (str, bytes, dict)) or not hasattr(items, "__iter__"):
        remedy = "for a file, use pathlib.Path" if isinstance(items, str) else "pass a list, a table or an array"
        raise MesonError(f"a value of type {type(items).__name__} cannot be divided; {remedy}")
    listed = list(items)
    # The encoder explains a list that contains itself.
    with suppress(RecursionError):
        kinds.check_files(listed)
    return listed


def _is_short(items: list[object]) -> bool:
    if len(items) > _MAX_LITERAL_BYTES:
        return False
    try:
        return not has_placeholder(items) and len(long.to_text(items)) <= _MAX_LITERAL_BYTES
    except (TypeError, ValueError, RecursionError):
        return False


def _keep(files: Uploads, values: list[Any]) -> None:
    if any(isinstance(it, (os.PathLike, list)) for it in values) and not files.is_empty():
        _kept.append(files)


def _add(
    function: str, job: str, inputs: dict[str, object], outputs: list[str], reading: Reading, options: dict[str, Any]
) -> flow.Call:
    own = {"inputs": {**inputs, **reading.inputs()}, "outputs": outputs, "read_only_inputs": True}
    resources = auto(cpus=0.5, mem="1g", max_mem="16g")
    return add_step(function, {"command": {"argv": [*_PROGRAM, job]}}, {"resources": resources, **options, **own})


def _divide_locally(inputs: dict[str, Any], files: Uploads) -> dict[str, Any]:
    found = list(divide(inputs["items"], inputs["size"], Reading.of(inputs), files.new_path))
    kinds.check_files(found)
    return {"batches": found}


def _join_locally(inputs: dict[str, Any], files: Uploads) -> dict[str, Any]:
    results, missing = join.labeled(inputs["results"], 0, inputs.get("skip_missing", False), files.new_path)
    result = join.join(results, Reading.of(inputs), files.new_path)
    if is_file(result) and kinds.is_stored_list(result[FILE]):
        result = long.load(result[FILE])
    return {"result": result, "missing": missing, "next": None}


def divided(values: object) -> Source | None:
    """Returns the parameter or other source that the list of a loop divides as a whole."""
    call = source_of(values) if isinstance(values, Placeholder) else None
    items = call.arguments["items"] if isinstance(call, flow.Call) and call.run_locally is _divide_locally else None
    return source_of(items) if isinstance(items, Placeholder) and not keys_of(items) else None


def complete(nodes: list[dict[str, Any]]) -> None:
    """Gives both steps the packages and the place of the steps that they work for, and lets `concat` read pages."""
    steps = {node["kind"]["step"]["name"]: node["kind"]["step"] for node in nodes if "step" in node["kind"]}
    for number, node in enumerate(list(nodes)):
        step = node["kind"].get("step")
        if step is None or not (job := _job(step)):
            continue
        data = step["inputs"]["items" if job == "divide" else "results"]
        sources = [steps[name] for name in re.findall(r"(?<![\w.])(\w+)\.", data) if name in steps]
        _adopt(step, [*(it for it in _users(nodes, step["name"]) if not _job(it)), *sources])
        if job == "join" and sources and re.fullmatch(r"\$\{\{ \w+\.\w+ \}\}", data):
            nodes.append({"parent": number, "kind": node["kind"]})
            until = f"{step['name']}.next == null"
            node["kind"] = {"repeat": {"body": len(nodes) - 1, "until": until, "max_rounds": _PAGES}}


def _job(step: dict[str, Any]) -> str:
    argv = step["kind"].get("command", {}).get("argv", []) if isinstance(step["kind"], dict) else []
    return str(argv[-1]) if argv[:-1] == _PROGRAM else ""


def _users(nodes: list[dict[str, Any]], name: str) -> Iterator[dict[str, Any]]:
    """Returns the steps in the loops over the batches of a step."""
    inside = set()
    for number, node in enumerate(nodes):
        over = node["kind"].get("for_each", {}).get("over", [])
        if node["parent"] in inside or any(items == {"computed": f"{name}.batches"} for _, items in over):
            inside.add(number)
            if "step" in node["kind"]:
                yield node["kind"]["step"]


def _adopt(step: dict[str, Any], neighbors: list[dict[str, Any]]) -> None:
    if _PACKAGES in step["inputs"] or IN_IMAGE in step["env"] or any(step.get(name) for name in _PLACE):
        return
    tasks = [
        it for it in neighbors if isinstance(it["kind"], dict) and it["kind"].keys() & {"command", "docker", "spark"}
    ]
    # The name of an image can depend on the variable of a loop, which this step is not in.
    in_images = [it for it in tasks if "${{" not in it.get("env", {}).get(IN_IMAGE, "${{").replace("${{ params.", "")]
    for model in [*(it for it in tasks if _PACKAGES in it.get("inputs", {})), *in_images, *tasks][:1]:
        if model in in_images:
            step["env"] = {**step["env"], IN_IMAGE: model["env"][IN_IMAGE]}
        step.update({name: model[name] for name in _PLACE if name in model})
        step["inputs"].update({name: it for name, it in model.get("inputs", {}).items() if name == _PACKAGES})
