"""Prints the results of a failed, a continued and a retried run, of their ranking, and of a promotion."""

import os
from typing import Any

import meson
from meson import step, workflow


@step(cache=meson.cache_key(version=2, ignore=["label"]))
def prepare(label: str) -> str:
    return label


@step(max_silence="1h")
def fit(label: str, loss: float) -> str:
    state = meson.checkpoint_dir(of_rank_0=True) / "state"
    if not state.exists():
        (meson.checkpoint_dir() / "state").write_text(os.environ["MODE"])
        meson.checkpoint()
        print("saved once")
        raise ValueError("interrupted")
    meson.log(step=1, loss=loss)
    return f"{label} {state.read_text()} {loss}"


@workflow(defaults={"retries": 0, "env": {"MODE": "fast"}}, residency="local")
def experiment(label: str = "first", loss: float = 0.5) -> Any:
    return fit(prepare(label), loss)


if __name__ == "__main__":
    failed = experiment.submit()
    try:
        failed.wait(show=False)
    except meson.RunFailed as error:
        print("failed", "ValueError: interrupted" in str(error), sorted(failed.params.items()))
    print("checkpoint", (meson.Run("last").checkpoint("fit") / "state").read_text())
    continued = experiment.with_options(from_run=failed, keep_checkpoints=True).submit(label="second", loss=0.25)
    print("continued", continued.result)
    print("retried", failed.retry().result)
    print("logs", "saved once" in failed.logs("fit"))
    print("ranking", [row["loss.min"] for row in meson.list_runs("experiment", state="succeeded").rows()])
    continued.promote("fitted@champion")
    print("alias", meson.alias("fitted@champion"))
