"""One model, trained by several tasks at once that talk to each other."""

# All four are placed at once or not at all, each with a port that is free on its host. The first one's
# outputs are the step's.
train = python(script = "train.py", outputs = ["loss", "weights"], gang = gang(tasks = 4),
               resources = {"cpus": 0.25, "mem": "64m", "ports": 1}, timeout = "5m")
report = command(run = "echo \"${{ train.weights }} with a loss of ${{ train.loss }}\"")

workflow(name = "gang", flow = start >> train >> report >> end)
