sweep = for_each(["eu", "us"], lambda region: python(script = "train.py", args = [region], outputs = ["rmse"], name = "fit"))
best  = python(script = "select.py", inputs = {"errors": sweep.rmse})

workflow(name = "regions", flow = best)
