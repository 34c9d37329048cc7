cohort  = param(default = "2026-11", doc = "month to train on")
regions = param(type = "list", doc = "regions to train")
train   = python(script = "train.py", args = [cohort, "--out=model-" + cohort, "${{ region }}"])

workflow(name = "train", params = [cohort, regions], flow = for_each(over = {"region": regions}, do = train))
