"""Writes made-up ratings for recommendations.py: `python3 make_ratings.py FOLDER FIRST_DAY [DAYS [SEED]]`."""

from __future__ import annotations

import random
import sys
from datetime import date, timedelta
from pathlib import Path


def write(folder: Path, day: date, seed: int = 0) -> None:
    """Writes one day. The taste drifts, so a newer model is often better."""
    chance, partition = random.Random(f"{day} {seed}"), folder / f"day={day}"
    partition.mkdir(parents=True, exist_ok=True)
    lines = ["user,movie,rating"]
    for user in range(500):
        movie = chance.randrange(20)
        taste = 1 + (movie + day.toordinal()) % 20 / 5
        lines.append(f"{user},movie-{movie},{min(5, max(1, round(chance.gauss(taste, 0.5))))}")
    (partition / "part-0.csv").write_text("\n".join(lines) + "\n")
    (partition / "_SUCCESS").touch()


def main(folder: str, first: str, days: str = "1", seed: str = "0") -> None:
    for number in range(int(days)):
        write(Path(folder), date.fromisoformat(first) + timedelta(days=number), int(seed))


if __name__ == "__main__":
    main(*sys.argv[1:])
