"""`mesonctl compare`, checked with `patch` and with the values that the programs have written."""

import json
import shutil
import subprocess
import uuid

TRAIN = """
import os, sys
rate = float(sys.argv[2])
with open(os.environ["MESON_METRICS"], "a") as file:
    for step in range(3):
        print(step, "loss", rate * (3 - step), file=file)
open("model.txt", "w").write(sys.argv[2])
"""


def run(project, name, *arguments):
    project.run("mesonctl", "run", "--name", name, *arguments)
    return json.loads(project.start("mesonctl", "--json", "runs", "--workflow", name).stdout)["items"][0]["id"]


def compare(project, *arguments):
    done = project.start("mesonctl", "compare", *arguments)
    assert done.returncode == 0, done.stderr
    return done.stdout


def rows(text):
    return [line.split() for line in text.splitlines()]


def test_commands_differ_in_flags_files_curves_and_code(project, tmp_path_factory):
    name = f"compared_{uuid.uuid4().hex}"
    project.write({"train.py": TRAIN, "same.py": "equal = 1\n", "gone.py": "old = 1\n", "weights.txt": b"\0a"})
    first = run(project, name, "--", "python3", "train.py", "--rate", "0.1")
    assert "no earlier run" in project.error("mesonctl", "compare", first)
    old = shutil.copytree(project.folder, tmp_path_factory.mktemp("old") / "project")
    project.write({"train.py": TRAIN.replace("3 - step", "4 - step"), "empty.py": "", "weights.txt": b"\0b"})
    (project.folder / "gone.py").unlink()
    second = run(project, name, "--", "python3", "train.py", "--rate", "0.5")

    text = compare(project, first, second)
    assert text == compare(project, second)
    assert text.startswith(f"A: {first} (succeeded)\nB: {second} (succeeded)\n")
    assert "--rate 0.1" in text and "--rate 0.5" in text
    assert [row[2:] for row in rows(text) if "loss" in row[:2]] == [
        ["A", "▂▁▁", "0.1", "0.1", "0.3"],
        ["B", "█▆▄", "1", "1", "2"],
    ]
    # The models have the same size, and so have the binary files.
    assert text.count("sha256:") == 4
    assert "+++ empty.py (B)" in text and "-old = 1" in text and "same.py" not in text
    assert "workdir" not in text and "+++ definition" in compare(project, second, "--verbose")

    diff = json.loads(compare(project, second, "--json"))["diff"]
    patch = diff[diff.index("--- train.py") : diff.index("--- weights.txt")]
    subprocess.run(["patch", "train.py"], input=patch, text=True, cwd=old, check=True)
    assert (old / "train.py").read_text() == (project.folder / "train.py").read_text()
    assert "the runs have the same code" in compare(project, second, second)


def test_results_that_round_to_the_same_digits_are_told_apart(project):
    name = f"compared_{uuid.uuid4().hex}"
    flow = f"""
        import meson
        @meson.step
        def fit(rate):
            return {{"error": 0.12345 + rate, "rows": 7}}
        @meson.step
        def double(rate):
            return 2 * rate
        @meson.workflow(name="{name}")
        def flow(rate: float, depth: int = 3):
            fit(rate)
            double.map(rate=[1, rate])
        if __name__ == "__main__":
            print(*(flow.submit(rate=rate).wait(show=False).id for rate in (1e-7, 2e-7)))
    """
    project.write({"flow.py": flow})
    runs = project.run("python", "flow.py").split()
    found = rows(compare(project, *runs))
    assert ["rate", "1e-07", "2e-07"] in found
    assert ["double[1]", "2e-7", "4e-7"] in found
    assert ["fit.error", str(0.12345 + 1e-7), str(0.12345 + 2e-7)] in found
    assert not any(row[:1] in (["depth"], ["fit.rows"], ["double[0]"]) for row in found)
    assert ["fit.rows", "7", "7"] in rows(compare(project, *runs, "--verbose"))


def test_other_data_variables_and_permissions_are_shown(project):
    name = f"compared_{uuid.uuid4().hex}"
    for number in (1, 2):
        project.write({"train.sh": "true", ".gitignore": "data\nunsent*", "data/x": str(number), f"unsent{number}": ""})
        (project.folder / "train.sh").chmod([0o644, 0o755][number - 1])
        last = run(project, name, "--data", "data", "--env", f"SEED={number}", "--", "sh", "train.sh")
    text = compare(project, last)
    assert ["train.env.SEED", '"1"', '"2"'] in rows(text)
    assert "setting train.data.data\n  A: data/" in text and "train.sh is executable only in B" in text
    assert ".meson-" not in text and "same code" not in text


def test_code_in_place_is_never_called_equal(project):
    name = f"compared_{uuid.uuid4().hex}"
    for number in (1, 2):
        project.write({"train.py": f"print({number})"})
        last = run(project, name, "--in-place", "--", "python3", "train.py")
    text = compare(project, last)
    assert "the code has changed between them" in text and "same code" not in text
    assert "+++" not in compare(project, run(project, name, "--", "python3", "train.py"))
    project.write({"train.py": "print(3)\n"})
    assert "+print(3)" in compare(project, run(project, name, "--in-place", "--keep-code", "--", "python3", "train.py"))

    flow = f"import meson\n@meson.workflow(name='{name}')\ndef flow():\n    meson.Script('train.py', in_place=True)()\n"
    project.write({"flow.py": f"{flow}if __name__ == '__main__':\n    print(flow.submit().wait(show=False).id)"})
    last = project.run("python", "flow.py")
    text = compare(project, last, last)
    assert "not all code is compared" in text and "same code" not in text


def test_explain_folds_the_settings_that_meson_adds(project):
    name = f"compared_{uuid.uuid4().hex}"
    project.write({"train.py": "print(1)"})
    run(project, name, "--", "python3", "train.py")
    project.error("mesonctl", "run", "--name", name, "--keep", "out", "--", "false")
    (failed, _) = json.loads(project.start("mesonctl", "--json", "runs", "--workflow", name).stdout)["items"]
    assert "--verbose shows them" in project.start("mesonctl", "explain", failed["id"]).stdout
    for flags in ([], ["--verbose"], ["--json"]):
        assert ("workdir" in project.start("mesonctl", "explain", failed["id"], *flags).stdout) == bool(flags)
