"""A script that runs in its real folder."""

from meson import Script, workflow


@workflow
def chain() -> object:
    return Script(["sh", "-c", "echo real > chained"], name="write", in_place=True, keep=["chained"])()
