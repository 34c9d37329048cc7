# file: ingest.star
load_data = command(run = "echo loaded")

workflow(name = "ingest", flow = load_data)
