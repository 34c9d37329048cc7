"""Loads dynamic workflows from text, so that tests can submit them from this process."""

import importlib.util
import itertools
import sys
import textwrap
import time

from meson._client.client import path

_numbers = itertools.count()

_HEAD = """\
import os, time
from pathlib import Path

import meson
from meson import step, workflow

FOLDER = {folder!r}

def note(word):
    with open(FOLDER + "/log", "a") as file:
        print(word, file=file)

def is_first(name):
    try:
        os.mkdir(FOLDER + "/" + name)
    except FileExistsError:
        return False
    return True

def await_file(name):
    while not os.path.exists(FOLDER + "/" + name):
        time.sleep(0.02)

@step(retries=0)
def same(value):
    note(value)
    return value
"""


def import_text(folder, text):
    name = f"dynamic_{next(_numbers)}"
    file = folder / f"{name}.py"
    file.write_text(text)
    spec = importlib.util.spec_from_file_location(name, file)
    module = sys.modules[name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def load(folder, text):
    """Returns the workflow `flow` of a text that can use the helpers above."""
    return import_text(folder, _HEAD.format(folder=str(folder)) + textwrap.dedent(text)).flow


def noted(folder, name="log"):
    return (folder / name).read_text().splitlines() if (folder / name).exists() else []


def until(condition):
    for _ in range(6000):
        if found := condition():
            return found
        time.sleep(0.02)
    raise AssertionError("the condition has not become true")


def retry(run, **body):
    run._client.post(path("runs", run.id, "retry"), body)
    return type(run)(run.id)
