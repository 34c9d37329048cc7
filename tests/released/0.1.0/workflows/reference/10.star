meet = noop(title = "all data is there")
workflow(name = "example", flow = noop(name = "only"))
