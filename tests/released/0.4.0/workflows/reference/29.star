split = python(script = "prep.py", outputs = ["regions"])

def fit(region):
    return python(script = "train.py", args = ["--region", region], outputs = ["rmse"])

sweep = for_each(split.regions, fit)
best  = python(script = "select.py", inputs = {"errors": sweep.rmse})

workflow(name = "regions", flow = best)
