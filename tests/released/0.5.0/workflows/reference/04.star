job = scala(script = "app.jar", main_class = "com.example.Job", args = [10])
workflow(name = "example", flow = noop(name = "only"))
