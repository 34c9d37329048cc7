"""Deploys a workflow with each kind of step, and runs the steps that need no other software."""

from pathlib import Path
from typing import Any

import meson
from meson import step, workflow


@step(read_only_inputs=True, one_log=True)
def read(file: Path) -> str:
    return file.read_text()


@workflow
def inner(size: int) -> Any:
    return meson.command(argv=["sh", "-c", 'echo "size=$0" > $MESON_OUTPUT', size], outputs=["size"])


@workflow
def cheap(path: str) -> Any:
    meson.noop()
    return [
        read(meson.external(path)),
        meson.python("scripts/count.py", ["four"], outputs=["letters"]),
        meson.run_workflow(inner, {"size": 7}, name="nested"),
    ]


@workflow(
    doc="Never runs.",
    owner="ml",
    deadline="1h30m",
    retention="1w",
    max_runs=1,
    triggers=[meson.on_artifact("model@champion")],
)
def others(model: Any = None) -> None:
    meson.r("scripts/empty.R", ["a"], name="in_r", resources={"mem": "1Gi"})
    meson.scala("scripts/empty.scala", name="in_scala", where="attributes.gpu == 'a100'", unreachable="2m")
    meson.spark("scripts/count.py", conf={"spark.log.level": "WARN"}, prefer="attributes.disk == 'ssd'")
    meson.hive("select 1", vars={"month": "2026-11"}, database="sales", outputs=["rows"], spread="zones")
    meson.docker("registry.example/train", ["a"], gang=meson.gang(2))
    meson.wait_for(signal="ready", outputs=["rows"], timeout="6h")
    meson.approval("Publish?", choices=["publish", "hold"])
    meson.command("true", cleanup=True, pool="default")


if __name__ == "__main__":
    Path("data.txt").write_text("external")
    print("cluster", cheap.submit(path=str(Path("data.txt").absolute())).result)
    print("deploy", others.deploy())
