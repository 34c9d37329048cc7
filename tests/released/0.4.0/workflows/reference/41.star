load("@meson//steps.star", standard_python = "python")

def python(script, **common):
    return standard_python(script = script, resources = {"cpus": 1, "mem": "1g"}, **common)

a = python("a.py")
workflow(name = "example", flow = noop(name = "only"))
