wrangle = python(script = "wrangle.py", args = ["--fast", 3], outputs = ["ratings"], requirements = "requirements.txt")
fit = python(call = "steps.py:fit", inputs = {"ratings": wrangle.ratings}, outputs = ["rmse", "model"], lock = "uv.lock")
workflow(name = "example", flow = noop(name = "only"))
