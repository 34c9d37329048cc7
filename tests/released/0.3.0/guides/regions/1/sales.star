# file: sales.star
count    = command(run = "echo counting", region = "eu")
forecast = command(run = "echo forecasting", region = ["eu", "us"], unreachable = "2m")

workflow(name = "sales", region = "eu", replication = "global", flow = count >> forecast)
