"""Checks the Python examples of the manual, and `typed_flows.py`, as the editor of a user would.

The arguments are the programs mypy and pyright. Both have their default rules, and also check functions without types.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
BLOCK = re.compile(r"^```python\n# file: ([\w/]+\.py)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


def copy_examples(to: Path) -> None:
    for page in [ROOT / "README.md", *ROOT.glob("docs/**/*.md")]:
        for name, text in BLOCK.findall(page.read_text()):
            (to / (re.sub(r"\W", "_", f"{page.parent.name}_{page.stem}_{name[:-3]}") + ".py")).write_text(text)
    assert len([*to.iterdir()]) > 10, "the manual has lost its examples"
    shutil.copy(ROOT / "sdk/python/tests/typed_flows.py", to)


def main(mypy: str, pyright: str) -> int:
    package = str(ROOT / "sdk/python/src")
    with tempfile.TemporaryDirectory() as folder:
        copy_examples(Path(folder))
        settings = {"extraPaths": [package], "reportUnnecessaryTypeIgnoreComment": "error"}
        missing = dict.fromkeys(["reportMissingImports", "reportMissingModuleSource"], "none")
        Path(folder, "pyrightconfig.json").write_text(json.dumps({**settings, **missing}))
        flags = ["--check-untyped-defs", "--ignore-missing-imports", "--follow-imports=silent", "--warn-unused-ignores"]
        commands = [[mypy, *flags, "."], [pyright, "--pythonpath", sys.executable]]
        variables = {**os.environ, "MYPYPATH": package}
        return max(abs(subprocess.run(it, cwd=folder, env=variables, check=False).returncode) for it in commands)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
