greet = command(run = "echo hello, ${{ params.name }}", name = "greet")
build = command(run = "make ${{ raw(params.options) }} all", name = "build")
workflow(name = "example", flow = noop(name = "only"))
