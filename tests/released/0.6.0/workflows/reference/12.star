score = python(script = "train.py", resources = auto(cpus = 1, mem = "1g", max_mem = "8g"))

workflow(name = "scores", flow = score)
