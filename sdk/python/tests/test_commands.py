"""Commands that place their values, share a folder, and resume by themselves."""

import json

import pytest
from test_scripts import fetch, run

import meson
from meson._client.client import Client

SHOW = """
import json, sys, meson
json.dump(sys.argv[1:], open("arguments", "w"))
meson.log(step=1, loss=len(sys.argv))
"""
ODD = "a 'b' \"c\" $(touch hacked) `id` ${{ x }} \\ *"
RESUMES = """
import os, sys, time
os.makedirs("out", exist_ok=True)
done = int(open("out/epoch").read()) if os.path.exists("out/epoch") else 0
for epoch in range(done + 1, int(sys.argv[1]) + 1):
    open("out/epoch", "w").write(str(epoch))
    print(epoch, file=open("out/history", "a"), end=" ", flush=True)
    if epoch in STOPS:
        STOP
"""


@pytest.fixture(autouse=True)
def url(cluster, monkeypatch):
    monkeypatch.setenv("MESON_URL", cluster.url)


def best_arguments(project, *command):
    project.write({"show.py": SHOW})
    space = f"--search=name={json.dumps([ODD])}", "--search=with-noise=false,true"
    found = []
    for goal in "--minimize=loss", "--maximize=loss":
        id, _ = run(project, "--placeholders", *space, goal, "--", *command)
        files = fetch(project, id)
        assert [*files] == ["arguments"]
        found.append(json.loads(files["arguments"]))
    return found


@pytest.mark.parametrize(
    "command",
    [
        ["python3", "show.py", "{name}", "{--with-noise}", "n={name}", "{{name}}{}", "runs/{trial}"],
        ["sh", "-c", "python3 show.py {name} {--with-noise} 'n={name}' '{{name}}{}' runs/{trial}${NONE}"],
        [
            "env",
            "bash",
            "-euo",
            "pipefail",
            "-c",
            'python3 show.py "{name}" {--with-noise} n={name} {{name}}{} "runs/{trial}"',
        ],
    ],
    ids=["direct", "sh", "bash"],
)
def test_placed_values_stay_text_and_a_switch_can_be_absent(project, command):
    off, on = best_arguments(project, *command)
    assert off[:-1] == [ODD, f"n={ODD}", "{name}{}"] and on[:-1] == [ODD, "--with-noise", f"n={ODD}", "{name}{}"]
    assert {off[-1], on[-1]} == {"runs/0", "runs/1"}


@pytest.mark.parametrize("dynamic", [False, True])
def test_script_places_constants_and_results(project, dynamic):
    flow = f"""
        import meson

        @meson.step
        def choose():
            return True

        @meson.workflow(dynamic={dynamic})
        def placing():
            show = meson.Script(["sh", "-c", "python3 show.py {{a}} {{--on}} {{--off}}"], placeholders=True)
            return show(a={ODD!r}, on=choose(), off=False).files
    """
    project.write({"show.py": SHOW, "flow.py": flow})
    files = meson.Run(project.run("mesonctl", "run", "flow.py")).result
    assert json.loads((files / "arguments").read_text()) == [ODD, "--on"]


def test_mistakes_in_placeholders_are_refused(project):
    search = "mesonctl", "run", "--placeholders", "--search=rate=1,2", "--minimize=loss", "--", "echo"
    assert "did you mean {rate}?" in project.error(*search, "{rte}")
    assert "has no place for `rate`" in project.error(*search, "rate")
    assert "write true or false" in project.error(*search, "{--rate}")


@pytest.mark.parametrize(
    "command",
    [
        ["sh", "-c", "cd code && python3 main.py"],
        ["env", "A=1", "bash", "-ec", "python3 main.py {lr}"],
        ["sh", "-c", 'python3 main.py "$@"'],
        ["sh", "-c", 'python3 main.py "$1"', "sh", "--fast"],
        ["sh", "-c", "python3 main.py | awk '{print $1}'", "sh"],
        ["python3", "main.py", "--rate", "{lr}"],
    ],
)
def test_search_whose_values_cannot_arrive_is_refused(tmp_path, monkeypatch, command):
    monkeypatch.chdir(tmp_path)
    flow = meson.workflow(name="lost")(lambda: meson.Script(command).search({"lr": [1, 2]}, minimize="loss", trials=2))
    with pytest.raises(meson.MesonError, match=r"cannot pass `lr`.*\{lr\}.*--placeholders"):
        flow.compile()


@pytest.mark.parametrize(
    "words",
    [
        ['python3 show.py "$@"', "sh"],
        ["python3 show.py $0"],
        ["""echo "it's"; python3 show.py "${2}"; echo "it's" """, "sh", "--fast"],
        ['for it; do python3 show.py "$it"; done', "sh"],
        ["python3 show.py --lr=$MESON_ITEM_LR"],
    ],
)
def test_shell_that_reads_its_flags_gets_them(project, words):
    project.write({"show.py": SHOW})
    id, done = run(project, "--search=lr=1,2", "--minimize=loss", "--", "sh", "-c", *words)
    assert "2 trials have the same score" in done.stderr
    assert fetch(project, id)["arguments"] in ('["--lr=1"]', '["--lr=2"]')


def test_all_clients_filter_by_the_flags_of_a_long_command(project):
    command = "--name=flagged", "--", "true", "--note", "x" * 250, "--max-steps=7"
    ids = [run(project, *command, "--lr", rate)[0] for rate in ("1e-2", "0.5")]
    listed = project.run("mesonctl", "runs", "--where", "params.lr > 0.1 && params.max_steps == 7")
    assert ids[1] in listed and ids[0] not in listed
    assert [it["params.lr"] for it in meson.list_runs("flagged", where="params.lr < 0.1").rows()] == ["1e-2"]


def test_schedule_keeps_its_variables(project):
    publish = "--name=shared", "--in-place", "--", "sh", "-c", "echo $TARGET >>targets"
    assert not project.start("mesonctl", "run", "--schedule=0 6 1 6 *", *publish, TARGET="production").stderr
    trial = project.run("mesonctl", "run", "--key=k", "--detach", *publish, TARGET="scratch")
    meson.Run(trial).wait(show=False)
    project.run("mesonctl", "run", "shared", "--wait", TARGET="by hand")
    # As the schedule does, and "Run again".
    for body in {}, {"variables_of": trial}:
        meson.Run(Client().post("/v1/workflows/shared/runs", body)["id"]).wait(show=False)
    assert (project.folder / "targets").read_text().splitlines() == ["scratch", "by hand", "production", "scratch"]


def test_schedule_is_replaced_only_under_a_stated_name(project):
    def schedule(*words):
        return project.start("mesonctl", "run", "--schedule=0 6 1 6 *", *words)

    assert [schedule("--", "echo", "first").returncode for _ in range(2)] == [0, 0]
    other = schedule("--", "echo", "second")
    assert other.returncode == 2 and "would replace the deployment `echo first`" in other.stderr
    name = other.stderr.split("--name ")[1].split(";")[0]
    stated = schedule("--name", name, "--", "echo", "second")
    assert (stated.returncode, stated.stderr) == (0, "")


def test_called_workflow_gets_the_variables_of_its_caller(project):
    flow = """
        import os, meson

        @meson.step
        def target():
            return os.environ["TARGET"]

        @meson.workflow
        def called():
            return target()

        @meson.workflow
        def calling():
            return called()
    """
    project.write({"flow.py": flow})
    for name in "calling", "called":
        project.run("mesonctl", "deploy", f"flow.py:{name}", TARGET=name)
    assert meson.Run(project.run("mesonctl", "run", "flow.py:calling", TARGET="scratch")).result == "scratch"
    assert meson.Run(Client().post("/v1/workflows/calling/runs", {})["id"]).result == "calling"


def test_last_prefers_the_same_script(project):
    project.write({"src/train.py": "", "pretrain.py": ""})
    first, _ = run(project, "--", "python3", "src/train.py", "--lr=1")
    other, _ = run(project, "--", "python3", "pretrain.py")
    assert other in run(project, "--from=last", "--", "python3", "pretrain.py")[1].stderr
    assert first in run(project, "--from=last", "--keep-checkpoints", "--", "python3", "src/train.py")[1].stderr
    run(project, "--from=last", "--", "sh", "-c", "true")


def resuming(project, stop, stops="(2, 4)"):
    project.write({"train.py": RESUMES.replace("STOPS", stops).replace("STOP", stop)})


@pytest.mark.parametrize("flags", [["--copy"], ["--checkpoint=out"]])
def test_kept_files_of_an_earlier_run_are_given_on_request(project, flags):
    resuming(project, "sys.exit(1)", "(2,)")
    failed, _ = run(project, *flags, "--", "python3", "train.py", "3", code=1)
    _, done = run(project, "--from", failed, *flags, "--", "python3", "train.py", "3", code=1)
    assert "if it resumes by itself, use --keep-checkpoints" in done.stdout + done.stderr
    for epochs, history in ("3", "1 2 3 "), ("5", "1 2 3 4 5 "):
        id, _ = run(project, "--from=last", "--keep-checkpoints", *flags, "--", "python3", "train.py", epochs)
        assert fetch(project, id) == {"out/epoch": epochs, "out/history": history}


@pytest.mark.parametrize(("stop", "flags"), [("sys.exit(1)", []), ("time.sleep(900)", ["--option=timeout=3s"])])
def test_attempts_resume_after_a_failure_or_a_timeout(project, stop, flags):
    resuming(project, stop)
    id, _ = run(project, "--resume", *flags, "--", "python3", "train.py", "5")
    assert fetch(project, id)["out/history"] == "1 2 3 4 5 "


def test_retry_resumes_unless_it_starts_from_the_step(project):
    resuming(project, "sys.exit(1)")
    id, _ = run(project, "--resume", "--option=retries=0", "--", "python3", "train.py", "5", code=1)
    for flags, history in ([], "1 2 3 4 "), (["--from=train"], "1 2 "):
        project.start("mesonctl", "retry", id, "--wait", *flags)
        assert fetch(project, id, f"--to=got{len(flags)}")["out/history"] == history


def test_kept_file_that_hides_a_correction_is_named(project):
    project.write({"settings": "a", "train.sh": "echo b >>settings; exit 1"})
    run(project, "--", "sh", "train.sh", code=1)
    _, done = run(project, "--from=last", "--keep-checkpoints", "--", "sh", "train.sh", code=1)
    assert "without your later edits: settings" in done.stderr


def test_kept_files_never_replace_a_committed_checkpoint(project):
    script = """
        import os, meson
        print("found", os.listdir("out") and open("out/state").read(), os.path.exists("late"))
        if not os.listdir("out"):
            open("out/state", "w").write("whole")
            meson.checkpoint()
            open("out/state", "w").write("half"), open("late", "w")
            raise SystemExit(1)
    """
    project.write({"train.py": script})
    _, done = run(project, "--resume", "--checkpoint=out", "--", "python3", "train.py")
    assert "found whole False" in done.stdout
