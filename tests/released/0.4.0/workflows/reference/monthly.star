# file: monthly.star
month  = param()
report = python(script = "a.py", args = [month])
wf     = workflow(name = "monthly", params = [month], flow = report)
