cohort = param(default = "2026-11", doc = "month to train on")
train  = python(script = "train.py", args = ["--out=model-" + cohort])

workflow(name = "train", params = [cohort], flow = train)
