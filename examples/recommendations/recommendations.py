"""A nightly job: trains on the ratings of a day, promotes a better model, and recommends with the champion.

docs/guides/nightly.md shows how to operate it. `python3 recommendations.py RATINGS OUT` deploys it.
"""

from __future__ import annotations

import csv
import math
import os
import sys
from collections import defaultdict
from datetime import date
from pathlib import Path
from typing import Annotated

import meson

CHAMPION = "recommender@champion"
# Ratings of the average that each movie gets in addition to its own. They damp movies with few ratings.
DAMPING = 5

# The expected rating of each movie.
Model = dict[str, float]


def read(ratings: Path, *, held_out: bool) -> list[tuple[str, float]]:
    """Returns movies with ratings. Each fifth row is held out, to compare models."""
    rows: list[dict[str, str]] = []
    for part in sorted(ratings.glob("*.csv")):
        with part.open(newline="") as file:
            rows += csv.DictReader(file)
    return [(it["movie"], float(it["rating"])) for number, it in enumerate(rows) if (number % 5 == 0) == held_out]


def error_of(model: Model, ratings: Path) -> float:
    """Returns the root of the mean squared error."""
    usual = sum(model.values()) / len(model)
    squares = [(model.get(movie, usual) - rating) ** 2 for movie, rating in read(ratings, held_out=True)]
    return math.sqrt(sum(squares) / len(squares))


@meson.step
def train(ratings: Path) -> Model:
    rows, by_movie = read(ratings, held_out=False), defaultdict(list)
    for movie, rating in rows:
        by_movie[movie].append(rating)
    usual = sum(rating for _, rating in rows) / len(rows)
    model = {movie: (sum(own) + DAMPING * usual) / (len(own) + DAMPING) for movie, own in by_movie.items()}
    meson.log(step=1, error=error_of(model, ratings))
    return model


@meson.step
def beats(model: Model, champion: Model | None, ratings: Path) -> bool:
    return champion is None or error_of(model, ratings) < error_of(champion, ratings)


@meson.step(retries=3, retry_delay="1m")
def recommend(model: Model | None, day: date, out: str) -> list[str]:
    """Writes the best movies. The file has the name of the day, so a repeat replaces it."""
    if model is None:
        raise meson.MesonError("cannot recommend movies: there is no champion; repeat the day, and promote its model")
    best = sorted(model, key=lambda movie: (-model[movie], movie))[:3]
    file = Path(out, f"{day}.txt")
    file.parent.mkdir(parents=True, exist_ok=True)
    file.with_suffix(".part").write_text("\n".join(best) + "\n")
    file.with_suffix(".part").replace(file)
    return best


@meson.workflow(schedule=meson.cron("30 0 * * *", timezone="Europe/Berlin", overlap="queue"))
def nightly(
    ratings: Annotated[str, "folder with a folder day=YYYY-MM-DD for each day"] = "/data/ratings",
    out: Annotated[str, "folder for the recommendations"] = "/data/recommendations",
    review: Annotated[bool, "ask a person before each promotion"] = False,
) -> list[str]:
    """Trains on the ratings of the day, and recommends movies with the best model so far."""
    day = meson.scheduled_at().date()
    data = meson.external(meson.text(ratings, "/day=", day), wait="6h", marker="_SUCCESS")
    model = train(data)
    with meson.when(beats(model, meson.alias(CHAMPION), data)):
        with meson.when(review):
            # A rejection would fail the run. With "keep", the champion makes the recommendations.
            choice = meson.approval("Promote the new model?", choices=["promote", "keep"], name="decide")["choice"]
        with meson.when(choice != "keep"):
            meson.promote(model, CHAMPION)
    return recommend(meson.alias(CHAMPION, name="live"), day, out)


if __name__ == "__main__":
    source, target = map(os.path.abspath, sys.argv[1:])
    print(nightly.deploy(params={"ratings": source, "out": target}))
