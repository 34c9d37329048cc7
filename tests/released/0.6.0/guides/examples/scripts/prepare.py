"""Writes simulated trips, as kilometers and minutes, to data/train.json and data/test.json."""

import json
import random
from pathlib import Path

noise = random.Random(1)
distances = [noise.uniform(1, 20) for _ in range(500)]
trips = [(distance, 3 * distance + noise.gauss(0, 1)) for distance in distances]

Path("data").mkdir(exist_ok=True)
Path("data/train.json").write_text(json.dumps(trips[:400]))
Path("data/test.json").write_text(json.dumps(trips[400:]))
