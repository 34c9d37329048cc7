users = hive(query = "q.sql", outputs = ["rows"], vars = {"limit": 100})
count = hive(query = "SELECT count(*) AS n FROM text.`ratings.txt`", outputs = ["n"])
workflow(name = "example", flow = noop(name = "only"))
