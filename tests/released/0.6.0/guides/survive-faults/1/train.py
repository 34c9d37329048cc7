# file: train.py
import json
import meson


@meson.step
def fit(epochs: int) -> float:
    file = meson.checkpoint_dir() / "state"
    done, weight = json.loads(file.read_text()) if file.exists() else (0, 10.0)
    momentum = 0.0
    for epoch in range(done + 1, epochs + 1):
        momentum = 0.9 * momentum + weight
        weight -= 0.01 * momentum
        meson.log(step=epoch, loss=weight)
        file.write_text(json.dumps([epoch, weight]))
        meson.checkpoint()
    return weight


@meson.workflow
def training(epochs: int = 100):
    return fit(epochs)
