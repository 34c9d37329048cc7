# file: sales.star
train = python(script = "train.py", files = ["sales.csv"], retries = 0)

workflow(name = "sales", flow = train)
