cohort = param(default = "2026-11")
train  = python(script = "train.py", produces = artifact("model", id = "model-${{ params.cohort }}"))
check  = python(script = "check.py", inputs = {"model": train.model})

workflow(name = "reuse", params = [cohort], flow = train >> check)
