# file: forecast.star
prepare = python(call = "steps.py:prepare", outputs = ["sales"])
train = python(call = "steps.py:train", inputs = {"sales": prepare.sales}, outputs = ["model"])

workflow(name = "forecast", flow = train)
