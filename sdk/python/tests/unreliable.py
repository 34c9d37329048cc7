"""Steps for the tests of retries and expressions. Agents import this file faster than one with pytest."""

import builtins
import os
import sys
from pathlib import Path
from xml.etree import ElementTree

import samples

import meson
from meson import MesonError, step


@step(resources=samples.SMALL)
def echo(value=None):
    return os.environ.get("VALUE", value)


@step(resources=samples.SMALL, retries=1)
def train(loss, fails_in):
    attempt, folder = int(os.environ["MESON_ATTEMPT"]), meson.checkpoint_dir()
    for epoch in range(len(os.listdir(folder)), 3):
        (folder / f"{epoch} of attempt {attempt}").touch()
        meson.log(step=epoch, loss=loss, attempt=attempt)
        if (epoch, attempt) == (1, fails_in):
            raise ConnectionError("before the checkpoint")
        meson.checkpoint()
    return sorted(os.listdir(folder))


@step(resources=samples.SMALL)
def fail_once(folder, run):
    if run not in os.listdir(folder):
        os.mkdir(os.path.join(folder, run))
        raise ImportError("the step itself is not retried")
    return "again"


@step(resources=samples.SMALL)
def fail_with(errors, file):
    attempt = os.environ["MESON_ATTEMPT"]
    Path(file).write_text(attempt)
    for error in errors[int(attempt) - 1 :]:
        if error.startswith("exit"):
            sys.exit(int(error.split()[1]))
        if error == "SyntaxError":
            compile("(", "broken.py", "exec")
        if error == "ParseError":
            ElementTree.fromstring("<truncated")
        raise getattr(builtins, error, MesonError)("on purpose")
    return True
