ready = wait_for("data-ready", where = "signal.date == params.date", outputs = ["rows"])

workflow(name = "wait", params = [param("date")], flow = ready)
