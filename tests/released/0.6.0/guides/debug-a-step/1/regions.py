# file: regions.py
from meson import step, workflow

@step
def split() -> int:
    return 100

@step
def fit(region: str, rows: int):
    print(f"fitting {rows} rows of {region}")

@workflow
def regions():
    fit.partial(rows=split()).map(region=["eu", "us"])
