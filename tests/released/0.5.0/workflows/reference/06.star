train = spark(app = "train.py", version = "3.5", conf = {"spark.sql.shuffle.partitions": 8})
workflow(name = "example", flow = noop(name = "only"))
