# file: sales.py
from meson import step, workflow

@step(region=["eu", "us"], unreachable="2m")
def forecast():
    print("forecasting")

@workflow(region="eu", replication="global", residency=["eu", "us"])
def sales():
    forecast()
