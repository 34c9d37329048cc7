"""Prints the results of checkpoints, a search and an alias, in this process and on the cluster."""

import os
from typing import Any

import meson
from meson import step, workflow


@step(preemptible=True, priority=-1)
def fit(width: int, rate: float, penalty: float) -> dict[str, int]:
    assert 0.1 <= rate <= 0.2 and 0.001 <= penalty <= 0.01 and not meson.must_stop()
    meson.log({"val/loss": (width - 2) ** 2 + 0.5}, step=1)
    return {"width": width}


@workflow
def tuning() -> Any:
    space = {"width": meson.integers(1, 3), "rate": meson.uniform(0.1, 0.2), "penalty": meson.log_uniform(0.001, 0.01)}
    before = meson.alias("net@champion")
    best = fit.search(space, minimize="val/loss", trials=3, seed=1)
    meson.promote(best.result, "net@champion")
    return {"before": before, "model": best.result, "score": best.score}


@workflow
def champion() -> Any:
    return meson.alias("net@champion")


@step(retries=1)
def interrupted() -> str:
    file = meson.checkpoint_dir() / "state"
    if not file.exists():
        file.write_text("committed")
        meson.checkpoint()
        file.write_text("not committed")
        os._exit(1)
    return file.read_text()


@workflow
def resumes() -> Any:
    return interrupted()


if __name__ == "__main__":
    resumed = resumes.submit()
    print("local", tuning.name, tuning.local().result)
    for flow in tuning, champion:
        print("cluster", flow.name, flow.submit().result)
    print("cluster resumes", meson.Run(resumed.id).result)
