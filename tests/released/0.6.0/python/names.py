"""Prints the public names of the package, with their parameters."""

import inspect
from importlib.util import find_spec

import meson

NAMES = """File MesonError Run RunFailed after alias approval artifact auto batches checkpoint checkpoint_dir command
concat cron docker every external for_each gang hive inputs integers items log log_uniform must_stop noop on_artifact
on_signal otherwise output parallel params pickle progress promote python r repeat report run_id run_workflow scala
scheduled_at secret sequence spark step text uniform wait_for when workflow
Cancelled Future Script StepFailed StepOutOfMemory StepTimeout __version__ cache_key list_runs start as_completed"""


def show(name: str, value: object) -> None:
    print(name)
    if inspect.isfunction(value):
        for position, parameter in enumerate(inspect.signature(value).parameters.values()):
            if parameter.kind is parameter.POSITIONAL_OR_KEYWORD and parameter.name != "self":
                print(name, "takes", parameter.name, "at position", position)
            elif parameter.kind is parameter.KEYWORD_ONLY:
                print(name, "takes", parameter.name)
            if parameter.default is not parameter.empty:
                print(name, "has a default for", parameter.name)


@meson.step
def one() -> int:
    return 1


@meson.workflow
def flow() -> None:
    one()


for name in NAMES.split():
    show(f"meson.{name}", getattr(meson, name))
for label, kind, members in [
    ("step", type(one), "after map partial search start with_options"),
    ("workflow", type(flow), "definition deploy local start submit with_options"),
    ("run", meson.Run, "cancel checkpoint logs params promote result retry state url wait"),
    ("runs", type(meson.list_runs(limit=1)), "rows table"),
    ("future", meson.Future, "__await__ __getitem__ cancel result"),
    ("script", meson.Script, "__call__ __init__ map partial search with_options"),
    ("result", type(flow.local()["one"]), "error metrics outputs rows table"),
    ("loop", type(meson.repeat()), "carry next round until"),
]:
    for name in members.split():
        show(f"{label}.{name}", getattr(kind, name))
# These modules import their libraries.
for name in ("lightning", "pytorch_lightning", "transformers"):
    print(find_spec(f"meson.callbacks.{name}").name)
for name in vars(meson)["__all__"]:
    print("import * gives", name)
