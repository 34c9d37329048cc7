load("lib/steps.star", "julia")

train = julia(script = "common.py", retries = 1)

workflow(name = "mine", flow = train)
