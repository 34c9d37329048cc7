# file: pipeline.py
from meson import step, workflow

@step(resources={"cpus": 0.5, "mem": "256m"}, retries=3)
def fit(rate: float) -> dict:
    return {"rate": rate, "loss": (rate - 0.1) ** 2}

@step
def best(models: list) -> dict:
    return min(models, key=lambda model: model["loss"])

@workflow
def train():
    return best(fit.map(rate=[0.01, 0.1, 1.0]))

if __name__ == "__main__":
    print(train.submit().result)
