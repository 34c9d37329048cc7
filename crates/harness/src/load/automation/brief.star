"""A run that is kept for the shortest time."""

nothing = noop()

workflow(name = "brief", flow = nothing, retention = "1m")
