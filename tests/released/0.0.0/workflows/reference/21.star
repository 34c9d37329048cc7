load("@meson//steps.star", plain = "python")

def python(script, **common):
    return plain(script = script, resources = {"cpus": 1, "mem": "1g"}, **common)

a = python("a.py")
workflow(name = "example", flow = noop(name = "only"))
