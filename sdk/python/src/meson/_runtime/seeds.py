"""Gives each iteration of a loop its own random numbers, although each one imports the same seed at the top of a file.

Steps in loops import this module, so it imports almost nothing.
"""

from __future__ import annotations

import os
import sys
from itertools import islice
from types import FunctionType, ModuleType

from . import PACKAGE
from .channel import is_installed, is_standard, last_module, modules_after, namespace

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from typing import Any

# A larger container is data.
_MAX_ITEMS = 100
# Larger seeds come from the system.
_CHOSEN_IN_NUMPY, _CHOSEN_IN_TORCH = 1 << 64, 1 << 32


class Generators:
    """The random generators that the import of a file has seeded. That import must run within `with`."""

    def __init__(self, is_warm: bool) -> None:
        self._is_warm = is_warm
        # Whether the last seed of each generator of `random` was chosen.
        self._is_chosen: dict[int, bool] = {}
        # The state of each generator after the import, and the function that sets its seed.
        self._found: list[tuple[bytes, Callable[[int], object]]] = []

    def __enter__(self) -> None:
        self._last = last_module()
        # In other processes, a state from the system needs no care: each attempt has another one.
        if self._is_warm:
            import random

            original = self._original = random.Random.seed

            def seed(generator: random.Random, a: Any = None, *more: Any, **named: Any) -> None:
                self._is_chosen[id(generator)] = a is not None
                original(generator, a, *more, **named)

            _set_method(random, seed)

    def __exit__(self, error: object, *_: object) -> None:
        if self._is_warm:
            _set_method(sys.modules["random"], self._original)
        # A notebook has sent the states of its generators, so all processes start with the same ones.
        imported = modules_after(self._last)
        self._is_warm &= "__notebook__" not in imported
        if not error:
            values = {id(it): it for it in self._candidates(imported)}
            self._found = [found for it in values.values() if (found := self._describe(it))]

    def _candidates(self, imported: list[str]) -> Iterator[object]:
        """Returns the global generators, and the values in the modules of the project with their direct parts."""
        for module, name in ("random", "_inst"), ("numpy.random.mtrand", "_rand"), ("torch", "default_generator"):
            yield namespace(sys.modules.get(module)).get(name)
        for module in sorted(imported):
            names = namespace(sys.modules[module])
            file = str(names.get("__file__") or PACKAGE)
            if not (is_installed(file) or is_standard(file) or file.startswith(PACKAGE)):
                for value in [it for name, it in names.items() if not name.startswith("__")]:
                    yield value
                    yield from islice(_parts(value), _MAX_ITEMS)

    def _describe(self, it: Any) -> tuple[bytes, Callable[[int], object]] | None:
        if _is_a(it, "random", "Random") and not _is_a(it, "random", "SystemRandom"):
            is_chosen = not self._is_warm or self._is_chosen.get(id(it))
            return (b"%d" % hash(it.getstate()[1]), it.seed) if is_chosen else None
        if _is_a(it, "numpy.random", "Generator") or _is_a(it, "numpy.random", "RandomState"):
            bits = it._bit_generator
            entropy = getattr(bits._seed_seq, "entropy", 0)
            if isinstance(entropy, int) and entropy >= _CHOSEN_IN_NUMPY and self._is_warm:
                return None
            state = [part.tobytes() if hasattr(part, "ndim") else part for part in bits.state["state"].values()]
            # A `RandomState` also keeps a normal number for its next call.
            return repr(state).encode(), lambda seed: it.__init__(type(bits)(seed))
        if _is_a(it, "torch", "Generator") and it.initial_seed() < _CHOSEN_IN_TORCH:
            torch = sys.modules["torch"]
            return b"%d" % it.initial_seed(), torch.manual_seed if it is torch.default_generator else it.manual_seed
        return None

    def advance(self, function: str, items: dict[str, object]) -> None:
        """Sets new seeds, if this attempt is an iteration that needs them. `items` are its loop variables."""
        iteration = os.environ.get("MESON_ITERATION", "")
        # A single call of a dynamic workflow is iteration 0. Trials are compared, and a gang needs equal weights.
        is_single = not items and not iteration.strip("0-")
        if not self._found or is_single or "MESON_RUNTIME_TRIAL" in os.environ or "MESON_GANG_SIZE" in os.environ:
            return
        from _blake2 import blake2b

        # With the items, a cached iteration differs from a new one at its position. Paths differ between attempts.
        plain = sorted((name, it) for name, it in items.items() if isinstance(it, (int, float, str)))
        call = ascii([function, iteration, plain]).encode()
        for state, set_seed in self._found:
            set_seed(int.from_bytes(blake2b(state + call, digest_size=8).digest(), "big") >> 1)


def _set_method(random: Any, seed: object) -> None:
    random.Random.seed = seed
    random.seed = random._inst.seed


def _is_a(value: object, module: str, name: str) -> bool:
    """`isinstance` would run the code of a lazy object."""
    return issubclass(type(value), namespace(sys.modules.get(module)).get(name, ()))


def _parts(value: Any) -> Iterator[object]:
    if type(value) in (dict, list, tuple):
        yield from value.values() if type(value) is dict else value
    elif type(value) is FunctionType:
        yield from (*(value.__defaults__ or ()), *(value.__kwdefaults__ or {}).values())
    elif not issubclass(type(value), ModuleType):
        yield from namespace(value).values()
