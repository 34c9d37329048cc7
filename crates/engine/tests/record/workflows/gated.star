"""Waits for a person, a signal and a limit. Further runs are queued."""

review = approval(message = "Publish?")
data = wait_for(signal = "ready", outputs = ["rows"])
publish = command(run = "echo ${{ data.rows }} rows", limits = {"warehouse": 1})
workflow(name = "gated", flow = [review, data] >> publish, max_runs = 1, notify = ["team"], deadline = "1h")
