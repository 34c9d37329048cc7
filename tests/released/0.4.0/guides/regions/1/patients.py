# file: patients.py
from meson import step, workflow

@step
def count(ward: str) -> int:
    return len(ward)

@workflow(residency=["eu", "eu-west"])
def patients(ward: str = "north"):
    return count(ward)
