# file: packages.py
from meson import step, workflow

@step(requirements="requirements.txt")
def train():
    import humanize
    print(humanize.intcomma(1234567))

@workflow
def packages():
    train()
