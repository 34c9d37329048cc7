"""Returns a number."""

r2 = param(default = 0.5)
evaluate = command(run = "echo evaluated; echo r2=${{ params.r2 }} >> $MESON_OUTPUT", outputs = ["r2"])

workflow(name = "scores", params = [r2], flow = evaluate)
