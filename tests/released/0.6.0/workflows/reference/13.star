train = python(script = "train.py", gang = gang(4, same_zone = True))
workflow(name = "example", flow = noop(name = "only"))
