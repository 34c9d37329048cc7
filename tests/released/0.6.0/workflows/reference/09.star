train = python(script = "train.py", where = "attributes.disk == 'ssd' && zone != 'c'")
workflow(name = "example", flow = noop(name = "only"))
