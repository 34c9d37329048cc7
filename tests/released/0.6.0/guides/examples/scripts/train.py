"""Fits the minutes per kilometer by ridge regression, and writes them to model.json."""

import argparse
import json
from pathlib import Path

parser = argparse.ArgumentParser()
parser.add_argument("--penalty", type=float, required=True)
penalty: float = parser.parse_args().penalty

trips: list[list[float]] = json.loads(Path("data/train.json").read_text())
pace = sum(distance * minutes for distance, minutes in trips) / (sum(distance**2 for distance, _ in trips) + penalty)
Path("model.json").write_text(json.dumps({"pace": pace}))
