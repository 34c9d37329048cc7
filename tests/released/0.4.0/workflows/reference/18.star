train = python(
    script = "train.py",
    title = "Train the ranking model",
    resources = {"cpus": 2, "mem": "4g", "gpus": 1},
    where = "attributes.disk == 'ssd' && zone != 'c'",
    prefer = "attributes.generation == 'new'",
    retries = 5,
    timeout = "2h",
    env = {"OMP_NUM_THREADS": "2"},
)
workflow(name = "example", flow = noop(name = "only"))
