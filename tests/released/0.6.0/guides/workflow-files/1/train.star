# file: train.star
month = param(default = "2026-11")
train = python(script = "train.py", outputs = ["rmse"])

workflow(name = "train", params = [month], flow = train)
