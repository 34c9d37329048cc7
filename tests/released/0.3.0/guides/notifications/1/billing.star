# file: billing.star
count = command(run = "exit 1", retries = 0)

workflow(name = "billing", flow = count, notify = ["data-team"], deadline = "2h")
