# file: summary.star
run_id = param(default = "none")
summary = command(run = "echo summary of ${{ params.run_id }}")

workflow(name = "summary", params = [run_id], flow = summary, triggers = [after("ingest"), on_signal("summary-now")])
