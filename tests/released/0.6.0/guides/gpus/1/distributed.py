# file: distributed.py
import os
from meson import gang, step, workflow

@step(gang=gang(tasks=2))
def train():
    print("rank", os.environ["RANK"], "of", os.environ["WORLD_SIZE"])

@workflow
def distributed():
    train()
