"""Builds the image NAME:python with this Python and the module `only_here`, and NAME:empty without them."""

import io
import os
import re
import subprocess
import sys
import tarfile
from pathlib import Path

LEFT_OUT = re.compile(r"/(site-packages|test|idlelib|ensurepip|config-[^/]*)$|\.opt-\d\.pyc$")


def build(name: str, files: list[str], *changes: str) -> None:
    command = ["docker", "import", *(f"--change={it}" for it in changes), "-", name]
    docker = subprocess.Popen(command, stdin=subprocess.PIPE)
    with docker, tarfile.open(fileobj=docker.stdin, mode="w|", dereference=True) as archive:
        for file in files:
            archive.add(file, filter=lambda it: None if LEFT_OUT.search(it.name) else it)
        temporary = tarfile.TarInfo("tmp")
        temporary.type, temporary.mode = tarfile.DIRTYPE, 0o1777
        archive.addfile(temporary)
        archive.addfile(tarfile.TarInfo("app/only_here.py"), io.BytesIO())
    assert docker.returncode == 0


if __name__ == "__main__":
    python, library = f"{sys.base_prefix}/bin/python3", os.path.dirname(os.__file__)
    linked = subprocess.check_output(["ldd", python, *Path(library).glob("lib-dynload/*.so")], text=True)
    # The Python of conda finds one library by several relative paths.
    needed = [python, library, *sorted({os.path.normpath(it) for it in re.findall(r"(/\S+) \(0x", linked)})]
    build(f"{sys.argv[1]}:python", needed, f"ENV PATH={sys.base_prefix}/bin PYTHONPATH=/app", "WORKDIR /app")
    build(f"{sys.argv[1]}:empty", [])
