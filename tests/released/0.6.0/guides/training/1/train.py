# file: train.py
import meson
from meson import step, workflow

@step(preemptible=True)
def train(rate: float) -> float:
    file = meson.checkpoint_dir() / "state.txt"
    done, weight = map(float, file.read_text().split()) if file.exists() else (0, 10)
    for epoch in range(int(done) + 1, 10):
        weight -= rate * weight
        meson.log(step=epoch, loss=weight**2)
        file.write_text(f"{epoch} {weight}")
        meson.checkpoint()
    return weight

@workflow
def training():
    return train(0.5)

if __name__ == "__main__":
    print(training.submit().result)
