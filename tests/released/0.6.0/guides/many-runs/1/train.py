# file: train.py
from meson import step, workflow

@step(retries=0)
def train(lr: int, limit: int):
    if lr >= limit:
        raise ValueError(f"learning rate {lr} is too large")

@workflow(name="train")
def sweep(limit: int = 3):
    train.partial(limit=limit).map(lr=[1, 2, 3, 4])
