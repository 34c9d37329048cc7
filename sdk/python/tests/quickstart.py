"""Follows docs/quickstart.md in the current folder, with a proxy that refuses everything.

It uses the programs in PATH and the port 7070. test_wheels.py gives it a network of its own.
"""

import os
import re
import subprocess
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

from recorder import Recorder

PAGE = Path(__file__).parents[3] / "docs/quickstart.md"


def fetch(path):
    with build_opener(ProxyHandler({})).open(f"http://127.0.0.1:7070{path}", timeout=60) as response:
        return response.read().decode()


def main():
    page = PAGE.read_text(encoding="utf-8")
    for name, content in re.findall(r"^# file: (\S+)\n(.*?)^```", page, re.MULTILINE | re.DOTALL):
        Path(name).write_text(content)
    *commands, stop = re.findall(r"^\$ (.*)", page, re.MULTILINE)
    with Recorder() as proxy:
        env = {**os.environ, **proxy.as_proxy()}
        try:
            subprocess.run(["sh", "-ec", "\n".join(commands)], env=env, check=True)
            index = fetch("/")
            script = re.search(r'src="(/assets/[^"]+\.js)"', index)
            assert script, f"mesond has no web interface; run `cargo xtask web`, and build it again:\n{index}"
            assert "/v1/" in fetch(script[1])
        finally:
            subprocess.run(["sh", "-ec", stop], env=env, check=True)
        assert proxy.requests == [], proxy.requests


if __name__ == "__main__":
    main()
