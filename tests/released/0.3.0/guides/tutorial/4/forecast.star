# file: forecast.star
prepare = python(call = "steps.py:prepare", outputs = ["sales"])
train = python(call = "steps.py:train", inputs = {"sales": prepare.sales}, outputs = ["model"])
choose = python(call = "steps.py:choose", inputs = {"models": train.model})

workflow(name = "forecast", flow = for_each({"lag": range(1, 9)}, train) >> choose)
