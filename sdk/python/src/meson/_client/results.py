"""The results of a step, of a run on the cluster or of a local run."""

from __future__ import annotations

import json
from typing import NamedTuple

from .. import MesonError
from .._values import typed
from .._values.forms import JSON, OBJECT

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any, TypedDict

    from .curves import Value

    class Training(TypedDict, total=False):
        # Of a trial.
        score: float | None
        # Its number on a cluster, or its metrics in a local run.
        iteration: str
        logged: list[Value]

    class Row(Training):
        """An iteration of a step. A step without a loop has one."""

        items: dict[str, Any]
        outputs: dict[str, Any]
        state: str
        error: str | None
        seconds: float | None


class StepResult:
    """The results of a step: `run["fit"].result`, or `run["fit"].table()` for a step in a loop."""

    def __init__(
        self,
        name: str,
        state: str,
        is_loop: bool,
        rows: list[Row],
        read: Callable[[object], Any],
        logged: Callable[[list[Row]], list[list[Value]]],
    ) -> None:
        self.name = name
        self.state = state
        self._is_loop = is_loop
        self._rows = rows
        # Returns an output with the content of its files.
        self._read = read
        # Returns the metrics of each row.
        self._logged = logged

    def __repr__(self) -> str:
        count = f", {len(self._rows)} iterations" if self._is_loop else ""
        return f"<results of {self.name}: {self.state}{count}>"

    @property
    def error(self) -> str | None:
        """Why the step failed. For a loop, the first error."""
        return next((row["error"] for row in self._rows if row["error"]), None)

    @property
    def outputs(self) -> dict[str, Any]:
        """All outputs by name. For a loop, each is a list with the values of all iterations. Files are downloaded."""
        return {name: self._output(name) for name in self._names()}

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_") or name not in self._names():
            raise AttributeError(f"step {self.name} has no output {name!r}; {self._explain()}")
        return self._output(name)

    def __dir__(self) -> list[str]:
        return [*super().__dir__(), *self._names()]

    def rows(self) -> list[dict[str, Any]]:
        """Returns a dict for each iteration: loop variables, outputs, `state` and `seconds`. Files are not downloaded."""
        return [
            {
                **{name: self._shown(value) for name, value in {**row["items"], **self._columns(row)}.items()},
                **({"score": row["score"]} if "score" in row else {}),
                "state": row["state"],
                "seconds": row["seconds"],
            }
            for row in self._rows
        ]

    def _columns(self, row: Row) -> dict[str, Any]:
        """Returns the outputs as columns. A function that returns a dict or a dataclass gives a column for each key."""
        outputs = row["outputs"]
        result = outputs.get("result")
        if len(outputs) == 1 and _is_long(result):
            # Its parts are values already.
            result = self._read(result)
            return {name: _Value(it) for name, it in (result if isinstance(result, dict) else {"result": result}).items()}
        result, types = typed.opened(result)
        pairs = result.items() if isinstance(result, dict) else ()
        fields = {key: typed.part(value, types, key) for key, value in pairs if key != OBJECT}
        return fields if len(outputs) == 1 and fields and not any(key.startswith("$") for key in fields) else outputs

    def _shown(self, value: object) -> object:
        if isinstance(value, _Value):
            return value.value
        text = json.dumps(typed.plain(value))
        return self._read(value) if _is_long(value) or not ('"$artifact"' in text or '"$file"' in text) else value

    def table(self) -> Any:
        """Returns `rows()` as a table of pandas."""
        return _table(self.rows())

    @property
    def metrics(self) -> Any:
        """`metrics()` returns a table of pandas with the logged metrics: a row for each step, with the loop variables.

        If the step has an output with the name `metrics`, this is that output.
        """
        return self._output("metrics") if "metrics" in self._names() else self._metrics

    def _metrics(self) -> Any:
        from .curves import rows

        found: list[dict[str, Any]] = []
        for number, (row, values) in enumerate(zip(self._rows, self._logged(self._rows))):
            items = {name: self._shown(value) for name, value in row["items"].items()}
            found += rows(values, {"iteration": number, **items} if self._is_loop else {})
        return _table(found)

    def _names(self) -> list[str]:
        return list(dict.fromkeys(name for row in self._rows for name in row["outputs"]))

    def _output(self, name: str) -> Any:
        values = [self._read(row["outputs"].get(name)) for row in self._rows]
        return values if self._is_loop else values[0]

    def _explain(self) -> str:
        names = self._names()
        return f"its outputs are {', '.join(names)}" if names else f"it has none, and its state is {self.state}"


def _table(rows: list[dict[str, Any]]) -> Any:
    from importlib import import_module

    try:
        pandas: Any = import_module("pandas")
    except ImportError:
        raise MesonError("a table needs pandas; install it with `pip install pandas`, or use rows()") from None
    return pandas.DataFrame(rows)


class _Value(NamedTuple):
    """A value that is not JSON any more."""

    value: object


def _is_long(value: object) -> bool:
    """Returns whether JSON refers to a long value without files, or to a part of one."""
    value = typed.opened(value)[0]
    stored = value.get("$artifact") if isinstance(value, dict) else None
    return isinstance(stored, dict) and str(stored.get("name")).partition("/")[0].endswith(f".{JSON}")
