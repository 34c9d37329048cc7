"""Remembers the coordinators of a context, so that it still works after its first ones were replaced.

crates/mesonctl/src/api/members.rs uses the same file and the same rules.
"""

from __future__ import annotations

from contextlib import suppress
from urllib.parse import urlsplit

from .proxy import is_loopback

# See `COORDINATORS_HEADER` in crates/protocol/src/api/cluster.rs.
HEADER = "meson-coordinators"


class Members:
    """The URLs that the cluster has sent last. The context works without their file, so its errors are ignored."""

    def __init__(self, file: str, configured: list[str]) -> None:
        self._file = file
        self._configured = configured
        self._named = ""
        with suppress(OSError, ValueError), open(file, encoding="utf-8") as opened:
            # The file is only valid for the URLs in its first line.
            first, _, named = opened.read().partition("\n")
            self._named = named if first == ",".join(configured) else ""

    def urls(self) -> list[str]:
        """Returns the URLs of the context, and then the members that may get its token."""
        found = [*self._configured, *filter(self._is_safe, self._named.split(","))]
        return list(dict.fromkeys(url.strip().rstrip("/") for url in found))

    def learn(self, header: str | None) -> None:
        """Stores the URLs in the header of a response. `None`: the response has no such header."""
        if header and header != self._named:
            self._named = header
            with suppress(OSError), open(self._file, "w", encoding="utf-8") as file:
                file.write(f"{','.join(self._configured)}\n{header}")

    def _is_safe(self, url: str) -> bool:
        # The token of an HTTPS context must not travel in plain text.
        needs_tls = any("https://" in it.lower() for it in self._configured)
        if not url.startswith("https://" if needs_tls else ("https://", "http://")):
            return False
        try:
            # Behind a tunnel, the loopback address of a coordinator belongs to another machine.
            return not _is_local(url) or any(map(_is_local, self._configured))
        except ValueError:
            return False


def _is_local(url: str) -> bool:
    return is_loopback(urlsplit(url).hostname or "")
