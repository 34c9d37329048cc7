"""Trains one model with four tasks that run at the same time and exchange their results."""

# Each task gets a free port of its agent. The outputs of the step are those of the task with rank 0.
train = python(script = "train.py", outputs = ["loss", "weights"], gang = gang(tasks = 4),
               resources = {"cpus": 0.25, "mem": "64m", "ports": 1}, timeout = "5m")
report = command(run = "echo \"${{ train.weights }} with a loss of ${{ train.loss }}\"")

workflow(name = "gang", flow = train >> report)
