"""Has each kind of trigger."""

summary = noop()
workflow(name = "summary", owner = "ml", flow = summary, triggers = [after("report"), on_signal("go"), on_artifact("page")])
