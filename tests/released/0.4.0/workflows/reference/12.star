ready = noop(title = "all data is ready")
workflow(name = "example", flow = noop(name = "only"))
