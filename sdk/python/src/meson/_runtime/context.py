"""What a call of a step means at this moment. Each step process imports this module, so it imports nothing."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# What `training` keeps for each call of a step outside of workflows, the outermost first.
plain_calls: list[dict[str, Any]] = []
