read  = python(script = "prep.py", outputs = ["rows"])
fit   = python(script = "train.py", inputs = {"rows": read.rows}, outputs = ["model"])
check = python(script = "check.py", inputs = {"model": fit.model})

workflow(name = "chain", flow = check)
