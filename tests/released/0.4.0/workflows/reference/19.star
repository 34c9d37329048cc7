report = command(run = "./load.sh", env = {"DB_PASSWORD": secret("db-password"), "DB_USER": "app"})
workflow(name = "example", flow = noop(name = "only"))
