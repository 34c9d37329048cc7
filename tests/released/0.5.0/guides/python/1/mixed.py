# file: mixed.py
from meson import command, step, text, workflow


@step
def double(count: int) -> int:
    return 2 * count


@workflow
def mixed(word: str = "meson"):
    count = command(text("echo count=$(printf %s ", word, " | wc -c) > $MESON_OUTPUT"), outputs=["count"])
    return double(count)


if __name__ == "__main__":
    print(mixed.submit().result)
