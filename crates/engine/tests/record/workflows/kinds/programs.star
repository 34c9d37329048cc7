"""Has the steps of R and Hive."""

r_script = r(script = "letters.R", args = ["four"], outputs = ["letters"])
r_call = r(call = "calls.R:twice", inputs = {"number": r_script.letters}, outputs = ["number"])
query = hive(query = "SELECT ${hivevar:rows} AS total", vars = {"rows": "17"}, outputs = ["rows"], resources = {"mem": "2g"})
workflow(name = "programs", flow = [r_script >> r_call, query])
