"""Steps are plain functions. Run these tests with `pytest examples/training`."""

from types import SimpleNamespace

import digits


def network(accuracy):
    return SimpleNamespace(score=lambda: accuracy)


def test_accuracy_is_rounded_after_the_comparison(monkeypatch):
    monkeypatch.setattr(digits, "data", lambda: [(), (), ()])
    assert digits.evaluate(network(0.89899), network(0.89898)) == {"accuracy": 0.899, "is_better": True}
