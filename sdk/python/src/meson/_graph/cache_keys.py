"""`cache_key(...)`: lets the user decide what a cached result depends on."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, NamedTuple

from .. import MesonError

if TYPE_CHECKING:
    from .._schema import Cache


class CacheKey(NamedTuple):
    version: str | None
    ignored: tuple[str, ...]

    def add_to(self, cache: Cache, step: str, arguments: Collection[str]) -> None:
        """Completes the field `cache` of a step with these arguments."""
        for name in self.ignored:
            if name not in arguments:
                raise MesonError(
                    f"cannot ignore {name!r} in the cache key of {step}: it has no such argument; its arguments are: "
                    f"{', '.join(sorted(arguments)) or 'none'}"
                )
        if self.ignored:
            cache["ignored"] = list(self.ignored)
        if self.version is not None:
            cache["version"] = hashlib.sha256(self.version.encode()).hexdigest()


def cache_key(*, version: str | int | None = None, ignore: str | Sequence[str] = ()) -> CacheKey:
    """Caches a step like `cache=True`, with fewer causes to run it again: `@step(cache=cache_key(version=2))`.

    Args:
        version: Replaces the Python code in the key. After an edit, the step runs again only if you change this value.
        ignore: The arguments that do not change the result, like `verbose`.
    """
    names = [ignore] if isinstance(ignore, str) else ignore
    if not isinstance(names, (list, tuple, set)) or not all(isinstance(it, str) for it in names):
        raise MesonError(f'cannot use ignore = {ignore!r}: it must have names of arguments, like ignore=["verbose"]')
    if version is not None and type(version) not in (str, int):
        raise MesonError(f"cannot use version = {version!r}: it must be a string or an integer")
    return CacheKey(None if version is None else str(version), tuple(sorted(names)))
