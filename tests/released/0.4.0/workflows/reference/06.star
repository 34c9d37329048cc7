train = r(script = "a.R", args = ["--region", "amer"], outputs = ["rmse"])
workflow(name = "example", flow = noop(name = "only"))
