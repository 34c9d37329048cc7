"""Writes a wheel and its requirements.txt, so that the installation needs no index."""

from pathlib import Path
from zipfile import ZipFile, ZipInfo

NAME = "chaos_package-1-py3-none-any.whl"
FILES = {
    "chaos_package.py": "EDITION = '<edition>'\n",
    "chaos_package-1.dist-info/METADATA": "Metadata-Version: 2.1\nName: chaos_package\nVersion: 1\n",
    "chaos_package-1.dist-info/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    "chaos_package-1.dist-info/RECORD": "chaos_package.py,,\n",
}

with ZipFile(NAME, "w") as wheel:
    for path, text in FILES.items():
        # A ZipInfo has a fixed date, so all copies of an edition are equal.
        wheel.writestr(ZipInfo(path), text)
Path("requirements.txt").write_text(f"--no-index\n./{NAME}\n")
