"""A cached function runs again if something has changed that it finds by a name, and only then."""

import json

_SETTINGS = """
    import os
    from os import environ as variables

    def read(name):
        return variables.get(name)

    def own(name):
        return os.getenv(f"SHOP_{name.upper()}")

    def listed(name):
        import table
        return table.ALL[name]
"""
_FLOW = """
import json, os, pydoc, string, subprocess, sys
import meson, settings
{steps}
@meson.workflow(name="{name}")
def flow(rate: int = 1, other: int = 1):
    with meson.parallel():
        {calls}

if __name__ == "__main__":
    run = flow.submit(**json.loads(sys.argv[1])).wait(show=False)
    print(json.dumps({{it: [run[it].state, run[it].result] for it in {names}}}))
"""


def write(project, bodies, options="", **arguments):
    """Writes a workflow with a cached step for each expression."""
    step = "@meson.step(cache=True, retries=0, {})\ndef {}(given=None):\n    return {}\n"
    steps = "".join(step.format(options, name, body) for name, body in bodies.items())
    calls = "; ".join(f"{name}({arguments.get(name, '')})" for name in bodies)
    flow = _FLOW.format(steps=steps, name=project.folder.name, calls=calls, names=list(bodies))
    project.write({"settings.py": _SETTINGS, "flow.py": flow})


def run(project, params=None, **variables):
    """Returns the steps that were not reused, with their results."""
    steps = json.loads(project.run("python", "flow.py", json.dumps(params or {}), **variables))
    return {name: result for name, (state, result) in steps.items() if state != "memoized"}


def test_variable_counts_however_the_step_reads_it(project):
    named = {
        "helper": "settings.read('SHOP_RATE')",
        "prefix": "settings.own('rate')",
        "expanded": "os.path.expandvars('$SHOP_RATE')",
        "shell": "subprocess.getoutput('echo $SHOP_RATE')",
        "computed": "settings.read('ETAR_POHS'[::-1])",
        "library": "string.Template('$' + 'shop_rate'.upper()).safe_substitute(getattr(os, 'environ'))",
    }
    whole = {
        "copied": "dict(os.environ).get('shop_rate'.upper())",
        "child": "subprocess.getoutput('printenv SHOP_RATE')",
    }
    write(project, {**named, **whole, "plain": "bool(os.path.expanduser('~'))"})
    run(project, SHOP_RATE="1")
    assert run(project, SHOP_RATE="2") == dict.fromkeys([*named, *whole], "2")
    assert run(project, SHOP_RATE="2", OLDPWD="/a", TERM_SESSION_ID="b") == {}
    assert run(project, SHOP_RATE="2", UNRELATED="1").keys() == whole.keys()
    assert run(project).keys() == {*named, *whole}
    assert run(project, SHOP_RATE="3") == dict.fromkeys([*named, *whole], "3")


def test_parameter_counts_only_if_the_step_reads_it(project):
    seen = {"argument": "given", "mapping": "meson.params['rate']", "variable": "int(os.getenv('MESON_PARAM_RATE'))"}
    seen["unseen"] = "getattr(meson, 'params')['rate']"
    seen["after_copy"] = "dict(getattr(os, 'environ')) and int(getattr(os, 'getenv')('ETAR_MARAP_NOSEM'[::-1]))"
    write(project, {**seen, "copy": "bool(dict(getattr(os, 'environ')))"}, "warm=True", argument="rate")
    run(project)
    assert run(project, {"other": 2}) == {}
    assert run(project, {"rate": 2}) == dict.fromkeys(seen, 2)
    assert run(project, {"rate": 2}) == {}


def test_code_counts_however_the_step_finds_it(project):
    bodies = {
        "listed": "settings.listed('ETAR'[::-1])",
        "located": "pydoc.locate(given[::-1])",
        "unseen": "getattr(pydoc, 'locate')('ETAR.elbat'[::-1])",
    }
    write(project, bodies, located="'ETAR.elbat'")
    project.write({"table.py": "RATE = 1\nALL = {name: it for name, it in dict(locals()).items()}"})
    assert run(project) == dict.fromkeys(bodies, 1)
    assert run(project) == {}
    project.write({"table.py": (project.folder / "table.py").read_text().replace("1", "2")})
    assert run(project) == dict.fromkeys(bodies, 2)


def test_function_of_a_workflow_file_counts_its_arguments(project):
    flow = """
        fit = python(call = "steps.py:fit", outputs = ["n"], cache = True)
        rate = param(default = 1)
        other = param(default = 1)
        workflow(name = "by-name", params = [rate, other], flow = fit)
    """
    project.write({"steps.py": "def fit(rate=0):\n    return rate", "flow.star": flow})
    for param, word in [("rate=1", "n=1"), ("other=2", "memoized"), ("rate=2", "n=2")]:
        done = project.start("mesonctl", "run", "flow.star", "--wait", "--param", param)
        assert word in done.stdout, done.stdout + done.stderr


def test_data_that_the_workflow_lists_counts_only_for_its_readers(project):
    bodies = {
        "opens": "open('conf/a.txt').read()",
        "probes": "os.path.exists('conf/b.txt')",
        "lists": "len(os.listdir('conf'))",
        "child": "subprocess.getoutput('cat conf/a.txt')",
        "sizes": "sum(it.stat().st_size for it in os.scandir('conf') if it.name == 'a.txt')",
        "many_sizes": "sum(os.path.getsize(f'many/{it}') for it in range(50))",
        "links": "os.link('conf/a.txt', 'own') or open('own').read()",
        "removes": "subprocess.getstatusoutput('unlink gone')[0]",
        "plain": "0",
    }
    write(project, bodies)
    flow = project.folder / "flow.py"
    flow.write_text(flow.read_text().replace("workflow(", "workflow(defaults={'files': ['conf', 'many', 'gone']}, "))
    project.write({"conf/a.txt": "1", "gone": "", **{f"many/{it}": "" for it in range(50)}})
    run(project)
    project.write({"conf/a.txt": "22", "many/49": "333"})
    assert run(project) == {"opens": "22", "child": "22", "sizes": 2, "many_sizes": 3, "links": "22"}
    project.write({"conf/b.txt": ""})
    flow.write_text(flow.read_text().replace(", 'gone']", "]"))
    (project.folder / "gone").unlink()
    assert run(project) == {"probes": True, "lists": 2, "sizes": 2, "removes": 1}


def test_returned_folder_and_unobserved_step_depend_on_their_files(project):
    flow = f"""
        import os, pathlib, meson

        @meson.step(cache=True)
        def folder():
            return pathlib.Path("data")

        @meson.step
        def names(folder):
            return sorted(os.listdir(folder))

        @meson.step(cache=True, observe=False)
        def size():
            return os.path.getsize("size/a")

        @meson.workflow(name={project.folder.name!r}, defaults={{"files": ["data", "size"]}})
        def flow():
            return [names(folder()), size()]

        if __name__ == "__main__":
            print(list(flow.submit().result))
    """
    project.write({"flow.py": flow, "data/a": "", "size/a": ""})
    project.run("python", "flow.py")
    project.write({"size/a": "1"})
    assert project.run("python", "flow.py") == "[['a'], 1]"
    project.write({"data/b": ""})
    assert project.run("python", "flow.py") == "[['a', 'b'], 1]"
