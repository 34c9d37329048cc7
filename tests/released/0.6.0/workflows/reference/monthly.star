# file: monthly.star
month = param()
workflow(name = "monthly", params = [month], flow = python(script = "a.py", args = [month], name = "report"))
