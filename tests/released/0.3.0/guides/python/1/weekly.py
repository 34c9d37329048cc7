# file: weekly.py
from meson import cron, step, workflow


@step(resources={"cpus": 1, "mem": "1g"}, timeout="2h", env={"DB_USER": "app"}, files=["query.sql"])
def load():
    print(open("query.sql").read())


@workflow(schedule=cron("0 6 * * 1", timezone="Europe/Berlin"))
def weekly():
    load()


if __name__ == "__main__":
    print(weekly.deploy(note="load the sales"))
