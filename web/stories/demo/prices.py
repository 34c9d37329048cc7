"""Predicts the prices of flights. The arguments are the learning rates of the runs."""

import sys
from pathlib import Path

import numpy as np
import pandas as pd

from meson import step, workflow

SMALL = {"cpus": 0.25, "mem": "256m"}


@step(resources=SMALL)
def load(rows: int) -> pd.DataFrame:
    random = np.random.default_rng(7)
    distance = random.integers(200, 9000, rows)
    return pd.DataFrame(
        {
            "flight": np.arange(100_001, 100_001 + rows),
            "day": pd.Timestamp("2026-12-01") + pd.to_timedelta(random.integers(0, 28, rows), "D"),
            "origin": random.choice(["Lisbon", "Oslo", "Nairobi", "São Paulo", "Osaka"], rows),
            "distance": distance,
            "direct": distance < 4000,
            "rating": np.where(random.random(rows) < 0.1, np.nan, 1 + 4 * random.random(rows)),
            "price": 40 + distance * random.normal(0.11, 0.02, rows),
        }
    )


@step(resources=SMALL)
def fit(table: pd.DataFrame, rate: float, epochs: int) -> dict[str, object]:
    x, y = table["distance"].to_numpy() / 9000, table["price"].to_numpy()
    slope = 0.0
    print(f"training on {len(table)} flights", flush=True)
    for epoch in range(1, epochs + 1):
        slope += rate * float(((y - slope * x) * x).mean())
        bar = "█" * (20 * epoch // epochs)
        print(f"\r{100 * epoch // epochs:3}%|{bar:20}| {epoch}/{epochs}", end="", file=sys.stderr, flush=True)
    print(file=sys.stderr, flush=True)
    errors = y - slope * x
    dots = "".join(f'<circle cx="{20 + 440 * a:.0f}" cy="{240 - b / 7:.0f}" r="2.5"/>' for a, b in zip(x[:300], y))
    Path("fit.svg").write_text(
        f'<svg xmlns="http://www.w3.org/2000/svg" width="480" height="260"><g fill="#3b5bdb" opacity=".6">{dots}</g>'
        f'<path d="M20 240L460 {240 - slope / 7:.0f}" stroke="#d97706" stroke-width="3"/></svg>'
    )
    return {"mae": float(np.abs(errors).mean()), "r2": float(1 - errors.var() / y.var()), "plot": Path("fit.svg")}


@workflow
def prices(rate: float = 0.1, epochs: int = 40) -> None:
    fit(load(20_000), rate, epochs)


if __name__ == "__main__":
    for run in [prices.submit(rate=float(rate)) for rate in sys.argv[1:]]:
        print(run.wait(show=False).id)
