wrangle = python(script = "wrangle.py", args = ["--fast", 3], outputs = ["ratings", "regions"])
fit = python(call = "steps.py:fit", inputs = {"ratings": wrangle.ratings}, outputs = ["rmse", "model"])
workflow(name = "example", flow = noop(name = "only"))
