"""Definitions name this program: `python3 -m meson.call`."""

from ._agent.call import *  # noqa: F403
from ._agent.call import main

if __name__ == "__main__":
    main()
