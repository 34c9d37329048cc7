"""Waits for an agent that the recording does not have."""

elsewhere = command(run = "true", where = "hostname != 'recorder'")
workflow(name = "waiting", flow = elsewhere)
