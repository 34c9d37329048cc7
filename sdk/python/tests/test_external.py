"""Data that lives outside of the store."""

import pytest

from meson import MesonError, external, step, workflow


@step(read_only_inputs=True, one_log=True)
def read(folder):
    return [str(folder), (folder / "a").read_text()]


@workflow
def reading(url: str):
    return read(external(url))


def test_step_reads_a_folder_in_place(tmp_path, cluster, monkeypatch):
    monkeypatch.setenv("MESON_URL", cluster.url)
    (tmp_path / "a").write_text("text")
    assert (
        reading.submit(url=str(tmp_path)).result == reading.local(url=str(tmp_path)).result == [str(tmp_path), "text"]
    )


def test_local_run_refuses_a_bucket():
    with pytest.raises(MesonError, match="use submit"):
        reading.local(url="s3://lake/ratings")
