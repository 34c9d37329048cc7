"""Records a repaired node, a retired region and a second copy in a cluster."""

from typing import Any

from regions import RETIRED, RETIRED_NODE, STORES, apply_edit
from release import Release, wait_until

REPAIRED_NODE = 2


def repair_node(release: Release) -> Any:
    """Starts a node with an empty folder, and returns its `last_repair`. Each shard needs a majority without it."""
    release.wait_for_run(release.run("before the repair", "child.star"), "succeeded")
    release.lose_node(REPAIRED_NODE)
    release.start_node(REPAIRED_NODE)
    wait_until("the node is repaired", lambda: release.is_ready(REPAIRED_NODE))
    nodes = release.json("cluster", "status")["nodes"]
    return next(node["last_repair"] for node in nodes if node["id"] == REPAIRED_NODE)


def write_artifact(release: Release, label: str, pool: str) -> str:
    """Runs a step that writes the artifact `site` to the store of a pool's region. Its id is the name of the pool."""
    file = release.folder / f"site_{pool}.star"
    file.write_text((release.folder / "site.star").read_text().replace('pool = "default"', f'pool = "{pool}"'))
    run = release.run(label, file.name)
    release.wait_for_run(run, "succeeded")
    return run


def retire_region(release: Release) -> None:
    """Stores a log and an artifact in a region, and then removes its only member."""
    run = write_artifact(release, "retired", RETIRED)
    release.record("logs", run, "write")
    sections = (release.folder / "node.toml").read_text().split("\n\n")
    apply_edit(release, next(section for section in sections if f"id = {RETIRED_NODE}\n" in section), "")
    release.lose_node(RETIRED_NODE)
    release.record("status", run)
    release.record("artifacts", "show", "site", RETIRED)


def store_second_copy(release: Release) -> None:
    """Lets an alias name a file of a regional run in `us`, so that both stores have this file."""
    write_artifact(release, "copied", "us")
    release.mesonctl("alias", "set", "site@champion", "us")

    def has_file(folder: str) -> bool:
        files = (release.folder / folder).rglob("*")
        return any(file.is_file() and file.read_bytes() == b"file of us\n" for file in files)

    wait_until("both stores have the file", lambda: all(map(has_file, STORES.values())))
    release.record("alias", "history", "site@champion")
