"""Leaves a coordinator that has lost its power, is frozen or is cut off. crates/http/src/silence explains the rule."""

from __future__ import annotations

import socket
import time
from contextlib import suppress
from http.client import HTTPException
from queue import Empty, SimpleQueue
from threading import Lock, Thread
from urllib.error import HTTPError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence
    from http.client import HTTPResponse
    from typing import BinaryIO, TypeVar
    from urllib.request import OpenerDirector

    T = TypeVar("T")

# Times are in seconds.
QUIET = 0.4
PROBE = 0.8
LARGE_PATIENCE = 3
LARGE = 65_536
PROBE_AGAIN = 5


class Upload:
    """A large body for one request, which notes when the connection has last taken a part."""

    def __init__(self, source: BinaryIO) -> None:
        self.moved_at = time.monotonic()
        self._source: BinaryIO | None = source
        self._lock = Lock()

    def __iter__(self) -> Iterator[bytes]:
        while True:
            with self._lock:
                if self._source is None:
                    raise ConnectionAbortedError("the upload was given up")
                part = self._source.read(LARGE)
            if not part:
                return
            self.moved_at = time.monotonic()
            yield part

    def close(self) -> None:
        """Leaves the source to the next request, although the thread of this one may still run."""
        with self._lock:
            self._source = None


class Watch:
    """Ends the wait for one coordinator if it is silent. `number` counts the earlier rounds over all of them."""

    def __init__(self, opener: OpenerDirector, url: str, urls: Sequence[str], number: int = 0) -> None:
        self._opener = opener
        self._url = url
        self._others = [it for it in urls if it != url]
        self._least = PROBE * (1 << number)

    def send(self, work: Callable[[], T], upload: Upload | None = None) -> T:
        """Returns the result of `work`, which waits for the coordinator. Raises `socket.timeout` if that is silent."""
        return self._wait(work, upload, is_large=upload is not None)

    def read(self, response: HTTPResponse, size: int | None) -> bytes:
        """Does the same for the body of a response, or its next `size` bytes."""
        # The client for Metaflow has its responses in memory.
        length = getattr(response, "length", 0)
        try:
            return self._wait(lambda: response.read(size), None, is_large=length is None or length > LARGE)
        except BaseException:
            # Closing the response would wait for the thread that reads it.
            with (
                suppress(OSError, AttributeError),
                socket.fromfd(response.fileno(), socket.AF_INET, socket.SOCK_STREAM) as it,
            ):
                it.shutdown(socket.SHUT_RDWR)
            raise

    def _wait(self, work: Callable[[], T], upload: Upload | None, *, is_large: bool) -> T:
        results: SimpleQueue[tuple[T] | Exception] = SimpleQueue()

        def run() -> None:
            try:
                results.put((work(),))
            except Exception as error:
                results.put(error)

        def examine(moved_at: float | None) -> None:
            is_silent = self._is_silent(self._least * (LARGE_PATIENCE if is_large else 1))
            if is_silent and (upload is None or upload.moved_at == moved_at):
                results.put(socket.timeout("timed out"))

        if not self._others or not _in_background(run):
            return work()
        examining = None
        while True:
            try:
                result = results.get(timeout=QUIET)
            except Empty:
                is_quiet = upload is None or time.monotonic() - upload.moved_at >= QUIET
                if is_quiet and not (examining and examining.is_alive()):
                    examining = _in_background(examine, upload.moved_at if upload else None)
                continue
            if isinstance(result, Exception):
                raise result
            return result[0]

    def _is_silent(self, least: float) -> bool:
        """Returns whether the coordinator answers no probe within the `least` time, although another one does."""
        answers: SimpleQueue[str] = SimpleQueue()

        def probe(url: str) -> None:
            with suppress(OSError, HTTPException):
                # Each status is an answer.
                with suppress(HTTPError):
                    self._opener.open(f"{url}/livez", timeout=least + PROBE_AGAIN).close()
                answers.put(url)

        def next_answer(end: float) -> str | None:
            with suppress(Empty):
                return answers.get(timeout=max(0, end - time.monotonic()))
            return None

        start = time.monotonic()
        _in_background(probe, self._url)
        if next_answer(start + PROBE / 2):
            return False
        asked = time.monotonic()
        for url in self._others:
            _in_background(probe, url)
        if next_answer(start + least + PROBE_AGAIN) in (None, self._url):
            return False
        end = max(start + least, time.monotonic() + 2 * (time.monotonic() - asked))
        return self._url not in iter(lambda: next_answer(end), None)


def _in_background(work: Callable[..., None], *arguments: object) -> Thread | None:
    """Starts a thread. Returns `None` if Python refuses that, because it exits."""
    thread = Thread(target=work, args=arguments, daemon=True)
    try:
        thread.start()
    except RuntimeError:
        return None
    return thread
