"""Waits for a limit."""

store = command(run = "true", limits = {"warehouse": 1})
workflow(name = "limited", flow = store)
