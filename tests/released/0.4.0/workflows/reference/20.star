fit = python(script = "train.py", produces = artifact("model"), outputs = ["rmse"], cache = True)
workflow(name = "example", flow = noop(name = "only"))
