"""The installer for `same_packages=True`: `environment.py`, with the Python of the user.

A downloaded Python is the folder `python` of the artifact. Agents run the text of this file, with their own `meson`.
"""

from __future__ import annotations

import io
import os
import shutil
import subprocess
import sys
import tempfile
from contextlib import redirect_stderr
from pathlib import Path

# Runs before `START` of `environment.py`, which sets the variable for further processes.
_WARN = 'import os\nif "MESON_PYTHON" not in os.environ:\n    os.write(2, {!r})\n'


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
    if kind == "version":
        # Its warning about a missing Python would come before the download.
        with redirect_stderr(io.StringIO()):
            environment.main(kind, source)
        return
    if wanted == own or _runs(f"python{wanted}") or not shutil.which("uv"):
        environment.main(kind, source)
        return
    artifact = Path(os.environ["MESON_ARTIFACT_ENVIRONMENT"])
    if _download(wanted, artifact / "python", environment.settings()):
        os.environ["PATH"] = f"{artifact}/python/bin:{os.environ['PATH']}"
        environment.main(kind, source)
        launcher = '#!/bin/sh\nexec "${0%/*}/../../python/bin/python' + wanted + '" "$@"\n'
        (artifact / "packages/bin/python3").write_text(launcher)
    else:
        environment.main(kind, source)
        warning = f"meson: this step uses Python {own}, because python_environment could not download your {wanted}\n"
        start = artifact / "start/sitecustomize.py"
        start.write_text(_WARN.format(warning.encode()) + start.read_text())


if __name__ == "__main__":
    main(*sys.argv[1:])
