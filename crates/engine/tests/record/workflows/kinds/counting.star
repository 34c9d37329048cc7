"""Has a step of Spark."""

count = spark(app = "count.py", outputs = ["rows"], conf = {"spark.log.level": "WARN"}, resources = {"cpus": 1, "mem": "2g"})
workflow(name = "counting", flow = count)
