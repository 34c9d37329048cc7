count = command(run = "wc -l < data.csv", files = ["data.csv"])
move  = command(argv = ["mv", "--", "a.csv", "b.csv"])
workflow(name = "example", flow = noop(name = "only"))
