load_data = python(script = "a.py", limits = {"warehouse": 1, "gpu-license": 2})
workflow(name = "example", flow = noop(name = "only"))
