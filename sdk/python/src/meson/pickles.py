"""Pickles name the functions of this module."""

from ._values.pickles import *  # noqa: F403
from ._values.pickles import _file, _place  # noqa: F401
