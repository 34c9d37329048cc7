"""A correct search that stops most of its trials early."""

import meson


@meson.step
def fit(rate: float) -> float:
    file = meson.checkpoint_dir() / "epoch"
    for epoch in range(int(file.read_text()) + 1 if file.exists() else 1, 5):
        meson.log(step=epoch, loss=rate / epoch)
        file.write_text(str(epoch))
        meson.checkpoint()
    return rate


@meson.workflow
def search() -> None:
    fit.search({"rate": [1.0, 2.0, 3.0]}, minimize="loss", trials=4, max_parallel=1)
