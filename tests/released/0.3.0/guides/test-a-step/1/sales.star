# file: sales.star
train = python(script = "train.py", args = [10], output = ["total"])

workflow(name = "sales", flow = train)
