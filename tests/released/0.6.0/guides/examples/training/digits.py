"""Searches a network for handwritten digits, and promotes it if it beats the champion.

See docs/guides/first-training.md.
"""

import pickle
from typing import Any, Optional

import meson
from meson import step, when, workflow

EPOCHS = 30


def data() -> list[Any]:
    """Returns the images and the labels for training, validation and the test."""
    from sklearn.datasets import load_digits

    images, labels = load_digits(return_X_y=True)
    return [(images[part] / 16, labels[part]) for part in (slice(1200), slice(1200, 1500), slice(1500, None))]


@step(requirements="requirements.txt", preemptible=True, resources={"cpus": 1, "mem": "512m"})
def train(rate: float, width: int, penalty: float) -> Any:
    from sklearn.metrics import log_loss
    from sklearn.neural_network import MLPClassifier

    training, (images, labels), _ = data()
    file = meson.checkpoint_dir() / "network.pickle"
    if file.exists():
        done, network = pickle.loads(file.read_bytes())
    else:
        done, network = 0, MLPClassifier([width], learning_rate_init=rate, alpha=penalty, batch_size=32, random_state=0)
    for epoch in range(done + 1, EPOCHS + 1):
        network.partial_fit(*training, classes=range(10))
        meson.log(
            step=epoch, loss=log_loss(labels, network.predict_proba(images)), accuracy=network.score(images, labels)
        )
        file.write_bytes(pickle.dumps((epoch, network)))
        meson.checkpoint()
    return network


@step(requirements="requirements.txt", outputs=["accuracy", "is_better"], resources={"mem": "512m"})
def evaluate(network: Any, champion: Optional[Any]) -> dict[str, Any]:
    test = data()[2]
    accuracy, before = network.score(*test), champion.score(*test) if champion else 0.0
    meson.report(f"The network reads {accuracy:.1%} of the test digits, and the champion {before:.1%}.")
    return {"accuracy": round(accuracy, 3), "is_better": bool(accuracy > before)}


@workflow
def digits() -> None:
    space = {
        "rate": meson.log_uniform(0.0001, 0.1),
        "width": [16, 64, 256],
        "penalty": meson.log_uniform(0.00001, 1),
    }
    best = train.search(space, minimize="loss", trials=27, max_parallel=2)
    result = evaluate(best.result, meson.alias("digits@champion"))
    with when(result["is_better"]):
        meson.approval(meson.text("Promote the network with the accuracy ", result["accuracy"], "?"), name="review")
        meson.promote(best.result, "digits@champion")


if __name__ == "__main__":
    run = digits.submit()
    print(run.id, run.url)
