# file: daily.py
from meson import after, on_signal, step, workflow

@step
def show(message: str):
    print(message)

@workflow
def ingest():
    show("loaded")

@workflow(triggers=[after("ingest"), on_signal("summary-now")])
def summary(run_id: str = "none"):
    show(run_id)
