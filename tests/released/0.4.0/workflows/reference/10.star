train = spark(app = "train.py", args = ["--rank", 12], version = "3.5", resources = {"cpus": 2, "mem": "2g"},
              conf = {"spark.sql.shuffle.partitions": 8})
workflow(name = "example", flow = noop(name = "only"))
