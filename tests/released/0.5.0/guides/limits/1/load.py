# file: load.py
from meson import step, workflow

@step(limits={"warehouse": 1})
def load_data():
    print("loading")

@workflow
def load():
    load_data()
