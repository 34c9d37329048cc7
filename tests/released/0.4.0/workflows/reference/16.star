date  = param(default = "2026-11-01")
ready = wait_for(signal = "data-ready", where = "signal.date == params.date", outputs = ["rows"], timeout = "6h")
train = python(script = "train.py", args = [ready.rows])

workflow(name = "wait", params = [date], flow = ready >> train)
