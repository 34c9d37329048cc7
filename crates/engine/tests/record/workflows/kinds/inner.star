size = param(default = 1)
repeat_size = command(run = "echo size=${{ params.size }} >> $MESON_OUTPUT", outputs = ["size"])
workflow(name = "inner", params = [size], flow = repeat_size)
