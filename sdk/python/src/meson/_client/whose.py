"""The owners that a call means without `owner`. `whose.rs` of mesonctl has the same rule."""

from __future__ import annotations

from .client import Client, path


def is_own(client: Client, owner: str) -> bool:
    """Returns whether an owner is one of the token. Without tokens, each user can act as each owner."""
    session = client.get(path("session"))
    return not session["tokens"] or owner in (session["owners"] or [""])
