"""The SDK and the workflow language give the same stored definition, byte for byte."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

_HEADER = """
def call(function, outputs = ["result"], **common):
    return python(call = "flows.py:" + function, outputs = outputs, **common)
"""

_WORKFLOWS = {
    "in_order": """
month  = param(default = "2026-12")
split  = call("split")
report = call("report", outputs = [], inputs = {"models": [split.result]})

workflow(name = "in_order", doc = "Runs steps one after the other.", params = [month], flow = split >> report)
""",
    "with_edges": """
split   = call("split", inputs = {"month": "a"})
fit     = call("fit")
check   = call("check", inputs = {"models": split.result})
report  = call("report", outputs = [], inputs = {"models": [fit.result, check.result]})
split_2 = call("split", inputs = {"month": "l"})
split_3 = call("split", inputs = {"month": "r"})
check_2 = call("check", inputs = {"models": [split_2.result, split_3.result]})
check_3 = call("check", inputs = {"models": split_3.result}, requirements = "requirements.txt")

workflow(name = "with_edges", flow = (split | for_each({"part": split.result}, fit) | check | report)
    >> (split_2 | split_3 | check_2 | check_3))
""",
    "at_the_same_time": """
fit    = call("fit", inputs = {"part": "a", "depth": 2})
split  = call("split", inputs = {"month": "b"})
report = call("report", outputs = [], inputs = {"models": split.result})

workflow(name = "at_the_same_time", flow = fit | (split >> report))
""",
    "over_a_list": """
fit = call("fit")

workflow(name = "over_a_list", flow = for_each(
    over = {"part": ["a", "b"], "depth": [2, 3]}, do = fit, max_parallel = 8, max_failures = "10%"))
""",
    "over_an_output": """
month  = param()
split  = call("split")
fit    = call("fit")
report = call("report", outputs = [], inputs = {"models": fit.result})

workflow(name = "over_an_output", params = [month], flow = split >> for_each(over = {"part": split.result}, do = fit) >> report)
""",
    "nested": """
months = param(type = "list")
split  = call("split")
fit    = call("fit", inputs = {"depth": 5})
report = call("report", outputs = [], inputs = {"models": ["done"]})

workflow(
    name = "nested",
    params = [months],
    flow = for_each(over = {"month": months}, do = split >> for_each(over = {"part": split.result}, do = fit), max_parallel = 2)
        >> report,
)
""",
    "with_conditions": """
rounds   = param(default = 2)
fit      = call("fit")
check    = call("check", inputs = {"models": fit.result})
report   = call("report", outputs = [], inputs = {"models": fit.result})
report_2 = call("report", outputs = [], inputs = {"models": []})

workflow(
    name = "with_conditions",
    params = [rounds],
    flow = repeat(do = for_each(over = {"part": ["a"], "depth": [2, 4]}, do = fit) >> check, until = check.result, max_rounds = 5)
        >> when(cond = check.result, then = report, otherwise = report_2),
)
""",
    "with_options": """
cohort  = param(default = "2026-11", doc = "month to train on")
count   = param(default = 3)
rate    = param(default = 0.5)
dry     = param(default = False)
regions = param(default = ["eu"])
more    = param("more", type = "any", default = {"a": [1, None]})

train = call(
    "train",
    title = "Train the ranking model",
    env = {"THREADS": 2, "PASSWORD": secret("db-password")},
    outputs = ["rmse"],
    produces = artifact("model", id = "model-${{ params.cohort }}"),
    resources = {"cpus": 2, "mem": "4g", "disk": "10g", "gpus": 1, "ports": 1},
    where = "attributes.disk == 'ssd'",
    prefer = "zone != 'c'",
    spread = "zones",
    preemptible = True,
    limits = {"warehouse": 1},
    retries = 0,
    timeout = "2h",
    unreachable = "wait",
    deadline = "1d",
    region = ["eu", "us"],
    owner = "ads",
)
options = {"inputs": {"model": train.model}, "gang": gang(4, same_zone = True), "pool": "gpu", "unreachable": "10m",
           "resources": auto(cpus = 1, mem = "1g", max_mem = "8g", max_cpus = 4)}
validate = call("validate", **options)
again    = call("validate", retries = 5, **options)

workflow(
    name = "all-options",
    doc = "Uses all options.",
    params = [cohort, count, rate, dry, regions, more],
    flow = train >> validate >> again,
    owner = "team",
    region = "eu",
    replication = "global",
    retention = "30d",
    schedule = cron("0 6 * * 1", timezone = "Europe/Berlin", overlap = "queue", catchup = "6h", jitter = "5m"),
    deadline = "2h",
    notify = {"my-team": ["recovered", "failed", "late"]},
    max_runs = 2,
    triggers = [after("prepare"), on_signal("ready")],
)
""",
    "with_programs": """
month  = param(default = "2026-12")
ready  = wait_for("data", where = "signal.month == params.month", outputs = ["rows"], timeout = "90m")
rows   = hive("q.sql", outputs = ["rows"], vars = {"limit": ready.rows}, conf = {"a": 1}, database = "d")
model  = spark("job.py", [rows.rows, 3], version = "3.5", produces = artifact("model", id = "m"))
fitted = r(call = "fit.R:fit", inputs = {"model": model.model}, outputs = ["rmse"], resources = {"mem": "1536m"})
review = approval("Publish ${{ fitted.rmse }}?", choices = ["yes", "no"])
pack   = docker("packer", [month], mounts = ["/a:/b"], env = {"AT": "${{ run.scheduled_at }}"})
job    = python("job.py", ["--fast", True], cache = True)
old    = scala("a.scala")
done   = noop()
lake   = external("s3://lake/a", read_only_inputs = True, one_log = True)
tidy   = command("echo ${{ params.month }}", cleanup = True)

workflow(name = "with_programs", params = [month], flow = ready >> rows >> model >> fitted >> review
    >> when('(review.choice == "yes")', pack) >> job >> old >> done >> lake >> tidy)
""",
    "with_a_carried_value": """
split   = call("split", inputs = {"month": "a"})
split_2 = call("split", inputs = {"month": "${{ parts }}"})
check   = call("check", inputs = {"models": split_2.result})

workflow(name = "with_a_carried_value", flow = repeat(split_2 >> check, check.result,
                                                      carry = {"parts": (split.result, split_2.result)}))
""",
    "in_pairs": """
fit = call("fit")

workflow(name = "in_pairs", flow = for_each(zip(part = ["a", "b"], depth = [1, 2]), fit))
""",
    "in_batches": """
rows   = param(type = "list")
fit    = call("fit", requirements = "requirements.txt", pool = "gpu")
fitted = concat(fit.result, skip_missing = True, header_lines = 2, name = "concat")
check  = call("check")
report = call("report", outputs = [], inputs = {"models": fitted.result})

workflow(name = "in_batches", params = [rows], flow = for_each({"part": batches(rows, 100, format = "csv", header_lines = 0, quotes = "none")}, fit)
    >> fitted >> for_each({"models": batches([1, 2, 3], 2)}, check) >> report)
""",
    "with_a_search": """
champion = alias("model@champion")
fit      = call("fit", priority = -3, max_silence = "5m")
check    = call("check")
split    = call("split")
report   = call("report", outputs = [], inputs = {"models": champion.artifact})
fits     = search({"part": ["a", "b", "c"], "depth": integers(1, 9)}, fit, minimize = "loss", trials = 30, seed = 5)
checks   = search({"models": log_uniform(0.001, 10)}, check, maximize = "ok", sampler = "random", first_rung = 2,
                  reduction = 4, max_parallel = 2)
splits   = search({"month": uniform(-1, 1)}, split, minimize = "loss")
best     = best_trial(fits, name = "best_trial")
stored   = _own({"passing": "store"}, kind = "store", name = "store_version", outputs = ["result"],
                   inputs = {"result": best.result, "as_file": "${{ true }}"})
publish  = promote(stored.result, "model@champion")

workflow(name = "with_a_search", flow = champion >> fits >> best >> checks >> best_trial(checks, name = "best_trial_2")
    >> splits >> best_trial(splits, name = "best_trial_3") >> report >> stored >> publish)
""",
    "packages": """
common = {"requirements": "requirements.txt", "cache": True, "where": "zone == 'c'", "region": "eu", "files": ["flows.py"]}
with_packages = call("with_packages", **common)
with_lock = call("with_lock", outputs = [], lock = "uv.lock", produces = artifact("table", id = "1", shared = True),
                 inputs = {"count": with_packages.result})
again = call("with_packages", inputs = {"part": "b"}, **common)

workflow(name = "packages", flow = with_packages >> with_lock >> again)
""",
}

# Files beside flows.py.
_PACKAGES = {
    "requirements.txt": "six==1.16.0\n-r more/base.txt  # why\n",
    "more/base.txt": "-c limits.txt\n",
    "more/limits.txt": "six<2\n",
    "q.sql": "select 1",
    "job.py": "print(1)",
    "fit.R": "fit <- function(model) 1",
    "a.scala": "",
    "uv.lock": "version = 1\n",
    "pyproject.toml": "[project]\nname = 'x'\n",
}


def canonical(definition: object) -> str:
    return json.dumps(definition, sort_keys=True, indent=1)


@pytest.mark.parametrize("name", _WORKFLOWS)
def test_sdk_and_language_give_the_same_definition(
    name: str, mesonctl: str, tmp_path: Path
) -> None:
    for path, text in _PACKAGES.items():
        (tmp_path / path).parent.mkdir(exist_ok=True)
        (tmp_path / path).write_text(text)
    shutil.copy(Path(__file__).with_name("flows.py"), tmp_path)
    file = tmp_path / f"{name}.star"
    file.write_text(_HEADER + _WORKFLOWS[name])
    # The command works without a cluster. It completes a definition with the code of a coordinator.
    environment = {**os.environ, "MESON_URL": "http://127.0.0.1:1"}
    checked, of_python = (
        subprocess.run([mesonctl, "check", it, "--json"], capture_output=True, text=True, env=environment, cwd=tmp_path)
        for it in (str(file), f"flows.py:{name}")
    )
    assert checked.returncode == of_python.returncode == 0, checked.stderr + of_python.stderr
    definition = json.loads(of_python.stdout)["definition"]
    for parameter in definition.get("params", ()):
        # The language has no types for items.
        if "declared" in parameter:
            assert [*parameter.pop("declared")["form"]] == [parameter["type"]] == ["list"]
    for node in definition["nodes"]:
        # Only a workflow in Python warns about changed arguments.
        node["kind"].get("step", {}).pop("used_again", None)
    assert canonical(definition) == canonical(json.loads(checked.stdout)["definition"])
