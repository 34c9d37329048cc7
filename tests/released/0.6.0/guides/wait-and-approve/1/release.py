# file: release.py
from meson import approval, step, text, wait_for, when, workflow

@step
def train(rows: int):
    print(f"training with {rows} rows")

@step
def publish():
    print("published")

@workflow
def release(date: str = "2026-11-01"):
    data = wait_for("data-ready", where="signal.date == params.date", outputs=["rows"], timeout="6h")
    train(data["rows"])
    review = approval(text("Publish the model of ", date, "?"), choices=["publish", "hold"], name="review")
    with when(review["choice"] == "publish"):
        publish()
