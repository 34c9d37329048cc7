"""What `forks` and `warm` share: their socket to the executor, and the start of an attempt in a running process.

Each message is a line of JSON. crates/executor/src/runtimes/reuse has the other side.
"""

from __future__ import annotations

import _socket
import ctypes
import json
import os
import sys
from itertools import takewhile

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

libc = ctypes.CDLL(None, use_errno=True)

# From <sched.h> and <sys/mount.h>.
_CLONE_NEWNS = 0x20000
_MS_RDONLY, _MS_REMOUNT, _MS_BIND, _MS_REC, _MS_SLAVE = 1, 32, 1 << 12, 1 << 14, 1 << 19
_MNT_DETACH = 2
_DECODER = json.JSONDecoder()
_STANDARD = os.path.join(os.path.dirname(os.__file__), "")


class Channel:
    """The socket that the executor has passed as standard input. The step gets an empty input instead."""

    def __init__(self) -> None:
        self._socket = _socket.socket(fileno=os.dup(0))
        empty = os.open(os.devnull, os.O_RDONLY)
        os.dup2(empty, 0)
        os.close(empty)

    def receive(self) -> tuple[Any, list[int]]:
        """Returns the next request with its file descriptors. The request is `None` if the executor has left."""
        parts: list[bytes] = []
        descriptors: list[int] = []
        while not parts or not parts[-1].endswith(b"\n"):
            part, attached, _, _ = self._socket.recvmsg(1 << 14, 256, _socket.MSG_CMSG_CLOEXEC)
            if not part:
                return None, []
            parts.append(part)
            for _, _, numbers in attached:
                descriptors += memoryview(numbers).cast("i")
        return _DECODER.raw_decode(b"".join(parts).decode())[0], descriptors

    def send(self, message: object) -> None:
        """Sends a value. Bytes are JSON already."""
        self._socket.sendall((message if isinstance(message, bytes) else json.dumps(message).encode()) + b"\n")

    def fileno(self) -> int:
        return self._socket.fileno()

    def close(self) -> None:
        self._socket.close()


def set_variables(variables: dict[str, str]) -> None:
    """Does the same as `os.environ.update` in a fraction of its time."""
    known: dict[bytes, bytes] = os.environ._data  # type: ignore[attr-defined]
    encoding = sys.getfilesystemencoding()
    for name, text in variables.items():
        key, value = name.encode(encoding, "surrogateescape"), text.encode(encoding, "surrogateescape")
        if known.get(key) != value:
            os.putenv(key, value)
            known[key] = value


def variables() -> dict[str, str]:
    """Returns a copy of `os.environ`. The observer does not count this as a read of the step."""
    known: dict[bytes, bytes] = os.environ._data  # type: ignore[attr-defined]
    return {os.fsdecode(name): os.fsdecode(value) for name, value in known.items()}


def is_installed(path: str) -> bool:
    """Returns whether a file belongs to a package that pip or `requirements` has installed, but not as editable."""
    if "/site-packages/" in path or "/dist-packages/" in path:
        return True
    # See `environment`.
    return "MESON_PYTHON" in os.environ and any(it.endswith("/packages") and path.startswith(it) for it in sys.path)


def is_standard(path: str) -> bool:
    """Returns whether a file belongs to Python itself."""
    return path.startswith(_STANDARD) and not is_installed(path)


def namespace(module: object) -> dict[str, Any]:
    """Returns the global names of an entry of `sys.modules`. Unlike `vars`, this does not load a lazy module."""
    try:
        names: dict[str, Any] = object.__getattribute__(module, "__dict__")
    except AttributeError:
        return {}
    return names


def last_module() -> str:
    return next(reversed(sys.modules))


def modules_after(last: str) -> list[str]:
    """Returns the modules that were imported after this one. In a fork, reading all names would copy their pages."""
    return [*takewhile(last.__ne__, reversed(sys.modules))]


class Sources:
    """Notices changes of the imported files, and of the folders in which Python finds packages."""

    def __init__(self, own: str, inherited: Sources | None = None) -> None:
        # Only the executor writes to these folders.
        self._fixed = (own, os.path.dirname(os.path.dirname(os.path.dirname(__file__))))
        # Python lists this archive of its own modules, although it rarely exists.
        self._archive = "/python{}{}.zip".format(*sys.version_info)
        self._versions: dict[str, object] = dict(inherited._versions) if inherited else {}
        self._modules = 0
        self._run: str = inherited._run if inherited else ""

    def add_imported(self) -> None:
        if self._modules == len(sys.modules):
            return
        self._modules = len(sys.modules)
        files = [namespace(module).get("__file__") for module in list(sys.modules.values())]
        for path in [*sys.path, *files]:
            is_new = isinstance(path, str) and path not in self._versions and not path.endswith(self._archive)
            if is_new and path and not path.startswith(self._fixed) and not is_standard(path):
                self._versions[path] = file_version(path)

    def have_changed(self, run: str) -> bool:
        """Checks the files once for each run, because there can be thousands. An installation also changes a folder."""
        paths = sys.path if run == self._run else self._versions
        self._run = run
        return any(file_version(path) != self._versions[path] for path in paths if path in self._versions)


def file_version(path: str) -> object:
    try:
        file = os.stat(path)
    except OSError:
        return None
    return file.st_ino, file.st_size, file.st_mtime_ns


def separate_mounts() -> None:
    """Moves this thread and its later threads to a mount namespace. See `protect_folders` in the executor."""
    _check(libc.unshare(_CLONE_NEWNS))
    _mount(None, b"/", _MS_REC | _MS_SLAVE)


def protect(folder: str) -> None:
    """Makes a folder read-only, also for root. Needs `separate_mounts`."""
    if not os.statvfs(folder).f_flag & os.ST_RDONLY:
        path = os.fsencode(folder)
        _mount(path, path, _MS_BIND)
        _mount(None, path, _MS_BIND | _MS_REMOUNT | _MS_RDONLY)


def release(folder: str) -> None:
    """Undoes `protect`, unless the cache has deleted the folder."""
    libc.umount2(os.fsencode(folder), _MNT_DETACH)


def _mount(source: bytes | None, target: bytes, flags: int) -> None:
    _check(libc.mount(source, target, None, ctypes.c_ulong(flags), None))


def _check(result: int) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), f"cannot protect the inputs: {os.strerror(ctypes.get_errno())}")


def flush() -> None:
    """Writes the buffered output of Python and of C."""
    for stream in (sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__):
        if stream is not None and not getattr(stream, "closed", False):
            stream.flush()
    libc.fflush(None)
