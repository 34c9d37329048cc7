"""How long a client waits, and which requests it sends again: docs/reference/clients.md.

crates/mesonctl/src/api/patience.rs has the same rule. `test_patience.py` compares the two clients.
"""

from __future__ import annotations

import random
import re

from .. import MesonError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Literal

    Kind = Literal["read", "upload", "keyed", "setting", "action"]

# Times are in seconds. A coordinator must respond within this one.
TIMEOUT = 30
# Rounds over all coordinators. The pause grows with each round. A leader election can take that long.
ROUNDS = 4
PAUSE = 0.25
# A waiting call gives up after this time without an answer.
OUTAGE = 300
# After an outage, executors need this time to send the logs that they have kept.
LATE_LOGS = 4


class OutageError(MesonError):
    """No coordinator has sent a complete answer."""


class OutageTimeoutError(OutageError, TimeoutError):
    """The time limit of a wait has passed during an outage."""


class InDoubtError(MesonError):
    """A write may have taken effect, and must not be sent again."""


def kind_of(method: str, path: str) -> Kind:
    """Returns what happens if a request arrives twice. `Kind` in patience.rs describes the values."""
    request = f"{method} {path.partition('?')[0]}"
    if re.fullmatch("GET .*|POST /v1/runs/.*/(stacks|verdicts)|POST .*/days/check", request):
        return "read"
    if path.startswith(("/v1/files/", "/v1/bundles/")):
        return "upload"
    if re.fullmatch("POST (/v1/signals/.*|.*/runs)", request):
        return "keyed"
    return "action" if re.fullmatch("POST .*/(retry|reset)", request) else "setting"


def may_repeat(kind: Kind, *, is_pending: bool) -> bool:
    """Decides about a request with an unknown result. `is_pending`: the coordinator may still apply it."""
    return not (kind == "action" or (kind == "setting" and is_pending))


def retry_after(header: str) -> int:
    """Returns the seconds that a response requests, and at least 1. Without a valid header, returns 0."""
    return max(1, int(header)) if re.fullmatch("[0-9]{1,9}", header) else 0


def with_jitter(pause: float) -> float:
    """Adds up to a half, so that clients do not return together."""
    # The global generator belongs to the user, who may have seeded it.
    return pause * random.SystemRandom().uniform(1, 1.5)
