weekly = cron("0 6 * * 1", timezone = "Europe/Berlin", overlap = "queue", catchup = "6h", jitter = "5m")

workflow(name = "report", schedule = weekly, flow = noop(name = "begin"))
