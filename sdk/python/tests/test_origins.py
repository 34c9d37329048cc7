"""`same_packages` does not replace a package from another source by that of the index."""

import sys
import zipfile

import pytest
from project import Project

OF_EMPTY_FILE = "47DEQpj8HBSa-_TImW-5JCeuQeRkm5NMpJWZG3hSuFU"

FLOW = """
    import meson

    @meson.step(same_packages=True)
    def use():
        import {}

    @meson.workflow
    def flow():
        use()

    flow.definition()
"""


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    """uv has installed `my_fork` from a file, and the others by their names."""
    project = Project(tmp_path_factory.mktemp("origins"), "")
    packages = {
        "my_fork-1": "",
        "optional-1": 'Provides-Extra: fast\nRequires-Dist: My.Fork>=1; extra == "fast"',
        "indirect-1": "Requires-Dist: optional[fast]",
        "patched-1+ours": "",
        "plain-1+pt24cu121": "",
        "edited-1": "",
        "shared-1": "",
    }
    for full, fields in packages.items():
        name, version = full.split("-")
        files = {
            f"{name}.py": "",
            f"{full}.dist-info/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n{fields}\n",
            f"{full}.dist-info/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
            f"{full}.dist-info/RECORD": f"{name}.py,sha256={OF_EMPTY_FILE},0\n",
        }
        with zipfile.ZipFile(project.folder / f"{full}-py3-none-any.whl", "w") as wheel:
            for path, text in files.items():
                wheel.writestr(path, text)
    project.run("uv", "venv", "--python", sys.executable, "venv")
    names = "./my_fork-1-py3-none-any.whl", "indirect", "patched", "plain", "edited", "shared"
    project.run("uv", "pip", "install", "--python=venv", "--no-cache", "--no-index", "--find-links=.", *names)
    [installed] = project.folder.glob("venv/lib/*/site-packages")
    (installed / "edited.py").write_text("FIXED = True")
    (installed / "plain.py").touch()
    # Another distribution has the same module, as the variants of OpenCV do.
    (installed / "shared.py").write_text("HEADLESS = True")
    (installed / "variant-1.dist-info").mkdir()
    (installed / "variant-1.dist-info/METADATA").write_text("Metadata-Version: 2.1\nName: variant\nVersion: 1\n")
    (installed / "variant-1.dist-info/RECORD").write_text("shared.py,,\n")
    return project


@pytest.mark.parametrize(
    ("imports", "code", "message"),
    [
        ("my_fork", 1, "you have installed my-fork from a file"),
        ("indirect", 1, "you have installed my-fork from a file"),
        ("patched", 1, "not your build +ours"),
        ("edited", 1, "without your change of edited.py"),
        ("optional, plain, shared", 0, ""),
    ],
)
def test_only_needed_packages_of_other_origins_are_named(project, imports, code, message):
    project.write({"flow.py": FLOW.format(imports)})
    done = project.start("venv/bin/python", "flow.py")
    assert (done.returncode, bool(done.stderr)) == (code, bool(message)), done.stderr
    assert message in done.stderr
