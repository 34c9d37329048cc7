"""Definitions name this program: `python3 -m meson.returned`."""

from ._shipping.returned import *  # noqa: F403
from ._shipping.returned import main

if __name__ == "__main__":
    main()
