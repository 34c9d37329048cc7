"""Runs three ordinary scripts as steps. Each finds the files of the earlier ones, even on another machine."""

from meson import Script, workflow


@workflow
def trips(penalty: float = 1.0) -> object:
    Script("prepare.py")()
    Script("train.py", resources={"cpus": 1, "mem": "256m"})(penalty=penalty)
    return Script("evaluate.py")()


if __name__ == "__main__":
    files = trips.submit().result
    print((files / "score.txt").read_text(), end="")
