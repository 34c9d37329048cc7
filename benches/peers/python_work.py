"""The functions that `python_engines.py` runs on each engine. They know nothing of the engines."""

import functools
import time
from typing import Any

TEXTS_IN_BATCH = 192


def fit(number: int) -> float:
    from sklearn.datasets import load_digits
    from sklearn.svm import SVC

    images, digits = load_digits(return_X_y=True)
    model = SVC(C=1 + number // 10, gamma=0.001 * (1 + number % 10)).fit(images[:1200], digits[:1200])
    return float(model.score(images[1200:], digits[1200:]))


def add_one(number: int) -> int:
    return number + 1


def add_one_aloud(number: int) -> int:
    print("adding 1 to", number)
    return number + 1


def decompose(number: int) -> float:
    import numpy

    matrices = numpy.random.default_rng(number).random((6, 500, 500))
    return round(float(sum(numpy.linalg.svd(matrix)[1][0] for matrix in matrices)), 3)


def multiply(number: int, size: int) -> float:
    import numpy

    matrix = numpy.random.default_rng(number).random((size, size))
    return round(float((matrix @ matrix)[0, 0]), 3)


def spin(number: int) -> int:
    """Uses a millisecond of processor time, or five seconds for each 251st number."""
    end = time.thread_time() + (5 if number % 251 == 125 else 0.001)
    while time.thread_time() < end:
        pass
    return number


def numbers(count: int) -> list[int]:
    return list(range(count))


@functools.cache
def model(folder: str) -> tuple[Any, Any]:
    import onnxruntime
    from tokenizers import Tokenizer

    options = onnxruntime.SessionOptions()
    # Each core has a process.
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(f"{folder}/onnx/model.onnx", options)
    return Tokenizer.from_file(f"{folder}/tokenizer.json").compile(), session


def embed(number: int, folder: str) -> float:
    """Returns the sum of the first components of the embeddings of a batch."""
    import numpy

    tokenizer, session = model(folder)
    total = 0.0
    for index in range(TEXTS_IN_BATCH):
        text = f"Review {index} of batch {number}: the film begins slowly, but its second half is worth the wait."
        tokens = numpy.array([tokenizer.encode(text).ids])
        tokens = tokens[:, : numpy.count_nonzero(tokens)]
        inputs = {"input_ids": tokens, "attention_mask": tokens * 0 + 1, "token_type_ids": tokens * 0}
        total += float(session.run(None, inputs)[0].mean(axis=1)[0, 0])
    return round(total, 2)
