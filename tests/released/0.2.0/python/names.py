"""Prints the public names of the package, with their parameters."""

import inspect

import meson


def show(name, value):
    print(name)
    if inspect.isfunction(value):
        for position, parameter in enumerate(inspect.signature(value).parameters.values()):
            if parameter.kind is parameter.POSITIONAL_OR_KEYWORD and parameter.name != "self":
                print(name, "takes", parameter.name, "at position", position)
            elif parameter.kind is parameter.KEYWORD_ONLY:
                print(name, "takes", parameter.name)


@meson.step
def one():
    return 1


@meson.workflow
def flow():
    one()


NAMES = """File MesonError Run RunFailed after artifact auto cron every for_each gang inputs items on_artifact on_signal
otherwise output parallel params pickle progress repeat report secret sequence step when workflow"""

for name in NAMES.split():
    show(f"meson.{name}", getattr(meson, name))
for label, kind in [("step", type(one)), ("workflow", type(flow)), ("run", meson.Run), ("result", type(flow.local()["one"]))]:
    for name in dir(kind):
        if not name.startswith("_"):
            show(f"{label}.{name}", getattr(kind, name))
