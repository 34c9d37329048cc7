"""Compares two spellings of a name in each row of a table. `batches.rs` runs it: `batches.py FILE ROWS SIZE`.

Prints the id of the run, and the seconds of a plain loop with the same result.
"""

import difflib
import sys
import time
from pathlib import Path

import numpy
import pandas
import pyarrow
import pyarrow.parquet

import meson


def similarities(table: pandas.DataFrame) -> pandas.DataFrame:
    pairs = zip(table["name"].tolist(), table["typed"].tolist())
    scores = [difflib.SequenceMatcher(None, name, typed).ratio() for name, typed in pairs]
    return pandas.DataFrame({"id": table["id"], "score": scores})


@meson.step(resources={"cpus": 1, "mem": "1g"})
def score(batch: Path) -> pandas.DataFrame:
    return similarities(pandas.read_parquet(batch))


@meson.workflow
def rows(file: str, size: int) -> object:
    # One batch at a time, as in the plain loop.
    return meson.concat(score.map(meson.batches(meson.external(file), size), max_parallel=1))


def write(file: str, count: int, size: int) -> None:
    chance = numpy.random.default_rng(1)
    schema = pyarrow.schema({"id": pyarrow.int64(), "name": pyarrow.string(), "typed": pyarrow.string()})
    with pyarrow.parquet.ParquetWriter(file, schema) as writer:
        for start in range(0, count, size):
            ids = numpy.arange(start, min(start + size, count))
            names = chance.integers(ord("a"), ord("z") + 1, (len(ids), 16), dtype="u1")
            typed = numpy.where(chance.random(names.shape) < 0.15, names[:, ::-1], names)
            texts = [it.view("S16").ravel().astype(str) for it in (names, numpy.ascontiguousarray(typed))]
            writer.write_table(pyarrow.table([ids, *texts], schema=schema))


def plain(file: str, size: int, target: str) -> None:
    schema = pyarrow.schema({"id": pyarrow.int64(), "score": pyarrow.float64()})
    with pyarrow.parquet.ParquetWriter(target, schema) as writer:
        for batch in pyarrow.parquet.ParquetFile(file).iter_batches(size):
            writer.write_table(pyarrow.table(similarities(batch.to_pandas()), schema=schema))


if __name__ == "__main__":
    source, count, batch_size = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
    write(source, count, batch_size)
    started = time.perf_counter()
    plain(source, batch_size, f"{source}.scores")
    seconds = time.perf_counter() - started
    run = rows.submit(file=source, size=batch_size)
    pandas.testing.assert_frame_equal(run.result, pandas.read_parquet(f"{source}.scores"), check_exact=True)
    print(run.id, seconds)
