# file: sales.py
from meson import step, workflow

@step(retries=0)
def train():
    print("loading data")
    print(open("sales.csv").read())

@workflow
def sales():
    train()
