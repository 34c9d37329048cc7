# file: nightly.star
sync = command(run = "echo syncing")

workflow(name = "nightly", flow = sync, max_runs = 1)
