# file: sales.star
train = python(script = "train.py", retries = 0)

workflow(name = "sales", flow = train)
