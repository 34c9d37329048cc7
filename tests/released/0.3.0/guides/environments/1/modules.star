# file: modules.star
train = python(script = "train.py")

workflow(name = "modules", flow = train)
