"""Definitions contain `_shipping/interpreter.py`, which imports this module."""

from ._shipping.environment import *  # noqa: F403
