# file: distributed.star
train = command(
    run = "sh train.sh",
    files = ["train.sh"],
    gang = gang(tasks = 2),
    resources = {"cpus": 0.5, "mem": "64m"},
)

workflow(name = "distributed", flow = train)
