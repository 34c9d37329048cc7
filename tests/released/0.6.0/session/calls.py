"""A dynamic workflow."""

from meson import command, workflow


@workflow(dynamic=True)
def calls() -> int:
    return command("echo rows=3 >> $MESON_OUTPUT", outputs=["rows"]).rows
