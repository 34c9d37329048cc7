# file: with_optuna.py
import optuna
from meson import repeat, step, workflow
from train import train

@step
def ask(study):
    study = study or optuna.create_study()
    return study, [study.ask().suggest_float("rate", 0.1, 0.9) for _ in range(9)]

@step
def tell(study, scores):
    for trial, score in zip(study.trials[-len(scores):], scores):
        study.tell(trial.number, float("nan") if score is None else score)
    return study

@workflow
def tuning():
    study = None
    with repeat() as loop:
        asked, rates = ask(study)
        study = tell(asked, train.search({"rate": rates}, minimize="loss").scores)
        loop.until(loop.round >= 5)
    return study
