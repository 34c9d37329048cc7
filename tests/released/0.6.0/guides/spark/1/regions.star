# file: regions.star
users = hive(query = "SELECT id, id % 3 AS region FROM range(100)", outputs = ["rows"], resources = {"mem": "2g"})
count = spark(app = "count.py", args = [users.rows], produces = artifact("counts"), cache = True, resources = {"mem": "2g"})

workflow(name = "regions", flow = users >> count)
