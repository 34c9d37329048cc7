"""Tests the nightly job without a cluster."""

from datetime import date

import make_ratings
import pytest
from recommendations import CHAMPION, nightly

from meson import MesonError

DAY = date(2026, 3, 1)
WEAK = {"movie-0": 1.0}


@pytest.fixture
def folders(tmp_path):
    make_ratings.write(tmp_path / "ratings", DAY)
    return {"ratings": str(tmp_path / "ratings"), "out": str(tmp_path / "out")}


def test_first_model_becomes_the_champion(folders, tmp_path):
    run = nightly.with_options(at=DAY).local(**folders)
    assert run.aliases == {CHAMPION: run["train"].result}
    assert (tmp_path / "out/2026-03-01.txt").read_text().split() == run.result


@pytest.mark.parametrize("choice", ["promote", "keep"])
def test_review_decides_about_a_better_model(folders, choice):
    night = nightly.with_options(at=DAY, aliases={CHAMPION: WEAK}, decisions={"decide": choice})
    run = night.local(**folders, review=True)
    assert run.aliases[CHAMPION] == (WEAK if choice == "keep" else run["train"].result)


def test_night_without_a_champion_names_the_cause(folders):
    with pytest.raises(MesonError, match="there is no champion"):
        nightly.with_options(at=DAY, decisions={"decide": "keep"}).local(**folders, review=True)
