"""A training with requirements, a cached step, a secret and a file parameter. This is the copy for <label>."""

import os
from pathlib import Path

from meson import artifact, secret, step, workflow


@step(cache=True)
def prepare(edition: str) -> Path:
    Path("table").write_text(edition)
    return Path("table")


@step(
    requirements="requirements.txt",
    env={"KEY": secret("chaos_key")},
    produces=artifact("chaos_model", id="${{ run.id }}"),
)
def fit(table: Path, rows: Path) -> None:
    import chaos_package  # type: ignore[import-not-found]

    if table.read_text() != chaos_package.EDITION:
        raise ValueError(f"the table has edition {table.read_text()}, but the package has {chaos_package.EDITION}")
    result = f"{rows.read_text()}/{os.environ['KEY'].rpartition('-')[2]}\n"
    Path(os.environ["MESON_ARTIFACT_CHAOS_MODEL"]).write_text(result)
    print(result)


@workflow(region="<region>")
def chaos_training(rows: Path) -> None:
    fit(prepare("<edition>"), rows)
