"""Prints the version of Dagster, and its seconds for empty daily partitions: `python dagster_days.py DAYS`.

Each day is one recorded run. `execute_in_process` needs no daemon and starts no process, unlike a backfill of Dagster.
The time does not include the import, the creation of the database, or the first run.
"""

import sys
import tempfile
import time
from datetime import date, timedelta

import dagster

FIRST_DAY = date(2015, 1, 1)
QUIET = {"loggers": {"console": {"config": {"log_level": "ERROR"}}}}


def empty() -> None:
    pass


def main(count: int) -> None:
    first, *days, end = (str(FIRST_DAY + timedelta(days=number)) for number in range(count + 2))
    partitions = dagster.DailyPartitionsDefinition(start_date=first, end_date=end)
    asset = dagster.asset(partitions_def=partitions)(empty)
    # `materialize` would build this job again for each day.
    definitions = dagster.Definitions(
        assets=[asset], jobs=[dagster.define_asset_job("days")], resources={"io_manager": dagster.mem_io_manager}
    )
    job = definitions.resolve_job_def("days")
    with tempfile.TemporaryDirectory() as home:
        # By default, Dagster creates a further database for the events of each run, which takes longer.
        events = {
            "module": "dagster._core.storage.event_log",
            "class": "ConsolidatedSqliteEventLogStorage",
            "config": {"base_dir": home},
        }
        settings = {"telemetry": {"enabled": False}, "event_log_storage": events}
        with dagster.DagsterInstance.local_temp(home, overrides=settings) as instance:
            job.execute_in_process(QUIET, instance=instance, partition_key=first)
            start = time.perf_counter()
            for day in days:
                job.execute_in_process(QUIET, instance=instance, partition_key=day)
            seconds = time.perf_counter() - start
            runs = instance.get_runs_count(dagster.RunsFilter(statuses=[dagster.DagsterRunStatus.SUCCESS]))
            if runs != count + 1 or instance.get_materialized_partitions(asset.key) != {first, *days}:
                sys.exit("cannot measure Dagster: it has not recorded a successful run for each day")
    print(dagster.__version__, seconds)


if __name__ == "__main__":
    main(int(sys.argv[1]))
