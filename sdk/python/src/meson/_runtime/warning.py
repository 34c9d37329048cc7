"""Warnings for the user."""

import sys
import warnings

from . import PACKAGE


def warn_user(message: str) -> None:
    """Warns at the line of the user that has called Meson."""
    frame, level = sys._getframe(), 1
    while frame.f_back and frame.f_code.co_filename.startswith(PACKAGE):
        frame, level = frame.f_back, level + 1
    warnings.warn(message, stacklevel=level)
