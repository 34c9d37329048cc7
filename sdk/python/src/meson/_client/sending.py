"""Uploads the files of a workflow. crates/mesonctl/src/commands/workflows/compile/project.rs has the same rules."""

from __future__ import annotations

import json
import warnings
from collections.abc import Callable
from queue import SimpleQueue
from threading import Thread

from .. import MesonError
from .._shipping.bundle import Bundle, TooLargeError
from .._shipping.chunks import Chunks, digest_of
from .._shipping.memo import Memo
from .client import Client, is_unavailable, path
from .patience import OutageError

# Gets the bytes of each stored chunk, and those of all missing chunks.
OnProgress = Callable[[int, int], None]
_PARALLEL = 4


def upload(client: Client, bundle: Bundle, place: dict[str, str], on_progress: OnProgress | None = None) -> str:
    """Sends a large project in chunks, or else as a whole. Returns the digest of its bundle."""
    cause, kind = "", MesonError
    if bundle.is_large:
        bundle.memo.save()
        # The chunks have their own memo, because `mesonctl check` saves that of the files without them.
        bundle.memo = Memo(f"{bundle.root} chunks")
        chunks = Chunks(bundle)
        bundle.memo.save()
        try:
            return _send(client, chunks, place, on_progress)
        except MesonError as error:
            cause, kind = f"{error}\n", OutageError if is_unavailable(error) else MesonError
    try:
        digest = _put(client, bundle.pack()[1], place)
    except TooLargeError as error:
        raise kind(f"{cause}{error}") from None
    if cause:
        warnings.warn(f"the project was sent as a whole: {cause.strip()}", stacklevel=1)
    return digest


def _send(client: Client, chunks: Chunks, place: dict[str, str], on_progress: OnProgress | None) -> str:
    with client.open("POST", path("bundles", digest_of(chunks.index)), place, chunks.index) as response:
        answer = json.load(response)
    if answer.get("problem"):
        raise OutageError(answer["problem"])
    missing, parts = set(answer["missing"]), json.loads(chunks.index.rpartition(b"\0")[2])
    sizes = {it["digest"]: it["bytes"] for part in parts for it in part if it["digest"] in missing}
    results: SimpleQueue[int | Exception] = SimpleQueue()
    unsent, total = chunks.read(missing), sum(sizes.values())

    def put(digest: str, content: bytes) -> None:
        try:
            client.open("PUT", path("files", digest), {"bytes": len(content), **place}, content).close()
            results.put(len(content))
        except Exception as error:
            results.put(error)

    for stored in range(-_PARALLEL, len(sizes)):
        chunk = next(unsent, None)
        if stored >= 0:
            if isinstance(result := results.get(), Exception):
                raise result
            if on_progress:
                on_progress(result, total)
        if chunk:
            Thread(target=put, args=chunk, daemon=True).start()
    return _put(client, chunks.index, place)


def _put(client: Client, bundle: bytes, place: dict[str, str]) -> str:
    digest = digest_of(bundle)
    client.open("PUT", path("bundles", digest), place, bundle).close()
    return digest
