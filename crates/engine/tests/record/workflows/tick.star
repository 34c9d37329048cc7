"""Starts by itself."""

tick = noop()
workflow(name = "tick", flow = tick, schedule = every("5s", catchup = "5s"))
