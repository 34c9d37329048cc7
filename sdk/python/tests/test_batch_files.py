"""Files as people and Spark save them. The referee is the undivided input, as csv, pandas or pyarrow read it."""

import csv
import io
import json
import os
import random
import struct
import time
import warnings
from datetime import date, datetime, timezone
from pathlib import Path

import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from meson import MesonError, batches, concat, step, workflow
from meson.batching import parquet

# The previews of the web interface read the same files.
EXAMPLES = json.loads(Path(__file__).with_name("csv_files.json").read_text())
# Written by Spark 3.5 in its legacy calendar: INT96 from the years 1 to 9999, also nested, beside a timestamp_ntz.
SPARK = Path(__file__).with_name("spark_times.parquet")
SEEDS = int(os.environ.get("MESON_CSV_SEEDS", "40"))
TABLE = pd.DataFrame({"id": range(5), "name": ["Zoë", 'a "b"', "c,\nd", "e", "f"]})


def write(path, text):
    path.write_bytes(text.encode())
    return path


@pytest.mark.parametrize("example", EXAMPLES, ids=lambda it: it["name"])
def test_each_batch_has_the_header_and_its_own_rows(tmp_path, example):
    header, rows = example["header"], example["rows"]
    path = write(tmp_path / example["name"], header + "".join(rows))
    lines = header.count("\n")
    if example["message"]:
        expect, kind = (pytest.raises, MesonError) if example["message"] == "error" else (pytest.warns, UserWarning)
        with expect(kind, match=f"line .*header_lines = {lines} "):
            batches(path, 1)
    for stated in [lines] if example["message"] == "error" else [lines, None]:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore" if example["message"] and stated is None else "error")
            found = batches(path, 1, header_lines=stated)
            assert [it.read_bytes().decode() for it in found] == [header + row for row in rows]
            assert concat(found, header_lines=stated).read_bytes() == path.read_bytes()
    assert [it.read_bytes().split() for it in batches(path, 100)] == [path.read_bytes().split()]


@pytest.mark.filterwarnings("ignore:each batch")
def test_generated_files_keep_their_rows(tmp_path):
    refused = 0
    for seed in range(SEEDS):
        chance = random.Random(seed)
        quotes = chance.choice(["doubled", "backslash"])
        form = {"delimiter": chance.choice(",;\t|")}
        if quotes == "backslash":
            form.update(doublequote=False, escapechar="\\", quoting=csv.QUOTE_ALL)
        signs = 'aé ",;\t\n' + "\\" * (quotes == "doubled")
        rows = [[str(n), *("".join(chance.choices(signs, k=chance.randrange(6))) for _ in "ab")] for n in range(12)]
        head = [*chance.choice([[], [["Title"], []], [["# note"]]]), ["id", "first", "second"]]
        path = tmp_path / "a.csv"
        with path.open("w", newline="", encoding="utf-8") as file:
            csv.writer(file, **form).writerows(head + rows)
        try:
            found = batches(path, 5)
        except MesonError:
            found, refused = batches(path, 5, quotes=quotes, header_lines=len(head)), refused + 1
        read = [list(csv.reader(io.StringIO(it.read_bytes().decode(), newline=""), **form)) for it in found]
        assert read == [head + rows[at : at + 5] for at in (0, 5, 10)], seed
    assert refused <= SEEDS // 100


def test_unquoted_file_needs_the_option_that_is_named(tmp_path):
    path = write(tmp_path / "a.csv", 'id,text\n1,"a\n2,b\n')
    with pytest.raises(MesonError, match=r'quotes = .*"none"'):
        batches(path, 1)
    assert [it.read_text() for it in batches(path, 1, quotes="none")] == ['id,text\n1,"a\n', "id,text\n2,b\n"]


@pytest.mark.parametrize("option", [{"header": 0}, {"header_lines": True}, {"header_lines": -1}, {"quotes": "'"}])
def test_wrong_option_is_refused(option):
    with pytest.raises(MesonError, match=r"header_lines|doubled"):
        batches([1], 1, **option)


def test_ambiguous_file_is_refused_before_the_run(tmp_path):
    path, same = write(tmp_path / "a.csv", "5\n6\n7\n"), step(lambda value: value)
    with pytest.raises(MesonError, match=r"test_batch_files\.py.*header_lines = 0"):
        workflow(lambda: same.map(batches(path, 1))).definition()


@pytest.mark.parametrize(
    ("texts", "joined"),
    [
        (["1,a\n2,b\n", "", "3,c"], "1,a\n2,b\n3,c\n"),
        (["# at 10:00\nn\n1\n", "# at 10:01\n# late\nn\n2\n"], "# at 10:00\nn\n1\n2\n"),
        (["name,mark\nAnna,ill\nBo,1\nCy,2\n", "name,mark\nDi,3\n"], "name,mark\nAnna,ill\nBo,1\nCy,2\nDi,3\n"),
        (["1\n0\n1\n", "1\n1\n"], None),
        (["7\n", "7\n"], None),
        (["a,b\nm,kg\n1,2\n", "a,b\nm,kg\n3,4\n"], None),
    ],
)
def test_concat_drops_only_lines_that_are_a_header(tmp_path, texts, joined):
    files = [write(tmp_path / f"{number}.csv", it) for number, it in enumerate(texts)]
    if joined:
        assert concat(files).read_text() == joined
    else:
        with pytest.raises(MesonError, match="header_lines"):
            concat(files)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "cp1252"])
@pytest.mark.parametrize("ending", ["", ".gz", ".bz2", ".xz", ".zip", ".zst"])
def test_batches_keep_compression_and_encoding(tmp_path, monkeypatch, ending, encoding):
    path, content = tmp_path / f"{'long' * 30}.csv{ending}", TABLE.to_csv(index=False).encode(encoding)
    if ending == ".zst":
        path.write_bytes(pa.compress(content, "zstd", asbytes=True))
    else:
        with pd.io.common.get_handle(path, "wb", compression="infer", is_text=False) as file:
            file.handle.write(content)

    def read(path):
        return pd.read_csv(io.BytesIO(pa.input_stream(path).read()) if ending == ".zst" else path, encoding=encoding)

    found = batches(path, 2)
    assert len(found) == 3 and pd.concat(map(read, found), ignore_index=True).equals(TABLE)
    assert read(concat(found)).equals(TABLE)
    monkeypatch.setattr(time, "time", lambda: 2e9)
    assert batches(path, 2)[0].read_bytes() == found[0].read_bytes()


def test_byte_order_mark_never_joins_a_row(tmp_path):
    path = write(tmp_path / "part-00000-a.json", "\ufeff{}\n{}\n")
    assert batches(path, 1)[1].read_bytes() == b"{}\n"
    assert concat([path, path]).read_bytes() == path.read_bytes() + b"{}\n{}\n"


def read_times(path, unit="us"):
    return pq.read_table(path, coerce_int96_timestamp_unit=unit)


def int96_columns(path):
    return [it.path for it in pq.read_metadata(path).schema if it.physical_type == "INT96"]


def write_int96(path, column):
    pq.write_table(pa.table({"t": column}), path, use_deprecated_int96_timestamps=True, store_schema=False)
    return path


def test_timestamps_of_spark_keep_their_values(tmp_path):
    only_int96 = tmp_path / "int96.parquet"
    pq.write_table(read_times(SPARK).drop_columns("n"), only_int96, use_deprecated_int96_timestamps=True)
    # Beside a timestamp_ntz, pyarrow can only write INT64.
    for source, columns in (SPARK, []), (only_int96, ["t", "l.list.element", "m.key_value.value"]):
        found = batches(source, 2)
        joined = concat(found)
        assert pa.concat_tables(map(read_times, found)) == read_times(joined) == read_times(source)
        assert pq.read_table(source).schema.metadata.items() <= pq.read_metadata(joined).metadata.items()
        assert int96_columns(joined) == columns


@pytest.mark.parametrize("nest", [lambda it: it, lambda it: pa.StructArray.from_arrays([it], ["at"])])
def test_nanoseconds_or_distant_years_are_kept_but_not_both(tmp_path, nest):
    columns = pa.array([-1, None, 1], "timestamp[ns]"), pa.array([datetime(9999, 12, 31)])
    fine, distant = (write_int96(tmp_path / str(it.type), nest(it)) for it in columns)
    for path, unit in (fine, "ns"), (distant, "us"):
        joined = concat(batches(path, 1))
        assert read_times(joined, unit) == read_times(path, unit) and int96_columns(joined) == int96_columns(path)
    with pytest.raises(MesonError, match="column t has INT96 timestamps outside.*round the times"):
        concat([fine, distant])
    pq.write_table(pa.table({"t": nest(columns[0])}), tmp_path / "int64")
    assert pq.read_table(concat([fine, tmp_path / "int64"])) == pa.concat_tables([pq.read_table(fine)] * 2)
    with pytest.raises(MesonError, match="out of bounds"):
        concat([distant, tmp_path / "int64"])


def test_early_times_of_an_old_pyarrow_keep_their_values(tmp_path):
    noon, path, half = datetime(1960, 1, 1, 12), tmp_path / "old", 12 * 3600 * 10**9
    plain = {"compression": "none", "use_dictionary": False}
    pq.write_table(pa.table({"t": [noon]}), path, use_deprecated_int96_timestamps=True, **plain)
    day = 2_440_588 + (noon - datetime(1970, 1, 1)).days
    # pyarrow 22 counts backwards from the next day.
    path.write_bytes(path.read_bytes().replace(struct.pack("<qi", half, day), struct.pack("<qi", -half, day + 1)))
    assert read_times(path)["t"].to_pylist() != [noon]
    assert read_times(concat(batches(path, 1)))["t"].to_pylist() == [noon]


def test_int96_keeps_its_own_calendar_or_is_refused(tmp_path):
    source = tmp_path / "two.parquet"
    source.write_bytes(SPARK.read_bytes().replace(b"legacyDateTime", b"withoutMeaning"))
    with pytest.raises(MesonError, match="before 1900 in another calendar"):
        batches(source, 2)


@pytest.mark.parametrize("early", [date(1500, 1, 1), datetime(1899, 1, 1), [datetime(1899, 1, 1, tzinfo=timezone.utc)]])
def test_two_calendars_are_refused_only_for_early_times(tmp_path, early):
    def joined(value):
        table = pa.table({"t": [value, None]})
        pq.write_table(table, tmp_path / "a.parquet")
        pq.write_table(table.replace_schema_metadata({"org.apache.spark.legacyDateTime": ""}), tmp_path / "b.parquet")
        return pq.read_table(concat([tmp_path / "a.parquet", tmp_path / "b.parquet"]))

    with pytest.raises(MesonError, match="before 1900 in another calendar"):
        joined(early)
    with warnings.catch_warnings():
        warnings.simplefilter("error")
        assert len(joined([early[0].replace(1900)] if isinstance(early, list) else early.replace(1900))) == 4


def test_enums_become_strings_and_bson_is_refused(tmp_path):
    table = pa.table({"k": ["a", None], "n": [1, 2], "l": [[{"k": "b"}], []]})
    pq.write_table(table, path := tmp_path / "table.parquet", store_schema=False)
    # pyarrow writes neither type. These are the bytes of both annotations in the footer.
    content, string, enum, bson = path.read_bytes(), b"%\x00L\x1c", b"%\x08LL", b"%(L\xdc"
    path.write_bytes(content.replace(string, enum))
    assert pq.read_table(path)["k"].type == pa.binary()
    assert pa.concat_tables(map(pq.read_table, batches(path, 1))) == pq.read_table(concat([path])) == table
    path.write_bytes(content.replace(string, bson))
    with pytest.raises(MesonError, match="the type BSON of its column k"):
        batches(path, 1)


def test_polars_alone_refuses_distant_timestamps(tmp_path, monkeypatch):
    monkeypatch.setattr(parquet, "find_spec", lambda name: name == "polars")
    recent = write_int96(tmp_path / "recent", [datetime(2020, 1, 1)])
    assert pl.read_parquet(batches(recent, 1)[0])["t"].to_list() == [datetime(2020, 1, 1)]
    nested = pa.array([[("a", [datetime(1, 1, 1)])]], pa.map_(pa.string(), pa.list_(pa.timestamp("us"))))
    for path in SPARK, write_int96(tmp_path / "nested", nested):
        with pytest.raises(MesonError, match="column t has INT96.*add pyarrow"):
            batches(path, 2)


@pytest.mark.parametrize(
    "log",
    [
        "_delta_log/0.json",
        "sales/_delta_log/0.json",
        "_spark_metadata/0",
        ".hoodie/hoodie.properties",
        "metadata/v2.metadata.json",
        "metadata/00001-3f2a-9c.metadata.json",
    ],
)
def test_table_with_a_log_is_refused(tmp_path, log):
    (tmp_path / "metadata").mkdir()
    (tmp_path / "metadata/cat.metadata.json").touch()
    assert len(batches(tmp_path, 1)) == 1
    (tmp_path / log).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / log).touch()
    with pytest.raises(MesonError, match="export the current rows"):
        batches(tmp_path, 1)


def test_markers_of_spark_are_not_items(tmp_path):
    table = pa.table({"n": range(3), "k": list("abc")})
    pq.write_to_dataset(table, tmp_path, ["k"])
    pq.write_metadata(table.schema, tmp_path / "_metadata")
    (tmp_path / "_temporary/0").mkdir(parents=True)
    for name in ["_SUCCESS", "._SUCCESS.crc", "k=a/.part-0.parquet.crc", "_temporary/0/part-1.parquet"]:
        (tmp_path / name).touch()
    found = batches(tmp_path, 1)
    assert [pq.read_table(it).to_pylist() for it in found] == [[row] for row in table.to_pylist()]
    assert concat([pd.read_parquet(it) for it in found]).equals(pd.read_parquet(tmp_path))
    for folder in found:
        (folder / "_SUCCESS").touch()
    assert pq.read_table(concat(found)) == pq.read_table(tmp_path)


@pytest.mark.parametrize("values", [["c", "b", None, None, "a"], [3, 2, 2, 1], [f"{n:03}" for n in range(240)]])
def test_categories_of_results_are_united(tmp_path, values):
    size = max(2, len(values) // 2)
    parts = [pd.DataFrame({"k": values[at : at + size]}, dtype="category") for at in range(0, len(values), size)]
    whole = pd.DataFrame({"k": values}, dtype="category")
    pd.testing.assert_frame_equal(concat(parts), whole)
    pd.testing.assert_series_equal(concat([it["k"] for it in parts]), whole["k"])
    for number, part in enumerate(parts):
        part.to_parquet(tmp_path / str(number))
    joined = concat(sorted(tmp_path.iterdir()))
    assert pd.read_parquet(joined).astype(object).equals(whole.astype(object))
    assert [it for batch in batches(joined, 200) for it in pq.read_table(batch)["k"].to_pylist()] == values


@pytest.mark.filterwarnings("ignore:iteration . does not have the columns")
@pytest.mark.parametrize(
    "records",
    [
        [{"a": 1}, {"a": 0.5}],
        [{"a": 1, "b": "x"}, {"b": "y", "a": 2}],
        *([{"a": 1}, {"a": 2, "b": it}, {"a": 3}] for it in (True, 1, "x", date(2026, 1, 1), datetime(2026, 1, 1))),
        [{"a": {"x": 1}}, {"a": {"y": "b", "x": 2}}],
        [{"a": []}, {"a": [1]}],
    ],
)
def test_tables_of_records_are_joined_like_all_records(records):
    pd.testing.assert_frame_equal(concat([pd.DataFrame([it]) for it in records]), pd.DataFrame(records))
    assert concat([pl.DataFrame([it]) for it in records]).to_dicts() == pl.DataFrame(records).to_dicts()
    assert concat([pa.Table.from_pylist([it]) for it in records]).to_pylist() == pa.array(records).to_pylist()


def test_absent_column_warns_and_rounds_no_integer():
    with pytest.warns(UserWarning, match=r"iteration 1 does not have the columns \['b'\]"):
        joined = concat([pd.DataFrame({"a": [1], "b": [2**60 + 1]}), pd.DataFrame({"a": [2]})])
    assert int(joined["b"][0]) == 2**60 + 1


@pytest.mark.parametrize("read", [pd.read_csv, pl.read_csv])
def test_boolean_column_may_be_empty_in_a_batch(tmp_path, read):
    path = write(tmp_path / "a.csv", "n,ok\n1,\n2,true\n3,false\n")
    assert repr(concat([read(it) for it in batches(path, 1)])) == repr(read(path))


def test_dicts_are_joined_by_key():
    joined = concat([{"x": np.array([1]), "ids": ["a"]}, {}, {"ids": ["b"], "x": np.array([0.5])}])
    assert (joined["x"].tolist(), joined["ids"]) == ([1, 0.5], ["a", "b"])


def test_options_and_dicts_pass_through_a_cluster(project):
    project.write({"bare.csv": "7\n8\n7\n"})
    result = project.compare("""
        from pathlib import Path
        from meson import batches, concat

        @step
        def read(file):
            return {"rows": file.read_text().split(), "file": file}

        @step
        def show(joined, rows):
            return joined["rows"], joined["file"].read_text().split(), rows

        @workflow
        def flow():
            joined = concat(read.map(batches(Path("bare.csv"), 2, header_lines=0)), header_lines=0)
            return show(joined, joined["rows"])
    """)
    assert result == str((["7", "8", "7"],) * 3)


@pytest.mark.parametrize("header", ["gene,24,6,0\n", "gene,0.1,0.5,0.9\n"])
def test_numbers_unlike_all_rows_are_a_header(tmp_path, header):
    path = write(tmp_path / "genes.csv", header + "".join(f"g{n},{n}.5,0.25,{n}.75\n" for n in range(30)))
    with pytest.warns(UserWarning, match="header_lines = 1 "):
        assert [it.read_text().startswith(header) for it in batches(path, 15)] == [True, True]
