"""Runs the function of a step on an agent."""

import os

# The folder of `meson`, with a separator at its end. It tells the files of this package from those of the user.
PACKAGE = os.path.join(os.path.dirname(os.path.dirname(__file__)), "")
