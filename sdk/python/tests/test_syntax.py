"""The parser for the source of a module."""

import ast
import gc

from meson._shipping import syntax


def test_finalizer_that_parses_does_not_disturb_the_parser():
    class Garbage:
        def __init__(self):
            self.cycle = self

        def __del__(self):
            ast.parse("1")

    gc.collect()
    Garbage()
    assert len(syntax.parse("x = [1, 2]\n" * 2000)) == 2000
    assert gc.isenabled()
