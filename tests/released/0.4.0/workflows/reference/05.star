train  = python(script = "train.py", requirements = "requirements.txt")
report = python(script = "a.py", lock = "uv.lock")
workflow(name = "example", flow = noop(name = "only"))
