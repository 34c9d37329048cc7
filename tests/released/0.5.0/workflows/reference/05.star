users = hive(query = "q.sql", outputs = ["rows"], vars = {"limit": 100})
workflow(name = "example", flow = noop(name = "only"))
