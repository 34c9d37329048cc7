"""The installer for `same_packages=True`: `environment.py`, with the Python of the user.

A downloaded Python is the folder `python` of the artifact. Agents run the text of this file, with their own `meson`.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path


def _runs(program: str) -> bool:
    try:
        return subprocess.run([program, "-I", "-c", ""], capture_output=True, check=False).returncode == 0
    except OSError:
        return False


def _download(version: str, target: Path, settings: dict[str, str]) -> bool:
    """Installs a Python that runs in any folder. After a failure, uv has written the reason."""
    own = {"UV_PYTHON_DOWNLOADS": os.environ.get("UV_PYTHON_DOWNLOADS", "manual"), "UV_PYTHON_INSTALL_BIN": "0"}
    target.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=target.parent) as folder:
        command = ["uv", "python", "install", "--install-dir", folder, version]
        if subprocess.run(command, env={**settings, **own}, check=False).returncode == 0:
            next(Path(folder).glob("cpython-*")).resolve().rename(target)
    return _runs(f"{target}/bin/python{version}")


def main(kind: str, source: str) -> None:
    sys.path.insert(0, os.environ["MESON_LIB"])
    from meson import environment

    wanted = Path(environment.beside(source, ".python-version")).read_text().strip()
    own = f"{sys.version_info[0]}.{sys.version_info[1]}"
    if kind == "version" or wanted == own or _runs(f"python{wanted}") or not shutil.which("uv"):
        environment.main(kind, source)
        return
    artifact = Path(os.environ["MESON_ARTIFACT_ENVIRONMENT"])
    if _download(wanted, artifact / "python", environment.settings()):
        os.environ["PATH"] = f"{artifact}/python/bin:{os.environ['PATH']}"
        environment.main(kind, source)
        launcher = '#!/bin/sh\nexec "${0%/*}/../../python/bin/python' + wanted + '" "$@"\n'
        (artifact / "packages/bin/python3").write_text(launcher)
    else:
        sys.exit(
            f"cannot use your Python {wanted} for same_packages: this agent has {own}, and the download has failed; "
            f"install python{wanted} there, submit with Python {own}, or use `requirements`"
        )


if __name__ == "__main__":
    main(*sys.argv[1:])
