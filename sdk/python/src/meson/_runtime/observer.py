"""Reports what a Python process of a step reads, so that a later run knows whether its result is still right.

The executor copies this file to `_meson_observer.py`, which `sitecustomize` imports. It imports nothing of the package.
Each process appends entries to the file `reads` in its task folder: a letter, a name, and a zero byte.

    b      the process is observed                        s      it has started another program
    v      a variable, or `*`                             f      a path of the project that it has looked for or listed
    r, p   an outside path that it has read, or probed    i      the first file of an installed package
    w, a   an outside file that it has written, or grown  x      an outside path that it has deleted
    l      it has listed the variables                    n      it has imported a library that reads files natively
    !      entries are missing                            d      the stamp of a file of SQLite, a colon, and its path

A script also reports where it meets the limits of its copy. These paths start at the working directory.

    m      a path that it has missed                      L      a folder that it has listed
    o      a path above the copy that it has written      u      it has missed a path with `..`
    c      it has used the copy of another attempt

crates/executor/src/attempt/reads has the other side, and sees for itself which files of the project are opened.
Any name may be a secret. The executor hides it in the record, and overwrites this file.
"""

from __future__ import annotations

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from types import CodeType, FrameType
    from typing import Any

# A folder with more noted entries stands for all of them.
_PER_FOLDER = 32
_MAX_ENTRIES = 20_000
# The limit for all texts that the observer keeps in memory.
_MAX_CHARACTERS = 1 << 23
# No path can exceed PATH_MAX and NAME_MAX of Linux. Such a text is data, like an image in base64.
_PATH_MAX, _NAME_MAX = 4096, 255
# The limit for each kind of change. They are only samples.
_MAX_CHANGES = 1_000
_MAX_MISSES = 4_000
_TOO_LONG = 1 << 27
_LIBRARY = os.path.join(os.path.dirname(__file__), "")
_STANDARD = os.path.join(os.path.dirname(os.__file__), "")
# These differ between the machines of a cluster.
_SYSTEM = ("/proc/", "/sys/", "/dev/", "/etc/", "/lib/", "/lib64/", "/bin/", "/usr/lib", "/usr/share/", "/usr/bin/")
_STARTS = ("subprocess.Popen", "os.system", "os.exec", "os.posix_spawn", "os.spawn", "pty.spawn")
# Their programs, like `uname -p` at the import of h5py, only describe the machine.
_ASK_THE_SYSTEM = ("platform", "ctypes.util")
# Their native code opens files.
_NATIVE = {"h5py", "tables", "netCDF4", "duckdb", "_duckdb", "cv2", "safetensors", "lightgbm", "xgboost", "catboost"}
_NATIVE |= {"tensorflow", "onnxruntime", "faiss", "lmdb", "rasterio", "osgeo", "fiona", "pyogrio", "soundfile", "av"}
_NATIVE |= {"tokenizers", "sentencepiece", "fasttext", "llama_cpp", "SimpleITK", "apsw", "_dbm", "_gdbm", "pyarrow._fs"}
_WRITES = os.O_WRONLY | os.O_RDWR
_open, _stat = os.open, os.stat
_MAKEDIRS = getattr(os.makedirs, "__code__", None)


def _package_start(path: str) -> int:
    """Returns the position of the package's name in the path of an installed file, or 0."""
    found = max(path.rfind("/site-packages/"), path.rfind("/dist-packages/"))
    return found + len("/site-packages/") if found >= 0 else 0


def _is_path(text: str) -> bool:
    if len(text) >= _PATH_MAX or "\0" in text:
        return False
    return len(text) <= _NAME_MAX or max(map(len, text.split("/"))) <= _NAME_MAX


def _exists(path: str) -> bool:
    try:
        return bool(_stat(path))
    except OSError:
        return False


def _starts_in(folders: tuple[str, ...]) -> bool:
    try:
        return f"{os.getcwd()}/".startswith(folders)
    except OSError:
        return False


def _is_in_copy(path: str, own: tuple[str, ...]) -> bool:
    """The copy of an attempt is `tasks/RUN.STEP.ATTEMPT/work` on each agent. Slurm has one around the `own`."""
    start, *others = path.split("/tasks/")
    for rest in others:
        task, _, below = rest.partition("/")
        is_copy = task.count(".") >= 2 and f"{below}/".startswith("work/")
        if is_copy and not any(it.startswith(f"{start}/tasks/{task}/work/") for it in own):
            return True
        start += f"/tasks/{rest}"
    return False


def _is_making_folders() -> bool:
    """`os.makedirs` looks for the parents of a new folder."""
    frame: FrameType | None = sys._getframe(1)
    for _ in range(5):
        frame = frame and frame.f_back
        if frame and frame.f_code is _MAKEDIRS:
            return True
    return False


def _real_root(root: str) -> str:
    """Returns the task folder without links. The working directory has none, and `realpath` is slow in a fork."""
    try:
        return root if os.getcwd() == f"{root}/work" else os.path.realpath(root)
    except OSError:
        return os.path.realpath(root)


class Observer:
    """Keeps its entries until `begin` finds a task folder. A fork server has none, and its forks report for it."""

    def __init__(self) -> None:
        self._file = ""
        self._seen: dict[str, None] = {"b": None}
        # The working directories, and the folders that do not concern the step.
        self._work: tuple[str, ...] = ()
        self._ignored: tuple[str, ...] = (*_SYSTEM, _LIBRARY, _STANDARD)
        # The folders that stand for all their files, and the known entries of the others.
        self._trees: tuple[str, ...] = ()
        self._entries: dict[str, set[str]] = {}
        self._packages: tuple[str, ...] = ()
        self._changes = {"w": 0, "a": 0, "x": 0}
        # The folders of all tasks, if the step is a script.
        self._tasks: tuple[str, ...] = ()
        self._misses = 0
        self._characters = 0
        self._databases: set[str] = set()

    def begin(self) -> None:
        if root := os.environ.get("MESON_SANDBOX"):
            roots = {root, _real_root(root)}
            self._work = tuple(f"{it}/work/" for it in roots)
            self._ignored += tuple(f"{it}/" for it in roots)
            self._tasks = tuple(f"{os.path.dirname(it)}/" for it in roots if "MESON_WORKDIR" in os.environ)
            self._file = f"{root}/reads"
            self._write("\0".join(self._seen))

    def _write(self, text: str) -> None:
        try:
            descriptor = _open(self._file, os.O_WRONLY | os.O_APPEND)
            try:
                content = f"{text}\0".encode(errors="surrogatepass")
                if os.write(descriptor, content) < len(content):
                    raise OSError
            finally:
                os.close(descriptor)
        except OSError:
            self._give_up()

    def _give_up(self) -> None:
        """Marks the report as incomplete. This needs no descriptor and no space, and later entries do not undo it."""
        file, self._file = self._file, ""
        try:
            os.truncate(file, _TOO_LONG)
        except OSError:
            try:
                os.unlink(file)
            except OSError:
                return

    def _is_full(self) -> bool:
        return len(self._seen) >= _MAX_ENTRIES or self._characters >= _MAX_CHARACTERS

    def note(self, entry: str) -> None:
        entry = "!" if self._is_full() else entry
        if entry not in self._seen and "\0" not in entry:
            self._characters += len(entry)
            self._seen[entry] = None
            if self._file:
                self._write(entry)

    def note_path(self, kind: str, given: Any, end: str = "") -> None:
        """`end` is `/` for a listing, and `/**` for all files below a folder."""
        try:
            path = written = os.fsdecode(given)
            if not _is_path(path):
                return
            if not path.startswith("/") or "/." in path or "//" in path or path.endswith("/"):
                path = os.path.abspath(path)
        except (TypeError, ValueError, OSError):
            return
        if self._tasks and kind != "x" and self._misses < _MAX_MISSES:
            self._note_limit(kind, path, end, written)
        if f"{path}/".startswith(self._work):
            work = next(it for it in self._work if f"{path}/".startswith(it))
            if kind in "rp" and (end or len(path) > len(work)) and not path.startswith(self._trees):
                self._note_read("f", path, len(work), "")
        elif f"{path}/".startswith(self._ignored) or "/.cache/" in path or _package_start(f"{path}/"):
            return
        elif kind in self._changes:
            self._changes[kind] += kind + path not in self._seen
            if self._changes[kind] < _MAX_CHANGES:
                self.note(kind + path)
        # What the step has created is not its input.
        elif not path.startswith(self._trees) and f"w{path}" not in self._seen:
            self._note_read(kind, path, 0, end)

    def _note_limit(self, kind: str, path: str, end: str, written: str) -> None:
        """Notes what may be different in the real folder of a script."""
        work = next((it for it in self._work if f"{path}/".startswith(it)), "")
        has_dots = written.startswith("..") or "/../" in written
        # The folders above the copy are those of Meson, and then those of the agent.
        is_above = not work and any(path.startswith(os.path.dirname(it[:-1])) for it in self._tasks)
        is_above |= not work and written.startswith("..") and _starts_in(self._work)
        if not work and _is_in_copy(path, self._work):
            entries = ["c"]
        elif not (work or is_above):
            return
        elif kind in "wa":
            is_beside = path.startswith(self._tasks) and not path.startswith(self._ignored)
            entries = [f"o{self._relative(path)}"] * (is_above and (has_dots or is_beside))
        elif _exists(path):
            entries = [f"L{path[len(work) :]}"] * bool(work and end)
        else:
            entries = [] if _is_making_folders() else [f"m{self._relative(path)}", *["u"] * (is_above and has_dots)]
        for entry in entries:
            self._misses += entry not in self._seen
            self.note(entry)

    def _relative(self, path: str) -> str:
        return min((os.path.relpath(path, it) for it in self._work), key=len)

    def _note_read(self, kind: str, path: str, start: int, end: str) -> None:
        """`start` is the length of the part that an entry leaves out."""
        if kind + path[start:] + end in self._seen:
            return
        self.note(kind + path[start:] + end)
        while len(path) > max(start, 1) and not self._is_full():
            self._characters += len(path)
            path, _, name = path.rpartition("/")
            names = self._entries.setdefault(path, set())
            if name in names:
                return
            names.add(name)
            if len(names) > _PER_FOLDER and path:
                self._trees = (*(it for it in self._trees if not it.startswith(f"{path}/")), f"{path}/")
                self.note(f"f{path[start:]}" if start else f"r{path}/**")
        if self._is_full():
            self.note("!")

    def _opened(self, path: Any, mode: Any, flags: int) -> None:
        # Most reads of a large data set end here.
        if not flags & _WRITES and isinstance(path, str) and path.startswith(self._trees) and "/." not in path:
            return
        if not flags & os.O_WRONLY and not flags & (os.O_TRUNC | os.O_EXCL) and not _is_import(sys._getframe(1)):
            self.note_path("r", path)
        if flags & _WRITES and not _is_import(sys._getframe(1)):
            self.note_path("w" if flags & (os.O_TRUNC | os.O_EXCL) else "a", path)

    def _note_data(self, kind: str, path: str) -> None:
        if os.path.isdir(path):
            self.note_path(kind, path, "/**")
        elif os.path.exists(path):
            self.note_path(kind, path)

    def _connected(self, database: Any) -> None:
        """SQLite may read or write. Its newest rows can be in a second file."""
        path = os.fsdecode(database)
        if path.startswith("file:"):
            from urllib.parse import unquote, urlsplit

            path = unquote(urlsplit(path).path)
        if path not in ("", ":memory:"):
            self._note_database(os.path.abspath(path))
            self._note_database(f"{os.path.realpath(path) if os.path.islink(path) else os.path.abspath(path)}-wal")

    def _note_database(self, path: str) -> None:
        """Only the stamp before the first connection shows whether the step writes. See `version` in stamps.rs."""
        self.note_path("p", path)
        if path in self._databases or (f"p{path}" not in self._seen and f"w{path}" not in self._seen):
            return
        self._databases.add(path)
        try:
            status = _stat(path)
            seconds, rest = divmod(status.st_mtime_ns, 10**9)
            self.note(f"d{status.st_size} {seconds}.{rest}:{path}")
        except OSError:
            self.note(f"dnone:{path}")

    def _linked(self, source: Any, link: Any, *folders: int) -> None:
        """Reads through a link do not name the real path."""
        self._note_data("r", os.path.join(os.path.dirname(os.fsdecode(link)), os.fsdecode(source)))

    def _listed(self, path: Any) -> None:
        if not _is_import(sys._getframe(1)):
            folder = _below(path, ".", sys._getframe(1)) if isinstance(path, int) else path or "."
            self.note_path("r", folder, "/")

    def _loaded(self, path: str) -> None:
        if path.startswith(self._packages) or not path.startswith("/") or path.startswith(self._work):
            return
        if not _package_start(path):
            self.note_path("r", path)
        elif not path.startswith(_LIBRARY):
            self._packages += (path[: -len("__init__.py")] if path.endswith("/__init__.py") else path,)
            self.note(f"i{path}")

    def _imported(self, name: str, extension: str | None, *_: object) -> None:
        if name in _NATIVE or name.partition(".")[0] in _NATIVE:
            self.note("n")
        self._loaded(extension or "")

    def _executed(self, code: CodeType) -> None:
        self._loaded(getattr(code, "co_filename", ""))

    def _removed(self, path: Any, folder: int | None = None) -> None:
        if folder in (None, -1) and not _is_import(sys._getframe(1)):
            self.note_path("x", path)

    def _renamed(self, source: Any, target: Any, *folders: int) -> None:
        if not _is_import(sys._getframe(1)):
            self.note_path("x", source)
            self.note_path("w", target)

    def _started(self, *_: object) -> None:
        frame = sys._getframe(1).f_back
        while frame and frame.f_globals.get("__name__") == "subprocess":
            frame = frame.f_back
        if not frame or frame.f_globals.get("__name__") not in _ASK_THE_SYSTEM:
            self.note("s")

    def install(self) -> None:
        """See https://docs.python.org/3/library/audit_events.html. The events that begin with `meson.` are our own."""
        handlers: dict[str, Callable[..., object]] = {
            "open": self._opened,
            "exec": self._executed,
            "import": self._imported,
            "os.symlink": self._linked,
            "os.link": lambda source, *_: self.note_path("r", source),
            "os.mkdir": lambda path, *_: self.note_path("a", path),
            "os.rename": self._renamed,
            "sqlite3.connect": self._connected,
            "meson.attempt": self.begin,
            "meson.parameter": lambda name: self.note("vMESON_PARAM_" + name.upper().replace("-", "_")),
            **dict.fromkeys(("os.listdir", "os.scandir"), self._listed),
            **dict.fromkeys(("os.remove", "os.rmdir", "shutil.rmtree"), self._removed),
            **dict.fromkeys(_STARTS, self._started),
        }

        def hook(event: str, arguments: tuple[Any, ...]) -> None:
            if event in handlers:
                try:
                    handlers[event](*arguments)
                except (TypeError, ValueError, AttributeError):
                    self.note("!")

        self.begin()
        sys.addaudithook(hook)
        self._watch_variables()
        for name in ("stat", "lstat", "access"):
            setattr(os, name, _Probe(getattr(os, name)))
        os.open = _Open(os.open)
        self._watch_expansions()

    def _watch_expansions(self) -> None:
        """Arrow and Polars pass each path to `os.path.expanduser` before their native code reads or writes."""
        expand = os.path.expanduser

        @_untraced
        def note_found(found: Any) -> None:
            caller = sys._getframe(1).f_back
            if caller and str(caller.f_globals.get("__name__")).startswith(("pyarrow.", "polars.")):
                start, pattern, _ = os.fsdecode(found).split("file://")[-1].partition("*")
                self._note_data("p", os.path.dirname(start) or "." if pattern else start)

        def expanduser(path: Any) -> Any:
            found = expand(path)
            note_found(found)
            return found

        # `pickle` finds a function by these.
        expanduser.__module__, expanduser.__qualname__ = expand.__module__, expand.__qualname__
        expanduser.__doc__ = expand.__doc__
        os.path.expanduser = expanduser

    def _watch_variables(self) -> None:
        kind: Any = type(os.environ)
        read, iterate, known = kind.__getitem__, kind.__iter__, set()

        # A copy reads all variables in their order, which must not count as a read of each parameter. The next is last.
        copied: list[object] = []

        @_untraced
        def note_name(name: Any) -> None:
            if copied[-1:] == [name]:
                del copied[-1:]
            elif isinstance(name, (str, bytes)) and name not in known:
                if len(name) > _PATH_MAX or self._is_full():
                    return self.note("v*")
                known.add(name)
                self.note(f"v{os.fsdecode(name)}")
            return None

        @_untraced
        def note_all() -> None:
            self.note("l")
            copied[:] = reversed([*iterate(os.environ)])

        def get(environ: object, name: Any) -> Any:
            note_name(name)
            return read(environ, name)

        def names(environ: object) -> Any:
            note_all()
            return iterate(environ)

        kind.__getitem__, kind.__iter__ = get, names


def _untraced(function: Callable[..., None]) -> Callable[..., None]:
    """Lets `torch.compile` call a function while it compiles. It cannot trace I/O, and `fullgraph=True` would fail.

    `torch.compiler.assume_constant_result` sets the same mark.
    """
    vars(function)["_dynamo_marked_constant"] = True
    return function


def _is_import(hook: FrameType) -> bool:
    """Returns whether the import system or Meson itself has caused an event."""
    frame = hook.f_back
    while frame and frame.f_globals is vars(os):
        frame = frame.f_back
    name = str(frame.f_globals.get("__name__")) if frame else ""
    own = ("meson._runtime.", "meson._values.content", __name__)
    return name.startswith(("importlib", "_frozen_importlib", "zipimport", *own))


def _below(folder: int | None, path: Any, hook: FrameType) -> Any:
    """Returns a path that starts at the descriptor of a folder. `None`: it is no input, as for `shutil.rmtree`."""
    if folder is None:
        return path
    if hook.f_back and hook.f_back.f_globals.get("__name__") == "shutil":
        return None
    try:
        return os.path.join(os.readlink(f"/proc/self/fd/{folder}"), os.fsdecode(path))
    except (OSError, TypeError):
        return None


class _Probe:
    """Replaces a function like `os.stat`, which has no audit event. Unlike a function, it does not become a method."""

    def __init__(self, original: Any) -> None:
        self.__wrapped__ = original
        self.__name__ = self.__qualname__ = original.__name__
        self.__module__, self.__doc__ = "os", original.__doc__
        for able in (os.supports_dir_fd, os.supports_effective_ids, os.supports_fd, os.supports_follow_symlinks):
            if original in able:
                able.add(self)

    def __call__(self, path: Any, *more: Any, **named: Any) -> Any:
        observer.note_path("p", _below(named.get("dir_fd"), path, sys._getframe()))
        return self.__wrapped__(path, *more, **named)

    def __reduce__(self) -> str:
        return str(self.__name__)


class _Open(_Probe):
    """Replaces `os.open`, whose audit event lacks `dir_fd`."""

    def __call__(self, path: Any, *more: Any, **named: Any) -> Any:
        flags = more[0] if more else named.get("flags", 0)
        observer._opened(_below(named.get("dir_fd"), path, sys._getframe()), None, flags)
        return self.__wrapped__(path, *more, **named)


observer = Observer()
if __name__ == "_meson_observer" and "MESON_RUNTIME_UNOBSERVED" not in os.environ:
    observer.install()
