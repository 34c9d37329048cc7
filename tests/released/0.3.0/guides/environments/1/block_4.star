train = python(script = "train.py", lock = "uv.lock")
workflow(name = "example", flow = train)
