"""`batches` and `concat`: each item is in one batch, and each result in the joined value."""

import csv
import io
import json
import random
import shutil
from pathlib import Path

import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import scipy.sparse
from test_values import TABLES

from meson import MesonError, batches, concat, step, workflow
from meson.batching import lists

MORE_TABLES = [
    pd.DataFrame({"a": range(7), "b": list("abcdefg")}),
    pd.DataFrame({"a": range(7)}, index=pd.RangeIndex(20, 6, -2, name="n")),
    pd.DataFrame({"a": range(3)}, index=pd.Index([9, 4, 4], name="id")),
    pd.DataFrame(index=range(5)),
    pd.DataFrame({"a": range(5), "k": list("xxyyz")}).set_index("k", append=True),
    pd.DataFrame({"a": range(5)}, index=pd.MultiIndex.from_arrays([range(5), range(10, 0, -2)])),
]


@pytest.mark.parametrize("size", [1, 2, 100])
@pytest.mark.parametrize("table", [it for it in [*TABLES, *MORE_TABLES] if len(it)])
def test_batches_of_pandas_are_its_slices(table, size):
    compare = pd.testing.assert_frame_equal if table.ndim == 2 else pd.testing.assert_series_equal
    found = batches(table, size)
    assert len(found) == -(-len(table) // size)
    for number, batch in enumerate(found):
        compare(batch, table.iloc[number * size : (number + 1) * size], check_exact=True)
    compare(concat(found), table, check_exact=True)


@pytest.mark.parametrize(
    "whole",
    [
        pa.table({"t": pa.array(range(5), pa.timestamp("s")), "d": pa.array(list("abcab")).dictionary_encode()}),
        pa.table({"a": range(5)}).select([]),
        pl.DataFrame({"a": pl.Series(list("abcab"), dtype=pl.Enum(list("cba"))), "b": [[1], [], None, [2], [3]]}),
        np.arange(10, dtype=">i2").reshape(5, 2),
        np.asfortranarray(np.arange(10.0).reshape(5, 2)),
        np.zeros(5, "i4,U3"),
        np.array([1, "a", None, 2, 3], dtype=object),
        np.ma.array(range(5), mask=[0, 1, 0, 0, 1]),
        [1, None, [2], {"a": float("inf")}, b"\xff"],
    ],
    ids=lambda whole: type(whole).__name__,
)
def test_joined_batches_are_the_whole(whole):
    found = batches(whole, 2)
    assert [len(it) for it in found] == [2, 2, 1] and {type(it) for it in found} == {type(whole)}
    joined = concat(found)
    if isinstance(whole, pa.Table):
        assert joined.schema == whole.schema and joined.to_pylist() == whole.to_pylist()
    else:
        assert repr(joined) == repr(whole)


def test_other_sequences_are_divided():
    assert batches(range(5), np.int64(3)) == [[0, 1, 2], [3, 4]]
    assert [it.shape for it in batches(scipy.sparse.eye(5, format="csr"), 3)] == [(3, 5), (2, 5)]


def test_empty_items_have_no_batches(tmp_path):
    (tmp_path / "a.csv").write_text("a,b\n")
    (tmp_path / "empty").mkdir()
    for items in [[], pd.DataFrame({"a": []}), np.zeros((0, 3)), tmp_path / "a.csv", tmp_path / "empty"]:
        assert batches(items, 2) == []
    assert concat([]) == []


def test_batch_does_not_end_with_a_row_group(tmp_path):
    pq.write_table(pa.table({"a": range(200_000)}), tmp_path / "rows", row_group_size=30_001)
    found = [pq.read_table(it)["a"] for it in batches(tmp_path / "rows", 70_000)]
    assert [(it[0].as_py(), len(it)) for it in found] == [(0, 70_000), (70_000, 70_000), (140_000, 60_000)]


@pytest.mark.parametrize(("separator", "ending"), [(",", "\n"), (";", "\r\n"), ("\t", "\r")])
def test_rows_of_csv_can_have_quotes_and_line_breaks(tmp_path, separator, ending):
    chance = random.Random(1)
    rows = [["".join(chance.choices('aé",;\t\n\r ', k=chance.randrange(5))) for _ in range(3)] for _ in range(300)]
    text = io.StringIO()
    csv.writer(text, delimiter=separator, lineterminator=ending, quoting=csv.QUOTE_ALL).writerows(
        [["a\nb", "c", "d"], *rows]
    )
    content = f'\ufeff{text.getvalue()}5" disk{separator}x{separator}y{ending}'.encode()
    (tmp_path / "rows.csv").write_bytes(content)
    found = batches(tmp_path / "rows.csv", 7, header_lines=2)
    for number, path in enumerate(found):
        header, *own = csv.reader(io.StringIO(path.read_bytes().decode("utf-8-sig"), newline=""), delimiter=separator)
        assert header == ["a\nb", "c", "d"] and own == [*rows, ['5" disk', "x", "y"]][number * 7 :][:7]
    assert concat(found).read_bytes() == content


def test_lines_without_a_last_break_stay_apart(tmp_path):
    (tmp_path / "lines").write_bytes(b'"a\r1\n\nb')
    found = batches(tmp_path / "lines", 2, format="lines")
    assert [it.read_bytes() for it in found] == [b'"a\r1\n\n', b"b"]
    assert concat(found[::-1], format="lines").read_bytes() == b'b\n"a\r1\n\n'


def test_list_in_a_file_is_read_in_blocks(tmp_path, monkeypatch):
    items = [10**n for n in range(20)] + ['a,"],', [1, [2, 3]], {"a": "x" * 99, "b": [None]}, -1.5e-7] * 9
    for block in range(1, 40):
        monkeypatch.setattr(lists, "_BLOCK", block)
        (tmp_path / "a.json").write_text(json.dumps(items, indent=block % 2 or None))
        assert [item for batch in batches(tmp_path / "a.json", 5) for item in batch] == items


def test_files_of_a_folder_keep_their_paths(tmp_path):
    for name in ["b/2", "a", "b/1", ".c"]:
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(name)

    def files(folder):
        return sorted(it.read_text() for it in folder.rglob("*") if it.is_file() and it == folder / it.read_text())

    found = batches(tmp_path, 3)
    assert [files(it) for it in found] == [[".c", "a", "b/1"], ["b/2"]]
    assert files(concat(found)) == files(tmp_path)
    with pytest.raises(MesonError, match="iteration 1 has the file b/2"):
        concat([found[1], found[1]])


def test_results_can_differ_where_nothing_is_lost():
    tables = [pd.DataFrame({"a": [1]}), pd.DataFrame(), [], pd.DataFrame({"a": [0.5, None]})]
    pd.testing.assert_frame_equal(concat(tables), pd.DataFrame({"a": [1, 0.5, None]}))
    assert list(concat([pd.DataFrame({"a": [1]}, index=index) for index in ([0], [7], [7])]).index) == [0, 7, 7]
    assert list(concat([pd.DataFrame({"a": [1, 2]}, index=pd.RangeIndex(2, name="epoch"))] * 2).index) == [0, 1, 0, 1]
    assert concat([pa.table({"a": [None]}), pa.table({"a": ["x"]})])["a"].to_pylist() == [None, "x"]
    assert concat([pl.DataFrame({"a": [None]}), pl.DataFrame({"a": ["x"]})])["a"].to_list() == [None, "x"]
    assert concat([np.array(["a"]), np.array([]), np.array(["bcd"])]).tolist() == ["a", "bcd"]
    assert concat([[1, 2], 3, None], skip_missing=True) == [1, 2, 3]


@pytest.mark.parametrize(
    ("results", "problem"),
    [
        ([pd.DataFrame({"a": [1]}), pd.DataFrame({"b": [1]})], r"columns \['a'\], but iteration 1 has \['b'\]"),
        ([pl.DataFrame({"a": [1]}), pl.DataFrame({"b": [1]})], "but iteration 1 has"),
        ([pd.DataFrame({"a": [1]}), pd.DataFrame({"b": [1, "x"]})], "but iteration 1 has"),
        ([pd.DataFrame({"a": [1]}), pd.DataFrame({"a": ["x"]})], "types of iteration 1"),
        ([pl.DataFrame({"a": [1]}), pl.DataFrame({"a": ["x"]})], "column a is Int64, not String"),
        ([pl.DataFrame({"a": [2**60 + 1]}), pl.DataFrame({"a": [0.5]})], "types of iteration 0"),
        ([np.array([2**60 + 1]), np.array([0.5])], "would round"),
        ([pd.DataFrame({"a": [2**60 + 1]}), pd.DataFrame({"a": [0.5]})], "types of iteration 0"),
        ([pd.DataFrame({"a": [1]}), pl.DataFrame({"a": [1]})], "another library"),
        ([pd.DataFrame({"a": [1]}), [1]], "has a table, but iteration 1 has a list"),
        ([np.zeros((1, 2)), np.zeros((1, 3))], "only the number of rows"),
        ([np.array([1]), np.array(["a"])], "only the number of rows"),
        ([[1], None, [2], None], "iteration 1, 3.*skip_missing"),
        ([{"a": 1}], "has a dict with a single value"),
        ([{"a": [1]}, {"b": [1]}], "the same keys"),
        ([scipy.sparse.eye(2), scipy.sparse.eye(3)], "only the number of rows"),
        ([scipy.sparse.eye(2), np.eye(2)], "has a sparse matrix, but iteration 1 has an array"),
        ([scipy.sparse.coo_array([1, 0])], "two dimensions"),
        ("text", "pass the results"),
    ],
)
def test_results_that_do_not_fit_are_refused(results, problem):
    with pytest.raises(MesonError, match=problem):
        concat(results)


def test_csv_results_need_the_same_header(tmp_path):
    for name, text in {"a.csv": "x,y\n1,2", "b.csv": '"x","y"\r\n3,4\r\n', "c.csv": "", "d.csv": "y,x\n"}.items():
        (tmp_path / name).write_bytes(text.encode())
    files = sorted(tmp_path.iterdir())
    assert concat(files[:3]).read_bytes() == b"x,y\n1,2\n3,4\r\n"
    with pytest.raises(MesonError, match="iteration 3 has 'y,x'"):
        concat(files)


def parquet():
    file = io.BytesIO()
    pq.write_table(pa.table({"a": range(5000)}), file)
    return file.getvalue()


@pytest.mark.parametrize(
    ("name", "content", "problem"),
    [
        ("a.parquet", b"", "damaged"),
        ("a.parquet", parquet()[:-20], "damaged"),
        ("a.parquet", parquet()[:4] + bytes(60) + parquet()[64:], "damaged"),
        ("a.parquet", parquet()[:-8] + b"\xff\xff\xff\x7fPAR1", "damaged"),
        ("a.csv", b'a,b\n1,"2\n3,4\n', "never closed"),
        ("a.csv", "a,b\n".encode("utf-16-le"), "UTF-16"),
        ("a.csv.gz", b"\x1f\x8b\x08", "damaged"),
        ("a.csv.snappy", b"a", "unknown compression"),
        ("a.json", b"[1, 2", "not a list in JSON"),
        ("a.json", b'{"a": [1]}', "cannot divide the file"),
        ("a.npy", b"\x93NUMPY", "numpy.save"),
        ("a.png", b"\x89PNG", "cannot divide the file a.png.*format"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_file_that_cannot_be_divided_is_refused(tmp_path, name, content, problem):
    (tmp_path / name).write_bytes(content)
    with pytest.raises(MesonError, match=problem):
        batches(tmp_path / name, 2)


@pytest.mark.parametrize(
    ("items", "size", "problem"),
    [
        *(([1], size, "integer, 1 or more") for size in (0, -1, 1.5, True, "3")),
        *((items, 1, "cannot be divided") for items in ("a.csv", {"a": 1}, 7, None)),
        (Path("missing"), 1, "no file missing"),
        (np.array(1), 1, "without dimensions"),
        (np.zeros(50_001), 1, "more than 50,000 batches"),
    ],
)
def test_wrong_argument_is_refused(items, size, problem):
    with pytest.raises(MesonError, match=problem):
        batches(items, size)


def test_wrong_value_of_a_step_fails_the_run():
    same = step(lambda value: value)
    flow = workflow(lambda items, size: same.map(batches(same(items), size)))
    for items, size, problem in [({"a": 1}, 1, "cannot divide a dict"), ([1], 0, "size = 0")]:
        with pytest.raises(MesonError, match=problem):
            flow.local(items=items, size=size)


def test_tables_arrays_and_lists_pass_through_a_cluster(project):
    result = project.compare("""
        import numpy, pandas
        from meson import batches, concat

        @step(resources={"mem": "600m"})
        def make():
            # Their results need several pages.
            return pandas.DataFrame({"x": range(5)}), numpy.arange(5), [f"{n:0999}" for n in range(420)]

        @step(resources={"mem": "600m"})
        def double(batch):
            return batch if isinstance(batch, list) else batch * 2

        @step(resources={"mem": "600m"})
        def show(table, array, texts, literal):
            return table["x"].to_dict(), array.tolist(), list(map(int, texts)) == [*range(420)], literal

        @workflow
        def flow(size: int = 3):
            table, array, texts = make()
            parts = [batches(table, size), batches(array, size), batches(texts, 60), batches(range(3), 2)]
            return show(*[concat(double.map(it)) for it in parts])
    """)
    assert result == "({0: 0, 1: 2, 2: 4, 3: 6, 4: 8}, [0, 2, 4, 6, 8], True, [0, 1, 2])"


def test_retries_failures_and_the_cache_work_for_each_batch(project):
    project.write(
        {
            "flow.py": f"""
        import os
        from meson import RunFailed, batches, concat, step, workflow

        @step(cache=True, retries=1)
        def check(batch):
            with open("{project.folder}/calls", "a") as calls:
                calls.write(f"{{batch[0]}} ")
            assert -1 not in batch and (batch[0] != 3 or os.environ["MESON_ATTEMPT"] != "1")
            return batch

        @workflow
        def flow(rows: list):
            return concat(check.map(batches(rows, 2), max_failures=0.5, max_parallel=1))

        @workflow
        def lenient(rows: list):
            checked = check.with_options(retries=0).map(batches(rows, 1), max_failures=0.5)
            return concat(checked, skip_missing=True)

        if __name__ == "__main__":
            try:
                flow.submit(rows=[1, 2, 3, 4, 5, -1]).result
            except RunFailed as error:
                assert "none for iteration 2" in str(error), error
            assert flow.submit(rows=[1, 2, 3, 4, 5, 6, 7]).result == [1, 2, 3, 4, 5, 6, 7]
            print(open("calls").read())
            run = lenient.submit(rows=[1, -1, 2])
            assert (run.result, run["concat"].missing) == ([1, 2], 1)
    """
        }
    )
    assert project.run("python", "flow.py") == "1 3 3 5 5 5 7"


def test_shell_and_r_get_batches_as_files_and_variables(project):
    assert shutil.which("Rscript"), "install R"
    # With more than 200 batches, neighbors share a file.
    rows = "n\n" + "".join(f"{n}\n" for n in range(403))
    project.write(
        {
            "rows.csv": rows,
            "steps.R": "halve <- function(numbers) numbers / 2\n",
            "flow.star": r"""
        rows = param(type = "any")
        numbers = param(type = "list", default = [2, 4, 6])
        copy = command(
            run = '''test -z "$MESON_PARAM_ROWS" && cmp $MESON_INPUT_PART $MESON_ITEM_BATCH &&
                test $(find $MESON_SANDBOX/in -name rows.csv | wc -l) = 1 &&
                cp $MESON_INPUT_PART $MESON_ARTIFACT_OUT''',
            inputs = {"part": "${{ batch }}"},
            produces = artifact("out"),
            cache = True,
        )
        halve = r(call = "steps.R:halve", outputs = ["halves"])
        table = concat(copy.out, format = "csv")
        halves = concat(halve.halves)
        compare = command(run = "cmp ${{ table.result }} ${{ params.rows }} && test ${{ halves.result }} = [1,2,3]")
        loops = for_each({"batch": batches(rows, 2)}, copy) | for_each({"numbers": batches(numbers, 2)}, halve)
        workflow(name = "shell", params = [rows, numbers], flow = loops >> compare)
    """,
        }
    )
    project.run("mesonctl", "run", "flow.star", "--param", "rows=@rows.csv", "--wait")


def test_text_column_may_be_empty_in_a_batch():
    joined = concat([pd.read_csv(io.StringIO(f"a,b\n1,{text}\n")) for text in ("", "x", "")])
    assert joined["b"].fillna("none").tolist() == ["none", "x", "none"]


def test_large_batch_is_written_in_equal_row_groups(tmp_path):
    table, contents = pa.table({"a": range(200_000)}), []
    for rows in (30_001, 200_000):
        pq.write_table(table, tmp_path / "rows", row_group_size=rows)
        found = batches(tmp_path / "rows", 70_000)
        second = pq.read_metadata(found[1])
        assert [second.row_group(it).num_rows for it in range(second.num_row_groups)] == [65_536, 4_464]
        assert pa.concat_tables(map(pq.read_table, found)) == table
        contents.append([it.read_bytes() for it in found])
    assert contents[0] == contents[1]


def test_large_batch_keeps_its_categories_and_index():
    table = pd.DataFrame({"a": pd.Categorical(["x"] * 139_000 + ["y"] * 2_000, list("zyx"), ordered=True)})
    found = batches(table, 70_000)
    pd.testing.assert_frame_equal(found[1], table[70_000:140_000])
    pd.testing.assert_frame_equal(concat(found), table)


def test_empty_text_columns_are_read_together(monkeypatch):
    names, reads, read = [f"c.{n}" for n in range(30)], [], pq.ParquetFile.read
    monkeypatch.setattr(pq.ParquetFile, "read", lambda *given, **named: reads.append(1) or read(*given, **named))
    joined = concat([pd.DataFrame({"id": [1], **dict.fromkeys(names, it)}) for it in (np.nan, "x")])
    assert joined.fillna("").to_numpy().tolist() == [[1, *[""] * 30], [1, *["x"] * 30]]
    assert len(reads) <= 3


@pytest.mark.parametrize("kind", ["matrix", "array"])
@pytest.mark.parametrize("format", ["bsr", "coo", "csc", "csr", "dia", "dok", "lil"])
def test_sparse_batches_are_joined_by_rows(format, kind):
    dense = np.arange(15, dtype="f4").reshape(5, 3) % 4
    whole = getattr(scipy.sparse, f"{format}_{kind}")(dense)
    double = step(lambda rows: rows * 2)
    joined = workflow(lambda: concat(double.map(batches(whole, 2)))).local().result
    assert type(joined) is type(whole) and joined.dtype == (whole * 2).dtype
    assert joined.toarray().tolist() == (dense * 2).tolist()


def test_large_sparse_results_are_joined():
    whole = scipy.sparse.eye(200_000, format="csr")
    assert (concat([whole[:0], *batches(whole, 70_000)]) != whole).nnz == 0


def test_reference_to_a_missing_file_is_explained(tmp_path):
    items, file, same = [1, {"$file": "absent"}], tmp_path / "a.json", step(lambda value: value)
    file.write_text(json.dumps(items))
    for action in [
        lambda: batches(items, 1),
        lambda: concat([items]),
        lambda: concat([file]),
        workflow(lambda: same.map(batches(items, 1))).definition,
        workflow(lambda: same.map(batches(file, 1))).local,
    ]:
        with pytest.raises(MesonError, match=r"absent: a dict with the key .*rename the key"):
            action()
    assert concat([[{"$file": str(file)}]])[0].read_text() == file.read_text()
