"""The workflows that referee.py deploys. It writes the module `release`, which numbers the code."""

from __future__ import annotations

import json
from datetime import datetime
from pathlib import Path
from typing import Any

from release import CODE, ROOT

import meson

Model = dict[str, Any]


def write(name: str, value: object) -> None:
    """Replaces a file in the shared folder at once, because the referee may be reading it."""
    file = Path(ROOT, name)
    file.with_suffix(".part").write_text(json.dumps(value))
    file.with_suffix(".part").replace(file)


@meson.step(retries=0)
def train(folder: Path | None, at: datetime) -> Model:
    folder = folder or Path(ROOT, f"data/day={at.date()}")
    data = json.loads((folder / "data.json").read_text())
    if data["needs_code"] > CODE:
        raise ValueError(f"code {CODE} cannot read this data")
    return {"time": at.isoformat(), "code": CODE, **data}


@meson.step
def beats(model: Model, champion: Model | None) -> bool:
    return champion is None or (model["score"], model["code"]) > (champion["score"], champion["code"])


@meson.step
def write_output(model: Model, live: Model, at: datetime) -> None:
    write(f"outputs/{at.date()}.json", {"time": at.isoformat(), "model": model, "live": live})


@meson.workflow
def publish(model: Model, live: Model) -> None:
    write_output(model, live, meson.scheduled_at())


# A test can run at 0:30. With "allow", the run of that night does not delay the played ones.
@meson.workflow(schedule=meson.cron("30 0 * * *", timezone="Europe/Berlin", overlap="allow"))
def nightly() -> None:
    at, folder = meson.scheduled_at(), None
    # The first code uses only what release 0.6.0 has, so that the referee can judge the results of that release.
    if CODE > 0:
        folder = meson.external(meson.text(ROOT, "/data/day=", at.date()), wait="1h", marker="_SUCCESS", name="data")
    model = train(folder, at)
    # The run does not read this alias. So only their times order the runs of a parallel backfill.
    meson.promote(model, "trained@latest", name="keep_latest")
    with meson.when(beats(model, meson.alias("model@champion"))):
        with meson.when(model["needs_review"]):
            meson.approval("Promote the model?", name="review")
        meson.promote(model, "model@champion", name="crown")
    publish(model, meson.alias("model@champion", name="live"))


@meson.step
def write_note(own_run: str, followed_run: str, at: datetime) -> None:
    write(f"followers/{own_run}.json", [at.isoformat(), followed_run])


@meson.workflow(triggers=[meson.after("nightly")])
def follower(run_id: str = "none") -> None:
    write_note(meson.run_id(), run_id, meson.scheduled_at())
