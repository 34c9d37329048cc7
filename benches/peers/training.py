"""Measures metrics and searches beside MLflow and Optuna, and prints lines with a figure, its value and its goal.

`cargo xtask bench --only training` prepares everything and calls it. Arguments select parts by their names.
"""

import math
import os
import statistics
import sys
import time
from collections.abc import Iterator
from typing import Any
from urllib.request import urlopen

import meson
from meson._graph.sampling import sample

EPOCHS, SEEDS, RANDOM_TRIALS, MOST_TRIALS = 27, 5, 40, 200
SPACE = {
    "rate": meson.log_uniform(0.00001, 1),
    "penalty": meson.log_uniform(0.00001, 10),
    "width": meson.integers(4, 128),
}


@meson.step(resources={"mem": "2g"})
def log_beside_mlflow() -> list[float]:
    """Returns the seconds of one call. MLflow writes to a local SQLite file, which is its fastest usual store."""
    import mlflow

    def seconds(log: Any, calls: int) -> float:
        start = time.perf_counter()
        for number in range(calls):
            log(number)
        return (time.perf_counter() - start) / calls

    mlflow.set_tracking_uri("sqlite:///mlflow.db")
    with mlflow.start_run():
        theirs = seconds(lambda number: mlflow.log_metric("loss", 1 / (number + 1), step=number), 1_000)
    return [seconds(lambda number: meson.log(step=number, loss=1 / (number + 1)), 100_000), theirs]


@meson.workflow
def logs() -> Any:
    return log_beside_mlflow()


@meson.workflow
def curves(points: int) -> None:
    write = """awk 'BEGIN { for (i = 0; i < ENVIRON["MESON_PARAM_POINTS"]; i++) print i, "loss", rand() }'"""
    with meson.for_each(curve=range(100)):
        meson.command(f"{write} >> $MESON_METRICS", name="write")


def log() -> None:
    ours, theirs = logs.submit().wait(show=False).result
    print(f"meson.log / MLflow's log_metric\t{ours / theirs:.4f} ({ours * 1e6:.0f} and {theirs * 1e6:.0f} µs)\t0.1")


def page() -> None:
    def size(points: int) -> int:
        run = curves.submit(points=points).wait(show=False)
        with urlopen(f"{os.environ['MESON_URL']}/v1/runs/{run.id}/curves?step=write&name=loss") as response:
            return len(response.read())

    short, long = size(10_000), size(100_000)
    print(f"bytes of 100 curves, 100,000 / 10,000 points each\t{long / short:.2f} ({long:,} bytes)\t1.1")


class Task:
    """The validation losses of small networks. Each epoch is trained once, so all methods see the same numbers."""

    def __init__(self, name: str, seed: int) -> None:
        self.name, self.seed = name, seed
        values = sample(list(SPACE.values()), "random", seed, MOST_TRIALS)
        self.points = list(zip(*values))
        self._curves: dict[tuple[Any, ...], tuple[list[float], Iterator[float]]] = {}
        # The losses that the present method has paid for.
        self.seen: list[float] = []

    def loss(self, point: tuple[Any, ...], epoch: int) -> float:
        losses, training = self._curves.setdefault(point, ([], self._train(*point)))
        while len(losses) < epoch:
            losses.append(next(training, math.nan))
        self.seen.append(losses[epoch - 1])
        return losses[epoch - 1]

    def _train(self, rate: float, penalty: float, width: int) -> Iterator[float]:
        from sklearn import datasets, metrics, model_selection, neural_network, preprocessing

        x, y = getattr(datasets, f"load_{self.name}")(return_X_y=True)
        x, x_test, y, y_test = model_selection.train_test_split(preprocessing.scale(x), y, random_state=self.seed)
        network = neural_network.MLPClassifier([width], learning_rate_init=rate, alpha=penalty, batch_size=64)
        network.set_params(random_state=self.seed)
        while True:
            network.partial_fit(x, y, classes=sorted(set(y)))
            yield float(metrics.log_loss(y_test, network.predict_proba(x_test)))

    def epochs_until(self, goal: float) -> float:
        """Returns the epochs that the present method has needed for this loss, and starts the next method."""
        seen, self.seen = self.seen, []
        return next((count for count, loss in enumerate(seen, 1) if loss <= goal), math.inf)


# `local()` runs the trials in this process.
tasks: list[Task] = []


@meson.step
def trial(rate: float, penalty: float, width: int) -> None:
    file = meson.checkpoint_dir() / "epoch"
    for epoch in range(int(file.read_text()) + 1 if file.exists() else 1, EPOCHS + 1):
        meson.log(step=epoch, loss=tasks[-1].loss((rate, penalty, width), epoch))
        file.write_text(str(epoch))
        meson.checkpoint()


def with_meson(task: Task) -> None:
    @meson.workflow
    def tuning() -> None:
        trial.search(SPACE, minimize="loss", trials=MOST_TRIALS, sampler="random", seed=task.seed)

    tasks[:] = [task]
    tuning.local()


def with_optuna(task: Task) -> None:
    import optuna

    def objective(trial: optuna.Trial) -> float:
        for epoch in range(1, EPOCHS + 1):
            loss = task.loss(task.points[trial.number], epoch)
            trial.report(loss, epoch)
            if trial.should_prune():
                raise optuna.TrialPruned
        return loss

    optuna.logging.set_verbosity(optuna.logging.ERROR)
    pruner = optuna.pruners.SuccessiveHalvingPruner(min_resource=1, reduction_factor=3)
    optuna.create_study(pruner=pruner).optimize(objective, n_trials=MOST_TRIALS)


def search() -> None:
    """All methods get the same points. The goal is the best final loss of a random search without early stops."""
    for name in ("digits", "breast_cancer"):
        needed: dict[str, list[float]] = {"Meson": [], "Optuna": []}
        for seed in range(SEEDS):
            task = Task(name, seed)
            goal = min(task.loss(point, EPOCHS) for point in task.points[:RANDOM_TRIALS])
            task.seen.clear()
            for method, run in (("Meson", with_meson), ("Optuna", with_optuna)):
                run(task)
                needed[method].append(task.epochs_until(goal) / (RANDOM_TRIALS * EPOCHS))
        for method, shares in needed.items():
            shown = f"{statistics.median(shares):.2f} ({' '.join(f'{it:.2f}' for it in shares)})"
            print(f"epochs on {name}: {method} / random search\t{shown}\t{'0.25' if method == 'Meson' else ''}")


if __name__ == "__main__":
    for part in (log, page, search):
        if part.__name__ in (sys.argv[1:] or [part.__name__]):
            part()
