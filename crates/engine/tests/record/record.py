"""Records what the programs of a release store, and what they answer about it.

    python3 record.py PROGRAMS TARGET

PROGRAMS is the folder with mesond, mesonctl, meson-executor and minimesos of the release. The program writes the
archives and the answers of two coordinators and of a cluster into TARGET. `../recorded/README.md` describes them.
"""

import sys
import tempfile
from contextlib import closing
from pathlib import Path

from artifacts import store_aliases, store_pieces
from automation import store_automation
from chains import store_chain
from continued import store_commands, store_continued_runs
from dynamic import store_dynamic_runs
from kinds import store_kinds, store_spark_run
from owners import store_owners
from races import store_races, store_sleeping_run
from refusals import store_refused_start
from regions import CHANGED_GROUPS, REGIONS, RETIRED, STORES, change_shape, start_cluster, store_regional_runs
from release import Release, free_port
from residency import store_confined_runs
from runs import store_runs
from scripts import store_command_options, store_hashed_reads, store_scripts_in_place
from training import store_training
from upkeep import repair_node, retire_region, store_second_copy

CONFIG = """
[node]
cluster = "pool"
data = "coordinator"
[http]
listen = "{address}"
tokens = true
[notify.team]
command = ["false"]
"""


def start_coordinator(release: Release) -> None:
    address = f"127.0.0.1:{free_port()}"
    release.start_coordinators(CONFIG.format(address=address) + release.start_pool(), {1: f"http://{address}"})


def record_coordinator(release: Release, target: Path) -> None:
    start_coordinator(release)
    for store in (store_refused_start, store_hashed_reads, store_command_options):
        store(release)
    for store in (store_dynamic_runs, store_continued_runs, store_commands, store_chain, store_races):
        store(release)
    for store in (store_pieces, store_aliases, store_owners, store_training, store_automation, store_runs):
        store(release)
    store_sleeping_run(release)
    release.save_data(target / "coordinator.tar.gz", projects=("project", "chain", "probing"))
    release.save_answers(target / "answers.json")


def record_deployments(release: Release, target: Path) -> None:
    start_coordinator(release)
    for store in (store_kinds, store_scripts_in_place, store_spark_run):
        store(release)
    release.save_data(target / "deployments.tar.gz", projects=())
    release.save_answers(target / "deployments.json")


def record_cluster(release: Release, target: Path) -> None:
    start_cluster(release)
    repair = repair_node(release)
    retire_region(release)
    store_regional_runs(release)
    change_shape(release)
    store_confined_runs(release)
    store_second_copy(release)
    release.save_data(target / "cluster.tar.gz", projects=())
    shape = {"regions": REGIONS, "groups": CHANGED_GROUPS, "stores": STORES, "retired": RETIRED}
    release.save_answers(target / "cluster.json", **shape, repair=repair)


def main() -> None:
    programs, target = (Path(argument).resolve() for argument in sys.argv[1:])
    target.mkdir(exist_ok=True)
    for record in (record_coordinator, record_deployments, record_cluster):
        with tempfile.TemporaryDirectory() as folder, closing(Release(programs, Path(folder))) as release:
            record(release, target)


if __name__ == "__main__":
    main()
