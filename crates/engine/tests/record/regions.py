"""Records a cluster with groups of shards in two regions."""

from release import SECRET, Release, free_port
from training import wait_for_hold

# The region of each node.
REGIONS = ["eu", "eu", "us"]

# A further node, whose region `upkeep.py` retires. The nodes of a restored backup have the numbers 4 to 6.
RETIRED_NODE, RETIRED = 7, "ap"

# `{witness}` is the number of the last node. The nodes in `eu` have no replica of the regional shards of `us`.
GROUPS = """
[[cluster.group]]
replication = "global"
shards = 2
[[cluster.group]]
home = "eu"
replication = "regional"
witnesses = [{witness}]
shards = 2
[[cluster.group]]
home = "us"
replication = "regional"
shards = 2
[[cluster.group]]
home = "eu"
replication = "global"
shards = 1
"""

# The last group loses a replica, and a new group takes the regional runs of `us`.
CHANGED_GROUPS = f"""{GROUPS}replicas = 2
[[cluster.group]]
home = "us"
replication = "regional"
shards = 1
"""

# The folder of each region's store. That of `eu` is also the default store.
STORES = {"eu": "store", "us": "store-us"}

CONFIG = f"""
[node]
cluster = "pool"
data = "data-{{node}}"
secret = "{SECRET}"
[http]
tokens = true
[cluster]
certificates = "certs/coordinators"
[cluster.timing]
heartbeat_ms = 200
election_min_ms = 1000
election_max_ms = 2000
"""

MEMBER = """
[[cluster.member]]
id = {node}
addr = "127.0.0.1:{port}"
http = "{url}"
region = "{region}"
"""


def start_cluster(release: Release) -> None:
    """Starts the nodes. The pools of all regions have the same master."""
    release.mesonctl("certs", "init", "certs", "--cluster", "pool")
    secret = release.folder / SECRET
    secret.parent.mkdir()
    (release.folder / "certs/secret").rename(secret)
    config = CONFIG + GROUPS.format(witness=len(REGIONS))
    urls = {}
    for node, region in [*enumerate(REGIONS, 1), (RETIRED_NODE, RETIRED)]:
        urls[node] = f"http://127.0.0.1:{free_port()}"
        config += MEMBER.format(node=node, port=free_port(), url=urls[node], region=region)
    pool = release.start_pool()
    config += f'{pool}region = "eu"\n'
    for region in ("us", RETIRED):
        config += f'{pool}name = "{region}"\nregion = "{region}"\n'
    # The archive leaves out the retired store.
    for region, folder in {**STORES, RETIRED: "retired-store"}.items():
        (release.folder / folder).mkdir(exist_ok=True)
        config += f'[store.{region}]\nurl = "file://{release.folder / folder}"\n'
    release.start_coordinators(config, urls)


def store_regional_runs(release: Release) -> None:
    """Stores a registered workflow, a run that has ended and a training in progress for each group."""
    template = (release.folder / "regional.star").read_text()
    for region in ("eu", "us"):
        for replication in ("regional", "global"):
            name = f"{region}_{replication}"
            text = template.replace('"eu", "regional"', f'"{region}", "{replication}"')
            (release.folder / f"{name}.star").write_text(text)
            release.mesonctl("deploy", f"{name}.star")
            ended = release.run(f"{name} ended", name, "--key", "once", "--param", "hold=0")
            release.wait_for_run(ended, "succeeded")
            wait_for_hold(release, release.run(f"{name} training", name))
            release.record("status", ended)
            release.record("history", ended)
            release.record("logs", ended, "train")
            release.record("workflow", "versions", name)


def change_shape(release: Release) -> None:
    """Applies `CHANGED_GROUPS`."""
    apply_edit(release, *(groups.format(witness=len(REGIONS)) for groups in (GROUPS, CHANGED_GROUPS)))


def apply_edit(release: Release, before: str, after: str) -> None:
    """Replaces a text in the configuration, and waits until the cluster has this shape."""
    file = release.folder / "node.toml"
    file.write_text(file.read_text().replace(before, after))
    release.mesonctl("cluster", "apply", file.name)
