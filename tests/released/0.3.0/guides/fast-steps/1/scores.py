# file: scores.py
import functools


@functools.cache
def load(path):
    return path.read_text()


def score(model, text):
    return text.count(load(model))
