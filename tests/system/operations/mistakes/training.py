"""A training with momentum, noise and a checkpoint in each epoch. The parameter `mistake` plants one in it."""

import json
import pickle
import random
import time
from pathlib import Path

import meson


@meson.step
def fit(mistake: str) -> Path:
    file = meson.checkpoint_dir() / "state"
    done, weight, momentum, noise = 0, 10.0, 0.0, random.Random(1)
    if file.exists() and mistake != "never-loaded":
        done, weight, saved_momentum, saved_noise = pickle.loads(file.read_bytes())
        momentum = momentum if mistake == "momentum" else saved_momentum
        noise = noise if mistake == "random-state" else saved_noise
        done -= mistake == "repeated-epoch"
    for epoch in range(done + 1, 7):
        momentum = 0.9 * momentum + weight + noise.random()
        weight -= 0.05 * momentum
        meson.log(step=epoch, loss=weight)
        file.write_bytes(pickle.dumps((epoch, weight, momentum, noise)))
        meson.checkpoint()
    Path("model").mkdir()
    Path("model/weights.json").write_text(json.dumps({"weight": weight}))
    Path("model/time.txt").write_text(str(time.time()))
    return Path("model")


@meson.workflow
def training(mistake: str = ""):
    return fit(mistake)
