# file: forecast.star
train = python(call = "steps.py:train")

workflow(name = "forecast", flow = train)
