count = command(run = "wc -l < data.csv", name = "count")
move  = command(argv = ["mv", "--", "a.csv", "b.csv"])
workflow(name = "example", flow = noop(name = "only"))
