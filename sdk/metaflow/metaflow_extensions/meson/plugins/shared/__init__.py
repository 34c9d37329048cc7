"""The HTTP client of the package `meson`. The other files in this folder are links to its source.

pip copies them into the extension, and Metaflow sends them to the steps with it. So the extension works without that
package, and with older versions of Python.
"""

from metaflow.exception import MetaflowException


class MesonError(MetaflowException):  # type: ignore[misc]  # Metaflow has no types.
    """The base of all errors of the client. Metaflow prints its own exceptions without a traceback."""

    headline = "Meson error"
