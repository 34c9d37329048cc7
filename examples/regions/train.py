"""Trains a logistic regression that finds the points inside a circle, with a checkpoint after each epoch.

Usage: train.py PAUSE
"""

import hashlib
import json
import math
import os
import random
import sys
import time

import meson

EPOCHS = 16
RATE = 0.05


def points(seed: int) -> list[tuple[list[float], bool]]:
    """Returns features and labels. Each epoch has its own seed, so a resumed training sees the same data."""
    generator = random.Random(seed)
    pairs = [(generator.uniform(-1, 1), generator.uniform(-1, 1)) for _ in range(500)]
    return [([1.0, x, y, x * x, y * y], math.hypot(x - 0.2, y) < 0.75) for x, y in pairs]


def predict(weights: list[float], features: list[float]) -> float:
    return 1 / (1 + math.exp(-sum(w * f for w, f in zip(weights, features))))


def evaluate(weights: list[float]) -> tuple[float, float]:
    """Returns the loss and the accuracy for points that no epoch uses."""
    right = [predict(weights, it) if inside else 1 - predict(weights, it) for it, inside in points(0)]
    return -sum(map(math.log, right)) / len(right), sum(it > 0.5 for it in right) / len(right)


def main(pause: float) -> None:
    file = meson.checkpoint_dir() / "model.json"
    done, weights = json.loads(file.read_text()) if file.exists() else (0, [0.0] * 5)
    if done:
        print(f"continuing from the checkpoint of epoch {done}", flush=True)
    for epoch in range(done + 1, EPOCHS + 1):
        for features, inside in points(epoch):
            error = predict(weights, features) - inside
            weights = [w - RATE * error * f for w, f in zip(weights, features)]
        loss, accuracy = evaluate(weights)
        meson.log(step=epoch, loss=loss, accuracy=accuracy)
        file.write_text(json.dumps([epoch, weights]))
        meson.checkpoint()
        print(f"epoch {epoch:2}/{EPOCHS}  loss {loss:.4f}  accuracy {accuracy:.1%}", flush=True)
        time.sleep(pause)
    digest = hashlib.sha256(json.dumps(weights).encode()).hexdigest()
    with open(os.environ["MESON_OUTPUT"], "a") as out:
        out.write(f'accuracy={evaluate(weights)[1]}\nweights="{digest[:16]}"\n')


if __name__ == "__main__":
    main(float(sys.argv[1]))
