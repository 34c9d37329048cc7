"""Has two scripts that run in their real folder."""

from meson import Script, workflow


@workflow
def chain_in_place() -> object:
    Script("prepare.py", in_place=True)()
    return Script(["sh", "write.sh"], in_place=True, keep=["out"])()
