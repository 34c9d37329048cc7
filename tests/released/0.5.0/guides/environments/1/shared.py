# file: shared.py
import sys
from meson import step, workflow

@step(env={"PATH": "${{ params.environment }}/bin:/usr/bin:/bin"})
def train():
    print(sys.prefix)

@workflow
def shared(environment: str):
    train()
