train = python(
    script = "train.py",
    resources = {"cpus": 4, "mem": "16g", "gpus": 1},
    gang = gang(tasks = 4, distinct_agents = True, same_zone = True),
    outputs = ["loss"],
)
workflow(name = "example", flow = noop(name = "only"))
