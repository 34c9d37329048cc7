"""Tests the model on trips that it has not seen, and writes its error in minutes to score.txt."""

import json
from pathlib import Path
from statistics import fmean

pace: float = json.loads(Path("model.json").read_text())["pace"]
trips: list[list[float]] = json.loads(Path("data/test.json").read_text())
error = fmean(abs(pace * distance - minutes) for distance, minutes in trips)
Path("score.txt").write_text(f"mean error: {error:.1f}\n")
