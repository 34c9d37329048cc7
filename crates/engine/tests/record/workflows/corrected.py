"""Has a training that fails after two checkpoints. `continued.py` corrects it."""

from typing import Any

import meson
from meson import step, workflow

FAILS_AT = 3


@step
def prepare(part: int) -> int:
    return 2 * part


@step(retries=0)
def train(parts: list[int]) -> str:
    state = meson.checkpoint_dir() / "epochs"
    saved = int(state.read_text()) if state.exists() else 0
    for epoch in range(saved + 1, 4):
        assert epoch != FAILS_AT
        meson.log(step=epoch, loss=sum(parts) / epoch)
        state.write_text(f"{epoch}")
        meson.checkpoint()
    return f"found {saved} epochs"


@workflow
def corrected() -> Any:
    with meson.sequence():
        meson.approval("Start?", name="review")
        return train(prepare.map([1, 2]))
