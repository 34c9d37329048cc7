"""Has three scripts. Each needs the changes of those before it."""

from meson import Script, workflow


@workflow
def chain() -> object:
    Script(["sh", "prepare.sh"])()
    Script(["sh", "train.sh"], retries=0)()
    return Script(["sh", "evaluate.sh"])()
