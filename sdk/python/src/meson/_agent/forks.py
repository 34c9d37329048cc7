"""A template: a process that imports libraries once, and forks a process for each attempt. It never runs a step.

The executor starts this module in an empty folder, without the variables of an attempt. Its requests:

    plan   returns the imports with which a step begins; see `preload`
    load   runs these imports; `fork_safety` refuses those whose state a fork would lose or share
    fork   starts an attempt, or a `warm` process; the template later writes its end to a pipe
"""

from __future__ import annotations

import _io
import _signal  # type: ignore[import-not-found]
import atexit
import builtins
import fcntl
import gc
import os
import select
import sys
from importlib.machinery import SourceFileLoader
from types import ModuleType

from .. import _imported_early
from .._runtime import entry_points, seeds  # noqa: F401 (forks in loops need `seeds`)
from .._runtime.channel import (
    Channel,
    Sources,
    flush,
    is_installed,
    last_module,
    libc,
    modules_after,
    namespace,
    protect,
    separate_mounts,
    set_variables,
    variables,
)
from .._runtime.compiled import Compiled
from .._runtime.fork_safety import Unsafe, Watcher
from .._runtime.observer import SWITCH, send
from .._runtime.sitecustomize import offer_stacks
from . import call

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, NoReturn

# The size of `sigset_t` and of `signalfd_siginfo`.
_SIGNAL_BYTES = 128
_ALWAYS_READ = ("VALUES", "ITERATION", "START", "GANG_RANK", "OUTPUT", "SANDBOX", "SAVE", "RUNTIME_USED_AGAIN")
# Only these matter in `_imported_early`. The names of all packages would copy a hundred pages.
_TABLE_LIBRARIES = {"pandas", "polars", "pyarrow"}


class Template:
    def __init__(self) -> None:
        self._channel = Channel()
        self._root = os.path.dirname(os.getcwd())
        self._sources = Sources(self._root)
        self._watcher = Watcher(self._root)
        self._compiled = Compiled(self._root)
        self._pristine = variables()
        # The packages that each import has added.
        self._added: list[set[str]] = []
        self._last_module = ""
        # The pipes for the ends of the running attempts, by pid.
        self._running: dict[int, int] = {}
        self._with_root: dict[str, str] = {}
        # Libraries may keep a reference to `__main__`, so attempts fill this module instead of replacing it.
        self._own, self._main = sys.modules["__main__"], ModuleType("__main__")
        vars(self._main).update(__file__=call.__file__, __builtins__=builtins)
        sys.modules["__main__"] = self._main

    def serve(self) -> Any:
        """Answers requests. Returns only in the process of an attempt, with its request."""
        self._ended = libc.signalfd(-1, (1 << _signal.SIGCHLD - 1).to_bytes(_SIGNAL_BYTES, "little"), os.O_CLOEXEC)
        events = select.poll()
        events.register(self._ended, select.POLLIN)
        events.register(self._channel, select.POLLIN)
        while True:
            if self._ended in dict(events.poll()):
                self._report_ends()
                continue
            request, descriptors = self._channel.receive()
            if request is None:
                os._exit(0)
            if "plan" in request:
                self._plan(request["plan"])
            elif "load" in request:
                self._channel.send(self._load(**request["load"]))
            elif self._fork(request["fork"], descriptors):
                return request["fork"]
            for descriptor in set(descriptors).difference(self._running.values()):
                os.close(descriptor)

    def _report_ends(self) -> None:
        """Writes the status, the milliseconds of processor time and the peak memory in KiB of each ended attempt."""
        os.read(self._ended, _SIGNAL_BYTES)
        while self._running:
            pid, status, usage = os.wait4(-1, os.WNOHANG)
            if pid == 0:
                return
            pipe = self._running.pop(pid)
            try:  # noqa: SIM105
                os.write(pipe, b"%d %d %d" % (status, (usage.ru_utime + usage.ru_stime) * 1000, usage.ru_maxrss))
            except BrokenPipeError:
                pass
            os.close(pipe)

    def _plan(self, request: Any) -> None:
        """Reads the code in another process, so that later attempts inherit nothing of it."""
        pid = os.fork()
        if pid == 0:
            try:
                from .._runtime.preload import plan

                send(SWITCH)
                path = [entry.replace(self._root, request["root"]) for entry in sys.path]
                os.chdir(os.path.join(request["root"], "work"))
                self._channel.send({"planned": plan(request["argv"], path, request["values"])})
                os._exit(0)
            finally:
                os._exit(1)
        if os.waitpid(pid, 0)[1] != 0:
            self._channel.send({"cold": "cannot read the code of the step"})

    def _load(self, imports: list[list[str]], is_function: bool, pid: int) -> object:
        if pid != os.getpid():
            return {"cold": "python3 is a program that starts Python as another process"}
        if is_function:
            call.handle_signals()
            # Each attempt with a list or an object among its arguments needs it.
            __import__("meson._runtime.mutation")
            # Each attempt reads these. The observer then reports them only once.
            for name in _ALWAYS_READ:
                os.environ.get(f"MESON_{name}")
        with self._watcher as watcher:
            for index, (module, *names) in enumerate(imports):
                before = _packages()
                try:
                    watcher.run_import(module, names)
                except BaseException as error:
                    reason = str(error) if isinstance(error, Unsafe) else f"it raises {type(error).__name__}"
                    return {"refused": {"index": index, "reason": f"{module}: {reason}"}}
                self._added.append(_packages() - before)
        entry_points.share(self._root)
        self._compiled.serve_imports()
        self._sources.add_imported()
        self._last_module = last_module()
        self._with_root = {name: value for name, value in variables().items() if self._root in value}
        flush()
        _signal.pthread_sigmask(_signal.SIG_BLOCK, [_signal.SIGCHLD])
        # The first call creates many types.
        compile("", "", "exec")
        # Otherwise, each collection in an attempt would copy all pages with objects.
        gc.collect()
        gc.freeze()
        return "ready"

    def _fork(self, request: Any, descriptors: list[int]) -> bool:
        """Returns true in the new process."""
        if self._sources.have_changed(request["variables"]["MESON_RUN"]):
            self._channel.send("outdated")
            return False
        if hidden := self._watcher.searched.intersection(request["modules"]):
            self._channel.send({"cold": f"the module {min(hidden)} of the step replaces another one"})
            return False
        handler = _signal.getsignal(_signal.SIGTERM)
        pid = os.fork()
        if pid != 0:
            self._running[pid] = descriptors[0]
            self._channel.send(b'{"forked":%d}' % pid)
            return False
        if callable(handler):
            # `call` removes its handler after each fork, for the sake of process pools.
            _signal.signal(_signal.SIGTERM, handler)
        if request["is_warm"]:
            socket = descriptors.pop()
            os.dup2(socket, 0)
            os.close(socket)
        self._enter(request, *descriptors)
        return True

    def _enter(self, request: Any, end: int, stdout: int, stderr: int, cgroup: int | None = None) -> None:
        """Gives this process what the executor gives a new one."""
        os.setsid()
        # The kernel kills this process when the executor closes the pipe, or dies: see F_SETSIG in fcntl(2).
        fcntl.fcntl(end, fcntl.F_SETOWN, os.getpid())
        fcntl.fcntl(end, fcntl.F_SETSIG, _signal.SIGKILL)
        fcntl.fcntl(end, fcntl.F_SETFL, os.O_ASYNC)
        if cgroup is not None:
            os.write(cgroup, b"0")
            os.close(cgroup)
        os.dup2(stdout, 1)
        os.dup2(stderr, 2)
        self._channel.close()
        for descriptor in (stdout, stderr, self._ended, *self._running.values()):
            os.close(descriptor)
        _signal.pthread_sigmask(_signal.SIG_UNBLOCK, [_signal.SIGCHLD])
        root = request["root"]
        send(SWITCH, f"{root}/reads")
        os.chdir(f"{root}/work")
        self._compiled.enter(os.getcwd())
        set_variables({name: value.replace(self._root, root) for name, value in self._with_root.items()})
        set_variables(request["variables"])
        offer_stacks()
        for entry in sys.path:
            if entry.startswith(self._root):
                sys.path_importer_cache.pop(entry, None)
        sys.path[:] = [entry.replace(self._root, root) for entry in sys.path]
        self._watcher.renew(root)
        if request["read_only"]:
            separate_mounts()
            for folder in request["read_only"]:
                protect(folder)

    def run(self, request: Any) -> NoReturn:
        """Runs the command of an attempt, as `python3` would."""
        argv = request["argv"]
        if hasattr(sys, "orig_argv"):
            sys.orig_argv[1:] = argv[1:]
        code: object = 0
        try:
            if argv[1] == "-m":
                self._call(request)
            else:
                self._run_script(argv[1:])
        except SystemExit as exit:
            code = exit.code or 0
        if isinstance(code, int) and 0 <= code < 256:
            self._exit_quickly(code)
        # Frozen objects would outlive their libraries, and nanobind reports those as leaks.
        gc.unfreeze()
        raise SystemExit(code)

    def _call(self, request: Any) -> None:
        vars(self._main).update(__spec__=call.__spec__, __package__=call.__package__)
        call._START = os.getcwd()
        step = call.Call(request["argv"][3:])
        early = self._added[request["before_call"] :]
        _imported_early.update(*(it & _TABLE_LIBRARIES for it in early))
        state = dict(os.environ._data) if any(early) else None  # type: ignore[attr-defined]

        def needs_cold_start() -> bool:
            _imported_early.clear()
            return state is not None and os.environ._data != state  # type: ignore[attr-defined]

        if request["is_warm"]:
            from .warm import serve

            serve(step, self._sources, needs_cold_start)
        else:
            step.run(lambda: self._start_cold(request) if needs_cold_start() else None)

    def _start_cold(self, request: Any) -> NoReturn:
        """Starts again, because an argument has loaded a module that sets variables for the imports of the function.

        The function has not begun, and `preload` has seen that the code until now has no effects.
        """
        cold = {name: value.replace(self._root, request["root"]) for name, value in self._pristine.items()}
        cold.update(request["variables"], MESON_START="cold")
        os.execve(sys.executable, [sys.executable, *request["argv"][1:]], cold)

    def _run_script(self, argv: list[str]) -> None:
        path = os.path.abspath(argv[0])
        sys.argv[:] = argv
        sys.path[0] = os.path.dirname(os.path.realpath(path))
        names = vars(self._main)
        names.update(__file__=path, __cached__=None, __annotations__={}, __loader__=SourceFileLoader("__main__", path))
        try:
            with open(path, "rb") as file:
                source = file.read()
            exec(self._compiled.code(source, path), names)
        except Exception as error:
            # The first calls belong to this package.
            while error.__traceback__ and error.__traceback__.tb_frame.f_globals is not names:
                error.__traceback__ = error.__traceback__.tb_next
            sys.last_value = error
            sys.excepthook(type(error), error, error.__traceback__)
            raise SystemExit(1) from None

    def _exit_quickly(self, code: int) -> None:
        """Ends the process without taking the libraries apart, which often takes longer than the step.

        Returns if something may depend on that: a thread, an object with a finalizer, or a further library.
        """
        threading = sys.modules.get("threading")
        if threading and threading.active_count() > 1:
            return
        new = [namespace(sys.modules[name]) for name in modules_after(self._last_module)]
        own = [names for names in new if str(names.get("__file__")).startswith(os.environ.get("MESON_SANDBOX", "\0"))]
        if any("." not in str(it.get("__name__")) and is_installed(str(it.get("__file__"))) for it in new):
            return
        if threading:
            threading._shutdown()
        atexit._run_exitfuncs()
        if _has_finalizers():
            gc.collect()
            if _has_finalizers():
                return
        # Objects of extensions clean up when their last reference is gone.
        for names in [vars(self._main), *own]:
            names.clear()
        try:
            flush()
        except Exception:
            return
        os._exit(code)


def _has_finalizers() -> bool:
    """Returns whether an object that the attempt has created has `__del__`, like an open file."""
    objects = gc.get_objects()
    kinds = {kind for kind in set(map(type, objects)) if hasattr(kind, "__del__")}
    return bool(kinds) and any(type(it) in kinds and not _is_closed(it) for it in objects)


def _is_closed(value: object) -> bool:
    try:
        return isinstance(value, _io._IOBase) and value.closed
    except Exception:
        return False


def _packages() -> set[str]:
    return {name for name in sys.modules if "." not in name}


if __name__ == "__main__":
    _template = Template()
    _template.run(_template.serve())
