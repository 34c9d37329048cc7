"""Lets a dynamic workflow answer the readings of `time` and `datetime`. `_dynamic.readings` records them.

The functions are replaced before the file of the workflow is imported, because it may keep them under other names.
"""

from __future__ import annotations

import datetime
import gc
import sys
import time
from collections.abc import Callable
from types import FrameType
from typing import Any

# Gets the calling frame, and whether it asks for a monotonic clock. Returns microseconds, or `None` for the real clock.
Source = Callable[[FrameType, bool], "int | None"]
sources: list[Source] = []
real_time_ns, real_monotonic_ns = time.time_ns, time.monotonic_ns
# Whether a clock of `clock_gettime` is monotonic. Those of the processor are not recorded.
_CLOCKS: dict[object, bool] = {time.CLOCK_REALTIME: False, time.CLOCK_MONOTONIC: True}


def _read(is_monotonic: bool = False) -> int | None:
    return sources[0](sys._getframe(2), is_monotonic) if sources else None


class _Replacement:
    """A function of `time`. Like the original, it does not become a method in a class."""

    def __init__(self, name: str, arguments: int, convert: Callable[..., object]) -> None:
        """With this number of `arguments`, the original reads the clock. `convert` gets them, and the microseconds."""
        self._original, self._arguments, self._convert = getattr(time, name), arguments, convert
        self._is_monotonic = name.startswith(("monotonic", "perf_counter"))
        self._takes_clock = name.startswith("clock_")
        self.__module__, self.__name__, self.__qualname__, self.__doc__ = "time", name, name, self._original.__doc__

    def __call__(self, *given: object) -> Any:
        is_monotonic = _CLOCKS.get(given[0]) if self._takes_clock and given else self._is_monotonic
        now = _read(is_monotonic) if len(given) == self._arguments and is_monotonic is not None else None
        return self._original(*given) if now is None else self._convert(*given, now)

    def __reduce__(self) -> str:
        return self.__name__


def install() -> None:
    """Replaces the functions for the rest of the process. Without a source, they return the real time."""
    if isinstance(time.time, _Replacement):
        return
    conversions: dict[str, Callable[..., object]] = {
        "gmtime": lambda now: time.gmtime(now / 1e6),
        "localtime": lambda now: time.localtime(now / 1e6),
        "ctime": lambda now: time.ctime(now / 1e6),
        "asctime": lambda now: time.ctime(now / 1e6),
        "strftime": lambda form, now: time.strftime(form, time.localtime(now / 1e6)),
        "clock_gettime": lambda _, now: now / 1e6,
        "clock_gettime_ns": lambda _, now: now * 1000,
    }
    for name in ("time", "monotonic", "perf_counter"):
        conversions.update({name: lambda now: now / 1e6, f"{name}_ns": lambda now: now * 1000})
    for name, convert in conversions.items():
        setattr(time, name, _Replacement(name, int(name.startswith(("strftime", "clock_"))), convert))
    _replace_methods()


def _replace_methods() -> None:
    """Changes the classes themselves. With subclasses, `type(value) is datetime` would be false."""
    import ctypes

    moment, day = (gc.get_referents(vars(it))[0] for it in (datetime.datetime, datetime.date))
    real_now, real_utcnow, real_today = moment["now"], moment["utcnow"], day["today"]

    def now(cls: Any, tz: datetime.tzinfo | None = None) -> Any:
        return real_now(cls, tz) if (read := _read()) is None else cls.fromtimestamp(read / 1e6, tz)

    def utcnow(cls: Any) -> Any:
        if (read := _read()) is None:
            return real_utcnow(cls)
        return cls.fromtimestamp(read / 1e6, datetime.timezone.utc).replace(tzinfo=None)

    def today(cls: Any) -> Any:
        return real_today(cls) if (read := _read()) is None else cls.fromtimestamp(read / 1e6)

    moment.update(now=classmethod(now), utcnow=classmethod(utcnow))
    day.update(today=classmethod(today))
    for changed in (datetime.datetime, datetime.date):
        # Python caches methods: https://docs.python.org/3/c-api/type.html#c.PyType_Modified
        ctypes.pythonapi.PyType_Modified(ctypes.py_object(changed))
