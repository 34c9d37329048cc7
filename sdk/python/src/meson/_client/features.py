"""The first cluster version of features, as in `crates/core/src/version.rs`."""

from typing import Any

GRAPHS = 3
UPLOADS = 3
CURVE_SEARCH = 4
DYNAMIC_WORKFLOWS = 4
FROM_RUN = 4
IMAGES = 4
OBSERVED_READS = 5
RESIDENCY = 4
COMMANDS = 6


def lacks(cluster: dict[str, Any], feature: int) -> bool:
    """Returns whether the cluster reports a version that is too low."""
    return bool(cluster.get("version", feature) < feature)
