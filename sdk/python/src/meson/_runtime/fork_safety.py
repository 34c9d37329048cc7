"""Finds the state of imported libraries that forks would lose or share. Renews it, or refuses the import."""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]
import gc
import os
import sys

from .channel import is_installed, is_standard, namespace

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

# The allocator of pyarrow and polars works without its thread after a fork: https://jemalloc.net/jemalloc.3.html
_HARMLESS_THREADS = {"jemalloc_bg_thd"}
_HARMLESS_FILES = {"/dev/null", "/dev/urandom", "/dev/random"}
# A seed from the system has more bits than one that a person writes.
_LARGEST_CHOSEN_SEED = 1 << 32


class Unsafe(Exception):
    """An attempt must run this import itself. The message has the reason."""


class Watcher:
    """Runs imports within `with`. `root` is the folder of the template."""

    def __init__(self, root: str) -> None:
        self._root = root
        # The top-level modules that Python has imported or has tried to import.
        self.searched: set[str] = set()
        self._variables: list[str] = []
        # The generators of `random`, and whether their last seed came from the system.
        self._seeded: dict[Any, bool] = {}
        self._undo: list[tuple[object, str, object]] = []
        self._renewals: list[Callable[[], object]] = []
        # The global names whose text contains `root`.
        self._paths: list[tuple[dict[str, Any], str]] = []

    def __enter__(self) -> Watcher:
        self._files, self._shared = _open_files(), _shared_memory()
        sys.meta_path.insert(0, self)
        read = type(os.environ).__getitem__

        def note(environ: Any, name: str) -> Any:
            if str(name).startswith("MESON_") and not sys._getframe(1).f_code.co_filename.endswith("/channel.py"):
                self._variables.append(name)
            return read(environ, name)

        self._replace(type(os.environ), "__getitem__", note)
        return self

    def __exit__(self, *error: object) -> None:
        sys.meta_path.remove(self)
        for owner, name, original in self._undo:
            setattr(owner, name, original)
        self.searched.update(name.partition(".")[0] for name in sys.modules)
        self._find_generators()
        for names in map(namespace, list(sys.modules.values())):
            self._paths += [(names, name) for name, it in names.items() if type(it) is str and self._root in it]

    def find_spec(self, name: str, path: object = None, target: object = None) -> None:
        self.searched.add(name.partition(".")[0])

    def _replace(self, owner: object, name: str, new: object) -> None:
        self._undo.append((owner, name, getattr(owner, name)))
        setattr(owner, name, new)

    def run_import(self, module: str, names: list[str]) -> None:
        """Runs `from module import names`.

        Raises:
            Unsafe: A fork would differ from a new process.
        """
        top = module.partition(".")[0]
        is_library = module.startswith("meson.callbacks") if top == "meson" else _is_library(top)
        if is_library:
            self._watch_seeds()
        self._variables.clear()
        imported = __import__(module, fromlist=names)
        for name in names:
            if name != "*":
                getattr(imported, name)
        if self._variables:
            raise Unsafe(f"it reads the variable {self._variables[0]}")
        if is_library:
            self._check_process()
            self._check_objects()

    def _check_process(self) -> None:
        # CUDA has open devices and threads after its first use.
        if opened := {path for _, path in _open_files() - self._files} - _HARMLESS_FILES:
            raise Unsafe(f"it keeps {min(opened)} open")
        if _shared_memory() - self._shared:
            raise Unsafe("it has memory that all forks would share")
        if _threads():
            # OpenBLAS ends its threads before a fork, and starts them again when it needs them.
            pid = os.fork()
            if pid == 0:
                os._exit(0)
            os.waitpid(pid, 0)
            if _remaining_threads():
                raise Unsafe("it starts a thread")
        if _signal.getsignal(_signal.SIGCHLD) != _signal.SIG_DFL:
            raise Unsafe("it handles SIGCHLD")
        try:
            os.waitpid(-1, os.WNOHANG)
        except ChildProcessError:
            pass
        else:
            raise Unsafe("it starts a process")
        if os.listdir(os.path.join(self._root, "work")) not in ([], [".python-version"]):
            raise Unsafe("it writes to the working directory")

    def _check_objects(self) -> None:
        finalizers = getattr(sys.modules.get("weakref"), "finalize", None)
        for finalizer in getattr(finalizers, "_registry", {}).values():
            if getattr(finalizer.func, "__module__", "") == "tempfile":
                raise Unsafe("it creates a temporary folder")
        if self._seeded.get(getattr(sys.modules["random"], "_inst", None)) is False:
            # Python gives this generator a new seed in each fork.
            raise Unsafe("it sets the seed of `random`")
        if "pathlib" in sys.modules:
            path = sys.modules["pathlib"].PurePath
            for names in map(namespace, list(sys.modules.values())):
                if any(issubclass(type(it), path) and self._root in str(it) for it in list(names.values())):
                    raise Unsafe("it stores the working directory")

    def _watch_seeds(self) -> None:
        import random

        if any(owner is random for owner, _, _ in self._undo):
            return
        original = random.Random.seed

        def seed(generator: random.Random, a: Any = None, *more: Any, **named: Any) -> None:
            self._seeded[generator] = a is None
            original(generator, a, *more, **named)

        self._replace(random.Random, "seed", seed)
        self._replace(random, "seed", random._inst.seed)

    def _find_generators(self) -> None:
        """Finds the generators of random numbers that have their seeds from the system."""
        self._renewals += [generator.seed for generator, is_random in self._seeded.items() if is_random]
        numpy = sys.modules.get("numpy.random")
        if numpy:
            for it in gc.get_objects():
                if issubclass(type(it), numpy.BitGenerator):
                    entropy = getattr(it._seed_seq, "entropy", None)
                    if isinstance(entropy, int) and entropy > _LARGEST_CHOSEN_SEED:
                        self._renewals.append(lambda bits=it: bits.__init__())  # type: ignore[misc]
        torch = getattr(sys.modules.get("torch"), "default_generator", None)
        if torch and torch.initial_seed() > _LARGEST_CHOSEN_SEED:
            self._renewals.append(torch.seed)

    def renew(self, root: str) -> None:
        """Gives a fork its own random numbers, and its own paths. `root` is the folder of its attempt."""
        for renewal in self._renewals:
            renewal()
        for names, name in self._paths:
            names[name] = names[name].replace(self._root, root)
        if processes := sys.modules.get("multiprocessing.process"):
            processes.current_process().authkey = os.urandom(32)


def _is_library(package: str) -> bool:
    """Returns false for a module of Python itself."""
    from importlib.util import find_spec

    spec = find_spec(package)
    places = [spec.origin] if spec and spec.origin else list(spec and spec.submodule_search_locations or ())
    if all(place in ("built-in", "frozen") or is_standard(place) for place in places):
        return False
    if not all(map(is_installed, places)):
        raise Unsafe("it is code of the user")
    return True


def _open_files() -> set[tuple[str, str]]:
    links = [f"/proc/self/fd/{number}" for number in os.listdir("/proc/self/fd")]
    return {(link, os.readlink(link)) for link in links if os.path.lexists(link)}


def _shared_memory() -> set[bytes]:
    with open("/proc/self/maps", "rb") as file:
        return {line for line in file if b" rw-s " in line or b" rwxs " in line}


def _threads() -> set[str]:
    """Returns the names of the other threads."""
    names = set()
    for thread in set(os.listdir("/proc/self/task")) - {str(os.getpid())}:
        try:
            with open(f"/proc/self/task/{thread}/comm", errors="replace") as file:
                names.add(file.read().strip())
        except OSError:
            continue
    return names - _HARMLESS_THREADS


def _remaining_threads() -> bool:
    """Returns whether threads stay. The kernel lists a joined thread for another moment."""
    import time

    for _ in range(10):
        if not _threads():
            return False
        time.sleep(0.005)
    return True
