fit = python(script = "train.py", files = ["common.py"], produces = artifact("model"), outputs = ["rmse"], cache = True)
workflow(name = "example", flow = noop(name = "only"))
