score = python(
    script = "train.py",
    args = ["${{ shard }}"],
    resources = auto(cpus = 1, mem = "1g", max_mem = "8g"),
)

workflow(name = "scores", flow = for_each(over = {"shard": range(500)}, do = score))
