# file: sales.star
month = param(default = "2026-11")

prepare = python(call = "steps.py:prepare", outputs = ["sales"])
total = python(call = "steps.py:total", inputs = {"sales": prepare.sales}, outputs = ["sum"])
send = command(run = "echo ${{ total.sum }} for ${{ team }}")

workflow(name = "sales", params = [month], flow = total >> for_each({"team": ["ads", "shop"]}, send))
