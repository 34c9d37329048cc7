load("lib/steps.star", "checked", "julia")

train = julia(script = "common.py", produces = artifact("model", id = "m"), retries = 1)

workflow(name = "mine", flow = train >> checked("validate", "check.py", train.model))
