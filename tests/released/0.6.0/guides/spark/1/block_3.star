count = spark(app = "app.jar", main_class = "Count", args = ["1000"], produces = artifact("rows"), cache = True,
              resources = {"mem": "2g"})

workflow(name = "count", flow = count)
