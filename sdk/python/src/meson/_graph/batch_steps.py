"""`batches` and `concat` in a workflow: each adds a step that runs the program in `batching`.

crates/core/src/complete/batches.rs completes these steps.
"""

from __future__ import annotations

import os
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Literal

from .. import MesonError
from .._runtime.context import adds_steps
from .._values import long, typed
from .._values.encoding import decode
from .._values.forms import FILE, is_file
from .._values.uploads import Uploads
from ..batching import join, kinds
from ..batching.divide import check_file, check_size, divide
from ..batching.kinds import Reading
from . import flow
from .options import auto
from .placeholders import Placeholder, has_placeholder, keys_of, source_of, user_line
from .programs import add_step

if TYPE_CHECKING:
    from .placeholders import Source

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
        encoded = files.encode("items", items, user_line(), is_for_program=True)
        found = [decode(it) for it in divide(encoded, size, reading, files.new_path)]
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
        encoded = files.encode("results", inputs, user_line(), is_for_program=True)
        found = decode(_join_locally({**encoded, **reading.inputs()}, files)["result"])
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
    return add_step(function, {"command": {"batches": job}}, {"resources": resources, **options, **own})


def _divide_locally(inputs: dict[str, Any], files: Uploads) -> dict[str, Any]:
    inputs = typed.for_batches(inputs)
    found = list(divide(inputs["items"], inputs["size"], Reading.of(inputs), files.new_path))
    kinds.check_files(found)
    return {"batches": found}


def _join_locally(inputs: dict[str, Any], files: Uploads) -> dict[str, Any]:
    inputs = typed.plain(inputs)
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
