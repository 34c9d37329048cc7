move  = command(argv = ["mv", "--", "data.csv", "old.csv"], files = ["data.csv"])
build = command(run = "make ${{ raw(params.options) }} ${{ params.target }}")
workflow(name = "example", flow = noop(name = "only"))
