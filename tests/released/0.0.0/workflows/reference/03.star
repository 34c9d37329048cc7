wrangle = python(script = "wrangle.py", args = ["--fast", 3], files = ["common.py"], outputs = ["ratings", "regions"])
workflow(name = "example", flow = noop(name = "only"))
