train = python(
    script = "train.py",
    resources = {"gpus": 1, "cpus": 4, "mem": "16g"},
    where = "attributes.gpu == 'a100'",
)
workflow(name = "example", flow = train)
