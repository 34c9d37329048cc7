"""A cached shell gives the output of a fresh one after each change of a variable. A plain one ignores the others."""

import json
import subprocess

import pytest

# Each prints something else for another SHOP_RATE.
PLAIN = [
    '# Let us eval the test set\necho "$SHOP_RATE"',
    "echo ${SHOP_RATE:-unset} ${#SHOP_RATE}",
    "echo ${MISSING:-$SHOP_RATE}",
    "echo $SHOP_\\\nRATE",
    "cat <<END\nrate: $SHOP_RATE\nEND",
    "set -eu; export OTHER=1; echo ${SHOP_RATE-} | sed s/x/y/ | grep -v z | tail -n 1",
    'name=SHOP; sh -c "echo \\$${name}_RATE"',
    'name=SHOP; echo "echo \\$${name}_RATE" > made.sh; . ./made.sh',
    "env OTHER=1 sh -c 'echo $SHOP_RATE'",
]
COMPUTED = [
    'name=SHOP\n# echo \\\neval "echo \\$${name}_RATE"',
    'name=SHOP; run=${DRY:-eval}; $run "echo \\$${name}_RATE"',
    "list=export; $list | grep SHOP_R",
    "cd /proc/self; cat environ | tr '\\0' '\\n' | grep ^SHOP",
    'name=SHOP; trap "echo \\$${name}_RATE" EXIT',
    'name=SHOP; echo "echo \\$${name}_RATE" | sh',
    'name=SHOP; echo "echo \\$${name}_RATE" | sh -s argument',
    'name=SHOP; echo "echo \\$${name}_RATE" | . /dev/stdin',
    "name=SHOP; echo $((${name}_RATE + 1))",
    "name=SHOP; printenv ${name}_RATE",
    "set | grep ^SHOP",
    "export -p | grep SHOP_R",
    "export | grep SHOP_R",
    "env | grep ^SHOP",
    "env OTHER=1 | grep ^SHOP",
    "cat /proc/self/environ | tr '\\0' '\\n' | grep ^SHOP",
    "awk 'BEGIN { print ENVIRON[\"SHOP_RATE\"] }'",
]
PLAIN_IN_BASH = ["SHOP_RATE+=0; sh -c 'echo $SHOP''_RATE'", '[[ -z "$SHOP_RATE" ]] || echo ${SHOP_RATE/1/one}']
PLAIN_IN_BASH += ['echo "$(basename "${BASH_SOURCE[0]}")" $SHOP_RATE']
COMPUTED_IN_BASH = [
    "name=SHOP_RATE; echo ${!name}",
    "for name in ${!SHOP_*}; do echo $name; done",
    "declare -n name=SHOP_RATE; echo $name",
    "f() { local -n name=SHOP_RATE; echo $name; }; f",
    "compgen -e | grep ^SHOP",
    "[[ -v SHOP_RATE ]] && echo set",
    "test -v SHOP_RATE && echo set",
    "[[ SHOP_RATE -eq 1 ]] && echo one",
    "option=-v; [ $option SHOP_RATE ] && echo set",
    "echo $SHOP_{RATE,OTHER}",
    "name=SHOP; PS4=+\\$${name}_RATE; exec 2>&1; set -x; :",
    "let sum=SHOP_RATE+1; echo $sum",
    "text=abc; echo ${text:SHOP_RATE}",
    "list=(a b c); echo ${list[SHOP_RATE]}",
    "name=SHOP; text=\\$${name}_RATE; echo ${text@P}",
    'name=SHOP; source <(echo "echo \\$${name}_RATE")',
]
FLOW = """
    import json, subprocess, sys
    import meson

    @meson.step(cache=True, retries=0)
    def call(command):
        with open(command[1] + ".calls", "a") as file:
            file.write("x")
        return subprocess.run(command, stdout=subprocess.PIPE, text=True).stdout

    @meson.workflow(name="NAME")
    def flow(commands: list):
        return call.map(commands)

    if __name__ == "__main__":
        print(json.dumps(flow.submit(commands=json.loads(sys.argv[1])).result))
"""


@pytest.fixture
def check(project, tmp_path_factory, monkeypatch):
    """Returns a function that runs some texts, compares them with a fresh shell, and returns those that were reused."""
    outside = tmp_path_factory.mktemp("scripts")
    project.write({"flow.py": FLOW.replace("NAME", outside.name)})

    def run(shell, texts, **variables):
        files = [outside / f"{number}.sh" for number in range(len(texts))]
        for file, text in zip(files, texts):
            if not file.exists():
                file.write_text(text + "\n")
            file.with_suffix(".sh.calls").write_text("")
        commands = [[shell, str(it)] for it in files]
        cached = json.loads(project.run("python", "flow.py", json.dumps(commands), **variables))
        with monkeypatch.context() as patch:
            for name, value in variables.items():
                patch.setenv(name, value)
            fresh = [subprocess.run(it, cwd=outside, stdout=subprocess.PIPE, text=True).stdout for it in commands]
        assert dict(zip(texts, cached)) == dict(zip(texts, fresh))
        return [text for file, text in zip(files, texts) if not file.with_suffix(".sh.calls").read_text()]

    return run


@pytest.mark.parametrize(
    ("shell", "plain", "computed"), [("sh", PLAIN, COMPUTED), ("bash", PLAIN_IN_BASH, COMPUTED_IN_BASH)]
)
def test_shell_depends_on_the_variables_that_it_can_read(check, shell, plain, computed):
    texts = [*plain, *computed]
    check(shell, texts)
    assert check(shell, texts, SHOP_RATE="1") == []
    assert check(shell, texts, SHOP_RATE="2") == []
    assert check(shell, texts, SHOP_RATE="2", UPLOAD_KEY="key") == plain


def test_variables_that_no_text_names_count_too(check):
    texts = ["date -d @0", "ls -d --quoting-style=literal / -s", "echo ~", "greet"]
    variables = {"TZ": "UTC0", "BLOCK_SIZE": "1", "HOME": "/", "BASH_FUNC_greet%%": "() { echo $SHOP_RATE; }"}
    check("bash", texts)
    given = {}
    for name, value in [*variables.items(), ("TZ", "CET-1"), ("SHOP_RATE", "1")]:
        given[name] = value
        check("bash", texts, **given)
