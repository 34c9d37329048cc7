"""Starts after each run of another owner's workflow."""

nothing = noop()

workflow(name = "follower", flow = nothing, owner = "ads", triggers = [after("producer-ml")])
