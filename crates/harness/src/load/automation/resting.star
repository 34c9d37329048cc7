"""Is paused during the faults."""

nothing = noop()

workflow(name = "resting", flow = nothing, owner = "ml", triggers = [on_signal("go")])
