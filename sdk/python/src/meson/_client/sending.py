"""Uploads the files of a workflow. crates/mesonctl/src/commands/workflows/compile/project.rs has the same rules."""

from __future__ import annotations

import json
import warnings

from .. import MesonError
from .._shipping.chunks import Chunks, digest_of
from ..bundle import Bundle, TooLargeError
from ..client import Client, path


def upload(client: Client, bundle: Bundle, place: dict[str, str]) -> str:
    """Sends a large project in chunks, or else as a whole. Returns the digest of its bundle."""
    cause = ""
    if bundle.is_large:
        chunks = Chunks(bundle)
        bundle.memo.save()
        try:
            return _send(client, chunks, place)
        except MesonError as error:
            cause = f"{error}\n"
    try:
        digest = _put(client, bundle.pack()[1], place)
    except TooLargeError as error:
        raise MesonError(f"{cause}{error}") from None
    if cause:
        warnings.warn(f"the project was sent as a whole: {cause.strip()}", stacklevel=1)
    return digest


def _send(client: Client, chunks: Chunks, place: dict[str, str]) -> str:
    with client.open("POST", path("bundles", digest_of(chunks.index)), place, chunks.index) as response:
        answer = json.load(response)
    if answer.get("problem"):
        raise MesonError(answer["problem"])
    for digest, content in chunks.read(set(answer["missing"])):
        client.open("PUT", path("files", digest), {"bytes": len(content), **place}, content).close()
    return _put(client, chunks.index, place)


def _put(client: Client, bundle: bytes, place: dict[str, str]) -> str:
    digest = digest_of(bundle)
    client.open("PUT", path("bundles", digest), place, bundle).close()
    return digest
