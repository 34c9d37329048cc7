"""Returns files of each kind, also very large, damaged and hostile ones."""

import io
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from meson import repeat, step, workflow

SCRIPT = "<script>alert(1)</script>"


def table(name: str, columns: dict[str, object], **options: object) -> Path:
    pq.write_table(pa.table(columns), name, **options)
    return Path(name)


def text(name: str, content: str) -> Path:
    Path(name).parent.mkdir(exist_ok=True)
    Path(name).write_text(content)
    return Path(name)


def long_table() -> Path:
    part = pa.table({"grade": np.random.default_rng(1).integers(1, 5, 1_000_000, np.int32)})
    with pq.ParquetWriter("long.parquet", part.schema) as writer:
        for _ in range(100):
            writer.write_table(part)
    return Path("long.parquet")


def damaged_tables() -> list[Path]:
    buffer = io.BytesIO()
    pq.write_table(pa.table({"broken": range(1000), "whole": range(5000, 6000)}), buffer)
    good = buffer.getvalue()
    Path("cut.parquet").write_bytes(good[: len(good) // 2])
    Path("page.parquet").write_bytes(good[:4] + b"\xff" * 40 + good[44:])
    return [Path("cut.parquet"), Path("page.parquet")]


@step
def write() -> dict[str, object]:
    nested = {"tags": [[SCRIPT, str(i)] for i in range(3000)], "point": [{"x": i / 3} for i in range(3000)]}
    text("model/notes.txt", "trained on Monday")
    text("model/scores.csv", "name,score\n=1+1,0.123456789\nb,\n")
    return {
        "wide": table("wide.parquet", {f"c{i}": [i, -i] for i in range(5000)}),
        "long": long_table(),
        "nested": table("nested.parquet", nested, compression="zstd", data_page_size=64, write_batch_size=7),
        "damaged": damaged_tables(),
        "array": np.asfortranarray(np.arange(6, dtype="float32").reshape(2, 3) / 4),
        "svg": text("100% done.svg", f'<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9">{SCRIPT}</svg>'),
        "html": text("page.html", f"<html>{SCRIPT}</html>"),
        "folder": Path("model"),
    }


@step(resources={"cpus": 0.25, "mem": "64m"})
def halve(loss: float) -> float:
    return loss / 2


@step(resources={"cpus": 0.25, "mem": "64m"})
def best(losses: list[float]) -> float:
    return min(losses)


@workflow
def files() -> None:
    write()
    loss = best(halve.map([50.0, 14.0]))
    with repeat() as loop:
        loss = halve.with_options(name="again")(loss)
        loop.until(loss < 2)


if __name__ == "__main__":
    print(files.submit().wait(show=False).id)
