# file: load.star
load_data = command(run = "echo loading", limits = {"warehouse": 1})

workflow(name = "load", flow = load_data)
