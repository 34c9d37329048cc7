read = python(script = "prep.py", outputs = ["rows"])
plot = command(run = "echo plot")
ask  = approval("Train a model?")
fit  = python(script = "train.py", inputs = {"rows": read.rows})

workflow(name = "lanes", flow = [read >> plot, ask >> fit])
