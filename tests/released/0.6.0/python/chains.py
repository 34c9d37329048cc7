"""Prints the files of a chain of scripts, the steps that a continued run repeats, and the version of an alias."""

import meson
from meson import Script, workflow


def shell(name: str, line: str, **options: object) -> Script:
    return Script(["sh", "-c", line], name=name, **options)


@workflow(owner="ml")
def chain(word: str = "first") -> object:
    shell("write", 'echo "$MESON_PARAM_WORD" > draft; touch stale')()
    shell("rename", "mv draft final && rm stale")()
    shell("alone", "test ! -e final", inherit=False)()
    return shell("read", "test ! -e draft && test ! -e stale && cp final model")()


if __name__ == "__main__":
    run = chain.submit()
    print("model", (run.result / "model").read_text().strip())
    continued = chain.with_options(from_run=run, reuse=["write"], repeat=["read"]).submit(word="second")
    print("continued model", (continued.result / "model").read_text().strip())
    print("write", continued["write"].state)
    repeated = chain.with_options(from_run=run, repeat=["read"]).submit().wait(show=False)
    print("repeated", {name: repeated[name].state for name in ("rename", "read")})
    run.promote("chain@champion")
    print("run of the alias:", meson.Run("chain@champion").id == run.id)
    print("alias of an owner", (meson.alias("chain@champion", owner="ml") / "model").read_text().strip())
