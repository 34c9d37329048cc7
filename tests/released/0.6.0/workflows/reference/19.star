model = param(type = "any", default = "none")
serve = command(run = "cp $MESON_INPUT_MODEL served", inputs = {"model": model})

workflow(name = "serve", params = [model], flow = serve, triggers = [on_artifact("model")])
